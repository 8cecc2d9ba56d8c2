//! A group's log position for its part of a table, for use in session tokens.

use crate::request::partition::Source;
use crate::state::Tables;
use ringleader_item::{TableId, TableName};
use ringleader_protocols::session_token::Position;
use ringleader_storage::engine::Engine;

/// Returns the hash by which session tokens identify a table name.
#[must_use]
pub fn name_hash(name: &TableName) -> u64 {
    fold(u128::from_be_bytes(ringleader_item::Token::of(name.as_str().as_bytes()).0))
}

/// Returns the number by which session tokens distinguish tables that have had the same name.
#[must_use]
pub fn incarnation(id: TableId) -> u64 {
    fold(id.0)
}

#[expect(clippy::cast_possible_truncation, reason = "both halves count")]
fn fold(number: u128) -> u64 {
    (number >> 64) as u64 ^ number as u64
}

impl<E: Engine> Tables<E> {
    /// Returns the group's position in a table, or `None` if the group owns none of the table's
    /// items.
    #[must_use]
    pub fn position(&self, name: &TableName) -> Option<Position> {
        let id = self.find(name).ok()?.id;
        self.check_not_deleted(id).ok()?;
        let owned = self.owned(&Source::table(id))?;
        Some(Position::new(name_hash(name), incarnation(id), owned, self.applied()))
    }
}
