//! Tests that the example's driver passes the conformance suite, and that the suite detects each
//! way of breaking the contract.

#[path = "../../examples/journal/host.rs"]
mod host;

use host::{Host, Line, Stored};
use ringleader_core::group::{Config, Message, Write};
use ringleader_core::ids::Tick;
use ringleader_replica::conformance::{
    Action, Driver, Event, SnapshotDriver, Violation, run, run_with_snapshots,
};

/// The example's host, or one that breaks the contract in one way.
struct Tested<const FLAW: u8> {
    host: Host,
    now: Tick,
    saves: Vec<Stored>,
}

const NONE: u8 = 0;
/// The flaw of reporting writes as durable as soon as they are issued.
const HASTY: u8 = 1;
const ANSWERS_TWICE: u8 = 2;
const FORGETS_TIMERS: u8 = 3;
/// The flaw of starting with an empty disk each time.
const FORGETS_DISK: u8 = 4;
/// The flaw of answering with a journal that lacks its last line.
const LAGS: u8 = 5;
const SWAPS_LINES: u8 = 6;
/// The flaw of reporting saves as durable as soon as they are issued.
const SAVES_HASTILY: u8 = 7;
/// The flaw of losing a staged snapshot in a crash.
const FORGETS_STAGED: u8 = 8;
const SENDS_SHORT_PARTS: u8 = 9;
const SENDS_NO_SNAPSHOT: u8 = 10;
/// The flaw of sending only to the first three replicas.
const IGNORES_NEW_MEMBERS: u8 = 11;

impl<const FLAW: u8> Driver for Tested<FLAW> {
    type Command = Line;

    fn command(number: u64) -> Line {
        number.to_string()
    }

    fn start(config: &Config, disk: &[Write<Line>], now: Tick) -> Self {
        Self::start_with_saves(config, disk, &[], now)
    }

    fn handle(&mut self, now: Tick, event: Event<Line>) {
        self.now = now;
        let event = match event {
            Event::Woken => host::Event::Woken,
            Event::Received { from, message } => host::Event::Received { from, message },
            Event::Asked { id, request } => host::Event::Asked { id, request },
            Event::Synced(_) if FLAW == HASTY => return,
            Event::Synced(count) => host::Event::Synced(count),
        };
        self.host.handle(now, event);
    }

    fn take(&mut self) -> Vec<Action<Line>> {
        let mut actions = Vec::new();
        for action in self.host.take() {
            match action {
                host::Action::Write(write) => {
                    actions.push(Action::Write(write));
                    if FLAW == HASTY {
                        self.host.handle(self.now, host::Event::Synced(1));
                    }
                }
                host::Action::Save(stored) => {
                    self.saves.push(stored);
                    if FLAW == SAVES_HASTILY {
                        self.host.handle(self.now, host::Event::Saved);
                    }
                }
                host::Action::Send { to, .. } if FLAW == IGNORES_NEW_MEMBERS && to.0 >= 3 => {}
                host::Action::Send { to, mut message } => {
                    match (FLAW, &mut message) {
                        (SENDS_SHORT_PARTS, Message::SnapshotPart { content, .. }) => {
                            content.truncate(3);
                        }
                        (SENDS_NO_SNAPSHOT, Message::SnapshotPart { .. }) => continue,
                        _ => {}
                    }
                    actions.push(Action::Send { to, message });
                }
                host::Action::Done { id, journal } => {
                    let mut applied: Vec<u64> =
                        journal.iter().map(|line| line.parse().unwrap()).collect();
                    match FLAW {
                        LAGS => drop(applied.pop()),
                        SWAPS_LINES if applied.len() % 5 == 2 => applied.swap(0, 1),
                        ANSWERS_TWICE => {
                            actions.push(Action::Done { id, applied: applied.clone() });
                        }
                        _ => {}
                    }
                    actions.push(Action::Done { id, applied });
                }
                host::Action::Ended { id, answer } => actions.push(Action::Ended { id, answer }),
                host::Action::Halted(invariant) => actions.push(Action::Halted(invariant)),
            }
        }
        actions
    }

    fn wakes(&self) -> Option<Tick> {
        self.host.wakes().filter(|_| FLAW != FORGETS_TIMERS)
    }
}

impl<const FLAW: u8> SnapshotDriver for Tested<FLAW> {
    type Save = Stored;

    fn start_with_saves(
        config: &Config,
        disk: &[Write<Line>],
        saves: &[Stored],
        now: Tick,
    ) -> Self {
        let disk = if FLAW == FORGETS_DISK { &[] } else { disk };
        let mut stored = saves.last().cloned().unwrap_or_default();
        stored.staged.take_if(|_| FLAW == FORGETS_STAGED);
        Self { host: Host::start(config, disk, stored, now), now, saves: Vec::new() }
    }

    fn checkpoint(&mut self, now: Tick) {
        self.now = now;
        self.host.handle(now, host::Event::Checkpoint);
    }

    fn take_saves(&mut self) -> Vec<Stored> {
        std::mem::take(&mut self.saves)
    }

    fn saved(&mut self, now: Tick) {
        if FLAW != SAVES_HASTILY {
            self.host.handle(now, host::Event::Saved);
        }
    }

    fn applied(&self) -> Vec<u64> {
        self.host.journal.iter().map(|line| line.parse().unwrap()).collect()
    }
}

#[test]
fn the_example_keeps_the_contract_of_snapshots_and_membership() {
    let report = run_with_snapshots::<Tested<NONE>>(0..100).unwrap();
    println!("{report:?}");
    assert!(report.changes == 400 && report.installs > 100 && report.trims > 1000, "{report:?}");
}

fn promise<R: std::fmt::Debug>(found: Result<R, Violation>) -> &'static str {
    let violation = found.unwrap_err();
    println!("{violation}");
    violation.promise
}

#[test]
fn each_broken_promise_of_snapshots_and_membership_is_named() {
    assert_eq!(promise(run_with_snapshots::<Tested<SAVES_HASTILY>>(0..200)), "HALT");
    assert_eq!(promise(run_with_snapshots::<Tested<FORGETS_STAGED>>(0..200)), "HALT");
    assert_eq!(promise(run_with_snapshots::<Tested<SENDS_SHORT_PARTS>>(0..50)), "ORDER");
    assert_eq!(promise(run_with_snapshots::<Tested<SENDS_NO_SNAPSHOT>>(0..50)), "SERVED");
    assert_eq!(promise(run_with_snapshots::<Tested<IGNORES_NEW_MEMBERS>>(0..50)), "SERVED");
}

#[test]
fn the_example_keeps_the_contract() {
    let report = run::<Tested<NONE>>(0..400).unwrap();
    println!("{report:?}");
    // Check that the runs are not vacuous.
    let least = [report.done > 400 * 30, report.crashes > 400, report.unknown > 100];
    assert_eq!(least, [true; 3], "{report:?}");
}

#[test]
fn each_broken_promise_is_named() {
    assert_eq!(promise(run::<Tested<HASTY>>(0..50)), "SYNC");
    assert_eq!(promise(run::<Tested<ANSWERS_TWICE>>(0..50)), "ANSWER");
    assert_eq!(promise(run::<Tested<FORGETS_TIMERS>>(0..50)), "SERVED");
    assert_eq!(promise(run::<Tested<LAGS>>(0..50)), "RECENT");
    assert_eq!(promise(run::<Tested<SWAPS_LINES>>(0..50)), "ORDER");
    // Which check a replica that has lost its log fails first depends on the run, so accept any
    // violation.
    assert!(run::<Tested<FORGETS_DISK>>(0..50).is_err());
}
