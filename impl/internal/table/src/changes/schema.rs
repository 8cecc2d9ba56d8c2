//! Applies the consequences of a change to a table's definition: opening and closing stream shards,
//! and starting and ending index feeds.
//!
//! A request changes the definition in the table's home group, and the partitions receive it later.
//! Each group compares the new definition with its current one, so a partition may skip versions.

use crate::state::changes::{Backfill, Feed, Readers, StreamShard, progress_prefix};
use crate::state::{Stop, Table, TableError, Tables, WriteBatch};
use ringleader_item::{IndexName, Stream, StreamChange, StreamDetails, TableId, TableName};
use ringleader_protocols::changes::Shard;
use ringleader_protocols::keyspace::range::KeyRange;
use ringleader_storage::engine::Engine;

impl<E: Engine> Tables<E> {
    /// Applies the `StreamSpecification` of a request to a table's definition.
    pub(crate) fn change_stream(
        &self,
        batch: &WriteBatch,
        table: &mut Table,
        change: StreamChange,
    ) -> Result<(), Stop<E::Error>> {
        let (name, now_unix_ms) = (&table.description.definition.name, batch.context.now_unix_ms);
        match (change, table.options.stream.as_mut().filter(|stream| stream.is_enabled())) {
            (StreamChange::Enable(view), None) => {
                table.options.stream = Some(self.labelled(batch, name, Stream::new(view)));
            }
            (StreamChange::Disable, Some(stream)) => stream.disabled_unix_ms = Some(now_unix_ms),
            (_, Some(_)) => {
                return Err(Stop::invalid(format!(
                    "Table already has an enabled stream: TableName: {name}"
                )));
            }
            (_, None) => {
                return Err(Stop::invalid(format!(
                    "Table has no stream to disable: TableName: {name}"
                )));
            }
        }
        Ok(())
    }

    /// Gives a new stream a label that is later than the labels of all streams of tables with this
    /// name.
    pub(crate) fn labelled(
        &self,
        batch: &WriteBatch,
        table: &TableName,
        mut stream: Stream,
    ) -> Stream {
        let mut earlier =
            self.changes.streams.range((table.clone(), 0)..=(table.clone(), u64::MAX));
        let first_free = earlier.next_back().map_or(0, |((_, label), _)| label + 1);
        stream.label = batch.context.now_unix_ms.max(first_free);
        stream
    }

    /// Whether a global index is active, but some of its partitions may not know that yet.
    pub(crate) fn is_activating(&self, table: TableId, name: &IndexName) -> bool {
        let added = self.by_id(table).and_then(|table| table.options.added_indexes.get(name));
        let home = self.partitionings.get(&table).filter(|partitioning| partitioning.is_home);
        added.zip(home).is_some_and(|(added, home)| added.active_since > Some(home.confirmed))
    }

    /// Updates streams, shards and feeds to match the table definitions that a log entry has
    /// changed.
    pub(crate) fn follow_definitions(
        &self,
        batch: &mut WriteBatch,
    ) -> Result<(), TableError<E::Error>> {
        if batch.catalog.is_empty() {
            return Ok(());
        }
        self.follow_views(batch);
        for (name, new) in batch.catalog.clone() {
            let (old, new) = (self.find(&name).ok(), new.as_ref());
            let Some(table) = new.or(old) else { continue };
            if self.is_home_of(table.id) {
                self.list_stream(batch, table, new.is_none());
            }
            if let Some(old) = old {
                self.forget_deleted_indexes(batch, old, new)?;
            }
            let Some(range) = self.owned_range(table.id, None) else { continue };
            let mut readers = self.changes.readers_in(batch, table.id);
            let before = readers.clone();
            self.update_shards(batch, &mut readers, table, new.is_none(), range);
            if !self.is_home_of(table.id) {
                self.update_feeds(batch, &mut readers, table);
            }
            if readers != before {
                batch.set_readers(table.id, readers);
            }
        }
        Ok(())
    }

    /// Brings the home group's list of streams up to date.
    fn list_stream(&self, batch: &mut WriteBatch, table: &Table, is_deleted: bool) {
        let Some(mut stream) = table.options.stream else { return };
        let now_unix_ms = batch.context.now_unix_ms;
        let streams = &mut batch.log_changes.streams;
        let key = (table.definition.name.clone(), stream.label);
        let listed = self.changes.streams.get(&key).map(|details| details.stream);
        // A disabled stream that is not listed is past its retention.
        if listed.map_or(stream.is_enabled(), |listed| listed.is_enabled()) {
            if is_deleted {
                stream.disabled_unix_ms.get_or_insert(now_unix_ms);
            }
            streams.insert(key, Some(StreamDetails::new(table, stream)));
        }
    }

    fn forget_deleted_indexes(
        &self,
        batch: &mut WriteBatch,
        old: &Table,
        new: Option<&Table>,
    ) -> Result<(), TableError<E::Error>> {
        // An index that is maintained in the log entries of its table has nothing to forget.
        if self.owned_range(old.id, None).is_some() {
            return Ok(());
        }
        for name in old.definition.global_indexes.iter().map(|index| &index.name) {
            if new.and_then(|new| new.index_serial(name)) != old.index_serial(name) {
                self.delete_under(batch, &progress_prefix(old.id, name))?;
            }
        }
        Ok(())
    }

    /// Opens and closes shards, so that a shard is open exactly if the table has an enabled stream,
    /// and belongs to that stream.
    fn update_shards(
        &self,
        batch: &mut WriteBatch,
        readers: &mut Readers,
        table: &Table,
        is_deleted: bool,
        range: KeyRange,
    ) {
        let wanted = table.options.stream.filter(|stream| stream.is_enabled() && !is_deleted);
        let open = readers.open_shard();
        if open.as_ref().map(|it| it.stream.stream.label) == wanted.map(|stream| stream.label) {
            return;
        }
        let now_unix_ms = batch.context.now_unix_ms;
        let log = &mut self.changes.head_mut(batch, table.id).log;
        if let Some(open) = open {
            open.shard.close(log);
            open.closed_unix_ms = Some(now_unix_ms.max(log.unix_ms()));
        }
        let opened_unix_ms = readers.opening_time(log, now_unix_ms);
        readers.shards.extend(wanted.map(|stream| StreamShard {
            stream: StreamDetails::new(table, stream),
            shard: Shard::open(log, range.first(), opened_unix_ms),
            closed_unix_ms: None,
        }));
    }

    /// Ensures that each global index has a feed. The feed of a new index starts with a backfill.
    pub(crate) fn update_feeds(
        &self,
        batch: &mut WriteBatch,
        readers: &mut Readers,
        table: &Table,
    ) {
        readers.feeds.retain(|name, feed| table.index_serial(name) == Some(feed.serial));
        for name in table.definition.global_indexes.iter().map(|index| &index.name) {
            let Some(serial) = table.index_serial(name) else { continue };
            let backfill = if table.is_backfilling(name) {
                Backfill::Scanning(Vec::new())
            } else {
                Backfill::Done
            };
            let since = self.changes.head_mut(batch, table.id).log.next();
            readers.feeds.entry(name.clone()).or_insert(Feed { serial, since, backfill });
        }
    }
}
