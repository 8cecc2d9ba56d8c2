//! The responses to successful requests.

mod account;
mod table;

pub use table::UNKNOWN_COUNT;

use crate::output::{
    Members, printed_length, push_attributes, push_item, push_list, push_object, push_stored,
    push_text,
};
use account::{push_collections, push_consumed, push_consumed_list};
use ringleader_item::{
    BatchedWrite, Called, Consumed, ItemCollection, KeysAndAttributes, PackedItem, Page,
    TableDetails, TableName, UpdateTimeToLive,
};
use std::collections::BTreeMap;
pub(crate) use table::push_time;

pub use crate::place::Place;

/// The response to a write of one item.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Written {
    /// The requested attributes of the old or the new item, if there are any.
    pub attributes: Option<PackedItem>,
    /// The consumed capacity, if requested.
    pub consumed: Option<Consumed>,
    /// The item collection, if asked for and the table has a local secondary index.
    pub collection: Option<ItemCollection>,
}

impl From<Option<PackedItem>> for Written {
    fn from(attributes: Option<PackedItem>) -> Self {
        Self { attributes, ..Self::default() }
    }
}

/// Item collections by table.
pub type Collections = BTreeMap<TableName, Vec<ItemCollection>>;

/// A successful answer. Those that describe a table are encoded by [`encode_table`] and
/// [`encode_changed_table`] instead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ApiAnswer {
    /// The tables.
    ListTables {
        /// The table names, in order.
        names: Vec<TableName>,
        /// The last name in `names` if more tables follow, and otherwise `None`.
        last: Option<TableName>,
    },
    /// The item is stored.
    PutItem(Written),
    /// The item is changed.
    UpdateItem(Written),
    /// The item is gone.
    DeleteItem(Written),
    /// The stored item.
    GetItem {
        /// The wanted parts of the item, if there is one.
        item: Option<PackedItem>,
        /// The consumed capacity, if requested.
        consumed: Option<Consumed>,
    },
    /// A page of a query.
    Query {
        /// The page.
        page: Page,
        /// The consumed capacity, if requested.
        consumed: Option<Consumed>,
    },
    /// A page of a scan.
    Scan {
        /// The page.
        page: Page,
        /// The consumed capacity, if requested.
        consumed: Option<Consumed>,
    },
    /// Several items.
    BatchGetItem {
        /// The items found, for each table that was asked for.
        found: BTreeMap<TableName, Vec<PackedItem>>,
        /// The keys that were not read.
        unprocessed: BTreeMap<TableName, KeysAndAttributes>,
        /// The capacity consumed in each table, if requested.
        consumed: Vec<Consumed>,
        /// The ARNs of the tables that the request identified by ARN instead of by name.
        called: Called,
    },
    /// Several items are written.
    BatchWriteItem {
        /// The writes that were not performed.
        unprocessed: BTreeMap<TableName, Vec<BatchedWrite>>,
        /// The item collections, if asked for.
        collections: Collections,
        /// The capacity consumed in each table, if requested.
        consumed: Vec<Consumed>,
        /// The ARNs of the tables that the request identified by ARN instead of by name.
        called: Called,
    },
    /// Several items as they are at one moment.
    TransactGetItems {
        /// The item for each read, if it exists.
        items: Vec<Option<PackedItem>>,
        /// The capacity consumed in each table, if requested.
        consumed: Vec<Consumed>,
    },
    /// All parts of a transaction are written.
    TransactWriteItems {
        /// The item collections, if asked for.
        collections: Collections,
        /// The capacity consumed in each table, if requested.
        consumed: Vec<Consumed>,
    },
    /// The tags were added.
    TagResource,
    /// The tags were removed.
    UntagResource,
    /// The table's tags.
    ListTagsOfResource(BTreeMap<String, String>),
    /// The attribute by which items expire, if they do.
    DescribeTimeToLive(Option<String>),
    /// The requested setting, which has been applied.
    UpdateTimeToLive(UpdateTimeToLive),
    /// The limits on provisioned throughput.
    DescribeLimits,
    /// The endpoint to send requests to: a host, optionally with a port.
    DescribeEndpoints(String),
}

impl ApiAnswer {
    /// Encodes the body of the response.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = String::new();
        match self {
            Self::ListTables { names, last } => table::push_names(&mut out, names, last.as_ref()),
            Self::PutItem(written) | Self::UpdateItem(written) | Self::DeleteItem(written) => {
                push_written(&mut out, written);
            }
            Self::GetItem { item, consumed } => {
                push_object(&mut out, |members| {
                    if let Some(item) = item {
                        push_item(members.next("Item"), item);
                    }
                    members.consumed(consumed.as_ref());
                });
            }
            Self::Query { page, consumed } | Self::Scan { page, consumed } => {
                push_page(&mut out, page, consumed.as_ref());
            }
            Self::BatchGetItem { found, unprocessed, consumed, called } => {
                push_batch_get(&mut out, found, unprocessed, consumed, called);
            }
            Self::BatchWriteItem { unprocessed, collections, consumed, called } => {
                push_batch_write(&mut out, unprocessed, collections, consumed, called);
            }
            Self::TransactGetItems { items, consumed } => push_object(&mut out, |members| {
                push_list(members.next("Responses"), items, |out, item| {
                    push_object(out, |members| {
                        if let Some(item) = item {
                            push_item(members.next("Item"), item);
                        }
                    });
                });
                members.consumed_list(consumed);
            }),
            Self::TransactWriteItems { collections, consumed } => {
                push_object(&mut out, |members| {
                    members.collections(collections);
                    members.consumed_list(consumed);
                });
            }
            // These operations have no output: the body is empty.
            Self::TagResource | Self::UntagResource => {}
            Self::ListTagsOfResource(tags) => table::push_tags(&mut out, tags),
            Self::DescribeTimeToLive(attribute) => {
                table::push_expiry(&mut out, attribute.as_deref());
            }
            Self::UpdateTimeToLive(update) => table::push_expiry_update(&mut out, update),
            Self::DescribeLimits => out.push_str(table::LIMITS),
            Self::DescribeEndpoints(address) => table::push_endpoint(&mut out, address),
        }
        out.into_bytes()
    }
}

/// Encodes the response to `DescribeTable` as of `now_unix_ms`, in milliseconds since 1970.
#[must_use]
pub fn encode_table(table: &TableDetails, place: &Place, now_unix_ms: u64) -> Vec<u8> {
    table::encode("Table", table, place, now_unix_ms)
}

/// Encodes the response to `CreateTable`, `UpdateTable` or `DeleteTable`.
#[must_use]
pub fn encode_changed_table(table: &TableDetails, place: &Place, now_unix_ms: u64) -> Vec<u8> {
    table::encode("TableDescription", table, place, now_unix_ms)
}

/// Encodes the response to a `GetItem` for the whole item and nothing else, directly from the
/// item's stored bytes. This is a faster way to get the output of [`ApiAnswer::GetItem`]. Returns
/// `None` if the bytes are not a valid item.
#[must_use]
pub fn encode_stored(stored: Option<&[u8]>) -> Option<Vec<u8>> {
    let Some(stored) = stored else { return Some(b"{}".to_vec()) };
    // Reserve extra room, because quotes, type names and braces make up much of an item with short
    // values.
    let mut out = Vec::with_capacity(stored.len() + 160);
    out.extend_from_slice(b"{\"Item\":");
    let is_item = push_stored(&mut out, stored);
    out.push(b'}');
    is_item.then_some(out)
}

fn push_written(out: &mut String, written: &Written) {
    push_object(out, |members| {
        if let Some(item) = &written.attributes {
            push_item(members.next("Attributes"), item);
        }
        members.consumed(written.consumed.as_ref());
        if let Some(collection) = &written.collection {
            account::push_collection(members.next("ItemCollectionMetrics"), collection);
        }
    });
}

fn push_page(out: &mut String, page: &Page, consumed: Option<&Consumed>) {
    // Growing the buffer item by item would copy a long page several times.
    out.reserve(page.items.iter().flatten().map(printed_length).sum::<usize>() + 256);
    push_object(out, |members| {
        if let Some(items) = &page.items {
            push_list(members.next("Items"), items, push_item);
        }
        members.next("Count").push_str(&page.count.to_string());
        members.next("ScannedCount").push_str(&page.scanned.to_string());
        if let Some(last) = &page.last {
            push_attributes(members.next("LastEvaluatedKey"), last);
        }
        members.consumed(consumed);
    });
}

fn push_batch_get(
    out: &mut String,
    found: &BTreeMap<TableName, Vec<PackedItem>>,
    unprocessed: &BTreeMap<TableName, KeysAndAttributes>,
    consumed: &[Consumed],
    called: &Called,
) {
    push_object(out, |members| {
        push_object(members.next("Responses"), |tables| {
            for (table, items) in found {
                push_list(tables.next(as_asked(called, table)), items, push_item);
            }
        });
        push_object(members.next("UnprocessedKeys"), |tables| {
            for (table, keys) in unprocessed {
                push_keys(tables.next(as_asked(called, table)), keys);
            }
        });
        members.consumed_list(consumed);
    });
}

/// Returns the name or ARN by which the request identified a table.
fn as_asked<'a>(called: &'a Called, table: &'a TableName) -> &'a str {
    called.get(table).map_or(table.as_str(), String::as_str)
}

/// Writes the unprocessed keys of a table, in the form that the request used.
fn push_keys(out: &mut String, keys: &KeysAndAttributes) {
    push_object(out, |members| {
        push_list(members.next("Keys"), &keys.keys, push_attributes);
        if keys.consistent_read {
            members.next("ConsistentRead").push_str("true");
        }
        let written = &keys.written;
        if let Some(expression) = &written.expression {
            push_text(members.next("ProjectionExpression"), expression);
        }
        if !written.names.is_empty() {
            push_object(members.next("ExpressionAttributeNames"), |names| {
                for (placeholder, name) in &written.names {
                    push_text(names.next(placeholder), name);
                }
            });
        }
        if !written.attributes.is_empty() {
            push_list(members.next("AttributesToGet"), &written.attributes, |out, name| {
                push_text(out, name);
            });
        }
    });
}

fn push_batch_write(
    out: &mut String,
    unprocessed: &BTreeMap<TableName, Vec<BatchedWrite>>,
    collections: &Collections,
    consumed: &[Consumed],
    called: &Called,
) {
    push_object(out, |members| {
        push_object(members.next("UnprocessedItems"), |tables| {
            for (table, writes) in unprocessed {
                push_list(tables.next(as_asked(called, table)), writes, push_batched_write);
            }
        });
        members.collections(collections);
        members.consumed_list(consumed);
    });
}

fn push_batched_write(out: &mut String, write: &BatchedWrite) {
    push_object(out, |members| match write {
        BatchedWrite::Put(item) => push_object(members.next("PutRequest"), |members| {
            push_item(members.next("Item"), item);
        }),
        BatchedWrite::Delete(key) => push_object(members.next("DeleteRequest"), |members| {
            push_attributes(members.next("Key"), key);
        }),
    });
}

impl Members<'_> {
    pub(crate) fn consumed(&mut self, consumed: Option<&Consumed>) {
        if let Some(consumed) = consumed {
            push_consumed(self.next("ConsumedCapacity"), consumed);
        }
    }

    pub(crate) fn consumed_list(&mut self, consumed: &[Consumed]) {
        if !consumed.is_empty() {
            push_consumed_list(self.next("ConsumedCapacity"), consumed);
        }
    }

    fn collections(&mut self, collections: &Collections) {
        if !collections.is_empty() {
            push_collections(self.next("ItemCollectionMetrics"), collections);
        }
    }
}
