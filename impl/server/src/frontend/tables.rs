//! Finds the tables whose items a call reads or writes. They are needed for the memory limits and
//! the metrics per table.

use ringleader_api::{Call, Request};
use ringleader_item::{TableName, TransactPart};

/// Returns the tables whose items the call reads or writes, sorted and without duplicates.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other calls reach no items")]
pub(super) fn tables_of(call: &Call) -> Vec<TableName> {
    let mut tables: Vec<_> = match call {
        Call::InAccount { call, .. } => return tables_of(call),
        Call::LegacyUpdate(update) => vec![update.table.clone()],
        Call::Statements(statements) => statements.actions().into_iter().map(|it| it.1).collect(),
        Call::Request(request) => match request {
            Request::PutItem(it) => vec![it.table.clone()],
            Request::GetItem(it) => vec![it.table.clone()],
            Request::UpdateItem(it) => vec![it.table.clone()],
            Request::DeleteItem(it) => vec![it.table.clone()],
            Request::Query(it) => vec![it.table.clone()],
            Request::Scan(it) => vec![it.table.clone()],
            Request::BatchGetItem(it) => it.tables.keys().cloned().collect(),
            Request::BatchWriteItem(it) => it.tables.keys().cloned().collect(),
            Request::TransactGetItems(it) => it.gets.iter().map(|get| get.table.clone()).collect(),
            Request::TransactWriteItems(it) => {
                it.parts.iter().map(TransactPart::table).cloned().collect()
            }
            _ => Vec::new(),
        },
        _ => Vec::new(),
    };
    tables.sort_unstable();
    tables.dedup();
    tables
}
