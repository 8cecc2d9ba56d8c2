//! The table, index and token by which a request is routed.

use ringleader_item::{BatchedWrite, IndexName, Item, PackedItem, Query, Scan, TableName};
use ringleader_protocols::keyspace::range::Token;
use ringleader_table::partition::{Schema, token_of};
use ringleader_table::request::Operation;
use std::ops::Bound;

/// The destination of a request. Its token is computed only if the table is partitioned.
#[derive(Clone, Copy)]
pub struct Target<'a> {
    pub(crate) table: &'a TableName,
    pub(crate) index: Option<&'a IndexName>,
    pub(crate) key: Key<'a>,
}

/// The value from which a target's token is computed.
#[derive(Clone, Copy)]
pub enum Key<'a> {
    Token(Token),
    Item(&'a PackedItem),
    Attributes(&'a Item),
    Query(&'a Query),
    /// The position at which a scan starts.
    Scan(&'a Scan),
}

impl<'a> Target<'a> {
    /// Creates a target for a key of the table itself, rather than of an index.
    pub fn new(table: &'a TableName, key: Key<'a>) -> Self {
        Self { table, index: None, key }
    }

    pub(crate) fn of_batched(table: &'a TableName, write: &'a BatchedWrite) -> Self {
        match write {
            BatchedWrite::Put(item) => Self::new(table, Key::Item(item)),
            BatchedWrite::Delete(key) => Self::new(table, Key::Attributes(key)),
        }
    }

    /// Returns the item that a put, an update or a delete writes, or `None` for any other
    /// operation.
    #[expect(clippy::wildcard_enum_match_arm, reason = "no other operation writes one item")]
    pub(super) fn of_write(operation: &'a Operation) -> Option<Self> {
        match operation {
            Operation::Put(put) => Some(Self::new(&put.table, Key::Item(&put.item))),
            Operation::Update(it) => Some(Self::new(&it.table, Key::Attributes(&it.key))),
            Operation::Delete(it) => Some(Self::new(&it.table, Key::Attributes(&it.key))),
            _ => None,
        }
    }

    /// Computes the target's token under a schema. A key that does not match the schema gets token
    /// 0, and the owner of that token produces the error.
    pub(crate) fn token(&self, schema: &Schema) -> Token {
        let (definition, options) = (&schema.description.definition, &schema.options);
        let of_key = |key: ringleader_item::Key| token_of(key.as_bytes());
        let of_start = |start: Bound<Vec<u8>>| match start {
            Bound::Included(start) | Bound::Excluded(start) => token_of(&start),
            Bound::Unbounded => Token(0),
        };
        let token = match self.key {
            Key::Token(token) => Some(token),
            Key::Item(item) => definition.key_schema.key_of_item(item).ok().map(of_key),
            Key::Attributes(key) => definition.key_schema.key_of_attributes(key).ok().map(of_key),
            Key::Query(it) => it.plan_page(definition, options).ok().map(|it| of_start(it.range.0)),
            Key::Scan(it) => it.plan_page(definition, options).ok().map(|it| of_start(it.range.0)),
        };
        token.unwrap_or_default()
    }
}
