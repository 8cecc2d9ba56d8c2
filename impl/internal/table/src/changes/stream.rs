//! Reading streams: their list, their shards and their records.

use crate::request::changes::{Found, Records, Shards};
use crate::state::changes::StreamKey;
use crate::state::{Stop, Tables};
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
