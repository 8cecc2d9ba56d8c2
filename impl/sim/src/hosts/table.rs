//! The table of a run, and its items. It may have a stream and a global index. No value is written twice.

use super::setup::{CATEGORIES, CATEGORY_BYTES, PADDING_BYTES, Setup};
use ringleader_core::host::GroupId;
use ringleader_core::keyspace::range::Token;
use ringleader_item::{
    AttributeValue, BillingMode, Comparator, Condition, ConditionCheck, Get, GlobalIndex,
    IndexName, IndexProjection, Item, KeyAttribute, KeyKind, KeySchema, Operand, PackedItem, Path,
    Predicate, Put, ReturnCapacity, ReturnOld, Step, Stream, StreamView, TableDefinition,
    TableDescription, TableId, TableName, TableOptions, TransactPart,
};
use ringleader_table::partition::{Schema, token_of};

pub(super) const TABLE: TableId = TableId(1);
pub(super) const HOME: GroupId = GroupId(0);

pub(super) fn name() -> TableName {
    TableName::new("items").expect("a valid name")
}

pub(super) fn index_name() -> IndexName {
    IndexName::new("by-category").expect("a valid name")
}

fn keyed_by(name: &str) -> KeySchema {
    KeySchema { partition: KeyAttribute { name: name.to_owned(), kind: KeyKind::S }, sort: None }
}

pub(super) fn schema(setup: &Setup) -> Schema {
    let mut definition = TableDefinition::new(name(), keyed_by("id"), BillingMode::PayPerRequest);
    definition.global_indexes.extend(setup.has_index.then(|| GlobalIndex {
        name: index_name(),
        key_schema: keyed_by("category"),
        projection: IndexProjection::Include(vec!["value".to_owned()]),
        throughput: None,
    }));
    let mut options = TableOptions::default();
    options.stream = setup.has_stream.then(|| Stream::new(StreamView::NewAndOldImages));
    let description =
        TableDescription { definition, id: TABLE, created_unix_ms: 0, expiry_attribute: None };
    Schema::new(description, options)
}

fn key_item(key: u64) -> Item {
    Item::from([("id", AttributeValue::S(format!("item-{key}")))])
}

pub(super) fn token_of_key(key: &Item) -> Token {
    token_of(keyed_by("id").key_of_attributes(key).expect("a valid key").as_bytes())
}

pub(super) fn token(key: u64) -> Token {
    token_of_key(&key_item(key))
}

fn attribute(value: i64) -> AttributeValue {
    AttributeValue::B(value.to_be_bytes().into())
}

pub(super) fn put(key: u64, value: i64) -> Put {
    let (mut item, category) = (key_item(key), value % CATEGORIES);
    item.insert("value".to_owned(), attribute(value));
    item.insert("category".to_owned(), AttributeValue::S(format!("{category:CATEGORY_BYTES$}")));
    item.insert("padding".to_owned(), AttributeValue::B(vec![0; PADDING_BYTES]));
    Put::new(name(), PackedItem::pack(&item))
}

pub(super) fn get(key: u64) -> Get {
    let (key, capacity) = (key_item(key), ReturnCapacity::None);
    Get { table: name(), key, consistent_read: true, projection: None, capacity }
}

/// The key and the value of an item or an index entry.
pub(super) fn content(item: &PackedItem) -> (u64, i64) {
    let parsed = || {
        let AttributeValue::S(id) = item.get("id")? else { return None };
        let AttributeValue::B(value) = item.get("value")? else { return None };
        Some((id.strip_prefix("item-")?.parse().ok()?, i64::from_be_bytes(value.try_into().ok()?)))
    };
    parsed().expect("clients write no other items")
}

/// What an operation does with one item.
#[derive(Clone, Copy, Debug)]
pub(super) enum Access {
    /// It finds this value, or requires it.
    Read(Option<i64>),
    Write(i64),
    /// It requires the first value and writes the second.
    Swap(Option<i64>, i64),
}

fn condition(value: Option<i64>) -> Condition {
    let path = Path::attribute("value");
    let test = match value {
        None => Predicate::NotExists(path),
        Some(value) => Predicate::Compare {
            left: Operand::Path(path),
            comparator: Comparator::Equal,
            right: Operand::Value(attribute(value)),
        },
    };
    Condition::new(vec![Step::Test(test)]).expect("one test is a condition")
}

pub(super) fn part(key: u64, access: Access) -> TransactPart {
    match access {
        Access::Read(value) => TransactPart::Check(ConditionCheck {
            table: name(),
            key: key_item(key),
            condition: condition(value),
            return_values_on_failure: ReturnOld::None,
        }),
        Access::Write(value) => TransactPart::Put(put(key, value)),
        Access::Swap(old, new) => {
            TransactPart::Put(Put { condition: Some(condition(old)), ..put(key, new) })
        }
    }
}
