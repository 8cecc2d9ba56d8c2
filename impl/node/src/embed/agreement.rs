//! Detects members that do not belong in the same cluster or whose states have diverged. This
//! module settles the cluster's final id, announces the application's version, and compares digests
//! of the state.
//!
//! Outside the log, each member sends the others a [`Note`] every second. No entry in format
//! version 3 is written until the id is settled.

use super::config::Config;
use super::directory::{FINAL_ID, ORIGIN};
use super::error::Error;
use super::service::{Service, State};
use crate::input::Input;
use crate::outcome::Outcome;
use bytes::Bytes;
use ringleader_core::ids::LogIndex;
use ringleader_protocols::host::NodeId;
use ringleader_replica::Replica;
use ringleader_replica::embed::{Lineage, Origin, Request};
use ringleader_wire::cluster::{ClusterId, FeatureLevel, Identity};
use ringleader_wire::codec;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The service for one-way messages that carry a [`Note`].
pub(super) const NOTE_SERVICE: u8 = 8;
const NOTE_BYTES_MAX: usize = 4096;

/// The service for one-way messages that carry the cluster's final id. A member that connected
/// before the id was settled, and that does not receive the log, has no other way to learn the id.
pub(super) const FINAL_ID_SERVICE: u8 = 9;

/// How long a note's request for a comparison counts.
const NOTE_LIFE: Duration = Duration::from_secs(3);

/// How long the first leader of a new cluster waits for a note from a reachable member.
const NOTE_WAIT: Duration = Duration::from_secs(1);

/// How often a member checks whether it has an entry to write, until the cluster has its final id.
/// `INTERVAL` applies after that.
const FOUNDING_INTERVAL: Duration = Duration::from_millis(20);
const INTERVAL: Duration = Duration::from_millis(100);

/// Comparisons are at least this many times as far apart as one digest takes.
const DIGEST_SPACING: u32 = 50;

/// The status message that a member sends to the other members.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(super) struct Note {
    /// Whether the sender's cluster began under an earlier release.
    is_from_earlier_release: bool,
    /// Whether the sender's state machine supports digests, but has not computed one since the
    /// sender started.
    awaits_comparison: bool,
    /// The sender's latest digests, as pairs of an index and the digest at that index.
    digests: Vec<(u64, u64)>,
}

impl Note {
    /// Returns whether the digests are equal at the latest index for which both members have one,
    /// or `None` if there is no such index.
    fn agrees_with(&self, digests: &[(u64, u64)]) -> Option<bool> {
        digests.iter().rev().find_map(|&(index, own)| Some(self.digest_at(index)? == own))
    }

    fn digest_at(&self, index: u64) -> Option<u64> {
        self.digests.iter().find(|it| it.0 == index).map(|it| it.1)
    }
}

pub(super) struct Agreement {
    lineage: Cell<Lineage>,
    /// Random bits for the final id.
    random: u64,
    pub(super) version: u64,
    gives_digests: bool,
    compare_interval: Duration,
    /// The last note of each other member, and when it arrived.
    notes: RefCell<BTreeMap<NodeId, (Note, Instant)>>,
    /// The note that was last sent, and the members that were reachable then.
    last_sent: RefCell<(Note, Vec<NodeId>)>,
}

impl Agreement {
    pub(super) fn new(config: &Config, lineage: Lineage, random: u64, gives_digests: bool) -> Self {
        Self {
            lineage: Cell::new(lineage),
            random,
            version: config.version,
            gives_digests,
            compare_interval: config.compare_interval,
            notes: RefCell::default(),
            last_sent: RefCell::default(),
        }
    }
}

pub(super) fn identity(id: [u8; 16]) -> Identity {
    // The library has its own formats, so its level never rises. Every release announces this one.
    Identity::new(Some(ClusterId::from_bytes(id)), FeatureLevel::new(3))
}

impl<S: State> Service<S> {
    fn cluster_id(&self) -> [u8; 16] {
        self.node.cluster().identity().cluster.expect("a member always has an id").to_bytes()
    }

    /// Returns whether the cluster has its final id.
    pub(super) fn is_founded(&self) -> bool {
        self.is_hosted() || self.agreement.lineage.get().is_final(self.cluster_id())
    }

    /// Returns whether this member belongs to a new cluster that has no final id yet.
    pub(super) fn is_being_founded(&self) -> bool {
        !self.is_founded() && self.agreement.lineage.get().origin.is_of_new_cluster()
    }

    fn is_from_earlier_release(&self) -> bool {
        matches!(self.agreement.lineage.get().origin, Origin::Earlier | Origin::Mixed)
    }

    /// Adopts the final id that a peer has sent, just as a new handshake with that peer would.
    pub(super) fn on_final_id(&self, message: &[u8]) {
        if let Ok(id) = message.try_into()
            && !self.is_founded()
            && self.node.cluster().learn(identity(id))
        {
            self.stirred.notify_one();
        }
    }

    /// Returns whether this member's notes hold digests. One that runs a later version than the
    /// cluster checks its state against the log instead.
    fn gives_digests(&self) -> bool {
        let version = self.with_replica(|it| it.state().bookkeeping().timeline().version());
        self.agreement.gives_digests && version == Some(self.agreement.version)
    }

    pub(super) fn on_note(&self, from: NodeId, message: &[u8]) {
        let Ok(note) = codec::decode::<Note>(message, NOTE_BYTES_MAX) else { return };
        let digests = self.bridge.digests();
        let agrees = note.agrees_with(&digests);
        let before = self.agreement.notes.borrow_mut().insert(from, (note, Instant::now()));
        if agrees == Some(false) && before.and_then(|it| it.0.agrees_with(&digests)) != agrees {
            tracing::error!(
                peer = from.0,
                "the digest of a peer's state differs from this member's; if no majority agrees, stop \
                 all members but one that is right, and call `recover_alone` on it"
            );
            self.note_change();
        }
    }

    /// Returns, for each member with which a digest could be compared, whether its digest, its
    /// answers and its events match this member's.
    pub(super) fn comparisons(&self) -> BTreeMap<NodeId, bool> {
        let (notes, digests) = (self.agreement.notes.borrow(), self.bridge.digests());
        let states =
            notes.iter().filter_map(|(&node, it)| Some((node, it.0.agrees_with(&digests)?)));
        let dissenters = self.bridge.dissenters().into_iter().filter(|it| it.0 != self.node.id());
        let outputs = dissenters.filter(|&(node, version)| self.version_of(node) == Some(version));
        states.chain(outputs.map(|(node, _)| (node, false))).collect()
    }

    /// Returns the version that a member has last announced.
    fn version_of(&self, node: NodeId) -> Option<u64> {
        self.with_replica(|it| it.state().bookkeeping().version_of(node))
    }

    /// Sends this member's note if it is due, if it has changed, or if the set of reachable members
    /// has changed.
    pub(super) fn send_note(&self, is_due: bool) {
        let digests = self.bridge.digests();
        let note = Note {
            is_from_earlier_release: self.is_from_earlier_release(),
            awaits_comparison: self.gives_digests() && digests.is_empty(),
            digests,
        };
        let peers = self.others();
        self.agreement.notes.borrow_mut().retain(|node, _| peers.contains(node));
        let current = (note, peers.into_iter().filter(|&it| self.node.answers(it)).collect());
        if is_due || *self.agreement.last_sent.borrow() != current {
            let message = codec::encode(&current.0, NOTE_BYTES_MAX).expect("a note is short");
            for &peer in &current.1 {
                // Send the final id before the note, so that a note that mentions an earlier
                // release cannot mislead its receiver after the upgrade.
                if self.is_founded() && !self.is_hosted() {
                    self.send(peer, FINAL_ID_SERVICE, self.cluster_id().to_vec().into());
                }
                self.send(peer, NOTE_SERVICE, Bytes::from(message.clone()));
            }
            self.agreement.last_sent.replace(current);
        }
    }

    /// Adopts the final id from the log, and persists the cluster's id and origin in the store.
    pub(super) fn follow_identity(&self) -> Result<(), Error> {
        if self.is_hosted() {
            return Ok(());
        }
        let store = self.node.store().expect("a member has a store");
        let keep = |key, value: &[u8]| {
            if store.record(key).as_deref() != Some(value) {
                store.set_record(key, Some(value));
                store.request_flush();
                self.node.wake_store();
                self.stirred.notify_one();
            }
        };
        if let Some(Some(id)) = self.with_replica(|it| it.state().bookkeeping().cluster())
            && id != self.cluster_id()
            && !self.node.cluster().learn(identity(id))
        {
            return Err(Error::failed(
                "this member's log belongs to another cluster with the same name and founders; its data is kept",
            ));
        }
        let lineage = self.agreement.lineage.get();
        if self.is_founded() {
            // Persist the id only if the log has an entry. A member with an empty log holds nothing
            // from that cluster, and may have connected to it by mistake.
            if self.with_replica(|it| it.group().log().last() > LogIndex::ZERO) == Some(true) {
                keep(FINAL_ID, &self.cluster_id());
            }
        } else if matches!(lineage.origin, Origin::Founder | Origin::Joiner)
            && self.has_met_earlier_release()
        {
            self.agreement.lineage.set(Lineage { origin: Origin::Mixed, ..lineage });
            keep(ORIGIN, &Origin::Mixed.encode());
        }
        Ok(())
    }

    fn has_met_earlier_release(&self) -> bool {
        self.agreement.notes.borrow().values().any(|it| it.0.is_from_earlier_release)
    }

    /// Fails if a majority of the voters agree on a digest that differs from this member's. Without
    /// such a majority there is no way to know which copy is wrong, so the difference is only
    /// reported.
    pub(super) fn check_digests(&self) -> Result<(), String> {
        let Some(&(index, own)) = self.bridge.digests().iter().rev().find(|(index, own)| {
            let notes = self.agreement.notes.borrow();
            notes.values().any(|it| it.0.digest_at(*index).is_some_and(|theirs| theirs != *own))
        }) else {
            return Ok(());
        };
        let (members, notes) = (self.applied_members(), self.agreement.notes.borrow());
        let mut holders = BTreeMap::<u64, Vec<u64>>::new();
        for (member, _) in members.listed().iter().filter(|it| members.voters.contains(it.0.slot)) {
            let digest = notes.get(&member.node).and_then(|it| it.0.digest_at(index));
            if let Some(digest) = digest.filter(|&it| it != own) {
                holders.entry(digest).or_default().push(member.node.0);
            }
        }
        let voters = members.voters.iter().count();
        holders.values().find(|it| 2 * it.len() > voters).map_or(Ok(()), |majority| {
            Err(format!(
                "at index {index} its state differs from that of the members {majority:?}, so `apply` is not \
                 deterministic or differs between their versions; a new member should replace it"
            ))
        })
    }

    /// Writes the log entries for the final id, the application's version and digest comparisons
    /// whenever they are due. A failed write is retried in the next round.
    pub(super) async fn keep_agreement(&self) -> Infallible {
        let (mut reports, mut leads_since) = (self.reports.subscribe(), None);
        while !self.is_founded() {
            let leads = reports.borrow_and_update().is_leader();
            leads_since = leads_since.or(Some(Instant::now())).filter(|_| leads);
            let is_restored = matches!(self.agreement.lineage.get().origin, Origin::Backup(_));
            let may_found = leads_since.is_some_and(|since| self.may_found(since));
            if may_found && is_restored {
                self.owe_leap();
            }
            if may_found && self.pay_leap().await {
                let id = self.agreement.lineage.get().draw(self.agreement.random);
                self.node.write_here(self.group, Request::Found(id).encode()).await;
                drop(self.follow_identity());
                self.note_change();
            }
            drop(tokio::time::timeout(FOUNDING_INTERVAL, reports.changed()).await);
        }
        self.stirred.notify_one();
        self.send_note(true);
        let (mut compared_at, mut vouched, mut saved_for) =
            (Instant::now(), 0, self.agreement.version);
        let mut dissenters = Vec::new();
        loop {
            self.announce_version().await;
            let (leads, highest) = {
                let report = self.reports.borrow();
                (report.is_leader(), report.members.values().map(|it| it.version).max())
            };
            // Save what this release has computed as soon as an upgrade begins. The next release
            // then need not compute it again from the log, even if this process is killed.
            if let Some(version) = highest.filter(|&it| it > saved_for) {
                saved_for = version;
                self.tell(Input::Checkpoint(self.group)).await;
            }
            let due_in = if leads { self.begin_comparison(&mut compared_at).await } else { None };
            self.vouch(leads, &mut vouched).await;
            self.report_dissenters(&mut dissenters);
            match due_in {
                Some(due_in) => sleep(due_in.min(self.eased(INTERVAL))).await,
                None => self.pause(self.eased(INTERVAL)).await,
            }
        }
    }

    /// Returns whether this member, which has been the leader since `leads_since`, may give the
    /// cluster its final id. A founder first waits for its peers' notes, because the id must show
    /// whether the cluster began under an earlier release.
    fn may_found(&self, leads_since: Instant) -> bool {
        if !self.agreement.lineage.get().origin.is_of_new_cluster() {
            return true;
        }
        let notes = self.agreement.notes.borrow();
        let is_heard = |node| notes.contains_key(&node) || !self.node.is_reachable(node);
        !self.has_met_earlier_release()
            && (leads_since.elapsed() >= crate::system::paced(NOTE_WAIT)
                || self.node.peers().into_iter().all(is_heard))
    }

    async fn announce_version(&self) {
        let (own, version) = (self.node.id(), self.agreement.version);
        if self.version_of(own) != Some(version)
            && self.has_own_copy()
            && self.node.leader(self.group).is_some()
            && let Outcome::Done(_) =
                self.node.write(self.group, &[], Request::Announce(own, version).encode()).await
        {
            // Wait until the local replica has applied the announcement. A lagging replica would
            // otherwise repeat it needlessly.
            let is_shown = |it: &Replica<S>| it.state().bookkeeping().version_of(own) == version;
            drop(self.until("this member lags", |it| is_shown(it).then_some(())).await);
        }
    }

    /// Logs each member whose answers or events differ, unless it is among the `known` ones.
    fn report_dissenters(&self, known: &mut Vec<(NodeId, u64)>) {
        let all = self.bridge.dissenters();
        for (peer, version) in all.iter().filter(|it| !known.contains(it)) {
            tracing::error!(
                peer = peer.0,
                version,
                "a peer's answers or events differ from this member's, so `apply` is not \
                 deterministic or differs between their releases"
            );
            self.note_change();
        }
        *known = all;
    }

    /// Writes this member's results at the last comparison to the log, if the comparison is after
    /// the index `vouched`. That is the leader's task, unless the leader runs a later version.
    async fn vouch(&self, leads: bool, vouched: &mut u64) {
        let (own, version) = (self.node.id(), self.agreement.version);
        let of_leader = self.node.leader(self.group).and_then(|it| self.version_of(it));
        if (leads || of_leader > Some(version))
            && !self.bridge.is_wrong()
            && let Some((index, summary)) = self.bridge.summary_after(*vouched)
        {
            let request = Request::Vouch(own, version, &summary).encode();
            if let Outcome::Done(_) = self.node.write(self.group, &[], request).await {
                *vouched = index;
            }
        }
    }

    /// Makes every member compute a digest, if commands have been applied since the last comparison
    /// or a member has no digest yet. `last` holds the time of the last comparison. If a comparison
    /// must wait for its interval, returns how long.
    async fn begin_comparison(&self, last: &mut Instant) -> Option<Duration> {
        let interval =
            self.agreement.compare_interval.max(DIGEST_SPACING * self.bridge.digest_cost());
        let is_awaited = {
            let (notes, members) = (self.agreement.notes.borrow(), self.applied_members());
            notes.iter().any(|(&node, (note, at))| {
                note.awaits_comparison && at.elapsed() < NOTE_LIFE && members.member(node).is_some()
            })
        };
        if !self.agreement.gives_digests || (self.bridge.is_compared() && !is_awaited) {
            return None;
        }
        if let Some(due_in) = interval.checked_sub(last.elapsed()) {
            return Some(due_in);
        }
        self.node.write_here(self.group, Request::Compare.encode()).await;
        *last = Instant::now();
        None
    }
}
