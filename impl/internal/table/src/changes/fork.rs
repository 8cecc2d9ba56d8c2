//! What a detach or a split does to change records, shards, feeds and watermarks.

use crate::request::partition::Source;
use crate::state::changes::{Head, Readers, StreamShard, records_prefix, watermarks_prefix};
use crate::state::write_batch::Fork;
use crate::state::{Table, TableError, Tables, WriteBatch, layout};
use ringleader_protocols::keyspace::range::Token;
use ringleader_storage::engine::Engine;

impl<E: Engine> Tables<E> {
    /// Hands a table's change log, or an index's watermarks, to its first partition. An open shard
    /// stays open. After the detach, the table's global indexes are fed from its change log.
    pub(crate) fn detach_changes(
        &self,
        batch: &mut WriteBatch,
        fork: &mut Fork,
        table: &Table,
        source: &Source,
    ) {
        if let Some(index) = &source.index {
            fork.moved.push(layout::prefix_range(&watermarks_prefix(table.id, index)));
            return;
        }
        let mut readers = self.changes.readers_in(batch, table.id);
        self.update_feeds(batch, &mut readers, table);
        if !readers.feeds.is_empty() || self.changes.heads.contains_key(&table.id) {
            fork.moved.push(layout::prefix_range(&records_prefix(table.id)));
            fork.initial.log_changes.heads.insert(table.id, Some(self.changes.head(table.id)));
            fork.initial.set_readers(table.id, readers);
            batch.log_changes.heads.insert(table.id, None);
            batch.set_readers(table.id, Readers::default());
        }
    }

    /// Splits the change log or copies the watermarks, if this log entry splits `source` after the
    /// token `after`.
    pub(crate) fn split_changes(
        &self,
        batch: &mut WriteBatch,
        source: &Source,
        after: Token,
    ) -> Result<(), TableError<E::Error>> {
        let Some(mut fork) = batch.fork.take() else { return Ok(()) };
        if let Some(index) = &source.index {
            for (key, watermark) in
                self.records(&layout::under(&watermarks_prefix(source.table, index)))?
            {
                fork.initial.put(key, watermark);
            }
        } else if self.changes.heads.contains_key(&source.table) {
            self.split_log(batch, &mut fork.initial, source, after);
        }
        batch.fork = Some(fork);
        Ok(())
    }

    fn split_log(
        &self,
        left: &mut WriteBatch,
        right: &mut WriteBatch,
        source: &Source,
        after: Token,
    ) {
        let halves = self.owned(source).and_then(|owned| owned.range.split_after(after));
        let (kept, given) = halves.expect("the split was accepted");
        let (table, now_unix_ms) = (source.table, left.context.now_unix_ms);
        let mut readers = self.changes.readers_in(left, table);
        // Both halves can keep a backfill's cursor, because each scans only its own items.
        let mut inherited = Readers { shards: Vec::new(), feeds: readers.feeds.clone() };
        let log = &mut self.changes.head_mut(left, table).log;
        let opened_unix_ms = readers.opening_time(log, now_unix_ms);
        if let Some(parent) = readers.open_shard() {
            let children = parent.shard.split(log, given.first(), opened_unix_ms);
            parent.closed_unix_ms = Some(log.unix_ms());
            let [first, second] = children.map(|shard| StreamShard {
                stream: parent.stream.clone(),
                shard,
                closed_unix_ms: None,
            });
            readers.shards.push(first);
            inherited.shards.push(second);
        }
        let head = Head { log: log.split(kept.first()), ..Head::default() };
        right.log_changes.heads.insert(table, Some(head));
        right.set_readers(table, inherited);
        left.set_readers(table, readers);
    }
}
