//! Membership changes, leadership transfers and the recovery from a lost majority.
//!
//! A membership change has up to three steps, and each can be repeated. A log entry first records what the member is to
//! be, so that no id is used twice and every member learns a new address. Then the leader is called to change Raft's
//! configuration. After a removal, a last entry drops the member from the member table.

use super::config::check_member;
use super::directory::owner_of;
use super::error::Error;
use super::report::{Peer, Role, peers};
use super::service::{Service, refused, result_of};
use super::upkeep::{FENCE_SERVICE, LOG_SERVICE};
use crate::outcome::{ChangeOutcome, Outcome, RefusedBecause};
use bytes::Bytes;
use ringleader_core::group::Change;
use ringleader_core::host::NodeId;
use ringleader_core::host::member_table::{Edit, Standing};
use ringleader_core::ids::ReplicaId;
use ringleader_core::recovery::{Verdict, force};
use ringleader_replica::embed::{
    EmbeddedState, GROUP, Members, NEEDS_TABLE, NO_FREE_SLOT, OUTDATED, Request, TableEdit,
};
use std::collections::BTreeMap;
use tokio::time::Instant;

/// Calls to the leader: an operation and an id, which has one byte if it is below 64. The answer is [`DONE`] or empty.
pub(super) const CHANGE_SERVICE: u8 = 0;
pub(super) const ADD: u8 = 0;
const REMOVE: u8 = 1;
const TRANSFER: u8 = 2;
const DONE: &[u8] = &[1];

/// How an attempt has failed.
pub(super) enum Setback {
    /// Another attempt may succeed. The error is the call's if there is no time for one.
    Passing(Error),
    Final(Error),
}

fn passing<T>(why: impl Into<String>) -> Result<T, Setback> {
    Err(Setback::Passing(Error::Unavailable(why.into())))
}

fn refusal<T>(why: impl Into<String>) -> Result<T, Setback> {
    Err(Setback::Final(Error::Refused(why.into())))
}

fn answer_of(outcome: Outcome) -> Result<Vec<u8>, Setback> {
    match outcome {
        Outcome::Done(answer) => match result_of(&answer) {
            Err(Error::Refused(why)) if [NEEDS_TABLE, NO_FREE_SLOT, OUTDATED].contains(&&*why) => {
                passing(why)
            }
            result => result.map_err(Setback::Final),
        },
        Outcome::Refused(why) => Err(Setback::Passing(refused(why))),
        Outcome::Unknown => Err(Setback::Passing(Error::Unknown)),
    }
}

impl<S: EmbeddedState> Service<S> {
    /// Repeats an attempt until the timeout. Once an outcome was unknown, so is that of the call.
    async fn repeat<T>(&self, attempt: impl AsyncFn() -> Result<T, Setback>) -> Result<T, Error> {
        let (began, mut is_in_doubt) = (Instant::now(), false);
        loop {
            let error = match attempt().await {
                Ok(done) => return Ok(done),
                Err(Setback::Final(error)) => return Err(error),
                Err(Setback::Passing(error)) => error,
            };
            is_in_doubt |= error == Error::Unknown;
            if !self.may_retry(began, &error).await {
                return Err(if is_in_doubt { Error::Unknown } else { error });
            }
        }
    }

    /// The members, by a linearizable read.
    async fn read_members(&self) -> Result<Members, Setback> {
        let read =
            async |request: Request<'_>| match self.node.read(GROUP, &[], request.encode()).await {
                Outcome::Unknown => answer_of(Outcome::Refused(RefusedBecause::TimedOut)),
                outcome @ (Outcome::Done(_) | Outcome::Refused(_)) => answer_of(outcome),
            };
        let members = match read(Request::Table).await {
            // The leader runs an earlier release, so there is no table.
            Err(Setback::Final(_)) => Members::decode(&read(Request::Members).await?),
            answer => Members::decode_with_table(&answer?),
        };
        let members = members.ok_or(Setback::Final(Error::Unknown))?;
        self.learn(&members);
        Ok(members)
    }

    pub(super) async fn membership(&self) -> Result<BTreeMap<u64, Peer>, Error> {
        let members = self.repeat(async || self.read_members().await).await?;
        let describe =
            |raft: Option<&_>| peers(&self.node, &members, raft, &self.applied_by.borrow());
        Ok(self.with_replica(|it| describe(Some(it.group()))).unwrap_or_else(|| describe(None)))
    }

    async fn write(&self, request: Request<'_>) -> Result<(), Setback> {
        let written = answer_of(self.node.write(GROUP, &[], request.encode()).await);
        self.changed.notify_one();
        written.map(drop)
    }

    pub(super) async fn edit(&self, edit: Edit, address: &str) -> Result<(), Setback> {
        self.write(Request::Edit(TableEdit { founders: self.founders, edit, address })).await
    }

    /// Adds a member. Without an address, it makes a learner a voter.
    pub(super) async fn admit(
        &self,
        id: u64,
        address: Option<&str>,
        votes: bool,
    ) -> Result<(), Error> {
        address.map_or(Ok(()), |it| check_member(id, it)).map_err(Error::Refused)?;
        let node = NodeId(id);
        self.repeat(async || {
            let members = self.read_members().await?;
            self.record_admission(&members, node, address, votes).await?;
            if votes { self.call_leader(ADD, node).await } else { Ok(()) }
        })
        .await
    }

    /// Writes the entry that admits a member, unless `members` shows that already.
    async fn record_admission(
        &self,
        members: &Members,
        node: NodeId,
        address: Option<&str>,
        votes: bool,
    ) -> Result<(), Setback> {
        let edit = Edit::Admit { node, store: owner_of(self.cluster, node.0), votes };
        let Some(table) = members.table() else {
            if let Some((slot, address)) =
                node.configured().zip(address).filter(|_| votes && !S::IS_ON_DISK)
            {
                return self.write(Request::Register(slot, address)).await;
            }
            self.require_this_release(members).await?;
            return self.edit(edit, address.unwrap_or_default()).await;
        };
        let is_there =
            address.is_none_or(|it| members.added().get(&node).is_some_and(|known| known == it));
        match table.member(node) {
            Some((_, Standing::Voter)) if votes && is_there => Ok(()),
            None if address.is_some()
                && !table.has_left(node)
                && table.free_slots().size() == 0 =>
            {
                if table.held_back_upto().is_none() {
                    return refusal(format!(
                        "{} members are the most that this cluster can have",
                        table.members().count()
                    ));
                }
                self.release_slots(table).await?;
                passing(NO_FREE_SLOT)
            }
            Some(_) | None => self.edit(edit, address.unwrap_or_default()).await,
        }
    }

    /// Refuses to create a member table while a connected member could not read it.
    async fn require_this_release(&self, members: &Members) -> Result<(), Setback> {
        let connected =
            members.listed().into_iter().map(|it| it.0.node).filter(|&it| self.node.answers(it));
        for node in connected {
            if self.node.call(node, LOG_SERVICE, Bytes::new()).await.is_err() {
                return passing(format!(
                    "member {node} does not answer as this release does; upgrade it first"
                ));
            }
        }
        Ok(())
    }

    pub(super) async fn remove(&self, id: u64) -> Result<(), Error> {
        self.repeat(async || self.try_to_remove(NodeId(id)).await).await
    }

    pub(super) async fn try_to_remove(&self, node: NodeId) -> Result<(), Setback> {
        let members = self.read_members().await?;
        match (members.table(), node.configured()) {
            _ if members.member(node).is_some_and(|it| it.1 == Standing::Leaving) => {}
            (None, Some(slot)) => self.write(Request::Retire(slot)).await?,
            (None, None) => return refusal("no member has or had this id"),
            (Some(_), _) => self.edit(Edit::Retire(node), "").await?,
        }
        self.call_leader(REMOVE, node).await?;
        if members.table().is_none() {
            return Ok(());
        }
        // The removal has happened, and the leader's upkeep repeats this step if it fails.
        drop(self.edit(Edit::Unlist(node), "").await);
        Ok(())
    }

    /// Moves the leadership. It avoids reads, which would wait for a leader whose state machine is slow.
    pub(super) async fn transfer(&self, id: u64) -> Result<(), Error> {
        let node = NodeId(id);
        let votes = |members: &Members| {
            members.member(node).is_some_and(|it| members.voters.contains(it.0.slot))
        };
        self.repeat(async || {
            if !votes(&self.applied_members()) && !votes(&self.read_members().await?) {
                return refusal(format!("member {id} is no voter"));
            }
            let has_taken_over = self.node.answers(node) && self.call(node, TRANSFER, node).await;
            if has_taken_over || self.call_leader(TRANSFER, node).await.is_ok() {
                return Ok(());
            }
            passing(format!("member {id} has not taken over"))
        })
        .await
    }

    /// Returns whether `to` leads and has carried out an operation on a member.
    pub(super) async fn call(&self, to: NodeId, operation: u8, NodeId(id): NodeId) -> bool {
        let length = if id < NodeId::FIRST_JOINED.0 { 1 } else { size_of::<u64>() };
        let request = Bytes::from([&[operation][..], &id.to_le_bytes()[..length]].concat());
        self.node.call(to, CHANGE_SERVICE, request).await.is_ok_and(|it| it == DONE)
    }

    /// Has the leader carry out an operation. A member that was removed knows no leader, and asks every peer.
    async fn call_leader(&self, operation: u8, member: NodeId) -> Result<(), Setback> {
        let connected =
            || self.node.peers().into_iter().filter(|&it| self.node.answers(it)).collect();
        for node in self.node.leader(GROUP).map_or_else(connected, |it| vec![it]) {
            if self.call(node, operation, member).await {
                return Ok(());
            }
        }
        Err(Setback::Passing(Error::Unknown))
    }

    /// Serves a call of [`CHANGE_SERVICE`].
    pub(super) async fn serve_change(&self, request: Bytes) -> Bytes {
        let (operation, node) = match request[..] {
            [operation, id] => (operation, Some(u64::from(id))),
            [operation, ref id @ ..] => (operation, id.try_into().ok().map(u64::from_le_bytes)),
            [] => return Bytes::new(),
        };
        // After a linearizable read, the members include every entry that was answered before this call.
        let is_done = if let Some(node) = node.map(NodeId)
            && self.node.leader(GROUP) == Some(self.node.id())
            && (operation == TRANSFER
                || matches!(
                    self.node.read(GROUP, &[], Request::Applied.encode()).await,
                    Outcome::Done(_)
                )) {
            self.change_here(operation, node).await
        } else {
            false
        };
        if is_done { Bytes::from_static(DONE) } else { Bytes::new() }
    }

    async fn change_here(&self, operation: u8, node: NodeId) -> bool {
        let members = self.applied_members();
        self.learn(&members);
        let is_unlisted = |slot: &ReplicaId| members.listed().iter().all(|it| it.0.slot != *slot);
        let change = match (operation, members.member(node)) {
            (ADD, Some((member, Standing::Voter))) if members.voters.contains(member.slot) => {
                return true;
            }
            // With a table, the member catches up as a lasting learner, which holds up no other change.
            (ADD, Some((member, Standing::Voter)))
                if members.table().is_none() || self.has_state(node) =>
            {
                Change::Add(member.slot)
            }
            (REMOVE, found)
                if found.map_or(members.has_left(node), |it| it.1 == Standing::Leaving) =>
            {
                // Without a table, a cancelled add is unlisted at once, and Raft may still be waiting for it.
                let slot = found.map(|it| it.0.slot).or(node.configured().filter(is_unlisted));
                let is_in_raft = |slot: &ReplicaId| {
                    let holds = |it: &ringleader_replica::Replica<S>| {
                        it.group().voters().contains(*slot) || it.group().learner() == Some(*slot)
                    };
                    members.voters.contains(*slot) || self.with_replica(holds) != Some(false)
                };
                let Some(slot) = slot.filter(is_in_raft) else { return true };
                Change::Remove(slot)
            }
            (TRANSFER, _) if node == self.node.id() => return true,
            // A transfer holds up writes, so none begins that cannot succeed. The caller sees its end by itself.
            (TRANSFER, Some((member, _)))
                if self.node.is_reachable(node) && (!S::IS_ON_DISK || self.has_state(node)) =>
            {
                self.node.transfer(GROUP, member.slot).await;
                return false;
            }
            _ => return false,
        };
        self.node.change(GROUP, change).await == ChangeOutcome::Done
    }

    /// Refuses a recovery on a member that was removed, or beside one that runs and so is not lost.
    fn require_solitude(&self) -> Result<(), Error> {
        let members = self.applied_members();
        let is_leaving = members.member(self.node.id()).is_some_and(|it| it.1 == Standing::Leaving);
        // A member that has forced its configuration cannot go back.
        if self.report().role == Role::Removed
            || (is_leaving && self.node.leader(GROUP) != Some(self.node.id()))
        {
            return Err(Error::Refused(
                "this member was removed, so its state is outdated".to_owned(),
            ));
        }
        let runs = |it: &NodeId| {
            (self.node.is_reachable(*it) || self.node.answers(*it)) && !members.has_left(*it)
        };
        self.node.peers().into_iter().find(runs).map_or(Ok(()), |other| {
            Err(Error::Refused(format!(
                "member {other} still runs; stop all other members before a recovery"
            )))
        })
    }

    /// Makes this member the only one, with all that its log holds.
    pub(super) async fn recover_alone(&self) -> Result<(), Error> {
        let own = self.node.id();
        let refuse = |why: &str| Err(Error::Refused(why.to_owned()));
        let is_alone =
            self.with_replica(|it| it.group().voters().iter().eq([it.group().id()])) == Some(true);
        if !is_alone {
            // A read takes long enough for a member that has just started to connect to those that run.
            drop(self.read_members().await);
            self.require_solitude()?;
            let survivor = self.node.with_host(|host| host.survivor(GROUP)).flatten();
            let Verdict::Force(forced) = force(survivor.as_slice()) else {
                return refuse("this member has no state");
            };
            if self.with_replica(|it| it.state().held() > it.group().log().last()) != Some(false) {
                return refuse(
                    "this member has not caught up with its last snapshot, so choose another one",
                );
            }
            let roster = survivor.into_iter().flat_map(|it| it.peers.members);
            let others = roster.chain(self.applied_members().listed().into_iter().map(|it| it.0));
            self.node.fence_nodes(
                &others.map(|it| it.node).filter(|&it| it != own).collect(),
                FENCE_SERVICE,
            );
            tracing::warn!("recovering: this member gives up all others, and what only they hold");
            self.node.force(GROUP, forced).await;
        }
        let recorded = self
            .until("this member has not elected itself", |it| it.group().is_leader().then_some(()));
        recorded.await.map_err(|_| Error::Unknown)?;
        self.require_solitude()?;
        self.repeat(async || self.edit(Edit::KeepOnly(own), "").await).await?;
        // A restart must know the lost members before it hears from any of them.
        self.take_snapshot().await.map(drop).map_err(|_| Error::Unknown)
    }
}
