//! Corrects timestamps that came from a wrong clock. A group's timestamps never decrease on their
//! own. Without a correction, one timestamp from the future would be given to all later writes
//! until that time arrives, and their records would be kept just as long.

use super::{CheckAnswer, Operation, PAGE_KEYS_MAX};
use crate::changes::record::Header;
use crate::request;
use crate::state::limits::{BACKGROUND_BYTES_MAX, PROPAGATED_MAX};
use crate::state::{Stop, Tables, WriteBatch, record};
use ringleader_item::TableId;
use ringleader_storage::engine::Engine;

/// A stored time is wrong if it is further ahead of the clock than this.
pub const AHEAD_MAX_MS: u64 = ringleader_protocols::clock::AHEAD_MAX_MS;

impl<E: Engine> Tables<E> {
    /// Returns the next command that corrects timestamps far ahead of `now_unix_ms`, if there are
    /// any.
    #[must_use]
    pub fn next_retimestamping(&self, now_unix_ms: u64, index_lag_ms: u32) -> Option<Operation> {
        let limit = now_unix_ms.saturating_add(AHEAD_MAX_MS);
        let changes = &self.changes;
        if let Some((table, head)) = changes.heads.iter().find(|it| it.1.log.unix_ms() > limit) {
            return Some(Operation::RedateRecords(*table, head.trimmed));
        }
        let shards =
            changes.readers.values().flat_map(|it| &it.shards).filter_map(|it| it.closed_unix_ms);
        let streams = changes.streams.values().filter_map(|it| it.stream.disabled_unix_ms);
        let is_ahead = shards.chain(streams).chain([self.journals.clock.0]).any(|it| it > limit);
        let is_stuck =
            matches!(self.is_propagation_due(limit.saturating_add(index_lag_ms.into())), Ok(false));
        (is_ahead || self.outbox_length > 0 && is_stuck).then_some(Operation::Redate)
    }

    /// Returns the command that propagates due index updates, if there are any.
    #[must_use]
    pub fn due_propagation(&self, now_unix_ms: u64) -> Option<request::Operation> {
        let is_due = matches!(self.is_propagation_due(now_unix_ms), Ok(true));
        is_due.then_some(request::Operation::Propagate { limit: PROPAGATED_MAX })
    }

    pub(super) fn retimestamp_records(
        &self,
        batch: &mut WriteBatch,
        table: TableId,
        from: u64,
    ) -> Result<CheckAnswer, Stop<E::Error>> {
        let (now, head) = (batch.context.now_unix_ms, self.changes.head(table));
        if head.log.unix_ms() <= now.saturating_add(AHEAD_MAX_MS) {
            return Ok(CheckAnswer::Done);
        }
        let (mut count, mut bytes, mut next) = (0, 0, None);
        self.visit_records(table, from.max(head.trimmed)..head.log.next(), &mut |stored| {
            if count >= 8 * PAGE_KEYS_MAX || bytes >= BACKGROUND_BYTES_MAX {
                next = Some(stored.sequence);
                return Ok(false);
            }
            (count, bytes) = (count + 1, bytes + stored.bytes.len());
            if stored.header.unix_ms > now {
                let mut value = record::encode(&Header { unix_ms: now, ..stored.header });
                value.extend_from_slice(&stored.bytes[value.len()..]);
                batch.put(stored.key.to_vec(), value);
            }
            Ok(true)
        })?;
        if let Some(next) = next {
            return Ok(CheckAnswer::Continue(Operation::RedateRecords(table, next)));
        }
        let head = self.changes.head_mut(batch, table);
        head.log.reset_time(now);
        head.oldest_unix_ms = head.oldest_unix_ms.map(|it| it.min(now));
        batch.falls_due(0);
        Ok(CheckAnswer::Done)
    }

    pub(super) fn retimestamp(&self, batch: &mut WriteBatch) -> Result<(), Stop<E::Error>> {
        let now = batch.context.now_unix_ms;
        let limit = now.saturating_add(AHEAD_MAX_MS);
        for (&table, readers) in &self.changes.readers {
            let mut retimestamped = readers.clone();
            retimestamped
                .shards
                .iter_mut()
                .for_each(|it| it.closed_unix_ms = it.closed_unix_ms.map(|it| it.min(now)));
            if retimestamped != *readers {
                batch.set_readers(table, retimestamped);
            }
        }
        for (key, details) in
            self.changes.streams.iter().filter(|it| it.1.stream.disabled_unix_ms > Some(now))
        {
            let mut details = details.clone();
            details.stream.disabled_unix_ms = Some(now);
            batch.log_changes.streams.insert(key.clone(), Some(details));
        }
        if self.journals.clock.0 > limit {
            self.journals.reset_clock(batch);
        }
        batch.falls_due(0);
        // Propagate delayed index updates at once, whatever their due time.
        batch.context.now_unix_ms = u64::MAX;
        let propagated = self.propagate(batch, PROPAGATED_MAX);
        batch.context.now_unix_ms = now;
        propagated
    }
}
