//! An index partition's side of feeding global indexes, and the home group's record of a backfill.

use super::state::{damaged, decode, filled_prefix, watermarks_prefix, with_token};
use super::{Answer, Delivery, IndexId};
use crate::admin::set_table;
use crate::catalogue::Table;
use crate::draft::Draft;
use crate::hooks::Access;
use crate::index_entry::Entry;
use crate::partition::Source;
use crate::record::encode;
use crate::stop::Stop;
use crate::{TableError, Tables, layout};
use ringleader_core::changes::Watermark;
use ringleader_core::keyspace::range::{KeyRange, Token};
use ringleader_storage::engine::Engine;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// Whether ranges, given as the last token by the first, leave out no token.
fn cover_everything(ranges: &BTreeMap<Token, Token>) -> bool {
    let mut uncovered = 0;
    for (first, last) in ranges {
        if first.0 > uncovered {
            return false;
        }
        let Some(next) = last.0.checked_add(1) else { return true };
        uncovered = uncovered.max(next);
    }
    false
}

impl<E: Engine> Tables<E> {
    fn table_of(&self, index: &IndexId) -> Option<&Table> {
        self.by_id(index.table).filter(|it| it.index_serial(&index.name) == Some(index.serial))
    }

    pub(super) fn apply_delivery(
        &self,
        draft: &mut Draft,
        delivery: &Delivery,
    ) -> Result<Answer, Stop<E::Error>> {
        let IndexId { table, ref name, .. } = delivery.index;
        self.check_not_deleted(table)?;
        let Some(schema) = self.table_of(&delivery.index) else { return Ok(Answer::NotDelivered) };
        let source = Source::new(table, Some(name.clone()));
        self.check_owner(schema, &source, delivery.covered.first())?;
        let Some(owned) = self.owned_range(table, Some(name)) else {
            return Ok(Answer::NotDelivered);
        };
        let key = with_token(&watermarks_prefix(table, name), delivery.source);
        let mut watermark = match self.engine().get(&key).map_err(TableError::Engine)? {
            Some(bytes) => decode(&key, &bytes)?,
            None => Watermark::default(),
        };
        let Some(admission) = watermark.receive(owned, delivery.covered, delivery.end) else {
            return Ok(Answer::NotDelivered);
        };
        draft.put(key, encode(&watermark));
        // Each update reads the size of its entry. One pending read at a time would repeat the command for each.
        let prefix = layout::index(table, name);
        for update in delivery.updates.iter().filter(|update| owned.contains(update.token())) {
            self.engine().prefetch(&[&prefix[..], &update.place].concat());
        }
        for update in delivery.updates.iter().filter(|it| admission.admits(it.token(), it.sequence))
        {
            self.samplers.record(&source, &update.place, Access::Write);
            match &update.entry {
                Some(entry) => {
                    let entry = Entry { place: update.place.clone(), packed: Cow::Borrowed(entry) };
                    self.put_entry(draft, table, name, entry)?;
                }
                None => self.delete_entry(draft, table, name, &update.place)?,
            }
        }
        Ok(Answer::Delivered(owned))
    }

    /// Notes a backfilled range of the table. The index becomes active when these cover every token.
    pub(super) fn note_filled(
        &self,
        draft: &mut Draft,
        index: &IndexId,
        range: KeyRange,
    ) -> Result<Answer, Stop<E::Error>> {
        let Some(table) = self.table_of(index).filter(|_| self.is_home_of(index.table)) else {
            return Ok(Answer::Done);
        };
        if !table.is_backfilling(&index.name) {
            return Ok(Answer::Done);
        }
        let prefix = filled_prefix(index.table, &index.name);
        let mut ranges = BTreeMap::new();
        self.visit(&layout::under(&prefix), &mut |key, last| {
            let first = u128::from_be_bytes(*key.last_chunk().ok_or_else(|| damaged(key))?);
            ranges.insert(Token(first), decode(key, last)?);
            Ok(true)
        })?;
        let last: &mut Token = ranges.entry(range.first()).or_default();
        *last = range.last().max(*last);
        let value = encode(last);
        if !cover_everything(&ranges) {
            draft.put(with_token(&prefix, range.first()), value);
            return Ok(Answer::Done);
        }
        self.delete_under(draft, &prefix)?;
        let mut table = self.find_to_change(draft, &table.definition.name)?.clone();
        let version = self.partitionings.get(&table.id).map_or(0, |it| it.version + 1);
        table
            .options
            .added_indexes
            .entry(index.name.clone())
            .and_modify(|it| it.active_since = Some(version));
        set_table(draft, table);
        Ok(Answer::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_may_overlap_but_leave_no_gap() {
        let cover = |ranges: &[(u128, u128)]| {
            cover_everything(&ranges.iter().map(|it| (Token(it.0), Token(it.1))).collect())
        };
        assert!(cover(&[(0, 9), (3, 4), (10, u128::MAX)]));
        assert!(!cover(&[(0, 8), (10, u128::MAX)]));
        assert!(!cover(&[(1, u128::MAX)]) && !cover(&[(0, 9)]) && !cover(&[]));
    }
}
