//! Tracks every open request on this node: its caller, and the stage that it has reached.

use crate::input::{Asked, Client, Reply, Request};
use crate::limits::{
    BEHIND_MAX, CLIENT_REQUESTS_MAX, LEADERLESS_MAX, NO_REPLICA_MAX, NODE_REQUESTS_MAX,
    REQUEST_TIMEOUT,
};
use crate::outcome::{Outcome, RefusedBecause};
use crate::stopwatch::{Stopwatch, Timeline};
use crate::waits::Wait;
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_wire::peer::Ticket;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::Instant;

/// The id of a request, which is unique within one process.
pub(super) type Number = u64;

/// The stage that a request from one of this node's own clients has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// No leader has the request, so it can safely be sent or definitely refused.
    Unsent,
    /// The request was passed to this node's replica.
    Here,
    /// The request was queued on the link to this peer, which may have received it.
    Sent(NodeId),
}

/// The reason that no leader has accepted a request so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// No node that was asked has a replica of the group.
    NoReplica,
    /// Some node cannot be reached, and no other that was asked has a replica.
    Unreachable,
    /// At least one node has a replica, but no leader was found.
    NoLeader,
    /// The leader's store is behind.
    Behind,
}

/// A request of this node's own clients.
#[derive(Debug)]
pub(super) struct ClientRequest {
    pub(super) request: Request,
    pub(super) stage: Stage,
    /// The number of nodes that have been tried in the search for the leader.
    pub(super) hops: usize,
    obstacle: Obstacle,
    /// Whether the request has hints and was sent to a node that has no replica, which suggests
    /// that the hints are out of date.
    has_stale_hints: bool,
    since: Instant,
    pub(super) timeline: Timeline,
    reply: Reply,
}

impl ClientRequest {
    /// Records the obstacle that an attempt ran into, unless a more informative obstacle is already
    /// recorded. A reply from a node that has a replica ranks highest, then an unreachable node,
    /// and then a node without a replica.
    pub(super) fn meets(&mut self, obstacle: Obstacle) {
        match (obstacle, self.obstacle) {
            (Obstacle::NoReplica, _)
            | (Obstacle::Unreachable, Obstacle::NoLeader | Obstacle::Behind) => {}
            (Obstacle::Unreachable | Obstacle::NoLeader | Obstacle::Behind, _) => {
                self.obstacle = obstacle;
            }
        }
    }

    /// Notes that a node has answered that it has no replica of the group.
    pub(super) fn misses_replica(&mut self) {
        self.has_stale_hints = self.request.hints.is_some();
    }

    /// Returns the age at which the request is refused if no leader has accepted it.
    fn timeout(&self) -> Duration {
        match self.obstacle {
            Obstacle::NoReplica => NO_REPLICA_MAX,
            // The group has probably moved off all the hinted nodes. Fail early, so that the caller
            // can get better hints.
            Obstacle::Unreachable if self.has_stale_hints => NO_REPLICA_MAX,
            Obstacle::Unreachable | Obstacle::NoLeader => LEADERLESS_MAX,
            Obstacle::Behind => BEHIND_MAX,
        }
    }

    /// Returns the outcome to report if no answer to the request arrives.
    fn without_answer(&self) -> Outcome {
        match self.stage {
            Stage::Unsent => Outcome::Refused(match self.obstacle {
                Obstacle::NoReplica => RefusedBecause::NoReplica,
                Obstacle::Unreachable | Obstacle::NoLeader => RefusedBecause::NoLeader,
                Obstacle::Behind => RefusedBecause::Behind,
            }),
            Stage::Here | Stage::Sent(_) if self.request.asked.is_write() => Outcome::Unknown,
            Stage::Here | Stage::Sent(_) => Outcome::Refused(RefusedBecause::TimedOut),
        }
    }
}

/// A request that a peer has forwarded to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PeerRequest {
    pub(super) from: NodeId,
    pub(super) request_id: Ticket,
    pub(super) group: GroupId,
}

/// The open requests of a node.
#[derive(Debug)]
pub(super) struct Requests {
    last: Number,
    clients: BTreeMap<Number, Box<ClientRequest>>,
    /// The number of open client requests for each group that has any.
    counts: BTreeMap<GroupId, usize>,
    /// The requests forwarded by peers, each with its timeline and a flag that is true for a write.
    peers: BTreeMap<Number, (PeerRequest, Timeline, bool)>,
    /// Requests to be sent as soon as a leader is known. Some may have ended.
    unsent: Vec<Number>,
    /// Client requests by age, oldest first. Some may have ended.
    by_age: VecDeque<(Instant, Number)>,
    stopwatch: Rc<Stopwatch>,
}

impl Requests {
    pub(super) fn new(stopwatch: Rc<Stopwatch>) -> Self {
        let (last, clients, counts, peers, unsent, by_age) = Default::default();
        Self { last, clients, counts, peers, unsent, by_age, stopwatch }
    }

    /// Opens a client's request, or refuses it.
    pub(super) fn open(&mut self, request: Request, reply: Reply, now: Instant) -> Option<Number> {
        let count = self.counts.get(&request.group).copied().unwrap_or_default();
        if count >= CLIENT_REQUESTS_MAX || self.clients.len() >= NODE_REQUESTS_MAX {
            reply.send(Outcome::Refused(RefusedBecause::Overloaded));
            return None;
        }
        self.counts.insert(request.group, count + 1);
        let (number, stage, obstacle) = (self.next(), Stage::Unsent, Obstacle::NoReplica);
        let client = ClientRequest {
            timeline: self.stopwatch.begin(request.sent),
            request,
            stage,
            hops: 0,
            obstacle,
            has_stale_hints: false,
            since: now,
            reply,
        };
        self.clients.insert(number, Box::new(client));
        self.by_age.push_back((now, number));
        Some(number)
    }

    /// Opens a peer's request. No limit is checked here, because the replica bounds the number of
    /// requests.
    pub(super) fn open_for(
        &mut self,
        peer: PeerRequest,
        timeline: Timeline,
        is_write: bool,
    ) -> Number {
        let number = self.next();
        self.peers.insert(number, (peer, timeline, is_write));
        number
    }

    /// Returns a request number that this process has not used before.
    pub(super) fn next(&mut self) -> Number {
        self.last += 1;
        self.last
    }

    pub(super) fn client(&mut self, number: Number) -> Option<&mut ClientRequest> {
        self.clients.get_mut(&number).map(Box::as_mut)
    }

    /// Returns who has sent a request, if it is still open.
    pub(super) fn client_of(&self, number: Number) -> Option<Client> {
        let local = self.clients.get(&number).map(|it| Client::Local(it.request.client));
        local.or_else(|| self.peers.get(&number).map(|it| Client::Peer(it.0.from)))
    }

    /// Ends a peer's request.
    pub(super) fn take_peer(&mut self, number: Number) -> Option<PeerRequest> {
        let (peer, mut timeline, is_write) = self.peers.remove(&number)?;
        self.stopwatch.end(&mut timeline, peer.group, is_write);
        Some(peer)
    }

    /// Ends a client's request with the given outcome. Does nothing if the request has already
    /// ended, for example by timing out.
    pub(super) fn end(&mut self, number: Number, outcome: Outcome) {
        let Some(mut client) = self.clients.remove(&number) else { return };
        self.stopwatch.end(
            &mut client.timeline,
            client.request.group,
            client.request.asked.is_write(),
        );
        let Entry::Occupied(mut count) = self.counts.entry(client.request.group) else {
            unreachable!("every open request is counted");
        };
        *count.get_mut() -= 1;
        if *count.get() == 0 {
            count.remove();
        }
        client.reply.send(outcome);
    }

    /// Queues a request that no leader has accepted for a later retry.
    pub(super) fn postpone(&mut self, number: Number, obstacle: Obstacle) {
        if let Some(client) = self.clients.get_mut(&number) {
            client.stage = Stage::Unsent;
            client.meets(obstacle);
            let wait = if obstacle == Obstacle::Behind { Wait::Queue } else { Wait::NoLeader };
            self.stopwatch.enter(&mut client.timeline, wait);
            self.unsent.push(number);
        }
    }

    /// Refuses the postponed requests that have waited too long. Then removes and returns the
    /// remaining ones whose group `is_due` selects.
    pub(super) fn take_unsent(
        &mut self,
        now: Instant,
        is_due: impl Fn(GroupId) -> bool,
    ) -> Vec<Number> {
        let mut due = Vec::new();
        for number in std::mem::take(&mut self.unsent) {
            match self.clients.get(&number) {
                Some(client) if client.since + client.timeout() <= now => {
                    self.end_without_answer(number);
                }
                Some(client) if is_due(client.request.group) => due.push(number),
                Some(_) => self.unsent.push(number),
                None => {}
            }
        }
        due
    }

    pub(super) fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Handles a broken link to a peer. Requests that were sent on the link may have arrived, so
    /// writes end with an unknown outcome, and reads are retried.
    pub(super) fn link_broke(&mut self, peer: NodeId) {
        let sent = self.clients.iter().filter(|(_, client)| client.stage == Stage::Sent(peer));
        let sent: Vec<_> =
            sent.map(|(&number, it)| (number, it.request.asked.is_write())).collect();
        for (number, is_write) in sent {
            if is_write {
                self.end(number, Outcome::Unknown);
            } else {
                self.postpone(number, Obstacle::Unreachable);
            }
        }
    }

    /// Returns the strong reads that were opened earlier than `before`, with their groups and
    /// stages.
    pub(super) fn old_reads(&self, before: Instant) -> Vec<(Number, GroupId, Stage)> {
        let old = self.clients.iter().take_while(|it| it.1.since < before);
        let reads = old.filter(|it| it.1.request.asked == Asked::Read);
        reads.map(|(&number, it)| (number, it.request.group, it.stage)).collect()
    }

    /// Returns the time at which the oldest request times out.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.by_age.front().map(|&(since, _)| since + REQUEST_TIMEOUT)
    }

    /// Ends the requests that have timed out, and calls `silent` with the group of each.
    pub(super) fn expire(&mut self, now: Instant, mut silent: impl FnMut(GroupId)) {
        while let Some(&(since, number)) = self.by_age.front() {
            if let Some(client) = self.clients.get(&number) {
                if now < since + REQUEST_TIMEOUT {
                    return;
                }
                silent(client.request.group);
                self.end_without_answer(number);
            }
            self.by_age.pop_front();
        }
    }

    fn end_without_answer(&mut self, number: Number) {
        if let Some(client) = self.clients.get(&number) {
            let outcome = client.without_answer();
            self.end(number, outcome);
        }
    }

    /// Ends all client requests, because the node is stopping.
    pub(super) fn end_all(&mut self) {
        while let Some((&number, client)) = self.clients.first_key_value() {
            if client.stage == Stage::Unsent {
                self.end(number, Outcome::Refused(RefusedBecause::Stopping));
            } else {
                self.end_without_answer(number);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringleader_wire::Command;
    use tokio::sync::oneshot;

    const LEADER: NodeId = NodeId(1);

    fn request(group: u64, asked: Asked) -> Request {
        Request {
            group: GroupId(group),
            asked,
            command: Command::default(),
            hints: None,
            sent: Instant::now(),
            client: 0,
        }
    }

    /// A test fixture with one open write and one open read, both in the same stage.
    struct Case {
        requests: Requests,
        start: Instant,
        write: oneshot::Receiver<Outcome>,
        read: oneshot::Receiver<Outcome>,
    }

    fn case(stage: Stage) -> Case {
        let mut requests = Requests::new(Rc::default());
        let start = Instant::now();
        let (reply, write) = oneshot::channel();
        let first = requests.open(request(0, Asked::Write), reply.into(), start).unwrap();
        let (reply, read) = oneshot::channel();
        let second = requests.open(request(0, Asked::Read), reply.into(), start).unwrap();
        for number in [first, second] {
            match stage {
                Stage::Unsent => requests.postpone(number, Obstacle::NoLeader),
                Stage::Here | Stage::Sent(_) => requests.client(number).unwrap().stage = stage,
            }
        }
        Case { requests, start, write, read }
    }

    #[test]
    fn a_write_on_a_broken_link_is_unknown_and_a_read_is_tried_again() {
        let mut case = case(Stage::Sent(LEADER));
        case.requests.link_broke(NodeId(2));
        assert!(case.write.try_recv().is_err());
        case.requests.link_broke(LEADER);
        assert_eq!(case.write.try_recv().unwrap(), Outcome::Unknown);
        assert!(case.read.try_recv().is_err());
        assert_eq!(case.requests.take_unsent(case.start, |_| true), [2]);
    }

    #[test]
    fn what_no_leader_saw_is_refused_for_good() {
        let mut case = case(Stage::Unsent);
        case.requests
            .take_unsent(case.start + LEADERLESS_MAX - Duration::from_millis(1), |_| false);
        assert!(case.write.try_recv().is_err());
        case.requests.take_unsent(case.start + LEADERLESS_MAX, |_| false);
        let refused = Outcome::Refused(RefusedBecause::NoLeader);
        assert_eq!(case.write.try_recv().unwrap(), refused);
        assert_eq!(case.read.try_recv().unwrap(), refused);
    }

    #[test]
    fn a_dead_node_among_stale_hints_does_not_prolong_a_search() {
        use Obstacle::{NoLeader, NoReplica, Unreachable};
        for (has_hints, met, gives_up_early) in [
            (true, &[NoReplica, Unreachable][..], true),
            (true, &[Unreachable, NoReplica], true),
            (true, &[Unreachable], false),
            (true, &[NoReplica, NoLeader, Unreachable], false),
            (false, &[NoReplica, Unreachable], false),
        ] {
            let (mut requests, start) = (Requests::new(Rc::default()), Instant::now());
            let (reply, mut answer) = oneshot::channel();
            let hints = has_hints.then(|| [LEADER, NodeId(2)].into());
            let read = Request { hints, ..request(0, Asked::Read) };
            let number = requests.open(read, reply.into(), start).unwrap();
            for &obstacle in met {
                if obstacle == NoReplica {
                    requests.client(number).unwrap().misses_replica();
                }
                requests.postpone(number, obstacle);
            }
            requests.take_unsent(start + NO_REPLICA_MAX, |_| false);
            let expected = gives_up_early.then_some(Outcome::Refused(RefusedBecause::NoLeader));
            assert_eq!(answer.try_recv().ok(), expected, "{has_hints} {met:?}");
        }
    }

    #[test]
    fn what_a_leader_may_have_seen_times_out_as_unknown() {
        for stage in [Stage::Here, Stage::Sent(LEADER)] {
            let mut case = case(stage);
            case.requests.expire(case.start + LEADERLESS_MAX, drop);
            assert!(case.write.try_recv().is_err());
            case.requests.expire(case.start + REQUEST_TIMEOUT, drop);
            assert_eq!(case.write.try_recv().unwrap(), Outcome::Unknown);
            let timed_out = Outcome::Refused(RefusedBecause::TimedOut);
            assert_eq!(case.read.try_recv().unwrap(), timed_out);
        }
    }

    #[test]
    fn there_is_room_for_a_bounded_number_of_requests_in_each_group() {
        let mut requests = Requests::new(Rc::default());
        let open = |requests: &mut Requests| {
            let (reply, answer) = oneshot::channel();
            let read = request(0, Asked::Read);
            (requests.open(read, reply.into(), Instant::now()), answer)
        };
        let answers: Vec<_> = (0..CLIENT_REQUESTS_MAX).map(|_| open(&mut requests)).collect();
        let (refused, mut answer) = open(&mut requests);
        assert_eq!(refused, None);
        let overloaded = Outcome::Refused(RefusedBecause::Overloaded);
        assert_eq!(answer.try_recv().unwrap(), overloaded);
        let elsewhere = oneshot::channel().0.into();
        assert!(requests.open(request(1, Asked::Read), elsewhere, Instant::now()).is_some());
        requests.end(1, Outcome::Unknown);
        assert!(open(&mut requests).0.is_some());
        drop(answers);
    }
}
