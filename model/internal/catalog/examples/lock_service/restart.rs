//! The lock with a disk, so that it survives crashes, and its simulation.

use crate::lock::{Lock, Rules, Said, variants};
use ringleader_core::ids::{IoNumber, ReplicaId, RequestId, Tick};
use ringleader_core::machine::{Effect, Effects, Input, Machine, Recovered};
use ringleader_sim::machine::{Scenario, Seen, Settings, run};
use ringleader_sim::random::Random;

/// The write that counts this start: the first one after it.
const COUNTED: IoNumber = IoNumber(1);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Restartable {
    lock: Lock,
    /// How often this node has started before.
    starts: u32,
    /// Server: a lease from before the crash may last until then.
    quiet_until: Tick,
}

impl Machine for Restartable {
    type Config = Rules;
    /// With the client's `starts`.
    type Message = (u32, Said);
    type Request = ();
    type Answer = ();
    type Timer = ();
    type Write = u32;
    type Durable = u32;
    type Ask = ();
    type Told = ();

    fn fold(starts: &mut u32, write: &u32) {
        *starts = *write;
    }

    fn recover(rules: &Rules, disk: Recovered<u32>, now: Tick, out: &mut Effects<Self>) -> Self {
        let starts = disk.durable;
        out.push(Effect::Write { io: COUNTED, write: starts + 1 });
        let lock = Lock::recover(rules, Recovered::default(), now, &mut Effects::new());
        let quiet_until = if starts == 0 { now } else { Tick(now.0 + rules.wait) };
        Self { lock, starts, quiet_until }
    }

    fn step(&mut self, now: Tick, input: Input<Self>, out: &mut Effects<Self>) {
        let (starts, input) = match input {
            Input::Request { id, request } => (self.starts, Input::Request { id, request }),
            Input::Receive { from, message: (starts, message) } => {
                let is_valid = match message {
                    Said::Ask(_) => now >= self.quiet_until,
                    Said::Granted(_) => starts == self.starts,
                };
                if !is_valid {
                    return;
                }
                (starts, Input::Receive { from, message })
            }
            Input::Timer(()) | Input::Persisted(_) | Input::Told(()) => return,
        };
        let mut effects = Effects::new();
        self.lock.step(now, input, &mut effects);
        for effect in effects.drain() {
            if let Effect::Send { to, message, .. } = effect {
                out.send(to, (starts, message), COUNTED);
            }
        }
    }

    fn rebase(&mut self, now: Tick, io: IoNumber) {
        self.lock.rebase(now, io);
        self.quiet_until.0 = self.quiet_until.0.saturating_sub(now.0);
    }
}

#[derive(Clone)]
struct Crashing;

impl Scenario for Crashing {
    type Machine = Restartable;

    fn settings(&self) -> Settings {
        Settings { crashes: 4, ..Settings::default() }
    }

    fn config(&self, _: ReplicaId) -> Rules {
        variants(200_000)[2].1
    }

    fn request(&mut self, node: ReplicaId, _: RequestId, _: &mut Random) -> Option<()> {
        (node != ReplicaId(0)).then_some(())
    }

    fn check(&self, nodes: &[Seen<'_, Restartable>]) -> Result<(), &'static str> {
        let holders = nodes.iter().filter(|it| it.machine.lock.holds(it.now)).count();
        if holders <= 1 { Ok(()) } else { Err("at most one client holds the lock") }
    }
}

#[test]
fn the_lock_survives_crashes() {
    assert_eq!((0..300).find(|&seed| run(&Crashing, seed).violation.is_some()), None);
}
