//! Tests that the simulator honors the machine contract for a machine other than the Raft group,
//! and that it detects a faulty machine.

use crate::tickets::{Flaw, Source, Ticket, Tickets};
use ringleader_core::ids::{ReplicaId, RequestId};
use ringleader_replica::interpreter::{AFTER_IS_ISSUED, WRITES_FIT, WRITES_IN_ORDER};
use ringleader_sim::FaultKind;
use ringleader_sim::machine::{Scenario, Seen, Settings, explain, run};
use ringleader_sim::random::Random;
use std::collections::BTreeSet;

const UNIQUE: &str = "no ticket is handed out twice";
const SEEDS: u64 = 30;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Office {
    flaw: Option<Flaw>,
    settings: Settings,
    answers: usize,
    tickets: BTreeSet<Ticket>,
}

impl Scenario for Office {
    type Machine = Tickets;

    fn settings(&self) -> Settings {
        self.settings
    }

    fn config(&self, node: ReplicaId) -> (ReplicaId, Option<Flaw>) {
        (node, self.flaw)
    }

    fn request(&mut self, _: ReplicaId, _: RequestId, random: &mut Random) -> Option<Source> {
        Some(random.pick(&[Source::Here, Source::Named]))
    }

    fn answered(&mut self, _: RequestId, ticket: Ticket) {
        self.answers += 1;
        self.tickets.insert(ticket);
    }

    fn ask(&mut self, _: ReplicaId, id: RequestId) -> Option<(RequestId, ReplicaId)> {
        Some((id, ReplicaId(0)))
    }

    fn check(&self, _: &[Seen<'_, Tickets>]) -> Result<(), &'static str> {
        if self.tickets.len() == self.answers { Ok(()) } else { Err(UNIQUE) }
    }
}

fn office(flaw: Option<Flaw>) -> Office {
    Office { flaw, settings: Settings { crashes: 10, ..Settings::default() }, ..Office::default() }
}

#[test]
fn no_ticket_is_handed_out_twice_under_any_fault() {
    let outcomes: Vec<_> = (0..SEEDS).map(|seed| run(&office(None), seed)).collect();
    for (seed, outcome) in outcomes.iter().enumerate() {
        assert_eq!(outcome.violation, None, "seed {seed}");
        assert!(outcome.scenario.answers > 20, "seed {seed}");
    }
    for kind in [
        FaultKind::Loss,
        FaultKind::Duplicate,
        FaultKind::Reorder,
        FaultKind::Corrupt,
        FaultKind::Cut,
        FaultKind::OneWayCut,
        FaultKind::Pause,
        FaultKind::ClockRate,
        FaultKind::CrashInWrite,
        FaultKind::LostWrites,
    ] {
        assert!(outcomes.iter().any(|it| it.faults[kind] > 0), "{kind} never happened");
    }
}

#[test]
fn timers_make_up_for_lost_messages() {
    // Run for long enough that no request is still pending at the end.
    let settings = Settings { crashes: 0, span: 1_000_000_000, ..Settings::default() };
    let outcome = run(&Office { settings, ..Office::default() }, 1);
    assert!(outcome.faults[FaultKind::Loss] > 0);
    assert_eq!(outcome.scenario.answers, settings.requests as usize);
}

#[test]
fn a_seed_names_a_run() {
    assert_eq!(run(&office(None), 7), run(&office(None), 7));
    assert_ne!(run(&office(None), 7).digest, run(&office(None), 8).digest);
}

#[test]
fn every_flaw_is_noticed() {
    for (flaw, property) in [
        (Flaw::AnswersEarly, UNIQUE),
        (Flaw::SendsEarly, UNIQUE),
        (Flaw::SkipsAWrite, WRITES_IN_ORDER),
        (Flaw::WaitsForNothing, AFTER_IS_ISSUED),
        (Flaw::Floods, WRITES_FIT),
        (Flaw::Halts, "on purpose"),
    ] {
        let violation = (0..SEEDS).find_map(|seed| run(&office(Some(flaw)), seed).violation);
        assert_eq!(violation.map(|it| it.check).as_deref(), Some(property), "{flaw:?}");
    }
}

#[test]
fn an_explanation_shows_the_crash_that_lost_the_write() {
    let office = office(Some(Flaw::AnswersEarly));
    let trace = (0..SEEDS).find_map(|seed| explain(&office, seed)).unwrap();
    assert!(trace.steps.iter().any(|step| step.what.ends_with("loses power")), "{trace:#?}");
}
