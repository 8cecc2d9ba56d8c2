//! Transactions that span replication groups. The protocol is [`ringleader_protocols::transaction`].
//!
//! | module | holds |
//! |---|---|
//! | this one | the steps, their results, and the checks of a transaction as a whole |
//! | `participant` | preparing, deciding and finishing |
//! | `reads` | validating a read transaction, and finding the holders of locks |
//! | `tokens` | request tokens that follow a split |

mod participant;
mod reads;
mod tokens;

pub use crate::request::two_phase::*;
pub use crate::wire::two_phase::Read;

use super::write::{check_keys, check_parts, key_of, refusal_of_key, within};
use crate::request::partition::Schema;
use crate::state::Table;
use crate::state::limits::ANSWER_ITEM_BYTES_MAX;
use ringleader_item::{CancellationReason, Refusal, TableName, TransactGet, TransactWrite};
use std::collections::BTreeMap;

fn tables_of(schemas: &[Schema]) -> BTreeMap<&TableName, Table> {
    let table =
        |it: &Schema| Table { description: it.description.clone(), options: it.options.clone() };
    schemas.iter().map(|it| (&it.description.definition.name, table(it))).collect()
}

/// Validates a write transaction as a whole, as one group would, and locates its parts.
///
/// # Errors
/// With the first problem that is found.
pub fn locate(write: &TransactWrite, schemas: &[Schema]) -> Result<Vec<Location>, Refusal> {
    let tables = tables_of(schemas);
    let find =
        |name: &TableName| tables.get(name).ok_or_else(|| Refusal::TableNotFound(name.clone()));
    check_parts(write, find)?;
    check_keys(write, find)?;
    let locate = |part: &ringleader_item::TransactPart| {
        let table = find(part.table())?;
        let key = key_of(table, part)?.as_bytes().to_vec();
        Ok(Location { table: part.table().clone(), id: table.id, key })
    };
    write.parts.iter().map(locate).collect()
}

/// Builds the refusal that cancels a transaction, from one reason per part. It includes only as
/// many old items as a single group would return.
pub fn cancel(reasons: impl Iterator<Item = CancellationReason>) -> Refusal {
    let mut room = ANSWER_ITEM_BYTES_MAX;
    Refusal::TransactionCancelled(reasons.map(|reason| within(&mut room, reason)).collect())
}

/// Checks the keys of a read transaction, as one group would.
///
/// # Errors
/// With the first problem that is found.
pub fn check_reads(read: &TransactGet, schemas: &[Schema]) -> Result<(), Refusal> {
    let tables = tables_of(schemas);
    for (at, get) in read.gets.iter().enumerate() {
        let table =
            tables.get(&get.table).ok_or_else(|| Refusal::TableNotFound(get.table.clone()))?;
        let key = table.definition.key_schema.key_of_attributes(&get.key);
        key.map_err(|error| refusal_of_key(error, at, read.gets.len()))?;
    }
    Ok(())
}
