//! What the checker has to know about the lock: who there is, what clients do, what must hold.

use crate::lock::{Lock, Rules};
use ringleader_core::ids::{ReplicaId, RequestId};
use ringleader_world::clock::Clocks;
use ringleader_world::node::{Fsync, Node};
use ringleader_world::protocol::{Bounded, Property, Protocol, always, sometimes};
use ringleader_world::{Bounds, WorldSpec};

/// One server and two clients.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LockService {
    pub rules: Rules,
}

pub fn model(name: &'static str, question: &'static str, rules: Rules) -> WorldSpec<LockService> {
    let bounds = Bounds { crashes: 0, fsync: Fsync::Immediate, collect: false, symmetry: false };
    WorldSpec::new(name, question, LockService { rules }, bounds).unreachable(&["timer"])
}

impl Bounded for LockService {
    fn describe_bounds(&self) -> String {
        "2 clients, 2 requests each, clock rates 1 or 2".to_owned()
    }
}

impl Protocol for LockService {
    type Machine = Lock;
    type Host = ();
    type Event = ();
    type Ghost = ();
    type View = ();
    type Outline = ();

    fn nodes(&self) -> u8 {
        3
    }

    fn config(&self, _: ReplicaId) -> Rules {
        self.rules
    }

    fn initial_ghost(&self) {}

    fn view(&self, _: &Node<Self>) {}

    /// While one clock advances by 1, another may advance by 2.
    fn clocks(&self) -> Clocks {
        Clocks::Free { fastest: 2, pauses: 0, longest: 8 }
    }

    /// Each client asks at most twice.
    fn requests(&self, (): &(), node: &Node<Self>) -> Vec<(RequestId, ())> {
        let asks = node.id != ReplicaId(0) && node.machine.attempts() < 2;
        if asks { vec![(RequestId(0), ())] } else { Vec::new() }
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            always("at most one client holds the lock", |_, it| {
                it.nodes.iter().filter(|it| it.machine.holds(it.now())).count() <= 1
            }),
            sometimes("the second client gets its turn", |_, it| {
                it.nodes[2].machine.holds(it.nodes[2].now())
            }),
        ]
    }

    fn describe_request(&self, (): &()) -> String {
        "client: lock".to_owned()
    }

    fn describe_node(&self, node: &Node<Self>) -> String {
        node.machine.in_words(node.now())
    }
}
