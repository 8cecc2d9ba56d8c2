//! Dispatches the commands and reads for change records to the code that evaluates them.

use crate::request::changes::{ChangesAnswer, Found, Operation, Read};
use crate::request::partition::{Child, Source};
use crate::state::{Stop, Tables, WriteBatch};
use ringleader_item::TableId;
use ringleader_protocols::keyspace::range::Token;
use ringleader_storage::engine::Engine;

impl<E: Engine> Tables<E> {
    pub(crate) fn evaluate_changes(
        &self,
        batch: &mut WriteBatch,
        operation: &Operation,
    ) -> Result<ChangesAnswer, Stop<E::Error>> {
        match operation {
            Operation::Trim => self.trim(batch)?,
            Operation::Deliver(delivery) => return self.apply_delivery(batch, delivery),
            Operation::Advance { table, delivered } => {
                self.acknowledge(batch, *table, *delivered)?;
                self.backfill(batch, *table)?;
            }
            Operation::TakeOver { table, parent } => self.take_over_delivery(batch, *table, parent),
            Operation::Filled { index, range } => return self.note_filled(batch, index, *range),
            Operation::Reported(index) => self.note_reported(batch, index),
            Operation::Rotate(table, shard) => self.rotate_shard(batch, *table, *shard),
        }
        Ok(ChangesAnswer::Done)
    }

    pub(crate) fn read_changes(&self, read: &Read) -> Result<Found, Stop<E::Error>> {
        Ok(match *read {
            Read::Streams { ref from, limit } => Found::Streams(self.streams(from.as_ref(), limit)),
            Read::Shards { table, label, token } => match self.check_shard_owner(table, token)? {
                Some(child) => Found::Moved(child),
                None => Found::Shards(self.shards(table, label)),
            },
            Read::Records { table, shard, position, limit } => {
                match self.check_shard_owner(table, shard.first)? {
                    Some(child) => Found::Moved(child),
                    None => self.stream_records(table, shard, position, limit)?,
                }
            }
            Read::Log { table, token } => {
                self.check_log_owner(table, token)?;
                Found::Log(self.changes.head(table).log)
            }
            Read::Work { until_unix_ms } => Found::Work(self.work(until_unix_ms)?.map(Box::new)),
        })
    }

    /// Redirects a read for a token of another group.
    fn check_log_owner(&self, table: TableId, token: Token) -> Result<(), Stop<E::Error>> {
        self.check_not_deleted(table)?;
        self.by_id(table).map_or(Ok(()), |it| self.check_owner(it, &Source::table(table), token))
    }

    /// Checks that this group owns `token`, for a read of a stream. A deleted table's records stay
    /// where they were, but without a schema no full redirect is possible. In that case this
    /// returns the child that was given the token.
    fn check_shard_owner(
        &self,
        table: TableId,
        token: Token,
    ) -> Result<Option<Child>, Stop<E::Error>> {
        if self.check_not_deleted(table).is_err() {
            let placement = self.placement(&Source::table(table));
            let child = placement.children.into_iter().find(|it| it.descriptor.owns(token));
            if child.is_some() || placement.owned.is_some_and(|owned| owned.owns(token)) {
                return Ok(child);
            }
        }
        self.check_log_owner(table, token).map(|()| None)
    }
}
