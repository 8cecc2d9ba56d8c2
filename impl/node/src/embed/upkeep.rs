//! What a member does without being asked: it publishes its report, follows the member table, and spreads that table.
//!
//! A member that is new, or was down while the leader joined, cannot get the table from the log: it must know the
//! leader's address and slot before it accepts any entry. So every member also sends its table to all others.

use super::agreement::{FINAL_ID_SERVICE, NOTE_SERVICE};
use super::changes::{ADD, CHANGE_SERVICE, DEMOTE, Setback};
use super::directory::Directory;
use super::error::Error;
use super::reads::QUERY_SERVICE;
use super::report::has_applied_own_term;
use super::service::{Service, State};
use crate::input::Input;
use bytes::Bytes;
use ringleader_core::host::NodeId;
use ringleader_core::host::member_table::{MemberTable, Standing};
use ringleader_core::ids::LogIndex;
use ringleader_replica::Replica;
use ringleader_replica::embed::{GROUP, Members};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// One-way messages with the sender's [`Members`], before and after the cluster has a member table.
const ADDRESS_SERVICE: u8 = 1;
const TABLE_SERVICE: u8 = 2;

/// Calls with the version of a peer list and a log index. The member takes a snapshot unless it has one of that entry.
/// It answers how far it has durably trimmed its log, or 0 if it lacks that peer list.
pub(super) const LOG_SERVICE: u8 = 3;

/// The notice to a member that a recovery has given up.
pub(super) const FENCE_SERVICE: u8 = 4;

/// One-way messages to the leader, with the last entry that the sender has applied. Raft tells the leader only what a log
/// holds, which says nothing of a snapshot that is still being restored.
const APPLIED_SERVICE: u8 = 5;

/// One-way messages with the id and the address of a member that the sender reaches at another address than it was added
/// with. Two members that have moved together cannot tell each other.
const MOVED_SERVICE: u8 = 6;

/// The wait before a member obeys the notice of a sender that it does not know as a member. After a start it needs an
/// election to apply its log, which may show that the sender was removed.
const NOTICE_DELAY: Duration = Duration::from_secs(2);

/// How often the report is renewed, beside each change of role, leader or configuration.
const REPORT_INTERVAL: Duration = Duration::from_millis(50);
const SPREAD_INTERVAL: Duration = Duration::from_secs(1);

/// With fewer free slots the leader releases some, so that a later replacement need not wait for a dead member.
const FREE_SLOTS_MIN: u32 = 8;

impl<S: State> Service<S> {
    /// Answers the other members. Call it before the node's tasks have run.
    pub(super) fn listen(self: &Rc<Self>) {
        let service = Rc::clone(self);
        self.node.serve(CHANGE_SERVICE, move |_, request| {
            let service = Rc::clone(&service);
            Box::pin(async move { service.serve_change(request).await })
        });
        let service = Rc::clone(self);
        self.node.serve(LOG_SERVICE, move |_, request| {
            let service = Rc::clone(&service);
            Box::pin(async move {
                service.serve_log_start(&request).await.0.to_le_bytes().to_vec().into()
            })
        });
        let service = Rc::clone(self);
        self.node.serve(QUERY_SERVICE, move |_, request| {
            let service = Rc::clone(&service);
            Box::pin(async move { service.serve_queries(request).await })
        });
        let service = Rc::clone(self);
        self.node.listen(NOTE_SERVICE, move |from, message| service.on_note(from, &message));
        let service = Rc::clone(self);
        self.node.listen(FINAL_ID_SERVICE, move |_, message| service.on_final_id(&message));
        for number in [ADDRESS_SERVICE, TABLE_SERVICE] {
            let decode =
                if number == TABLE_SERVICE { Members::decode_with_table } else { Members::decode };
            let service = Rc::clone(self);
            self.node.listen(number, move |_, message| {
                service.learn(&decode(&message).unwrap_or_default());
            });
        }
        let service = Rc::clone(self);
        self.node.listen(APPLIED_SERVICE, move |from, message| {
            let applied = message[..].try_into().map_or(0, u64::from_le_bytes);
            service.applied_by.borrow_mut().insert(from, applied);
        });
        let service = Rc::clone(self);
        self.node.listen(FENCE_SERVICE, move |from, _| service.on_notice(from));
        let service = Rc::clone(self);
        self.node.listen(MOVED_SERVICE, move |_, message| {
            if let Some((id, address)) = message.split_first_chunk()
                && let (node, Ok(address)) =
                    (NodeId(u64::from_le_bytes(*id)), str::from_utf8(address))
                && !service.node.is_reachable(node)
                && !service.offered.borrow().has_left(node)
            {
                service.node.set_address(node, address.to_owned());
            }
        });
        let service = Rc::clone(self);
        self.node.on_change(move |_| {
            service.publish();
            service.changed.notify_one();
            service.stirred.notify_one();
        });
        self.learn(&self.applied_members());
        self.publish();
    }

    /// Another member says that a recovery has given this one up. A member that has missed its own removal may recover,
    /// but it must not stop the real cluster.
    fn on_notice(&self, from: NodeId) {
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

    /// Takes the addresses of some committed state of the members, and its table if that is the newest so far.
    pub(super) fn learn(&self, members: &Members) {
        let version = |it: &Members| it.table().map(MemberTable::version);
        let known = version(&self.offered.borrow());
        if version(members) < known {
            return;
        }
        for (node, address) in members.added() {
            // A member with a higher id may have moved, and has then announced its address.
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
            self.changed.notify_one();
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

    /// Runs until this member must stop.
    pub(super) async fn keep_up(&self, directory: &Directory<'_>) -> Error {
        let mut last_spread = (Instant::now() - SPREAD_INTERVAL, None);
        let (mut last_told, mut snapshot_failures) = (None, 0);
        loop {
            if let Some((by, _)) = self.given_up_by.get().filter(|it| it.1 <= Instant::now()) {
                return Error::failed(format!(
                    "member {by} says that the cluster was recovered without this member; its data is kept"
                ));
            }
            if self.with_replica(Replica::is_halted) == Some(true) {
                return Error::failed(
                    "an invariant of Raft is broken; the data directory holds a crash dump",
                );
            }
            if let Err(error) = self.follow_identity() {
                return error;
            }
            if let Err(why) = self.check_digests() {
                return directory.mark_diverged(&why);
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
                last_spread = (Instant::now(), version);
                self.send_note(true);
                self.spread();
                last_told = None;
            }
            let applied =
                self.node.leader(GROUP).zip(self.with_replica(|it| it.status().applied.0));
            if let Some((leader, index)) = applied.filter(|_| applied != last_told) {
                self.node.send(leader, APPLIED_SERVICE, index.to_le_bytes().to_vec().into());
                last_told = applied;
            }
            let _ = timeout(REPORT_INTERVAL, self.next_change()).await;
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
        let held = self.node.with_host(|host| host.roster(GROUP).map(|it| it.version)).flatten();
        if held < Some(peers.version) {
            let is_listed = peers.on_node(self.node.id()).is_some();
            if let Err(refusal) = self.node.assign(GROUP, peers, is_listed).await {
                tracing::debug!(%refusal, "ignored a member table");
            }
        }
        self.tell(Input::Learners { group: GROUP, learners: self.applied_members().learners() })
            .await;
    }

    /// Whether a member has a state from which this leader's log continues, so that it needs no snapshot any more.
    pub(super) fn has_state(&self, node: NodeId) -> bool {
        let start = self.with_replica(|it| it.status().start.0).unwrap_or_default();
        self.applied_by.borrow().get(&node).is_some_and(|&applied| applied >= start.max(1))
    }

    /// Whether this member leads, and a connected learner has not answered, perhaps for lack of the table.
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

    fn spread(&self) {
        let (offered, members) = (self.offered.borrow().clone(), self.applied_members());
        self.applied_by.borrow_mut().retain(|&node, _| members.member(node).is_some());
        let (service, message) = match offered.table() {
            Some(_) => (TABLE_SERVICE, Bytes::from(offered.encode_with_table())),
            None if members.addresses.is_empty() => return,
            None => (ADDRESS_SERVICE, Bytes::from(members.encode())),
        };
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
            // A removed member that still runs is told so, and may still make calls.
            if !self.node.send(peer, service, message.clone()) && offered.has_left(peer) {
                self.node.forget(peer);
            }
        }
    }

    /// On the leader: finishes the changes whose callers have gone, and releases slots in good time.
    pub(super) async fn tidy_table(&self) {
        loop {
            sleep(SPREAD_INTERVAL).await;
            let members = self.applied_members();
            let Some(table) =
                members.table().filter(|_| self.node.leader(GROUP) == Some(self.node.id()))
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

    /// Has every member trim the entries that name former members, and frees their slots once all have.
    pub(super) async fn release_slots(&self, table: &MemberTable) -> Result<(), Setback> {
        let Some(needed) = table.held_back_upto() else { return Ok(()) };
        let waits_for = |node: NodeId| {
            Setback::Passing(Error::Unavailable(format!(
                "a new member needs the slot of a former one, and that must wait until member {node} has trimmed its \
                 log; remove that member first if it is lost"
            )))
        };
        // A learner trims only to where the leader's log begins.
        let index = self.with_replica(Replica::durable_start).unwrap_or_default().max(needed);
        let request = Bytes::from([table.version(), index.0].map(u64::to_le_bytes).concat());
        let nodes = || table.members().map(|it| it.0.node);
        if let Some(absent) = nodes().find(|&it| !self.node.answers(it)) {
            return Err(waits_for(absent));
        }
        let mut starts = BTreeMap::new();
        for node in nodes() {
            let answer = self.node.call(node, LOG_SERVICE, request.clone()).await.ok();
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
    async fn serve_log_start(&self, request: &[u8]) -> LogIndex {
        let (&[version, index], []) = request.as_chunks::<8>() else { return LogIndex::ZERO };
        let (version, index) = (u64::from_le_bytes(version), LogIndex(u64::from_le_bytes(index)));
        if self.with_replica(|it| it.checkpointed() < index && index <= it.state().applied())
            == Some(true)
        {
            self.tell(Input::Checkpoint(GROUP)).await;
        }
        let held = self.node.with_host(|host| host.roster(GROUP).map(|it| it.version)).flatten();
        self.with_replica(Replica::durable_start)
            .filter(|_| held >= Some(version))
            .unwrap_or_default()
    }
}
