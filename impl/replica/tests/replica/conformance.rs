//! The driver of the example keeps the contract, and each way to break it is noticed.

#[path = "../../examples/journal/host.rs"]
mod host;

use host::{Host, Line};
use ringleader_core::group::{Config, Request, Write};
use ringleader_core::ids::Tick;
use ringleader_replica::conformance::{Action, Driver, Event, run};

/// The example's host, or one that breaks the contract in one way.
struct Tested<const FLAW: u8> {
    host: Host,
    now: Tick,
}

const NONE: u8 = 0;
/// Takes writes for durable as soon as they are asked for.
const HASTY: u8 = 1;
const ANSWERS_TWICE: u8 = 2;
const FORGETS_TIMERS: u8 = 3;
/// Starts with an empty disk each time.
const FORGETS_DISK: u8 = 4;
/// Answers with the journal as it was a line ago.
const LAGS: u8 = 5;
const SWAPS_LINES: u8 = 6;

impl<const FLAW: u8> Driver for Tested<FLAW> {
    type Command = Line;

    fn command(number: u64) -> Line {
        number.to_string()
    }

    fn start(config: &Config, disk: &[Write<Line>], now: Tick) -> Self {
        let disk = if FLAW == FORGETS_DISK { &[] } else { disk };
        Self { host: Host::start(config, disk, now), now }
    }

    fn handle(&mut self, now: Tick, event: Event<Line>) {
        self.now = now;
        let event = match event {
            Event::Woken => host::Event::Woken,
            Event::Received { from, message } => host::Event::Received { from, message },
            Event::Asked { id, request } => {
                assert!(matches!(request, Request::Write(_) | Request::Read));
                host::Event::Asked { id, request }
            }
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
                host::Action::Send { to, message } => actions.push(Action::Send { to, message }),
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

#[test]
fn the_example_keeps_the_contract() {
    let report = run::<Tested<NONE>>(0..400).unwrap();
    println!("{report:?}");
    // Something happens in these runs.
    let least = [report.done > 400 * 30, report.crashes > 400, report.unknown > 100];
    assert_eq!(least, [true; 3], "{report:?}");
}

#[test]
fn each_broken_promise_is_named() {
    let promise = |found: Result<_, ringleader_replica::conformance::Violation>| {
        let violation = found.unwrap_err();
        println!("{violation}");
        violation.promise
    };
    assert_eq!(promise(run::<Tested<HASTY>>(0..50)), "SYNC");
    assert_eq!(promise(run::<Tested<ANSWERS_TWICE>>(0..50)), "ANSWER");
    assert_eq!(promise(run::<Tested<FORGETS_TIMERS>>(0..50)), "SERVED");
    assert_eq!(promise(run::<Tested<LAGS>>(0..50)), "RECENT");
    assert_eq!(promise(run::<Tested<SWAPS_LINES>>(0..50)), "ORDER");
    // What a replica that lost its log does wrong first depends on the run.
    assert!(run::<Tested<FORGETS_DISK>>(0..50).is_err());
}
