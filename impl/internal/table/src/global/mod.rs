//! A group's part in global tables. The rules are in [`ringleader_protocols::global`].
//!
//! | module | holds |
//! |---|---|
//! | `members` | adding and removing replicas, in the home group |
//! | `settings` | the settings that all replicas follow |
//! | `records` | reading records for another region, applying its records, and deleting what all have |

mod members;
mod records;
mod settings;

pub use crate::request::global::*;
pub use settings::{differs, schema_for};

use crate::request::partition::{Schema, Source};
use crate::state::changes::decode;
use crate::state::limits::REPLACED_BYTES_MAX;
use crate::state::outboxes::{Dating, Stored, peer_key};
use crate::state::{Stop, Table, Tables, WriteBatch};
use crate::state::{TableError, record};
use ringleader_item::{Replication, TableName};
use ringleader_protocols::global::{Outbox, State};
use ringleader_storage::engine::Engine;

/// A group's part of a table that is global, or once was.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct Share<'t> {
    /// The table.
    pub table: &'t TableName,
    /// The outbox, which tracks what the group has yet to send to the other regions.
    pub outbox: &'t Outbox,
    /// The replicas, while the table is global.
    pub replication: Option<&'t Replication>,
    /// Whether the group is the table's home.
    pub is_home: bool,
    /// Whether [`Step::Tidy`] has something to delete.
    pub has_garbage: bool,
    /// The latest time that the group has sealed or has stored in a stamp.
    pub latest: u64,
}

impl<E: Engine> Tables<E> {
    /// The group's shares of global tables.
    pub fn global_shares(&self) -> impl Iterator<Item = Share<'_>> {
        let all = self.outboxes.iter().filter(|it| self.check_not_deleted(*it.0).is_ok());
        all.filter_map(|(&id, stored)| Some(self.shown((self.by_id(id)?, stored))))
    }

    /// Returns the group's share of one replica.
    #[must_use]
    pub fn global_share(&self, replica: &Replica) -> Option<Share<'_>> {
        self.share_of(replica).map(|it| self.shown(it))
    }

    fn shown<'t>(&self, (table, stored): (&'t Table, &'t Stored)) -> Share<'t> {
        Share {
            table: &table.definition.name,
            outbox: &stored.outbox,
            replication: table.options.replication.as_deref(),
            is_home: self.is_home_of(table.id),
            latest: stored.latest.max(stored.outbox.sealed),
            has_garbage: stored.first < stored.outbox.needed_from() || stored.sweep.is_some(),
        }
    }

    /// The schema of a replica.
    #[must_use]
    pub fn global_schema(&self, replica: &Replica) -> Option<Schema> {
        let mut schema = self.share_of(replica)?.0.schema();
        // The schema goes to other regions, where a generation has no meaning and may be unknown.
        schema.options.generation = None;
        Some(schema)
    }

    fn share_of(&self, replica: &Replica) -> Option<(&Table, &Stored)> {
        let table =
            self.find(&replica.table).ok().filter(|it| self.check_not_deleted(it.id).is_ok())?;
        Some((table, self.outboxes.get(&table.id).filter(|it| it.outbox.own == replica.id)?))
    }

    pub(crate) fn evaluate_global(
        &self,
        batch: &mut WriteBatch,
        Operation { replica, step }: &Operation,
    ) -> Result<GlobalAnswer, Stop<E::Error>> {
        match (step, self.share_of(replica)) {
            (Step::Invite { table, here, member }, _) => {
                return self.invite(batch, (replica, *table, here), member);
            }
            (Step::Advance(member, state), Some((table, _))) => {
                self.change_view(batch, table, false, |it| {
                    it.view.advance(*member, *state);
                    it.dismissed.extend((*state == State::Leaving).then_some(*member));
                })?;
            }
            (Step::Merge(other), Some((table, _))) => {
                self.change_view(batch, table, false, |it| it.merge(other))?;
            }
            (Step::Follow { may_encrypt }, Some((table, _))) => {
                self.follow_settings(batch, table, *may_encrypt)?;
            }
            (Step::Delete, Some((table, _))) => self.change_view(batch, table, true, |_| ())?,
            (Step::Remove(removal), Some((table, _))) => {
                return self.remove_member(batch, table, *removal);
            }
            (Step::Learn(other), Some((table, _))) => return self.learn(batch, table, other),
            (Step::Scale(index, throughput), Some((table, _))) => {
                self.scale(batch, table, index.as_ref(), *throughput)?;
            }
            (
                Step::Apply(sender, records) | Step::ApplySome(sender, records),
                Some((table, stored)),
            ) if stored.outbox.listens_to(*sender) => {
                let bytes_max =
                    if matches!(step, Step::Apply(..)) { usize::MAX } else { REPLACED_BYTES_MAX };
                return self.apply_records(batch, (table, &stored.outbox), records, bytes_max);
            }
            (Step::Apply(..) | Step::ApplySome(..), _) | (_, None) => {
                return Ok(GlobalAnswer::Stale);
            }
            (Step::Acknowledge(peer, receipt), Some((table, _))) => {
                self.outbox_mut(batch, table.id).outbox.acknowledge(*peer, receipt);
                self.trim_log(batch, table.id)?;
            }
            (Step::Tidy(bytes_max), Some((table, _))) => self.tidy(batch, table, *bytes_max)?,
            (Step::TidyInTurn(bytes_max), Some((table, _))) => {
                self.outbox_mut(batch, table.id).outbox.shed_in_turn(*bytes_max);
                self.tidy(batch, table, u64::MAX)?;
            }
            (Step::Relay(number, silent), Some((table, _))) => {
                self.outbox_mut(batch, table.id).outbox.relay(*number, *silent);
            }
            (Step::Remember(peer, known), Some((table, _))) => {
                batch.put(peer_key(table.id, *peer), record::encode(known));
            }
            (Step::Shift(shift), Some((table, _))) => {
                self.change_view(batch, table, false, |it| it.raise_shift(*shift))?;
            }
            (Step::Expire(_, items), Some((table, stored))) => {
                let items = if stored.outbox.may_expire() { items.as_slice() } else { &[] };
                self.expire(batch, table.id, items, Dating::AfterVersion)?;
            }
            (Step::Seal(time), Some((table, _))) => {
                self.outbox_mut(batch, table.id).outbox.seal(*time);
            }
            (Step::RaiseFloor(time), Some((table, _))) => {
                let stored = self.outbox_mut(batch, table.id);
                stored.outbox.raise_floor(*time);
                stored.sweep = Some(Vec::new());
            }
        }
        Ok(GlobalAnswer::Done)
    }

    pub(crate) fn read_global(&self, read: &Read) -> Result<Found, Stop<E::Error>> {
        let (Read::Status(replica)
        | Read::Log(replica, ..)
        | Read::Pass(replica, _)
        | Read::Acquaintance(replica, _)) = read;
        let Some((table, Stored { outbox, latest, .. })) = self.share_of(replica) else {
            return Ok(Found::Nothing);
        };
        match read {
            Read::Status(_) => Ok(Found::Status(Box::new(Status {
                progress: outbox.progress(!self.open.holders(table.id).is_empty()),
                sealed: outbox.sealed,
                wants_round: *latest >= outbox.floor || !outbox.may_expire(),
                children: self
                    .placement(&Source::table(table.id))
                    .children
                    .iter()
                    .map(|it| it.group)
                    .collect(),
            }))),
            Read::Log(_, peer, from) if let Some(link) = outbox.links.get(peer) => {
                self.read_outbox_log(table.id, link.cursor.max(*from)..outbox.next)
            }
            Read::Pass(_, peer) if let Some(link) = outbox.links.get(peer) => {
                self.read_pass(table.id, link)
            }
            Read::Acquaintance(_, peer) => {
                let key = peer_key(table.id, *peer);
                let stored = self.engine().get(&key).map_err(TableError::Engine)?;
                Ok(stored
                    .map(|it| decode(&key, &it))
                    .transpose()?
                    .map_or(Found::Nothing, Found::Acquaintance))
            }
            Read::Log(..) | Read::Pass(..) => Ok(Found::Nothing),
        }
    }
}
