//! The family of Dynamo models. Each has four nodes, a key with three owners, and some features.

use super::scenario::Kind::{Delete, Get, Put};
use super::scenario::{Cue, Entry, Scenario, call, setting};
use ringleader_engine::check::{Combination, Feature};
use ringleader_engine::{Family, Tier};
use ringleader_protocols::dynamo::{Conflicts, Timer};

const FEATURES: &[Feature] = &[
    // The kinds of table. Without any of them, the table keeps siblings.
    ("strong", 1),
    ("timestamps", 1),
    ("attributes", 1),
    // R and W do not overlap.
    ("weak", 1),
    // Small limits on hints, siblings and bandwidth.
    ("limits", 1),
    // Two owners are down for a while, and fallback nodes stand in for them.
    ("sloppy", 3),
    // One owner is down for a while, and then gets its hints.
    ("hints", 2),
    ("suspicion", 2),
    ("anti-entropy", 2),
    // A client deletes the key, and the tombstone is collected.
    ("deletes", 2),
    // A second table is created and deleted, which changes the epoch.
    ("tables", 2),
    ("join", 3),
    ("drain", 3),
    // An owner is declared dead, is replaced, and returns with its data.
    ("absent", 4),
    // An owner is declared lost, is replaced, and returns after deleting its data.
    ("give-up", 4),
    ("wipe", 3),
    ("crash", 3),
    ("duplicate", 3),
    ("slow-read", 3),
    // One packet is late or lost, or one call overlaps with another.
    ("late", 3),
];

/// The highest cost of a model in the standard tier that has more than three features.
const STANDARD_COST_MAX: u32 = 11;
const QUESTION: &str = "whether these features together keep every guarantee, and recover";

/// The node that loses its data.
const VICTIM: u8 = 1;

/// The cues with which a feature begins and ends. All features begin before any ends, and they end
/// in reverse order.
const SCRIPTS: &[(&str, &[Cue], &[Cue])] = &[
    ("give-up", &[Cue::GiveUp(VICTIM)], &[Cue::Up(VICTIM)]),
    ("deletes", &[], &[COLLECT, COLLECT, Cue::Wait, COLLECT]),
    ("anti-entropy", &[], &[Cue::Everywhere(Timer::Repair(1))]),
    ("join", &[Cue::Join(4)], &[]),
    ("tables", &[Cue::CreateTable], &[Cue::DropTable]),
    ("drain", &[Cue::Drain(0)], &[HANDOFF]),
    ("absent", &[Cue::Down(2), Cue::Absent(2)], &[Cue::Up(2)]),
    ("sloppy", &[Cue::Down(1), Cue::Down(2)], &[Cue::Up(2), Cue::Up(1), HANDOFF]),
    ("hints", &[Cue::Down(2)], &[Cue::Up(2), HANDOFF]),
    ("suspicion", &[Cue::Suspect(0, 1), Cue::Suspect(3, 0)], &[]),
    ("wipe", &[Cue::Wipe(VICTIM)], &[]),
];
const COLLECT: Cue = Cue::Everywhere(Timer::Collect);
const HANDOFF: Cue = Cue::Everywhere(Timer::Handoff);

fn scenario(on: &Combination) -> Scenario {
    let kinds = [
        ("strong", Conflicts::Strong),
        ("timestamps", Conflicts::LastWriteWins),
        ("attributes", Conflicts::LastWriteWinsPerAttribute),
    ];
    let mut kinds: Vec<_> = kinds.into_iter().filter(|it| on.has(it.0)).map(|it| it.1).collect();
    kinds.extend(kinds.is_empty().then_some(Conflicts::Siblings));
    let of_kind = |conflicts| {
        let is_strong = conflicts == Conflicts::Strong;
        let nrw = match (on.has("weak"), on.has("give-up") || on.has("wipe")) {
            // A strong table must overlap, so it takes its smallest R instead.
            (true, _) if is_strong => (3, 1, 3),
            (true, true) => (3, 1, 2),
            (true, false) => (3, 1, 1),
            (false, _) => (3, 2, 2),
        };
        setting(nrw, conflicts, on.has("sloppy") && !is_strong)
    };
    let settings: Vec<_> = kinds.into_iter().map(of_kind).collect();
    // The first write misses an owner, if its quorum allows that.
    let reaching: &[u8] = if settings.iter().any(|it| it.1.w > 2) { &[0, 1, 2] } else { &[0, 1] };
    // Dearer features leave room for fewer calls, and cheap ones for more deviations.
    let cost = on.cost() as usize;
    let overwrite = call(0, if on.has("deletes") { Delete } else { Put }, 3).with_context();
    let calls = [
        (true, call(0, Put, 0).before(reaching)),
        (cost < 6 && !on.has("deletes"), call(1, Put, 0)),
        (true, overwrite),
        (cost < 8, call(0, Get, 2).with_context()),
    ];
    let calls = calls.into_iter().filter(|it| it.0).map(|it| it.1).collect();
    let scripts = || SCRIPTS.iter().filter(|it| on.has(it.0));
    let cues = scripts().flat_map(|it| it.1).chain(scripts().rev().flat_map(|it| it.2));
    Scenario {
        nodes: 4 + u8::from(on.has("join")),
        settings,
        calls,
        script: cues.copied().collect(),
        deviations: Some(u8::from(on.has("late")) + [2, 2, 2, 1].get(cost).unwrap_or(&0)),
        crashes: on.has("crash").into(),
        duplicates: on.has("duplicate").into(),
        pending_reads: on.has("slow-read").into(),
        is_tight: on.has("limits"),
        recovers: true,
        ..Scenario::default()
    }
}

pub(crate) fn family() -> Family {
    Family::new("dynamo", FEATURES, |on, parameters| {
        scenario(on).chosen(parameters).spec(on.name(), QUESTION).build()
    })
}

/// Returns the models in which every two features meet, and those in which every three do.
pub(super) fn entries() -> Vec<Entry> {
    let entry = |on: Combination| scenario(&on).entry(on.name(), QUESTION);
    let triples = family().combinations(3, STANDARD_COST_MAX).into_iter();
    let triples = triples.map(|it| entry(it).tier(Tier::Standard));
    family().combinations(2, 0).into_iter().map(entry).chain(triples).collect()
}
