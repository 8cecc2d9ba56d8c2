//! Membership changes, leadership transfers and the recovery from a lost majority.
//!
//! A membership change has up to three steps, each of which is safe to repeat:
//!
//! 1. A log entry records the member's intended role, so that no id is used twice and every member
//!    learns any new address.
//! 2. A call to the leader changes Raft's configuration.
//! 3. After a removal, a final entry drops the member from the member table.
//!
//! Between the first two steps the change is *pending*, and another entry can cancel it.

use super::config::check_member;
use super::directory::owner_of;
use super::error::Error;
use super::report::{Peer, PendingChange, Role};
use super::service::{RETRY_DELAY, Service, State, refused, removed, result_of};
use super::upkeep::FENCE_SERVICE;
use crate::limits::CALL_TIMEOUT;
use crate::outcome::{ChangeOutcome, Outcome, RefusedBecause};
use bytes::Bytes;
use ringleader_core::group::Change;
use ringleader_core::ids::ReplicaId;
use ringleader_protocols::host::NodeId;
use ringleader_protocols::host::member_table::{Edit, Standing};
use ringleader_protocols::recovery::{Verdict, force};
use ringleader_replica::embed::{
    Amendment, Members, NEEDS_TABLE, NO_FREE_SLOT, OUTDATED, Request, Response, TableEdit,
};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The service for calls to the leader. A request consists of an operation and a member id, which
/// takes a single byte if it is below 64. The answer is [`DONE`] or empty.
pub(super) const CHANGE_SERVICE: u8 = 0;
pub(super) const ADD: u8 = 0;
const REMOVE: u8 = 1;
const TRANSFER: u8 = 2;
pub(super) const DEMOTE: u8 = 3;
const DONE: &[u8] = &[1];

/// How long a member must be silent at its recorded address before that address may be corrected.
const SILENCE_MIN: Duration = Duration::from_secs(1);

/// What a hosted group stores as the address of each added member. The root keeps the real ones.
const HOST_ADDRESS: &str = "host";

const CANCELLED: &str = "the change was cancelled";

/// The failure of one attempt at a change.
pub(super) enum Setback {
    /// A transient failure, after which another attempt may succeed. The error is returned to the
    /// caller if there is no time left to retry.
    Passing(Error),
    Final(Error),
}

fn passing<T>(why: impl Into<String>) -> Result<T, Setback> {
    Err(Setback::Passing(Error::Unavailable(why.into())))
}

fn refusal<T>(why: impl Into<String>) -> Result<T, Setback> {
    Err(Setback::Final(Error::Refused(why.into())))
}

/// Validates the id and address of a new member. This is stricter than the validation of the
/// settings, which must keep accepting the addresses that a running cluster already uses.
fn check_new_member(id: u64, address: &str) -> Result<(), String> {
    check_member(id, address)?;
    if address.contains(|it: char| it.is_whitespace() || it.is_control()) {
        return Err(format!("the address {address:?} has a space or a control character"));
    }
    Ok(())
}

fn answer_of(outcome: Outcome) -> Result<Vec<u8>, Setback> {
    match outcome {
        Outcome::Done(answer) => match result_of(Response::decode(&answer)) {
            Err(Error::Refused(why)) if [NEEDS_TABLE, NO_FREE_SLOT, OUTDATED].contains(&&*why) => {
                passing(why)
            }
            result => result.map_err(Setback::Final),
        },
        Outcome::Refused(why) => Err(Setback::Passing(refused(why))),
        Outcome::Unknown => Err(Setback::Passing(Error::Unknown)),
    }
}

impl<S: State> Service<S> {
    /// Retries an attempt until it succeeds, fails permanently or times out. On a timeout, the
    /// result is `Error::Unknown` if any attempt had an unknown outcome.
    async fn repeat<T>(&self, attempt: impl AsyncFn() -> Result<T, Setback>) -> Result<T, Error> {
        let (began, mut is_in_doubt) = (Instant::now(), false);
        loop {
            let error = match attempt().await {
                Ok(done) => return Ok(done),
                Err(Setback::Final(error)) => return Err(error),
                Err(Setback::Passing(error)) => error,
            };
            is_in_doubt |= error == Error::Unknown;
            if self.has_left() {
                return Err(if is_in_doubt { Error::Unknown } else { removed() });
            }
            if !self.may_retry(began, &error).await {
                return Err(if is_in_doubt { Error::Unknown } else { error });
            }
        }
    }

    /// Fetches the members with a linearizable read.
    async fn read_members(&self) -> Result<Members, Setback> {
        let outcome = match self.node.read(self.group, &[], Request::Table.encode()).await {
            Outcome::Unknown => Outcome::Refused(RefusedBecause::TimedOut),
            outcome @ (Outcome::Done(_) | Outcome::Refused(_)) => outcome,
        };
        let members = Members::decode_with_table(&answer_of(outcome)?);
        let members = members.ok_or(Setback::Final(Error::Unknown))?;
        self.learn(&members);
        Ok(members)
    }

    pub(super) async fn membership(&self) -> Result<BTreeMap<u64, Peer>, Error> {
        let members = self.repeat(async || self.read_members().await).await?;
        Ok(self.peers(&members))
    }

    async fn write(&self, request: Request<'_>) -> Result<(), Setback> {
        let written = answer_of(self.node.write(self.group, &[], request.encode()).await);
        self.note_change();
        written.map(drop)
    }

    pub(super) async fn edit(&self, edit: Edit, address: &str) -> Result<(), Setback> {
        self.write(Request::Edit(TableEdit { founders: self.founders, edit, address })).await
    }

    async fn amend(&self, node: NodeId, amendment: Amendment<'_>) -> Result<(), Setback> {
        if !self.is_founded() {
            return passing("the cluster has no final id yet");
        }
        self.write(Request::Amend(self.founders, node, amendment)).await
    }

    /// Adds a member. If `address` is `None`, promotes an existing learner to a voter instead.
    pub(super) async fn admit(
        &self,
        id: u64,
        address: Option<&str>,
        votes: bool,
    ) -> Result<(), Error> {
        let (node, is_recorded) = (NodeId(id), Cell::new(false));
        let address = if let Some(root) = self.root.upgrade() {
            if !root.is_insider(node) && !root.membership().await?.contains_key(&id) {
                return Err(Error::Refused(format!("no host has the id {id}")));
            }
            address.map(|_| HOST_ADDRESS)
        } else {
            address.map_or(Ok(()), |it| check_new_member(id, it)).map_err(Error::Refused)?;
            address
        };
        self.repeat(async || {
            let mut members = self.read_members().await?;
            if !is_recorded.get() {
                if self.is_hosted() && address.is_some() {
                    if members.member(node).is_some_and(|it| it.1 == Standing::Leaving) {
                        return passing(format!("host {id} is still being removed"));
                    } else if members.has_left(node) {
                        self.edit(Edit::Forget(node), "").await?;
                    }
                }
                if let Some(address) = address
                    && self.has_wrong_address(&members, node, address).await
                {
                    self.amend(node, Amendment::Move(address)).await?;
                    members = self.read_members().await?;
                }
            } else if members.member(node).is_some_and(|it| it.1 == Standing::Learner) {
                return refusal(CANCELLED);
            }
            self.record_admission(&members, node, address, votes).await?;
            is_recorded.set(true);
            if votes { self.call_leader(ADD, node).await } else { Ok(()) }
        })
        .await
    }

    /// Returns whether a non-voting member was added with an address other than `address`, and does
    /// not answer at that other address.
    async fn has_wrong_address(&self, members: &Members, node: NodeId, address: &str) -> bool {
        let listed = members.member(node).filter(|it| !members.voters.contains(it.0.slot));
        if listed.is_none() || members.added().get(&node).is_none_or(|known| known == address) {
            return false;
        }
        let began = Instant::now();
        while !self.node.answers(node) && began.elapsed() < crate::system::paced(SILENCE_MIN) {
            sleep(RETRY_DELAY).await;
        }
        // A member whose id is 64 or higher may already have announced the right address itself.
        !self.node.answers(node) || self.node.address(node).as_deref() == Some(address)
    }

    pub(super) async fn demote(&self, id: u64) -> Result<(), Error> {
        let (node, is_recorded) = (NodeId(id), Cell::new(false));
        self.repeat(async || {
            match self.read_members().await?.member(node) {
                Some((_, Standing::Learner)) => {}
                Some((_, Standing::Voter)) if is_recorded.get() => return refusal(CANCELLED),
                Some(_) | None => self.amend(node, Amendment::Demote).await?,
            }
            is_recorded.set(true);
            self.call_leader(DEMOTE, node).await
        })
        .await
    }

    pub(super) async fn cancel_change(&self, id: u64) -> Result<(), Error> {
        // `wanted` is the standing that the member is to keep. It is set once an attempt may have
        // written it to the log.
        let (node, wanted) = (NodeId(id), Cell::new(None));
        self.repeat(async || {
            let members = self.read_members().await?;
            let Some((member, standing)) = members.member(node) else {
                return refusal(format!("{id} is not the id of a present member"));
            };
            if wanted.get() != Some(standing) {
                let (amendment, stays) =
                    match PendingChange::of(standing, members.voters.contains(member.slot)) {
                        None => return refusal(format!("no change of member {id} is pending")),
                        Some(PendingChange::Promotion) => (Amendment::Demote, Standing::Learner),
                        Some(PendingChange::Demotion | PendingChange::Removal) => {
                            (Amendment::Reinstate, Standing::Voter)
                        }
                    };
                wanted.set(Some(stays));
                self.amend(node, amendment).await?;
            }
            // Raft may have begun the change in the meantime, in which case the leader must reverse
            // it.
            let operation = if wanted.get() == Some(Standing::Voter) { ADD } else { DEMOTE };
            self.call_leader(operation, node).await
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
            return self.edit(edit, address.unwrap_or_default()).await;
        };
        // A member whose id is 64 or higher may have announced a different address from the one
        // that it was added with.
        let is_there = self.is_hosted()
            || address.is_none_or(|it| {
                members.added().get(&node).is_some_and(|known| known == it)
                    || self.node.address(node).as_deref() == Some(it)
            });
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

    pub(super) async fn remove(&self, id: u64) -> Result<(), Error> {
        let is_recorded = Cell::new(false);
        self.repeat(async || {
            let result = self.try_to_remove(NodeId(id), &is_recorded).await;
            // The leader no longer answers a member that has removed itself.
            let is_out = NodeId(id) == self.node.id()
                && (self.has_left() || (is_recorded.get() && self.is_out_of_raft()));
            if is_out { Ok(()) } else { result }
        })
        .await
    }

    /// Returns whether this member knows that it is leaving, and that it no longer votes.
    fn is_out_of_raft(&self) -> bool {
        let members = self.applied_members();
        let own = members.member(self.node.id());
        own.is_some_and(|it| it.1 == Standing::Leaving && !members.voters.contains(it.0.slot))
    }

    /// Makes one attempt to remove a member. `is_recorded` is true if an earlier attempt marked the
    /// member as leaving. If that mark has since disappeared, the removal was canceled.
    pub(super) async fn try_to_remove(
        &self,
        node: NodeId,
        is_recorded: &Cell<bool>,
    ) -> Result<(), Setback> {
        let members = self.read_members().await?;
        match (members.table(), node.configured()) {
            _ if members.member(node).is_some_and(|it| it.1 == Standing::Leaving) => {}
            _ if is_recorded.get() && members.member(node).is_some() => return refusal(CANCELLED),
            (None, Some(slot)) => self.write(Request::Retire(slot)).await?,
            (None, None) => return refusal("no member has or had this id"),
            (Some(_), _) => self.edit(Edit::Retire(node), "").await?,
        }
        is_recorded.set(true);
        self.call_leader(REMOVE, node).await?;
        if members.table().is_none() {
            return Ok(());
        }
        // Most errors here can be ignored, because the removal has happened and the leader's
        // background task retries this step. The exception is `OUTDATED`, which means that a
        // cancellation may have come first.
        match self.edit(Edit::Unlist(node), "").await {
            Err(Setback::Passing(Error::Unavailable(why))) if why == OUTDATED => passing(why),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Transfers leadership to the given member. Avoids linearizable reads where possible, because
    /// they would wait for a leader whose state machine is slow.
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

    /// Asks the node `to` to carry out an operation on a member. Returns whether that node is the
    /// leader and has done so.
    pub(super) async fn call(&self, to: NodeId, operation: u8, NodeId(id): NodeId) -> bool {
        let length = if id < NodeId::FIRST_JOINED.0 { 1 } else { size_of::<u64>() };
        let request = Bytes::from([&[operation][..], &id.to_le_bytes()[..length]].concat());
        self.ask(to, (CHANGE_SERVICE, request), CALL_TIMEOUT).await.is_ok_and(|it| it == DONE)
    }

    /// Asks the leader to carry out an operation. If no leader is known, as on a member that is
    /// leaving, asks every connected peer.
    async fn call_leader(&self, operation: u8, member: NodeId) -> Result<(), Setback> {
        let connected =
            || self.node.peers().into_iter().filter(|&it| self.node.answers(it)).collect();
        for node in self.node.leader(self.group).map_or_else(connected, |it| vec![it]) {
            if self.call(node, operation, member).await {
                return Ok(());
            }
        }
        Err(Setback::Passing(Error::Unknown))
    }

    /// Serves a call of [`CHANGE_SERVICE`].
    pub(super) async fn serve_change(&self, from: NodeId, request: Bytes) -> Bytes {
        let (operation, node) = match request[..] {
            [operation, id] => (operation, Some(u64::from(id))),
            [operation, ref id @ ..] => (operation, id.try_into().ok().map(u64::from_le_bytes)),
            [] => return Bytes::new(),
        };
        // The linearizable read ensures that the applied members reflect every entry that was
        // acknowledged before this call.
        let is_done = if let Some(node) = node.map(NodeId)
            && (self.is_insider(from) || (operation, node) == (REMOVE, from))
            && self.node.leader(self.group) == Some(self.node.id())
            && (operation == TRANSFER
                || matches!(
                    self.node.read(self.group, &[], Request::Applied.encode()).await,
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
        let is_in_raft = |slot: &ReplicaId| {
            let holds = |it: &ringleader_replica::Replica<S>| {
                it.group().voters().contains(*slot) || it.group().learner() == Some(*slot)
            };
            members.voters.contains(*slot) || self.with_replica(holds) != Some(false)
        };
        let change = match (operation, members.member(node)) {
            (ADD, Some((member, Standing::Voter))) if members.voters.contains(member.slot) => {
                return true;
            }
            // If there is a member table, the new member first catches up as a permanent learner,
            // which does not block other changes.
            (ADD, Some((member, Standing::Voter)))
                if members.table().is_none() || self.has_state(node) =>
            {
                Change::Add(member.slot)
            }
            (REMOVE, found)
                if found.map_or(members.has_left(node), |it| it.1 == Standing::Leaving) =>
            {
                // Without a member table, a member whose addition is canceled is unlisted at once,
                // although Raft may still be waiting for it to catch up.
                let slot = found.map(|it| it.0.slot).or(node.configured().filter(is_unlisted));
                let Some(slot) = slot.filter(is_in_raft) else { return true };
                Change::Remove(slot)
            }
            (DEMOTE, Some((member, Standing::Learner))) if is_in_raft(&member.slot) => {
                Change::Remove(member.slot)
            }
            (DEMOTE, Some((_, Standing::Learner))) => return true,
            (TRANSFER, _) if node == self.node.id() => return true,
            // A transfer blocks writes, so start one only if it can succeed. Return `false` in any
            // case: the caller finds out for itself when the transfer has completed.
            (TRANSFER, Some((member, _)))
                if self.node.is_reachable(node) && (!S::IS_ON_DISK || self.has_state(node)) =>
            {
                self.node.transfer(self.group, member.slot).await;
                return false;
            }
            _ => return false,
        };
        self.node.change(self.group, change).await == ChangeOutcome::Done
    }

    /// Refuses a recovery if this member was removed, or if another member is still running and
    /// therefore is not lost.
    async fn require_solitude(&self) -> Result<(), Error> {
        let members = self.applied_members();
        let is_leaving = members.member(self.node.id()).is_some_and(|it| it.1 == Standing::Leaving);
        // A leaving member that has already forced its own configuration, and so is the leader,
        // cannot go back and must be allowed to finish.
        if self.report().role == Role::Removed
            || (is_leaving && self.node.leader(self.group) != Some(self.node.id()))
        {
            return Err(Error::Refused(
                "this member was removed, so its state is outdated".to_owned(),
            ));
        }
        for other in self.others().into_iter().filter(|&it| !members.has_left(it)) {
            // A member that considers this one removed refuses its connections, so check separately
            // whether that member is running.
            if self.node.is_reachable(other)
                || self.node.answers(other)
                || self.node.0.network.finds_running(other).await
            {
                return Err(Error::Refused(format!(
                    "member {other} still runs; stop all other members before a recovery"
                )));
            }
        }
        Ok(())
    }

    /// Makes this member the cluster's only member, and keeps everything in its log.
    pub(super) async fn recover_alone(&self) -> Result<(), Error> {
        let own = self.node.id();
        let refuse = |why: &str| Err(Error::Refused(why.to_owned()));
        let is_alone =
            self.with_replica(|it| it.group().voters().iter().eq([it.group().id()])) == Some(true);
        if !is_alone {
            // This read serves as a delay, which gives a member that has just started time to
            // connect to any members that are running.
            drop(self.read_members().await);
            self.require_solitude().await?;
            let survivor = self.node.with_host(|host| host.survivor(self.group)).flatten();
            let Verdict::Force(forced) = force(survivor.as_slice()) else {
                return refuse("this member has no state");
            };
            let is_ahead = |it: &ringleader_replica::Replica<S>| {
                let (bookkeeping, raft) = (it.state().bookkeeping(), it.group());
                bookkeeping.held() > bookkeeping.index_of(raft, raft.log().last())
            };
            if self.with_replica(is_ahead) != Some(false) {
                return refuse(
                    "this member has not caught up with its last snapshot, so choose another one",
                );
            }
            let peer_list = survivor.into_iter().flat_map(|it| it.peers.members);
            let others =
                peer_list.chain(self.applied_members().listed().into_iter().map(|it| it.0));
            self.node.fence_nodes(
                &others.map(|it| it.node).filter(|&it| it != own).collect(),
                FENCE_SERVICE,
            );
            tracing::warn!("recovering: this member gives up all others, and what only they hold");
            self.owe_leap();
            self.node.force(self.group, forced).await;
        }
        let recorded = self
            .until("this member has not elected itself", |it| it.group().is_leader().then_some(()));
        recorded.await.map_err(|_| Error::Unknown)?;
        self.require_solitude().await?;
        if is_alone {
            // An earlier call may have ended in a crash before its leap.
            self.owe_leap();
        }
        self.repeat(async || {
            self.pay_leap().await;
            self.edit(Edit::KeepOnly(own), "").await
        })
        .await?;
        // Take a snapshot, so that after a restart this member knows which members were given up
        // before it hears from any of them.
        self.take_snapshot().await.map(drop).map_err(|_| Error::Unknown)
    }
}
