//! Appending change records, reading them, and removing them once their retention is over.

use crate::state::changes::{Head, damaged, decode, record_key};
use crate::state::limits::{BACKGROUND_BYTES_MAX, TASK_KEYS_MAX};
use crate::state::record::encode_with_items;
use crate::state::{Stop, Table, Tables, WriteBatch};
use ringleader_item::{Cause, ChangeRecord, PackedItem, RETENTION_MS, Rejection, TableId};
use ringleader_storage::engine::Engine;
use serde::{Deserialize, Serialize};
use std::ops::{Bound, Range};

/// The minimum age of a record that is removed early to free space on a full disk.
const EARLY_TRIM_AGE_MS: u64 = 10_000;

/// The total weight of undelivered records at which a partition throttles writes that would add
/// another record.
pub(crate) const BACKLOG_BYTES_MAX: u64 = 32 << 20;

/// The weight of a record in addition to its stored bytes. It makes the backlog limit bound the
/// number of records too.
const RECORD_OVERHEAD_BYTES: u64 = 256;

/// How long a record may be kept beyond its retention period, so that one command can remove many
/// records.
const TRIM_DELAY_MS: u64 = 60_000;

const HEADER_LENGTH: usize = 10;

/// The header of a stored record. It is followed by the cause, the old image and the new image.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Header {
    pub(crate) unix_ms: u64,
    pub(crate) is_for_stream: bool,
    pub(crate) is_for_indexes: bool,
}

/// A record as the engine holds it.
pub(crate) struct Stored<'s> {
    pub(crate) key: &'s [u8],
    pub(crate) sequence: u64,
    pub(crate) header: Header,
    pub(crate) bytes: &'s [u8],
}

impl Stored<'_> {
    pub(crate) fn decode<E>(&self) -> Result<ChangeRecord, Stop<E>> {
        let (header, cause, old, new): (Header, _, _, _) = decode(self.key, self.bytes)?;
        let mut record = ChangeRecord::new(self.sequence, header.unix_ms, cause);
        (record.old, record.new) = (old, new);
        Ok(record)
    }
}

pub(crate) fn weight(stored: &[u8]) -> u64 {
    stored.len() as u64 + RECORD_OVERHEAD_BYTES
}

/// A write to an item.
#[derive(Clone, Copy)]
pub(crate) struct Change<'c> {
    pub(crate) cause: &'c Cause,
    pub(crate) old: Option<&'c PackedItem>,
    pub(crate) new: Option<&'c PackedItem>,
    /// Whether the write changes an entry of a global index in another group.
    pub(crate) is_for_indexes: bool,
}

type VisitRecord<'v, E> = &'v mut dyn FnMut(Stored<'_>) -> Result<bool, Stop<E>>;

impl<E: Engine> Tables<E> {
    /// Returns an error if the backlog of updates for a table's global indexes is full.
    pub(crate) fn check_backlog(&self, table: TableId) -> Result<(), Rejection> {
        if self.changes.head(table).backlog_bytes >= BACKLOG_BYTES_MAX {
            return Err(Rejection::IndexBacklog);
        }
        Ok(())
    }

    /// How full the backlog of global index updates is, in percent. At 100, writes that add to it are refused.
    #[must_use]
    pub fn index_backlog_percent(&self) -> u64 {
        let bytes = self.changes.heads.values().map(|head| head.backlog_bytes).max();
        bytes.unwrap_or(0) * 100 / BACKLOG_BYTES_MAX
    }

    /// Appends a change record for a write, unless the write changes nothing, or no stream or index
    /// needs the record.
    pub(crate) fn record_change(&self, batch: &mut WriteBatch, table: &Table, change: Change<'_>) {
        let Change { cause, old, new, is_for_indexes } = change;
        let is_for_stream = table.has_stream() && !matches!(cause, Cause::Backfill(_));
        if !(is_for_stream || is_for_indexes) || old == new {
            return;
        }
        let now_unix_ms = batch.context.now_unix_ms;
        let head = self.changes.head_mut(batch, table.id);
        let stamp = head.log.append(now_unix_ms, is_for_indexes);
        let header = Header { unix_ms: stamp.unix_ms, is_for_stream, is_for_indexes };
        let bytes = encode_with_items(&(header, cause, old, new), [old, new]);
        let is_oldest = is_for_stream && head.oldest_unix_ms.is_none();
        if is_oldest {
            head.oldest_unix_ms = Some(stamp.unix_ms);
        }
        if is_for_indexes {
            head.backlog_bytes += weight(&bytes);
            batch.falls_due(0);
        }
        if is_oldest {
            batch.falls_due(stamp.unix_ms.saturating_add(RETENTION_MS));
        }
        batch.put(record_key(table.id, stamp.sequence), bytes);
    }

    /// Visits the records with these sequence numbers, while `visit` returns true.
    pub(crate) fn visit_records(
        &self,
        table: TableId,
        sequences: Range<u64>,
        visit: VisitRecord<'_, E::Error>,
    ) -> Result<(), Stop<E::Error>> {
        if sequences.is_empty() {
            return Ok(());
        }
        let (start, end) = (record_key(table, sequences.start), record_key(table, sequences.end));
        self.visit(&(Bound::Included(start), Bound::Excluded(end)), &mut |key, bytes| {
            let sequence = u64::from_be_bytes(*key.last_chunk().ok_or_else(|| damaged(key))?);
            let header = bytes.get(..HEADER_LENGTH).unwrap_or_default();
            visit(Stored { key, sequence, header: decode(key, header)?, bytes })
        })
    }

    /// When a leader should next propose [`Operation::Trim`](super::Operation::Trim), in milliseconds
    /// since 1970.
    #[must_use]
    pub fn trim_due_unix_ms(&self) -> Option<u64> {
        let changes = &self.changes;
        let records = changes.heads.values().filter_map(|head| head.oldest_unix_ms);
        let shards = changes.readers.values().filter_map(|it| it.shards.first()?.closed_unix_ms);
        let streams = changes.streams.values().filter_map(|it| it.stream.disabled_unix_ms);
        let oldest = records.chain(shards).chain(streams).min()?;
        Some(oldest.saturating_add(RETENTION_MS + TRIM_DELAY_MS))
    }

    /// Returns the earliest retention start among the stream records and streams of deleted tables,
    /// if there are any.
    pub(crate) fn oldest_of_deleted_tables(&self) -> Option<u64> {
        self.oldest_kept(|table| self.by_id(table).is_none())
    }

    fn oldest_kept(&self, is_wanted: impl Fn(TableId) -> bool) -> Option<u64> {
        let heads = self.changes.heads.iter().filter(|(table, _)| is_wanted(**table));
        let streams = self.changes.streams.values().filter(|it| is_wanted(it.table_id));
        let disabled = streams.filter_map(|it| it.stream.disabled_unix_ms);
        heads.filter_map(|(_, head)| head.oldest_unix_ms).chain(disabled).min()
    }

    /// Returns the timestamp with which a leader should propose
    /// [`Operation::Trim`](super::Operation::Trim) now, or `None` if no trim is due.
    ///
    /// While a disk is full, the timestamp is in the future, so that the streams of deleted tables
    /// end early. It is never so far ahead that another table loses a record or a shard.
    #[must_use]
    pub fn trim_time_unix_ms(&self, now_unix_ms: u64) -> Option<u64> {
        if self.trim_due_unix_ms().is_some_and(|due| due <= now_unix_ms) {
            return Some(now_unix_ms);
        }
        let deleted =
            self.oldest_of_deleted_tables().filter(|_| self.engine().is_short_of_space())?;
        let is_live = |table| self.by_id(table).is_some();
        let readers = self.changes.readers.iter().filter(|it| is_live(*it.0));
        let shards = readers.filter_map(|it| it.1.shards.first()?.closed_unix_ms);
        let of_others = shards.chain(self.oldest_kept(is_live)).min();
        // Leave a margin, because a record that is proposed concurrently may have a slightly
        // earlier time than this clock.
        let horizon =
            of_others.unwrap_or(u64::MAX).min(now_unix_ms.saturating_sub(EARLY_TRIM_AGE_MS));
        (deleted < horizon).then(|| horizon.saturating_add(RETENTION_MS))
    }

    pub(crate) fn trim(&self, batch: &mut WriteBatch) -> Result<(), Stop<E::Error>> {
        let horizon = batch.context.now_unix_ms.saturating_sub(RETENTION_MS);
        let is_over = |since: Option<u64>| since.is_some_and(|since| since < horizon);
        for (key, details) in &self.changes.streams {
            if is_over(details.stream.disabled_unix_ms) {
                batch.log_changes.streams.insert(key.clone(), None);
            }
        }
        for (table, _) in self.deleted_with_streams() {
            if self.streams_of(table).all(|details| is_over(details.stream.disabled_unix_ms)) {
                batch.set_partitioning(table, None);
            }
        }
        // One command trims the records of only one table: the table with the oldest expired
        // record.
        let waiting = self.changes.heads.iter().filter(|(_, head)| is_over(head.oldest_unix_ms));
        let chosen = waiting.min_by_key(|(_, head)| head.oldest_unix_ms).map(|(table, _)| *table);
        for (&table, head) in &self.changes.heads {
            let mut head = *head;
            if chosen == Some(table) {
                self.trim_records(batch, table, &mut head, horizon)?;
                batch.log_changes.heads.insert(table, Some(head));
            }
            let mut readers = self.changes.readers_in(batch, table);
            let count = readers.shards.len();
            readers.shards.retain(|shard| !is_over(shard.closed_unix_ms));
            if readers.shards.is_empty()
                && head.oldest_unix_ms.is_none()
                && self.by_id(table).is_none()
            {
                batch.log_changes.heads.insert(table, None);
            }
            if readers.shards.len() < count {
                batch.set_readers(table, readers);
            }
        }
        Ok(())
    }

    /// Removes the oldest records, as long as they are older than `horizon` and no index still
    /// needs them.
    fn trim_records(
        &self,
        batch: &mut WriteBatch,
        table: TableId,
        head: &mut Head,
        horizon: u64,
    ) -> Result<(), Stop<E::Error>> {
        let (mut count, mut bytes) = (0, 0);
        head.oldest_unix_ms = None;
        self.visit_records(table, head.trimmed..head.log.next(), &mut |record| {
            let unix_ms = record.header.unix_ms;
            if head.log.undelivered().contains(&record.sequence) {
                // An index still needs this record. Try again after `TRIM_DELAY_MS`.
                head.oldest_unix_ms = Some(unix_ms.max(horizon));
            } else if unix_ms >= horizon
                || count >= TASK_KEYS_MAX
                || bytes >= 4 * BACKGROUND_BYTES_MAX
            {
                head.oldest_unix_ms = Some(unix_ms);
            } else {
                batch.delete(record.key.to_vec());
                head.trimmed = record.sequence + 1;
                (count, bytes) = (count + 1, bytes + record.bytes.len());
            }
            Ok(head.oldest_unix_ms.is_none())
        })
    }
}
