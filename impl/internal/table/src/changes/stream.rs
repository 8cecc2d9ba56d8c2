//! Reading streams: their list, their shards and their records. Also rotates their shards.

use crate::request::changes::{Found, Operation, Records, Shards};
use crate::state::changes::{StreamKey, StreamShard};
use crate::state::{Stop, Tables, WriteBatch};
use ringleader_item::{ChangeRecord, PackedItem, StreamDetails, TableId};
use ringleader_protocols::changes::ShardId;
use ringleader_protocols::keyspace::range::KeyRange;
use ringleader_storage::engine::Engine;
use std::ops::Bound;

/// The maximum total size of the images in one page. A page with a single record may exceed it.
const PAGE_BYTES_MAX: usize = 1 << 20;

/// A page ends after reading this many stored bytes, however few of them it returns.
const READ_BYTES_MAX: usize = 4 << 20;

/// Replaces each image that the stream's view excludes with the item's key.
fn project(record: &mut ChangeRecord, details: &StreamDetails) {
    let (schema, view) = (&details.key_schema, details.stream.view);
    let is_key = |name: &str| {
        schema.partition.name == name || schema.sort.as_ref().is_some_and(|it| it.name == name)
    };
    for (image, is_shown) in
        [(&mut record.old, view.shows_old()), (&mut record.new, view.shows_new())]
    {
        if let Some(image) = image.as_mut().filter(|_| !is_shown) {
            *image = PackedItem::pack(&image.unpack_only(&is_key));
        }
    }
}

impl<E: Engine> Tables<E> {
    pub(crate) fn streams(&self, from: Option<&StreamKey>, limit: u32) -> Vec<StreamDetails> {
        let start = from.map_or(Bound::Unbounded, Bound::Included);
        let streams = self.changes.streams.range((start, Bound::Unbounded));
        streams.take(limit as usize).map(|(_, details)| details.clone()).collect()
    }

    /// The streams of a table that its home group lists.
    pub(crate) fn streams_of(&self, table: TableId) -> impl Iterator<Item = &StreamDetails> {
        self.changes.streams.values().filter(move |details| details.table_id == table)
    }

    pub(crate) fn shards(&self, table: TableId, label: u64) -> Shards {
        let all = self.changes.readers.get(&table).into_iter().flat_map(|it| &it.shards);
        let head = self.changes.head(table);
        Shards {
            range: self.owned_range(table, None).unwrap_or(KeyRange::EVERYTHING),
            shards: all.filter(|it| it.stream.stream.label == label).map(|it| it.shard).collect(),
            next: head.log.next(),
            trimmed: head.trimmed,
        }
    }

    /// Returns the next [`Operation::Rotate`] for shards that stay open for `lifetime_ms`, and when
    /// a leader should propose it, in milliseconds since 1970.
    #[must_use]
    pub fn next_rotation(&self, lifetime_ms: u64) -> Option<(u64, Operation)> {
        let due = self.changes.readers.iter().filter_map(|(&table, readers)| {
            let (shard, log) = (readers.shards.last()?.shard, self.changes.head(table).log);
            Some((shard.rotation_due_unix_ms(&log, lifetime_ms)?, table, shard.id))
        });
        due.min().map(|(unix_ms, table, shard)| (unix_ms, Operation::Rotate(table, shard)))
    }

    pub(crate) fn rotate_shard(&self, batch: &mut WriteBatch, table: TableId, id: ShardId) {
        let mut readers = self.changes.readers_in(batch, table);
        let opened_unix_ms =
            readers.opening_time(&self.changes.head(table).log, batch.context.now_unix_ms);
        let Some(parent) = readers.open_shard().filter(|it| it.shard.id == id) else { return };
        let log = &mut self.changes.head_mut(batch, table).log;
        let shard = parent.shard.rotate(log, opened_unix_ms);
        parent.closed_unix_ms = Some(log.unix_ms());
        let child = StreamShard { stream: parent.stream.clone(), shard, closed_unix_ms: None };
        readers.shards.push(child);
        batch.set_readers(table, readers);
    }

    pub(crate) fn stream_records(
        &self,
        table: TableId,
        shard: ShardId,
        position: Option<u64>,
        limit: u32,
    ) -> Result<Found, Stop<E::Error>> {
        let mut all = self.changes.readers.get(&table).into_iter().flat_map(|it| &it.shards);
        let Some(found) = all.find(|it| it.shard.id == shard) else { return Ok(Found::NoShard) };
        let head = self.changes.head(table);
        let unread = found.shard.unread(&head.log, position.unwrap_or(head.trimmed));
        if unread.start < head.trimmed && !unread.is_empty() {
            return Ok(Found::Trimmed);
        }
        let mut next = unread.end.max(unread.start);
        let (mut records, mut shown, mut read) = (Vec::new(), 0, 0);
        self.visit_records(table, unread, &mut |stored| {
            let mut is_full = records.len() >= limit as usize || read >= READ_BYTES_MAX;
            read += stored.bytes.len();
            if stored.header.is_for_stream && !is_full {
                let mut record = stored.decode()?;
                project(&mut record, &found.stream);
                shown += record.old.iter().chain(&record.new).map(PackedItem::size).sum::<usize>();
                is_full = shown > PAGE_BYTES_MAX && !records.is_empty();
                records.extend((!is_full).then_some(record));
            }
            if is_full {
                next = stored.sequence;
            }
            Ok(!is_full)
        })?;
        let next = (!found.shard.is_finished(next)).then_some(next);
        Ok(Found::Records(Box::new(Records { stream: found.stream.clone(), records, next })))
    }
}
