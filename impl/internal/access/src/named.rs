//! Identifies the tables and items of an authorized request, using the table definitions against
//! which the request was authorized.

use super::Caller;
use super::tables::Facts;
use ringleader_api::Request;
use ringleader_api::access::ItemAccess;
use ringleader_cluster::router::NamedItem;
use ringleader_item::{BatchedWrite, Item, PackedItem, TableName};
use std::sync::Arc;
use tokio::time::Instant;

impl Caller {
    /// Returns the cached facts about a table, or `None` if the table does not exist or its
    /// definition would have to be read again.
    pub fn table(&self, name: &TableName) -> Option<Arc<Facts>> {
        self.access.tables.peek(name, self.from.is_user(), Instant::now())
    }

    /// Returns the items that a write or a transaction refers to.
    pub fn items_of(&self, request: &Request) -> Vec<NamedItem> {
        let mut items = Vec::new();
        for access in request.accesses() {
            let mut add = |by| items.push(self.named(access.table(), by));
            match access {
                ItemAccess::Put(put) => add(By::Item(&put.item)),
                ItemAccess::Update(update) => add(By::Key(&update.key)),
                ItemAccess::Delete(delete) => add(By::Key(&delete.key)),
                ItemAccess::Check(check) => add(By::Key(&check.key)),
                ItemAccess::Get(get) if request.is_transaction() => add(By::Key(&get.key)),
                ItemAccess::BatchWrite(_, writes) => {
                    for write in writes {
                        add(match write {
                            BatchedWrite::Put(item) => By::Item(item),
                            BatchedWrite::Delete(key) => By::Key(key),
                        });
                    }
                }
                ItemAccess::Get(_)
                | ItemAccess::Query(_)
                | ItemAccess::Scan(_)
                | ItemAccess::BatchGet(..) => {}
            }
        }
        items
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
