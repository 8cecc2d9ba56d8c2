//! A member's background work: publishing its report, keeping the host in line with the member
//! table, and sending that table to the other members.
//!
//! A member that is new, or that was down when the current leader joined, cannot get the table from
//! the log, because it must know the leader's address and slot before it accepts any entry. Every
//! member therefore also sends its table directly to all the others.

use super::changes::{ADD, DEMOTE, Setback};
use super::error::Error;
use super::report::has_applied_own_term;
use super::service::{Service, State};
use crate::input::Input;
use crate::limits::CALL_TIMEOUT;
use bytes::Bytes;
use ringleader_core::ids::LogIndex;
use ringleader_protocols::host::NodeId;
use ringleader_protocols::host::member_table::{MemberTable, Standing};
use ringleader_replica::Replica;
use ringleader_replica::embed::Members;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The service for one-way messages with the sender's [`Members`], until the cluster has a member
/// table. `TABLE_SERVICE` is used after that.
pub(super) const ADDRESS_SERVICE: u8 = 1;
pub(super) const TABLE_SERVICE: u8 = 2;

/// The service that makes a member trim its log, so that the slots of former members can be reused.
/// A request holds a peer list version and a log index. The member takes a snapshot unless it has
/// one that covers that index. It answers with the index up to which it has durably trimmed its
/// log. A member with an older peer list answers 0, so that the caller keeps waiting.
pub(super) const LOG_SERVICE: u8 = 3;

/// The service that notifies a member that a recovery has excluded it.
pub(super) const FENCE_SERVICE: u8 = 4;

/// The service for one-way messages that tell the leader the sender's applied index. Raft reports
/// only what a follower's log holds, which does not show whether a snapshot is still being
/// restored.
pub(super) const APPLIED_SERVICE: u8 = 5;

/// The service for one-way messages with the id and the new address of a member that has moved
/// since it was added. The sender is a third member that can reach it, because two members that
/// moved at the same time cannot tell each other.
pub(super) const MOVED_SERVICE: u8 = 6;

/// How long a member waits before it obeys an exclusion notice from a sender that it does not know
/// as a member. After a restart, the member cannot apply its log until there has been an election,
/// and the log may show that the sender was removed.
const NOTICE_DELAY: Duration = Duration::from_secs(2);

/// How often the report is refreshed, in addition to each change of role, leader or configuration.
const REPORT_INTERVAL: Duration = Duration::from_millis(50);
const SPREAD_INTERVAL: Duration = Duration::from_secs(1);

/// The number of free slots below which the leader releases the slots of former members. Releasing
/// needs every member to answer, so it is done early, before a dead member has to be replaced.
const FREE_SLOTS_MIN: u32 = 8;

/// Why a member must stop.
pub(super) enum Failure {
    /// Its state differs from that of a majority.
    Diverged(String),
    Other(Error),
}

impl Failure {
    /// Names the hosted group that has failed.
    pub(super) fn of(self, label: &str) -> Self {
        match self {
            Self::Diverged(why) => Self::Diverged(format!("{label}: {why}")),
            Self::Other(Error::Failed(why)) => {
                Self::Other(Error::Failed(format!("{label}: {why}")))
            }
            other @ Self::Other(_) => other,
        }
    }
}

impl<S: State> Service<S> {
    /// Runs all periodic tasks until this member must stop, and returns the reason.
    pub(super) async fn keep_all_up(&self) -> Failure {
        tokio::select! {
            failure = self.keep_up_or_leave() => failure,
            never = self.tidy_table() => match never {},
            never = self.keep_agreement() => match never {},
            never = self.keep_time() => match never {},
            never = self.keep_best_leader() => match never {},
        }
    }

    /// Runs the upkeep. If the state of a hosted group diverges, removes this host from that group,
    /// so that the host's other groups go on. Only if that fails must the host stop.
    async fn keep_up_or_leave(&self) -> Failure {
        loop {
            let why = match self.keep_up().await {
                Failure::Diverged(why) if self.is_hosted() => why,
                failure @ (Failure::Diverged(_) | Failure::Other(_)) => return failure,
            };
            tracing::error!(why, "this host leaves the group, because its copy is wrong");
            self.bridge.mark_wrong();
            if self.remove(self.node.id().0).await.is_err() {
                return Failure::Diverged(why);
            }
        }
    }

    pub(super) fn on_moved(&self, message: &[u8]) {
        if let Some((id, address)) = message.split_first_chunk()
            && let (node, Ok(address)) = (NodeId(u64::from_le_bytes(*id)), str::from_utf8(address))
            && !self.node.is_reachable(node)
            && !self.offered.borrow().has_left(node)
        {
            self.node.set_address(node, address.to_owned());
        }
    }

    /// Handles a notice that a recovery has excluded this member. A notice from a removed member is
    /// ignored: such a member may have missed its own removal and run a recovery, and must not be
    /// able to stop the real cluster.
    pub(super) fn on_notice(&self, from: NodeId) {
        let members = self.applied_members();
        let votes = |slot| self.with_replica(|it| it.group().voters().contains(slot)) == Some(true);
        let delay = match members.member(from) {
            Some((_, Standing::Leaving)) => return self.given_up_by.set(None),
            None if members.has_left(from) => return self.given_up_by.set(None),
            Some((member, standing)) if standing == Standing::Learner || votes(member.slot) => {
                Duration::ZERO
            }
            Some(_) | None => NOTICE_DELAY,
        };
        let stop = (from.0, Instant::now() + delay);
        self.given_up_by.update(|known| known.filter(|it| it.1 < stop.1).or(Some(stop)));
    }

    /// Adopts the addresses in `members`, which must be a committed state, and also its member
    /// table if that is the newest so far.
    pub(super) fn learn(&self, members: &Members) {
        let version = |it: &Members| it.table().map(MemberTable::version);
        let known = version(&self.offered.borrow());
        if version(members) < known {
            return;
        }
        for (node, address) in members.added().into_iter().filter(|_| !self.is_hosted()) {
            // A member whose id is 64 or higher may have moved and announced its new address.
            // Replace that address only if the table has corrected it and the member is
            // unreachable.
            let is_corrected = || {
                let first = self.offered.borrow().added().remove(&node);
                first.is_some_and(|it| it != address) && !self.node.is_reachable(node)
            };
            if node.configured().is_some() || self.node.address(node).is_none() || is_corrected() {
                self.node.set_address(node, address);
            }
        }
        if let Some(table) = members.table().filter(|_| version(members) > known) {
            self.node.fence_nodes(table.lost(), FENCE_SERVICE);
            self.offered.replace(members.clone());
            self.note_change();
        }
    }

    pub(super) fn publish(&self) {
        let report = self.report();
        self.reports.send_if_modified(|known| {
            *known != report && {
                *known = report;
                true
            }
        });
    }

    /// Runs the periodic upkeep until this member must stop, and returns the reason.
    async fn keep_up(&self) -> Failure {
        let mut last_spread = (Instant::now() - SPREAD_INTERVAL, None);
        let (mut last_told, mut snapshot_failures) = (None, 0);
        loop {
            if let Some((by, _)) = self.given_up_by.get().filter(|it| it.1 <= Instant::now()) {
                return Failure::Other(Error::failed(format!(
                    "member {by} says that the cluster was recovered without this member; its data is kept"
                )));
            }
            if self.with_replica(Replica::is_halted) == Some(true) {
                return Failure::Other(Error::failed(
                    "an invariant of Raft is broken; the data directory holds a crash dump",
                ));
            }
            if let Err(error) = self.follow_identity() {
                return Failure::Other(error);
            }
            if !self.bridge.is_wrong()
                && let Err(why) = self.check_digests()
            {
                return Failure::Diverged(why);
            }
            if let (count, Some(error)) = self.bridge.snapshot_failures()
                && std::mem::replace(&mut snapshot_failures, count) < count
            {
                tracing::warn!(error, "cannot read a snapshot, which will be tried again");
            }
            self.follow_table().await;
            self.send_note(false);
            self.publish();
            let version = self.offered.borrow().table().map(MemberTable::version);
            if last_spread.0.elapsed() >= SPREAD_INTERVAL
                || last_spread.1 != version
                || self.has_silent_learner()
            {
                self.send_note(true);
                self.spread(last_spread.1 != version);
                last_spread = (Instant::now(), version);
                last_told = None;
            }
            let applied =
                self.node.leader(self.group).zip(self.with_replica(|it| it.status().applied.0));
            if let Some((leader, index)) = applied.filter(|_| applied != last_told) {
                self.send(leader, APPLIED_SERVICE, index.to_le_bytes().to_vec().into());
                last_told = applied;
            }
            let _ = timeout(self.eased(REPORT_INTERVAL), self.next_change()).await;
            self.awake().await;
        }
    }

    /// Waits until the role, the leader or the members may have changed.
    async fn next_change(&self) {
        let is_new_leader = |it: &Replica<S>| it.group().is_leader() && !has_applied_own_term(it);
        if self.with_replica(is_new_leader) != Some(true) {
            return self.changed.notified().await;
        }
        while self.with_replica(is_new_leader) == Some(true) {
            self.node.0.local.next_turn().await;
        }
    }

    /// Gives the host the newest peer list and the learners.
    async fn follow_table(&self) {
        let members = self.applied_members();
        self.learn(&members);
        let Some(peers) = self.offered.borrow().table().map(MemberTable::peer_list) else { return };
        let held =
            self.node.with_host(|host| host.peer_list(self.group).map(|it| it.version)).flatten();
        // A founder of a hosted group never starts empty, or all founders might.
        let creates =
            peers.on_node(self.node.id()).is_some_and(|it| !self.is_hosted() || it.serial > 1);
        if held < Some(peers.version)
            && let Err(refusal) = self.node.assign(self.group, peers, creates).await
        {
            tracing::debug!(%refusal, "ignored a member table");
        }
        let learners = self.applied_members().learners();
        let had_some = self.with_replica(|it| it.group().lasting_learners().size() > 0);
        if !learners.is_empty() || had_some == Some(true) {
            self.tell(Input::Learners { group: self.group, learners }).await;
        }
    }

    /// Returns whether a member has applied everything up to the start of this leader's log, so
    /// that it does not need a snapshot.
    pub(super) fn has_state(&self, node: NodeId) -> bool {
        let start = self.with_replica(|it| it.status().start.0).unwrap_or_default();
        self.applied_by.borrow().get(&node).is_some_and(|&applied| applied >= start.max(1))
    }

    /// Returns whether this member is the leader and a connected learner has not answered yet,
    /// perhaps because it lacks the member table.
    fn has_silent_learner(&self) -> bool {
        let has_one = |it: &Replica<S>| {
            let is_silent = |slot| {
                it.group().progress(slot).is_some_and(|it| it.needs_log_after() == LogIndex::ZERO)
            };
            let listed = it.state().members().listed().into_iter();
            listed.map(|it| it.0).any(|it| is_silent(it.slot) && self.node.is_reachable(it.node))
        };
        self.with_replica(has_one) == Some(true)
    }

    /// Sends the member table to the other members. A hosted group sends a new table to all hosts,
    /// so that one which has left learns of that.
    fn spread(&self, is_new: bool) {
        let (offered, members) = (self.offered.borrow().clone(), self.applied_members());
        self.applied_by.borrow_mut().retain(|&node, _| members.member(node).is_some());
        let (service, message) = match offered.table() {
            Some(_) => (TABLE_SERVICE, Bytes::from(offered.encode_with_table())),
            None if members.addresses.is_empty() => return,
            None => (ADDRESS_SERVICE, Bytes::from(members.encode())),
        };
        if self.is_hosted() {
            let receivers = if is_new { self.node.peers() } else { self.others() };
            for peer in receivers.into_iter().filter(|_| members.table().is_some()) {
                self.send(peer, service, message.clone());
            }
            return;
        }
        let reached = offered.added().into_iter().filter(|it| self.node.is_reachable(it.0));
        let moved = reached.filter_map(|(node, first)| {
            let address = self.node.address(node).filter(|it| *it != first)?;
            Some(Bytes::from([&node.0.to_le_bytes()[..], address.as_bytes()].concat()))
        });
        let moved: Vec<_> = moved.collect();
        for peer in self.node.peers() {
            for message in &moved {
                self.node.send(peer, MOVED_SERVICE, message.clone());
            }
            // Forget a removed member only once it cannot be reached. While it runs, it should
            // learn of its removal.
            if !self.node.send(peer, service, message.clone()) && offered.has_left(peer) {
                self.node.forget(peer);
            }
        }
    }

    /// While this member is the leader, completes the pending changes whose callers have gone away,
    /// and releases slots before they run out.
    async fn tidy_table(&self) -> Infallible {
        loop {
            self.pause(SPREAD_INTERVAL).await;
            let members = self.applied_members();
            let Some(table) =
                members.table().filter(|_| self.node.leader(self.group) == Some(self.node.id()))
            else {
                continue;
            };
            // A step that fails is tried again in the next round.
            for (member, _) in table.members().filter(|it| it.1 == Standing::Leaving) {
                drop(self.try_to_remove(member.node, &Cell::new(true)).await);
            }
            for (member, _) in table
                .members()
                .filter(|it| it.1 == Standing::Voter && !members.voters.contains(it.0.slot))
            {
                self.call(self.node.id(), ADD, member.node).await;
            }
            for (member, _) in table
                .members()
                .filter(|it| it.1 == Standing::Learner && members.voters.contains(it.0.slot))
            {
                self.call(self.node.id(), DEMOTE, member.node).await;
            }
            if table.free_slots().size() < FREE_SLOTS_MIN {
                drop(self.release_slots(table).await);
            }
        }
    }

    /// Asks every member to trim the log entries that name former members, and frees those members'
    /// slots once all have done so.
    pub(super) async fn release_slots(&self, table: &MemberTable) -> Result<(), Setback> {
        let Some(needed) = table.held_back_upto() else { return Ok(()) };
        let waits_for = |node: NodeId| {
            Setback::Passing(Error::Unavailable(format!(
                "a new member needs the slot of a former one, and that must wait until member {node} has trimmed its \
                 log; remove that member first if it is lost"
            )))
        };
        // Ask for at least the start of the leader's log, because a learner trims only up to that
        // point.
        let index = self.with_replica(Replica::durable_start).unwrap_or_default().max(needed);
        let request = Bytes::from([table.version(), index.0].map(u64::to_le_bytes).concat());
        let nodes = || table.members().map(|it| it.0.node);
        if let Some(absent) = nodes().find(|&it| !self.node.answers(it)) {
            return Err(waits_for(absent));
        }
        let mut starts = BTreeMap::new();
        for node in nodes() {
            let answer = self.ask(node, (LOG_SERVICE, request.clone()), CALL_TIMEOUT).await.ok();
            let start =
                answer.and_then(|it| it[..].try_into().ok()).ok_or_else(|| waits_for(node))?;
            starts.insert(node, LogIndex(u64::from_le_bytes(start)));
        }
        match table.release(|node| starts[&node]) {
            Some(release) => self.edit(release, "").await,
            None => Err(waits_for(nodes().min_by_key(|it| starts[it]).unwrap_or_default())),
        }
    }

    /// Serves a call of [`LOG_SERVICE`].
    pub(super) async fn serve_log_start(&self, request: &[u8]) -> LogIndex {
        let (&[version, index], []) = request.as_chunks::<8>() else { return LogIndex::ZERO };
        let (version, index) = (u64::from_le_bytes(version), LogIndex(u64::from_le_bytes(index)));
        if self.with_replica(|it| it.checkpointed() < index && index <= it.state().applied())
            == Some(true)
        {
            self.tell(Input::Checkpoint(self.group)).await;
        }
        let held =
            self.node.with_host(|host| host.peer_list(self.group).map(|it| it.version)).flatten();
        self.with_replica(Replica::durable_start)
            .filter(|_| held >= Some(version))
            .unwrap_or_default()
    }
}
