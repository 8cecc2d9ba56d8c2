//! About how many bytes commands and answers have, so that long ones are encoded on a worker.

use ringleader_api::Answer;
use ringleader_item::{BatchedWrite, Condition, PackedItem, TransactPart, TransactWrite};
use ringleader_table::{Command, v2, v3};

fn of_condition(condition: Option<&Condition>) -> usize {
    condition.map_or(0, Condition::size)
}

fn of_items<'i>(items: impl IntoIterator<Item = &'i PackedItem>) -> usize {
    items.into_iter().map(PackedItem::size).sum()
}

pub(crate) fn of_operation(operation: &v3::Operation) -> usize {
    if let v3::Operation::TwoPhase(ringleader_table::two_phase::Operation::Prepare {
        write, ..
    }) = operation
    {
        return of_transaction(write);
    }
    if let v3::Operation::Base(v2::Operation::Base(it)) = operation { of_command(it) } else { 0 }
}

fn of_command(command: &Command) -> usize {
    match command {
        Command::Put(put) => put.item.size() + of_condition(put.condition.as_ref()),
        Command::Delete(delete) => delete.key.size() + of_condition(delete.condition.as_ref()),
        Command::Update(it) => {
            it.key.size() + it.update.size() + of_condition(it.condition.as_ref())
        }
        Command::WriteBatch(batch) => batch.tables.values().flatten().map(of_batched).sum(),
        Command::Transact { write, .. } => of_transaction(write),
        Command::Untag(untag) => untag.keys.iter().map(String::len).sum(),
        Command::CreateTable(_)
        | Command::UpdateTable(_)
        | Command::DeleteTable(_)
        | Command::Tag(_)
        | Command::UpdateTimeToLive(_)
        | Command::Follow { .. }
        | Command::Task { .. }
        | Command::Expire { .. } => 0,
    }
}

/// Bytes that a write of a batch adds to a command.
pub(crate) fn of_batched(write: &BatchedWrite) -> usize {
    match write {
        BatchedWrite::Put(item) => item.as_bytes().len(),
        BatchedWrite::Delete(key) => key.size(),
    }
}

pub(crate) fn of_transaction(write: &TransactWrite) -> usize {
    let of_part = |part: &TransactPart| match part {
        TransactPart::Check(check) => check.condition.size(),
        TransactPart::Put(put) => put.item.size() + of_condition(put.condition.as_ref()),
        TransactPart::Delete(delete) => of_condition(delete.condition.as_ref()),
        TransactPart::Update(it) => it.update.size() + of_condition(it.condition.as_ref()),
    };
    write
        .parts
        .iter()
        .map(|part| part.key().map_or(0, ringleader_item::Item::size) + of_part(part))
        .sum()
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the other answers hold no items")]
pub(crate) fn of_answer(answer: &Answer) -> usize {
    match answer {
        Answer::PutItem(it) | Answer::UpdateItem(it) | Answer::DeleteItem(it) => {
            of_items(&it.attributes)
        }
        Answer::GetItem { item, .. } => of_items(item),
        Answer::Query { page, .. } | Answer::Scan { page, .. } => {
            of_items(page.items.iter().flatten())
        }
        Answer::BatchGetItem { found, .. } => of_items(found.values().flatten()),
        Answer::BatchWriteItem { unprocessed, .. } => {
            unprocessed.values().flatten().map(of_batched).sum()
        }
        Answer::TransactGetItems { items, .. } => of_items(items.iter().flatten()),
        _ => 0,
    }
}
