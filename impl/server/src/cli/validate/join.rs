//! Links the recordings together: each process of a node to the node's previous process, and each
//! received message to the event that sent it.
//!
//! Some findings can mean either a bug or that part of the run was not recorded, such as a message
//! that no recorded replica has sent. Such a finding is reported as a *gap*, and makes the verdict
//! void.

use super::group::Joined;
use super::replica::Replica;
use super::report::{Check, Place, Report};
use ringleader_core::group::{Durable, Message};
use ringleader_core::ids::ReplicaId;
use ringleader_protocols::host::{GroupId, PeerId};
use ringleader_wire::full_recording::{Digest, Event, Header, Turn};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};

/// A sanity limit for log indexes. No real log has a higher index.
const INDEX_MAX: u64 = 1 << 48;

/// A sanity limit for the number of entries in a log. It is needed because the entries of a
/// recovered log are checked one by one.
const UNTRIMMED_MAX: u64 = 1 << 28;

#[derive(Default)]
pub(super) struct Join {
    report: Report,
    groups: BTreeMap<GroupId, Joined>,
    /// The process that is being read.
    process: Option<Header>,
    /// The replicas of the current process. A replica becomes `None` after a write that does not
    /// fit its log.
    replicas: BTreeMap<GroupId, Option<Replica>>,
    /// The replicas of the node's previous process that the current process has not recovered yet.
    /// The map is emptied at the end of the first turn.
    earlier: BTreeMap<GroupId, Option<Replica>>,
    /// The fingerprints of all messages that were sent.
    sent: HashSet<u64>,
    /// The received messages for which no send has been seen so far, by fingerprint. Each has the
    /// place where it was received and its sender's slot.
    unsent: HashMap<u64, (Place, ReplicaId)>,
}

impl Join {
    /// Starts reading the recording of a process. The processes of one node must be passed
    /// consecutively and in order.
    pub(super) fn begin(&mut self, header: Header) {
        let Header { node, process, store, .. } = header;
        let before = self.process.replace(header).filter(|it| it.node == node);
        self.earlier = std::mem::take(&mut self.replicas);
        let is_next = before.is_some_and(|it| process.checked_sub(it.process) == Some(1));
        if before.is_some() && !is_next {
            let gap = format!("the recording before process {process} of node {node} is missing");
            self.report.gap.get_or_insert(gap);
        }
        // A repair gives a node a new store, which need not hold what the old one did.
        if !is_next || before.is_some_and(|it| it.store != store) {
            self.earlier.clear();
        }
        self.report.nodes += u64::from(before.is_none());
        self.report.processes += 1;
        self.report.place = Place { node, process, ..Place::default() };
    }

    /// Checks the next turn of the process. Fails on an event that no recorder writes.
    pub(super) fn turn(&mut self, turn: Turn) -> Result<(), String> {
        for (group, event) in turn {
            self.report.events += 1;
            self.report.place.event += 1;
            self.report.place.group = group;
            self.event(group, event).map_err(|error| format!("{}: {error}", self.report.place))?;
        }
        for (group, replica) in std::mem::take(&mut self.earlier) {
            if replica.is_some_and(|it| !it.is_removed) {
                self.report.place.group = group;
                self.report.check(Check::Restart, false, || "the replica is lost".to_owned());
            }
        }
        Ok(())
    }

    fn event(&mut self, group: GroupId, event: Event) -> Result<(), &'static str> {
        if let Event::Started(peer_id, disk) = event {
            return self.start(group, peer_id, *disk);
        }
        let known = self.replicas.get_mut(&group).ok_or("the replica has not started")?;
        let Some(replica) = known else { return Ok(()) };
        let (joined, report) = (self.groups.entry(group).or_default(), &mut self.report);
        match event {
            Event::Logged(io, write) => {
                if !replica.log((io, write), joined, report) {
                    *known = None;
                }
            }
            Event::Synced(io) => replica.sync(io),
            Event::Sent(to, message) => {
                replica.send((to, &message), joined, report);
                let fingerprint = fingerprint(group, (replica.peer_id.slot, to), &message);
                self.sent.insert(fingerprint);
                self.unsent.remove(&fingerprint);
            }
            Event::Received(from, message) => {
                replica.receive(from, &message);
                let fingerprint = fingerprint(group, (from, replica.peer_id.slot), &message);
                if !self.sent.contains(&fingerprint) {
                    self.unsent.entry(fingerprint).or_insert((report.place, from));
                }
            }
            Event::Reached(state) => replica.reach(state, joined, report),
            Event::Halted(invariant) => {
                report.halt.get_or_insert(format!("a halt at {}: {invariant}", report.place));
            }
            Event::Removed => replica.is_removed = true,
            Event::Started(..) | _ => return Err("this release does not know the event"),
        }
        Ok(())
    }

    fn start(
        &mut self,
        group: GroupId,
        peer_id: PeerId,
        disk: Durable<Digest>,
    ) -> Result<(), &'static str> {
        let log = &disk.log;
        if !log.is_sound()
            || log.last().0 > INDEX_MAX
            || log.last().0 - log.start().index.0 > UNTRIMMED_MAX
        {
            return Err("the replica starts with an impossible log");
        }
        if let Some(earlier) =
            self.earlier.remove(&group).flatten().filter(|it| it.peer_id == peer_id)
        {
            earlier.restart(&disk, &mut self.report);
        }
        let joined = self.groups.entry(group).or_default();
        self.replicas.insert(group, Some(Replica::start(peer_id, disk, joined, &mut self.report)));
        Ok(())
    }

    pub(super) fn finish(mut self) -> Report {
        for joined in self.groups.values() {
            joined.finish(&mut self.report);
        }
        if let Some((place, ReplicaId(from))) = self.unsent.values().min() {
            let gap = format!("at {place}, a message arrives that replica {from} has not recorded");
            self.report.gap.get_or_insert(gap);
        }
        self.report.groups = self.groups.len();
        self.report
    }
}

fn fingerprint(group: GroupId, ends: (ReplicaId, ReplicaId), message: &Message<Digest>) -> u64 {
    let mut hasher = DefaultHasher::new();
    (group, ends, message).hash(&mut hasher);
    hasher.finish()
}
