//! What the simulator has to know about the lock: who there is, what clients do, what must hold.

use crate::lock::{Lock, Rules};
use ringleader_core::ids::{ReplicaId, RequestId};
use ringleader_sim::machine::{Scenario, Seen, Settings};
use ringleader_sim::random::Random;

/// One server and two clients, who ask again and again.
#[derive(Clone)]
pub struct Simulation {
    pub rules: Rules,
    pub crashes: u32,
}

impl Scenario for Simulation {
    type Machine = Lock;

    fn settings(&self) -> Settings {
        Settings { crashes: self.crashes, ..Settings::default() }
    }

    fn config(&self, _: ReplicaId) -> Rules {
        self.rules
    }

    fn request(&mut self, node: ReplicaId, _: RequestId, _: &mut Random) -> Option<()> {
        (node != ReplicaId(0)).then_some(())
    }

    fn check(&self, nodes: &[Seen<'_, Lock>]) -> Result<(), &'static str> {
        let holders = nodes.iter().filter(|it| it.machine.holds(it.now)).count();
        if holders <= 1 { Ok(()) } else { Err("at most one client holds the lock") }
    }

    fn describe(&self, node: &Seen<'_, Lock>) -> Option<String> {
        Some(node.machine.in_words(node.now)).filter(|words| words != "-")
    }
}
