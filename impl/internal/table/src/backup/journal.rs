//! Sealing, reading and releasing the journal of a table.

use super::{BackupAnswer, Found, Journal, Phase, SeriesId, Status};
use crate::request::partition::Source;
use crate::state::changes::decode;
use crate::state::journal::Journals;
use crate::state::journal::record_key;
use crate::state::limits::{BACKGROUND_BYTES_MAX, TASK_KEYS_MAX};
use crate::state::{Stop, Tables, WriteBatch, layout};
use ringleader_item::TableId;
use ringleader_protocols::backup::Clock;
use ringleader_protocols::backup::deletion::may_unguard;
use ringleader_storage::engine::Engine;
use std::ops::{Bound, Range};

/// The maximum number of records that one command deletes. Even a busy group appends fewer in the
/// time that the command takes to commit.
const RELEASED_MAX: u32 = 4_096;

/// Returns the key range of the first `limit` records in `sequences`.
fn keys(table: TableId, sequences: Range<u64>, limit: u32) -> layout::Range {
    let end = sequences.end.clamp(sequences.start, sequences.start.saturating_add(limit.into()));
    (Bound::Included(record_key(table, sequences.start)), Bound::Excluded(record_key(table, end)))
}

impl<E: Engine> Tables<E> {
    pub(super) fn seal(
        &self,
        batch: &mut WriteBatch,
        series: SeriesId,
        until_ms: u64,
        (sealed_ms, archived): (u64, u64),
        bytes_max: u64,
    ) -> BackupAnswer {
        let journal = self.journals.get_mut(batch, series.table);
        if journal.series < series.number {
            (journal.series, journal.phase) = (series.number, Phase::Open);
            (journal.begin, journal.sealed_ms, journal.sealed_next) = (journal.next, 0, 0);
            journal.is_guarded = true;
        }
        if journal.series == series.number && journal.phase == Phase::Open {
            // The coordinator knows of a seal that this group has lost, which can happen in a
            // recovery.
            if journal.sealed_ms < sealed_ms || journal.sealed_next < archived {
                journal.phase = Phase::RolledBack;
            }
            journal.sealed_ms = journal.sealed_ms.max(until_ms);
            (journal.sealed_next, journal.bytes_max) = (journal.next, bytes_max);
            self.journals.clock_mut(batch).seal(until_ms);
        }
        self.status_after(batch, series.table)
    }

    pub(super) fn release(
        &self,
        batch: &mut WriteBatch,
        series: SeriesId,
        below: u64,
    ) -> Result<BackupAnswer, Stop<E::Error>> {
        let mut journal = *self.journals.get_mut(batch, series.table);
        let (released, mut bytes) = (journal.first..below.min(journal.next), 0);
        if journal.series == series.number && !released.is_empty() {
            self.visit(&keys(series.table, released, RELEASED_MAX), &mut |key, record| {
                batch.delete(key.to_vec());
                journal.first += 1;
                bytes += record.len();
                Ok(bytes < 4 * BACKGROUND_BYTES_MAX)
            })?;
            journal.bytes = journal.bytes.saturating_sub(bytes as u64);
            debug_assert_eq!(journal.first == journal.next, journal.bytes == 0);
            *self.journals.get_mut(batch, series.table) = journal;
        }
        Ok(self.status_after(batch, series.table))
    }

    pub(super) fn close(
        &self,
        batch: &mut WriteBatch,
        series: SeriesId,
    ) -> Result<BackupAnswer, Stop<E::Error>> {
        let journal = self.journals.get_mut(batch, series.table);
        if journal.series <= series.number {
            (journal.series, journal.phase) = (series.number, Phase::Closed);
        }
        self.release(batch, series, u64::MAX)
    }

    pub(super) fn unguard(&self, batch: &mut WriteBatch, series: SeriesId) -> BackupAnswer {
        let Some(table) = self.live(series.table) else { return BackupAnswer::Stale };
        let journal = self.journals.get_mut(batch, table.id);
        if may_unguard(journal.series, series.number) && self.is_home_of(table.id) {
            journal.is_guarded = false;
            if journal.is_deleting {
                self.begin_deletion(batch, table);
            }
        }
        BackupAnswer::Done
    }

    pub(super) fn freeze(&self, batch: &mut WriteBatch, table: TableId) -> BackupAnswer {
        if self.live(table).is_none() {
            return BackupAnswer::Stale;
        }
        Journals::set_freezing(batch, table);
        self.journals.get_mut(batch, table).is_deleting |= !self.is_home_of(table);
        self.status_after(batch, table)
    }

    pub(super) fn thaw(&self, batch: &mut WriteBatch, table: TableId) -> BackupAnswer {
        if self.live(table).is_none() {
            return BackupAnswer::Stale;
        }
        self.journals.get_mut(batch, table).is_deleting &= self.is_home_of(table);
        self.status_after(batch, table)
    }

    fn status_after(&self, batch: &mut WriteBatch, table: TableId) -> BackupAnswer {
        let clock = batch.journals.clock.unwrap_or(self.journals.clock);
        BackupAnswer::Status(self.status(table, *self.journals.get_mut(batch, table), clock))
    }

    pub(super) fn status(&self, table: TableId, journal: Journal, clock: Clock) -> Box<Status> {
        Box::new(Status {
            journal,
            clock_ms: clock.0,
            holders: self.open.holders(table),
            placement: self.placement(&Source::table(table)),
            has_index_backlog: self.changes.head(table).backlog_bytes > 0,
        })
    }

    pub(super) fn journal_records(
        &self,
        series: SeriesId,
        wanted: Range<u64>,
    ) -> Result<Found, Stop<E::Error>> {
        let journal = self.journals.get(series.table);
        let is_stored = journal.first <= wanted.start && wanted.end <= journal.next;
        if journal.series != series.number || !is_stored || wanted.is_empty() {
            return Ok(Found::Missing);
        }
        let (mut records, mut bytes) = (Vec::new(), 0);
        self.visit(&keys(series.table, wanted, TASK_KEYS_MAX), &mut |key, record| {
            records.push(decode(key, record)?);
            bytes += record.len();
            Ok(bytes < BACKGROUND_BYTES_MAX)
        })?;
        Ok(Found::Records(records))
    }
}
