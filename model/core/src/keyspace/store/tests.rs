//! Stories of a store whose groups have one replica each: it elects itself, and commits what is on
//! its disk.

use super::*;
use crate::group::{AnnounceCommit, AtElection, Timing, Trim};
use crate::ids::Term;
use crate::quorum::ReplicaSet;
use alloc::vec;

const PARENT: PartitionId = PartitionId(1);
const LEFT: PartitionId = PartitionId(2);
const RIGHT: PartitionId = PartitionId(3);
const CHILDREN: [PartitionId; 2] = [LEFT, RIGHT];

fn config(replicas: u8) -> StoreConfig {
    let group = Config {
        id: ReplicaId(0),
        voters: ReplicaSet::first(replicas),
        log_replicas: ReplicaSet::default(),
        election_timeout: Tick(1),
        heartbeat_interval: Tick(1),
        append_entries_max: 8,
        inflight_entries_max: 8,
        at_election: AtElection::AppendNoOp,
        announce_commit: AnnounceCommit::AtOnce,
        timing: Timing::default(),
        trim: Trim::Never,
    };
    let range = KeyRange::new(Token(1), Token(1000)).unwrap();
    StoreConfig { group, first: PARENT, range }
}

/// A node and its disk, which holds what was written as soon as somebody says so.
struct Node {
    store: Store<u8>,
    disk: Durable<u8>,
    writing: Vec<(IoNumber, Write<u8>)>,
    answers: Vec<(u64, Answer<u8>)>,
    sent: Vec<(Message<u8>, IoNumber)>,
    last: IoNumber,
}

impl Node {
    fn start(disk: Durable<u8>, replicas: u8) -> Self {
        Self::start_as(&config(replicas), disk)
    }

    fn start_as(config: &StoreConfig, disk: Durable<u8>) -> Self {
        let mut effects = Effects::new();
        let recovered = Recovered { durable: disk.clone(), ..Recovered::default() };
        let store = Store::recover(config, recovered, Tick(0), &mut effects);
        let (writing, answers, sent) = (vec![], vec![], vec![]);
        let mut node = Self { store, disk, writing, answers, sent, last: IoNumber::NONE };
        node.note(effects);
        node
    }

    /// Whoever leads all partitions here, the first one included.
    fn leading() -> Self {
        let mut node = Self::start(Durable::default(), 1);
        node.elect(PARENT);
        node
    }

    fn note(&mut self, mut effects: Effects<Store<u8>>) {
        for effect in effects.drain() {
            match effect {
                Effect::Write { io, write } => {
                    assert_eq!(io.0, self.last.0 + 1, "no gaps");
                    self.last = io;
                    self.writing.push((io, write));
                }
                Effect::Answer { id, answer, .. } => self.answers.push((id.0, answer)),
                Effect::Send { message, after, .. } => self.sent.push((message, after)),
                Effect::Arm { .. } | Effect::Disarm { .. } => {}
                Effect::Ask(()) | Effect::Halt { .. } => panic!("nothing breaks here"),
            }
        }
    }

    fn step(&mut self, input: Input<Store<u8>>) {
        let mut effects = Effects::new();
        self.store.step(Tick(0), input, &mut effects);
        self.note(effects);
    }

    /// All writes on their way become durable, one after another.
    fn flush(&mut self) {
        while !self.writing.is_empty() {
            let (io, write) = self.writing.remove(0);
            Store::fold(&mut self.disk, &write);
            self.step(Input::Persisted(io));
        }
    }

    fn elect(&mut self, partition: PartitionId) {
        self.step(Input::Timer(Timer { partition, timer: group::Timer::Election }));
        self.flush();
    }

    fn ask(&mut self, partition: PartitionId, access: Access<u8>) -> Answer<u8> {
        let request = Request { partition, access };
        self.step(Input::Request { id: RequestId(7), request });
        self.flush();
        self.answers.pop().expect("an answer").1
    }

    fn put(&mut self, partition: PartitionId, token: u128, value: u8) -> Answer<u8> {
        self.ask(partition, Access::Write(Command::Put { token: Token(token), value }))
    }

    fn split(&mut self, at: u128) -> Answer<u8> {
        self.ask(PARENT, Access::Write(Command::Split { at: Token(at) }))
    }

    fn get(&mut self, partition: PartitionId, token: u128) -> Answer<u8> {
        self.ask(partition, Access::Read(Token(token)))
    }

    fn term(&self, partition: PartitionId) -> Term {
        self.store.replica(partition).expect("is here").group().term()
    }
}

/// The inventory's fixture: (0, 1000] splits into (0, 500] and (500, 1000].
#[test]
fn children_go_on_where_their_parent_ended() {
    let mut node = Node::leading();
    assert_eq!(node.put(PARENT, 500, 5), Answer::Value(Some(5)));
    assert_eq!(node.put(PARENT, 501, 6), Answer::Value(Some(6)));
    assert_eq!(node.split(500), Answer::Children(CHILDREN));
    // The parent knows who is to be asked, and nothing else.
    assert_eq!(node.put(PARENT, 500, 7), Answer::Children(CHILDREN));
    assert_eq!(node.get(PARENT, 500), Answer::Children(CHILDREN));
    assert_eq!(node.split(200), Answer::Children(CHILDREN));
    node.elect(LEFT);
    node.elect(RIGHT);
    assert_eq!(node.get(LEFT, 500), Answer::Value(Some(5)));
    assert_eq!(node.get(RIGHT, 501), Answer::Value(Some(6)));
    assert_eq!(node.get(RIGHT, 500), Answer::Refused);
    assert_eq!(node.put(LEFT, 1, 9), Answer::Value(Some(9)));
}

#[test]
fn what_cannot_be_split_is_refused_before_it_is_in_the_log() {
    let mut node = Node::leading();
    for at in [0, 1000, 2000] {
        assert_eq!(node.split(at), Answer::Refused, "after {at}");
    }
    assert_eq!(node.get(LEFT, 1), Answer::Refused);
    assert_eq!(node.store.replicas().count(), 1);
}

/// The parent's log is applied again after a restart; the children are where they were.
#[test]
fn a_child_begins_once() {
    let mut node = Node::leading();
    node.put(PARENT, 1, 1);
    node.split(500);
    node.elect(LEFT);
    node.put(LEFT, 1, 2);
    let mut node = Node::start(node.disk, 1);
    assert_eq!(node.term(LEFT), Term(1));
    node.elect(PARENT);
    assert_eq!(node.store.replica(PARENT).unwrap().children(), Some(CHILDREN));
    assert_eq!(node.term(LEFT), Term(1), "its vote is not forgotten");
    node.elect(LEFT);
    assert_eq!(node.get(LEFT, 1), Answer::Value(Some(2)));
}

/// A message of a group that nobody here knows yet.
#[test]
fn a_stranger_says_nothing() {
    let mut node = Node::start(Durable::default(), 3);
    let log_end = crate::ids::LogEnd::default();
    let vote = group::Message::RequestVote { term: Term(1), log_end, by_transfer: false };
    for (partition, said) in [(LEFT, 0), (PARENT, 1)] {
        let message = Message { partition, message: vote.clone() };
        node.step(Input::Receive { from: ReplicaId(1), message });
        assert_eq!((node.sent.len(), node.writing.len()), (said, said));
    }
}

/// It has no items to divide, but its vote counts in both.
#[test]
fn a_log_replica_begins_the_childrens_logs() {
    let mut config = config(3);
    config.group.log_replicas = ReplicaSet::first(1);
    let mut node = Node::start_as(&config, Durable::default());
    let commands = [Command::Put { token: Token(1), value: 1 }, Command::Split { at: Token(500) }];
    let entry = |command| group::Entry { term: Term(1), payload: Payload::Command(command) };
    let prev = crate::ids::LogEnd::default();
    let entries = commands.map(entry).into();
    let message = group::Message::Append { term: Term(1), prev, entries, commit: LogIndex(2) };
    let message = Message { partition: PARENT, message };
    node.step(Input::Receive { from: ReplicaId(1), message });
    assert_eq!(node.store.replicas().count(), 1, "not before the split is on its disk");
    node.flush();
    let begun = &node.disk.beginnings;
    assert_eq!(begun.keys().copied().collect::<Vec<_>>(), CHILDREN);
    assert!(
        begun.values().all(|it| it.content.items.is_empty() && it.voters == config.group.voters)
    );
}

/// The members of a partition that ends stay, so that all of them begin its children.
#[test]
fn a_partition_that_ends_keeps_its_members() {
    let mut node = Node::leading();
    let add = Access::Change(Change::Add(ReplicaId(1)));
    let split = Access::Write(Command::Split { at: Token(500) });
    let ask = |node: &mut Node, access| {
        let request = Request { partition: PARENT, access };
        node.step(Input::Request { id: RequestId(8), request });
    };
    ask(&mut node, split);
    ask(&mut node, add.clone());
    assert_eq!(node.answers.pop(), Some((8, Answer::Refused)), "the split is in its log");
    node.flush();
    ask(&mut node, add);
    assert_eq!(node.answers.pop(), Some((8, Answer::Refused)));
}

#[test]
fn a_partition_that_goes_on_takes_members() {
    let mut node = Node::leading();
    node.put(PARENT, 1, 1);
    let request = Request { partition: PARENT, access: Access::Change(Change::Add(ReplicaId(1))) };
    node.step(Input::Request { id: RequestId(8), request });
    assert_eq!(node.answers, [], "not refused");
    assert!(!node.sent.is_empty(), "the learner is sent the log");
}

/// The configuration names those of the first partition, which may have changed before the split.
#[test]
fn a_child_has_the_voters_that_it_began_with() {
    let mut node = Node::leading();
    node.split(500);
    let mut node = Node::start(node.disk, 3);
    node.elect(LEFT);
    assert_eq!(node.put(LEFT, 1, 2), Answer::Value(Some(2)), "one is a majority of one");
}

/// Two groups, one disk: what one of them says waits for its own I/O, by the node's number.
#[test]
fn groups_share_the_order_of_their_writes() {
    let mut node = Node::leading();
    node.split(500);
    let timer = group::Timer::Election;
    node.step(Input::Timer(Timer { partition: LEFT, timer }));
    node.step(Input::Timer(Timer { partition: RIGHT, timer }));
    let [(first, _), (second, _)] = &node.writing[..] else { panic!("two ballots") };
    let (first, second) = (*first, *second);
    assert_eq!(second.0, first.0 + 1);
    let leads =
        |node: &Node| CHILDREN.map(|child| node.store.replica(child).unwrap().group().is_leader());
    node.step(Input::Persisted(first));
    assert_eq!(leads(&node), [true, false]);
    node.step(Input::Persisted(second));
    assert_eq!(leads(&node), [true, true]);
}

/// Moving the origin of I/O numbers changes nothing but numbers.
#[test]
fn numbers_are_relative() {
    let mut node = Node::leading();
    node.split(500);
    let last = node.store.issued;
    node.store.rebase(Tick(0), last);
    node.last = IoNumber::NONE;
    node.step(Input::Timer(Timer { partition: LEFT, timer: group::Timer::Election }));
    assert_eq!(node.writing[0].0, IoNumber(1));
    node.flush();
    assert_eq!(node.get(LEFT, 1), Answer::Value(None));
}

/// A child's beginning and the ballots after it: what waits for one of them names it.
#[test]
fn a_message_waits_for_its_own_groups_write() {
    let mut node = Node::start(Durable::default(), 3);
    node.step(Input::Timer(Timer { partition: PARENT, timer: group::Timer::Election }));
    let (ballot, _) = node.writing[0];
    let asks =
        |message: &Message<u8>| matches!(message.message, group::Message::RequestVote { .. });
    assert_eq!(node.sent.len(), 2);
    assert!(node.sent.iter().all(|(message, after)| asks(message) && *after == ballot));
    // What is on its way keeps its place when the origin moves.
    node.flush();
    node.step(Input::Timer(Timer { partition: PARENT, timer: group::Timer::Election }));
    let (ballot, _) = node.writing[0];
    node.store.rebase(Tick(0), IoNumber(ballot.0 - 1));
    assert_eq!(node.store.replicas[&PARENT].writing, [IoNumber(1)]);
}

/// A read that its group refuses is forgotten.
#[test]
fn a_read_of_a_follower_ends() {
    let mut node = Node::start(Durable::default(), 3);
    let answer = node.get(PARENT, 1);
    assert!(matches!(answer, Answer::Group(group::Answer::NotLeader { .. })), "{answer:?}");
    assert!(node.store.replicas[&PARENT].reads.is_empty());
}

#[test]
fn a_disk_is_renamed_with_its_votes() {
    let mut node = Node::leading();
    node.split(500);
    let name = |id: ReplicaId| ReplicaId(id.0 + 1);
    let renamed = node.disk.rename(&name);
    assert_eq!(renamed.beginnings[&LEFT].content, node.disk.beginnings[&LEFT].content);
    assert_eq!(renamed.beginnings[&LEFT].voters, ReplicaSet::default().with(ReplicaId(1)));
    assert_eq!(renamed.groups[&PARENT].vote, Some(ReplicaId(1)));
}
