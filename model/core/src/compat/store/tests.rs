//! Tests that the store can split a partition with the current Raft implementation. Each group has
//! one replica.

use super::*;
use crate::group::Timing;
use crate::quorum::ReplicaSet;
use alloc::vec;

const PARENT: PartitionId = PartitionId(1);
const LEFT: PartitionId = PartitionId(2);
const RIGHT: PartitionId = PartitionId(3);
const CHILDREN: [PartitionId; 2] = [LEFT, RIGHT];

fn config() -> StoreConfig {
    let group =
        Config { timing: Timing::default(), ..Config::new(ReplicaId(0), ReplicaSet::first(1)) };
    let range = KeyRange::new(Token(1), Token(1000)).unwrap();
    StoreConfig { group, first: PARENT, range }
}

/// A node with its pending writes and its answers.
struct Node {
    store: Store<u8>,
    writing: Vec<IoNumber>,
    answers: Vec<Answer<u8>>,
}

impl Node {
    /// A node that leads the first partition.
    fn leading() -> Self {
        let mut effects = Effects::new();
        let store = Store::recover(&config(), Recovered::default(), Tick(0), &mut effects);
        let mut node = Self { store, writing: vec![], answers: vec![] };
        node.note(effects);
        node.elect(PARENT);
        node
    }

    fn note(&mut self, mut effects: Effects<Store<u8>>) {
        for effect in effects.drain() {
            match effect {
                Effect::Write { io, .. } => self.writing.push(io),
                Effect::Answer { answer, .. } => self.answers.push(answer),
                Effect::Send { .. } | Effect::Arm { .. } | Effect::Disarm { .. } => {}
                Effect::Ask(()) | Effect::Halt { .. } => panic!("nothing breaks here"),
            }
        }
    }

    fn step(&mut self, input: Input<Store<u8>>) {
        let mut effects = Effects::new();
        self.store.step(Tick(0), input, &mut effects);
        self.note(effects);
    }

    /// Makes all pending writes durable, one after another.
    fn flush(&mut self) {
        while !self.writing.is_empty() {
            let io = self.writing.remove(0);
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
        self.answers.pop().expect("an answer")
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
}

/// (0, 1000] splits into (0, 500] and (500, 1000].
#[test]
fn children_go_on_where_their_parent_ended() {
    let mut node = Node::leading();
    assert_eq!(node.put(PARENT, 500, 5), Answer::Value(Some(5)));
    assert_eq!(node.put(PARENT, 501, 6), Answer::Value(Some(6)));
    assert_eq!(node.split(500), Answer::Children(CHILDREN));
    // After the split, the parent answers every request by naming its children.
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
