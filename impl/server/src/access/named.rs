//! Identifies the tables and items of an authorized request, using the table definitions against
//! which the request was authorized.

use super::Caller;
use super::tables::Facts;
use crate::router::NamedItem;
use ringleader_api::Request;
use ringleader_item::{BatchedWrite, Item, PackedItem, TableName, TransactPart};
use std::sync::Arc;
use tokio::time::Instant;

impl Caller {
    /// Returns the cached facts about a table, or `None` if the table does not exist or its
    /// definition would have to be read again.
    pub(crate) fn table(&self, name: &TableName) -> Option<Arc<Facts>> {
        self.access.tables.peek(name, self.from.is_user(), Instant::now())
    }

    /// Returns the items that a write or a transaction refers to.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other requests are neither")]
    pub(crate) fn items_of(&self, request: &Request) -> Vec<NamedItem> {
        let of_part = |part: &TransactPart| match part {
            TransactPart::Put(it) => self.named(&it.table, By::Item(&it.item)),
            TransactPart::Check(it) => self.named(&it.table, By::Key(&it.key)),
            TransactPart::Update(it) => self.named(&it.table, By::Key(&it.key)),
            TransactPart::Delete(it) => self.named(&it.table, By::Key(&it.key)),
        };
        let of_batched = |(table, write): (&TableName, &BatchedWrite)| match write {
            BatchedWrite::Put(item) => self.named(table, By::Item(item)),
            BatchedWrite::Delete(key) => self.named(table, By::Key(key)),
        };
        match request {
            Request::PutItem(it) => vec![self.named(&it.table, By::Item(&it.item))],
            Request::UpdateItem(it) => vec![self.named(&it.table, By::Key(&it.key))],
            Request::DeleteItem(it) => vec![self.named(&it.table, By::Key(&it.key))],
            Request::BatchWriteItem(batch) => {
                let writes = batch
                    .tables
                    .iter()
                    .flat_map(|(table, all)| all.iter().map(move |it| (table, it)));
                writes.map(of_batched).collect()
            }
            Request::TransactWriteItems(all) => all.parts.iter().map(of_part).collect(),
            Request::TransactGetItems(all) => {
                all.gets.iter().map(|it| self.named(&it.table, By::Key(&it.key))).collect()
            }
            _ => Vec::new(),
        }
    }

    fn named(&self, table: &TableName, by: By<'_>) -> NamedItem {
        let key = self.table(table).and_then(|facts| {
            let table = facts.details.description();
            let key = match by {
                By::Key(key) => table.definition.key_schema.key_of_attributes(key),
                By::Item(item) => table.definition.key_schema.key_of_item(item),
            };
            Some((table.id, key.ok()?))
        });
        NamedItem { table: table.clone(), key }
    }
}

/// How a request names an item.
#[derive(Clone, Copy)]
enum By<'a> {
    Key(&'a Item),
    Item(&'a PackedItem),
}
