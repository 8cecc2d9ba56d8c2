//! The scenarios on an unrestricted network: those that derive the guarantees of quorums, those
//! that show what a setting does not promise, and a few deep races.

use super::features;
use super::scenario::Kind::{Delete, Get, Put};
use super::scenario::{Cue, Entry, Scenario, Setting, call, setting};
use ringleader_engine::Tier;
use ringleader_protocols::dynamo::Conflicts::{self, LastWriteWins, Siblings, Strong};
use ringleader_protocols::dynamo::Guarantee;
use ringleader_protocols::dynamo::Timer::{Collect, Handoff, Retry, Transfer};

/// Returns every setting that the API accepts with up to `n_max` replicas. This includes settings
/// of strong tables with R + W <= N, because a read from such a table may ask for a smaller R.
pub(super) fn settings(conflicts: Conflicts, n_max: u8) -> Vec<Setting> {
    let quorums =
        (1..=n_max).flat_map(|n| (1..=n).flat_map(move |r| (1..=n).map(move |w| (n, r, w))));
    let modes = if conflicts == Strong { &[false][..] } else { &[false, true] };
    quorums
        .flat_map(|nrw| modes.iter().map(move |sloppy| setting(nrw, conflicts, *sloppy)))
        .collect()
}

/// Returns a scenario in which one client writes and then reads, through nodes that do not own the
/// key.
pub(super) fn write_then_read(settings: Vec<Setting>) -> Scenario {
    let calls = vec![call(0, Put, 3), call(0, Get, 4)];
    let timers = if settings.iter().any(|it| it.1.sloppy) { vec![(4, Retry)] } else { Vec::new() };
    Scenario { nodes: 6, settings, calls, timers, ..Scenario::default() }
}

/// Returns the settings that claim more than eventual consistency.
fn claiming(conflicts: Conflicts, n_max: u8) -> Vec<Setting> {
    let mut settings = settings(conflicts, n_max);
    settings.retain(|(table, quorums)| table.guarantee(*quorums) != Guarantee::Eventual);
    settings
}

fn guarantees() -> Vec<Entry> {
    let all = [claiming(Siblings, 3), claiming(Strong, 3)].concat();
    let overwrite = [call(0, Put, 0), call(0, Put, 1).with_context(), call(1, Get, 2)];
    let two_reads = [call(0, Put, 0), call(1, Get, 0), call(1, Get, 2)];
    let two_writers = [call(0, Put, 1), call(0, Put, 0), call(0, Get, 2)];
    let racing = [call(0, Put, 0), call(0, Get, 0), call(1, Put, 1), call(1, Get, 1)];
    let majority = setting((3, 2, 2), Strong, false);
    let every = |conflicts, calls: &[_]| Scenario {
        settings: claiming(conflicts, 3),
        ..Scenario::new(3, majority.clone(), calls)
    };
    let stale = Scenario {
        timers: vec![(1, Retry)],
        promise: Some(Guarantee::Causal),
        ..Scenario::new(2, setting((1, 1, 1), Siblings, true), &[call(0, Put, 0), call(0, Get, 1)])
    };
    vec![
        write_then_read(all).entry(
            "dynamo-guarantee",
            "whether each setting keeps the guarantee that the API names",
        ),
        every(Siblings, &overwrite)
            .entry("dynamo-guarantee-causal", "whether each causal setting reflects an overwrite")
            .tier(Tier::Standard),
        every(Strong, &two_reads)
            .entry(
                "dynamo-guarantee-strong",
                "whether each strong setting is linearizable for two reads",
            )
            .tier(Tier::Standard),
        Scenario::new(3, majority, &two_reads)
            .entry("dynamo-abd", "whether reads that overlap a strong write are linearizable")
            .tier(Tier::Standard),
        Scenario::new(3, setting((2, 1, 2), Strong, false), &two_writers).entry(
            "dynamo-abd-writers",
            "whether a strong write outranks an earlier one from another node",
        ),
        Scenario::new(2, setting((2, 1, 2), Strong, false), &racing)
            .entry("dynamo-abd-racing", "whether two clients that write and read are linearizable")
            .tier(Tier::Standard),
        stale
            .entry(
                "dynamo-sloppy-stale",
                "how a sloppy quorum serves a stale read although R + W > N",
            )
            .expect("KV-5"),
    ]
}

fn others() -> Vec<Entry> {
    let twice = Scenario {
        crashes: 1,
        duplicates: 1,
        ..Scenario::new(3, setting((2, 1, 2), Siblings, false), &[call(0, Put, 2)])
    };
    let moved = Scenario {
        script: vec![Cue::Join(1)],
        timers: vec![(1, Transfer)],
        ..Scenario::new(2, setting((1, 1, 1), Strong, false), &[call(0, Put, 0), call(0, Get, 1)])
    };
    let adds = [
        call(0, Put, 0).before(&[0, 1]),
        call(1, Get, 1).before(&[0, 1]),
        call(0, Put, 0).with_context(),
        call(1, Put, 1).with_context(),
    ];
    let cart = Scenario {
        promises_no_loss: true,
        ..Scenario::new(2, setting((2, 1, 2), LastWriteWins, false), &adds)
    };
    let reads = [call(1, Put, 0), call(0, Get, 0), call(0, Get, 1)];
    let session = Scenario {
        promises_sessions: true,
        ..Scenario::new(2, setting((2, 1, 1), Siblings, false), &reads)
    };
    vec![
        twice.entry("dynamo-durable", "whether W counts distinct nodes and durable copies"),
        moved.entry(
            "dynamo-transfer",
            "whether a strong table stays linearizable while its key moves",
        ),
        cart.entry("dynamo-lww-cart", "how last-write-wins loses an item that was added to a cart")
            .expect("KV-1"),
        session
            .entry("dynamo-no-session", "how a read without a token goes back in time")
            .expect("KV-6"),
    ]
}

/// Returns the scenarios whose races need more deviations than a generated model has.
fn races() -> Vec<Entry> {
    let calls = [
        call(1, Put, 0).before(&[0, 1]),
        call(0, Put, 0),
        call(1, Delete, 0).with_context(),
        call(0, Put, 0),
    ];
    let carried =
        Scenario { crashes: 1, ..Scenario::new(2, setting((2, 1, 2), Siblings, false), &calls) };
    let calls = [call(0, Put, 1).before(&[1]), call(1, Put, 1)];
    let hints = Scenario {
        timers: vec![(1, Handoff), (1, Retry), (1, Retry)],
        ..Scenario::new(2, setting((1, 1, 1), Siblings, true), &calls)
    };
    let durable = Scenario {
        timers: vec![(1, Handoff)],
        crashes: 1,
        calls: calls[..1].to_vec(),
        ..hints.clone()
    };
    let sloppy = Scenario {
        timers: vec![(2, Retry), (2, Handoff)],
        ..Scenario::new(3, setting((2, 1, 2), Siblings, true), &[call(0, Put, 2)])
    };
    let calls = [
        call(0, Put, 0).before(&[0, 1]),
        call(0, Delete, 0).before(&[0, 1]),
        call(0, Put, 0),
        call(0, Get, 1),
    ];
    let floor = Scenario {
        timers: vec![(0, Collect); 3],
        script: vec![Cue::Wait],
        ..Scenario::new(2, setting((2, 1, 2), Strong, false), &calls)
    };
    let calls = [call(0, Put, 0).before(&[0]), call(0, Get, 1)];
    let pull = Scenario {
        script: vec![Cue::Join(1)],
        timers: vec![(1, Transfer); 2],
        pending_reads: 1,
        ..Scenario::new(2, setting((1, 1, 1), Siblings, false), &calls)
    };
    let calls = [call(0, Put, 0).before(&[0, 1]), call(0, Get, 1)];
    let wiped = Scenario {
        script: vec![Cue::Wipe(1)],
        timers: vec![(1, Transfer)],
        ..Scenario::new(2, setting((2, 1, 2), Siblings, false), &calls)
    };
    vec![
        carried.entry(
            "dynamo-crash-delete",
            "whether a delete can spread a dot that a crash then frees",
        ),
        hints.entry("dynamo-hints", "whether a hint may grow while it is delivered"),
        durable.entry(
            "dynamo-hints-crash",
            "whether a hint survives a crash of its holder or its owner",
        ),
        sloppy.entry("dynamo-sloppy", "whether a sloppy write has W copies"),
        floor.entry(
            "dynamo-tombstones-strong",
            "whether a strong write outranks a partly collected tombstone",
        ),
        pull.entry(
            "dynamo-pending-transfer",
            "whether a pending read is mistaken for a finished pull",
        ),
        wiped.entry(
            "dynamo-wiped",
            "whether a node that has lost its disk counts before it is refilled",
        ),
    ]
}

/// Returns the models that run whole peers.
#[must_use]
pub fn catalog() -> Vec<Entry> {
    [guarantees(), others(), races(), features::entries()].concat()
}
