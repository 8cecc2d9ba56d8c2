//! The scenarios in which peers are checked.

use super::scenario::Kind::{Delete, Get, Put};
use super::scenario::{Change, Entry, Recovery, Scenario, Setting, call, setting};
use ringleader_engine::Tier;
use ringleader_protocols::dynamo::Conflicts::{self, LastWriteWins, Siblings, Strong};
use ringleader_protocols::dynamo::Guarantee;
use ringleader_protocols::dynamo::Timer::{Collect, Discard, Handoff, Repair, Retry, Transfer};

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

fn conflicts() -> Vec<Entry> {
    let carts = [
        call(0, Put, 0),
        call(0, Put, 0).with_context(),
        call(1, Get, 0),
        call(1, Put, 1).with_context(),
    ];
    let siblings = Scenario::new(2, setting((2, 1, 1), Siblings, false), &carts);
    let crash = Scenario {
        crashes: 1,
        ..Scenario::new(2, setting((2, 1, 1), Siblings, false), &[call(0, Put, 0), call(0, Put, 0)])
    };
    let remote = Scenario {
        crashes: 1,
        ..Scenario::new(2, setting((1, 1, 1), Siblings, false), &[call(0, Put, 1), call(1, Put, 1)])
    };
    let carried = Scenario {
        crashes: 1,
        ..Scenario::new(
            2,
            setting((2, 1, 2), Siblings, false),
            &[
                call(1, Put, 0).before(&[0, 1]),
                call(0, Put, 0),
                call(1, Delete, 0).with_context(),
                call(0, Put, 0),
            ],
        )
    };
    let twice = Scenario {
        crashes: 1,
        duplicates: 1,
        ..Scenario::new(3, setting((2, 1, 2), Siblings, false), &[call(0, Put, 2)])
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
    let skewed =
        [call(0, Put, 0), call(0, Put, 1).with_context(), call(0, Delete, 2).with_context()];
    let mut no_hints = setting((2, 1, 1), LastWriteWins, false);
    no_hints.0.hints = false;
    let ordered =
        Scenario { recovery: Some(Recovery::ReadRepair), ..Scenario::new(3, no_hints, &skewed) };
    let session = |token: bool| {
        let read = |via| if token { call(0, Get, via).with_context() } else { call(0, Get, via) };
        let calls = [call(1, Put, 0), read(0), read(1), call(0, Put, 0).with_context(), read(1)];
        Scenario {
            promises_sessions: true,
            ..Scenario::new(2, setting((2, 1, 1), Siblings, false), &calls)
        }
    };
    let shown = Scenario {
        crashes: 1,
        ..Scenario::new(
            2,
            setting((1, 1, 1), Strong, false),
            &[call(0, Put, 1), call(1, Get, 1), call(1, Get, 1)],
        )
    };
    vec![
        siblings.entry(
            "dynamo-siblings",
            "whether concurrent writes survive as siblings, and only those",
        ),
        crash.entry("dynamo-crash", "whether a coordinator that crashes can reuse a dot"),
        remote.entry("dynamo-crash-issuer", "whether an owner that crashes can issue a dot twice"),
        carried.entry(
            "dynamo-crash-delete",
            "whether a delete can spread a dot that a crash then frees",
        ),
        twice.entry("dynamo-durable", "whether W counts distinct nodes and durable copies"),
        shown.entry("dynamo-crash-read", "whether a read can return what a crash then undoes"),
        cart.entry("dynamo-lww-cart", "how last-write-wins loses an item that was added to a cart")
            .expect("KV-1"),
        ordered.entry(
            "dynamo-lww",
            "whether a write outranks its context despite clock skew, and read repair converges",
        ),
        session(true).entry(
            "dynamo-session",
            "whether a session token gives monotonic reads and read-your-writes",
        ),
        session(false)
            .entry("dynamo-no-session", "how a read without a token goes back in time")
            .expect("KV-6"),
    ]
}

fn handoffs() -> Vec<Entry> {
    let hinted = [call(0, Put, 1).before(&[1]), call(1, Put, 1)];
    let hints = Scenario {
        timers: vec![(1, Handoff), (1, Retry), (1, Retry)],
        recovery: Some(Recovery::Handoff),
        ..Scenario::new(2, setting((1, 1, 1), Siblings, true), &hinted)
    };
    let durable = Scenario {
        timers: vec![(1, Handoff)],
        crashes: 1,
        calls: hinted[..1].to_vec(),
        ..hints.clone()
    };
    let full = Scenario {
        hint_bytes_max: Some(70),
        timers: vec![(0, Retry)],
        ..Scenario::new(
            2,
            setting((2, 1, 1), Siblings, true),
            &[call(0, Put, 0).before(&[0]), call(1, Put, 0)],
        )
    };
    let left = Scenario {
        recovery: Some(Recovery::Handoff),
        ..Scenario::new(2, setting((2, 1, 1), Siblings, false), &[call(0, Put, 0), call(1, Put, 1)])
    };
    let sloppy = Scenario {
        timers: vec![(2, Retry), (2, Handoff)],
        ..Scenario::new(3, setting((2, 1, 2), Siblings, true), &[call(0, Put, 2)])
    };

    vec![
        hints.entry("dynamo-hints", "whether hinted writes reach their owner"),
        durable.entry(
            "dynamo-hints-crash",
            "whether a hint survives a crash of its holder or its owner",
        ),
        full.entry("dynamo-hints-full", "whether hints stay within their bound"),
        left.entry(
            "dynamo-hints-coordinator",
            "whether a coordinator's hints repair the owners that it did not wait for",
        ),
        sloppy.entry("dynamo-sloppy", "whether a sloppy write has W copies"),
    ]
}

fn repairs() -> Vec<Entry> {
    let mut no_hints = setting((2, 1, 1), Siblings, false);
    no_hints.0.hints = false;
    let diverged = [
        call(0, Put, 0).before(&[0, 1]),
        call(0, Delete, 1).with_context().before(&[1]),
        call(1, Put, 0),
    ];
    let merkle = Scenario {
        timers: vec![(0, Repair(0)), (1, Repair(0))],
        recovery: Some(Recovery::AntiEntropy),
        ..Scenario::new(2, no_hints, &diverged)
    };

    let deleted =
        [call(0, Put, 2).before(&[0, 2]), call(0, Delete, 0).with_context().before(&[0, 1])];
    let collect = Scenario {
        timers: vec![(0, Collect), (0, Collect), (0, Collect), (2, Handoff)],
        waits: 1,
        ..Scenario::new(3, setting((2, 1, 1), Siblings, true), &deleted)
    };
    let delayed = [call(0, Put, 0), call(0, Delete, 0).with_context()];
    let late = Scenario {
        timers: vec![(0, Collect); 3],
        waits: 1,
        ..Scenario::new(2, setting((2, 1, 1), Siblings, false), &delayed)
    };
    let removed = Scenario { change: Some(Change::Remove), ..collect.clone() };
    let again = [
        call(0, Put, 0).before(&[0, 1]),
        call(0, Delete, 0).before(&[0, 1]),
        call(0, Put, 0),
        call(0, Get, 1),
    ];
    let floor = Scenario {
        timers: vec![(0, Collect); 3],
        waits: 1,
        ..Scenario::new(2, setting((2, 1, 2), Strong, false), &again)
    };

    vec![
        merkle.entry("dynamo-merkle", "whether anti-entropy alone converges, deletions included"),
        collect.entry(
            "dynamo-tombstones",
            "whether a hint can revive a value after its tombstone is collected",
        ),
        late.entry("dynamo-tombstones-late", "whether a delayed write can revive a deleted value"),
        removed.entry("dynamo-removed", "whether a removed node can revive a deleted value"),
        floor.entry(
            "dynamo-tombstones-strong",
            "whether a strong write outranks a partly collected tombstone",
        ),
    ]
}

fn transfers() -> Vec<Entry> {
    let join = |nodes, setting, calls: &[_], timers: &[_]| Scenario {
        change: Some(Change::Join),
        timers: timers.to_vec(),
        ..Scenario::new(nodes, setting, calls)
    };
    let moved = [call(0, Put, 0), call(0, Get, 1)];
    let transfer =
        join(2, setting((1, 1, 1), Strong, false), &moved, &[(0, Transfer), (1, Transfer)]);
    let swept = Scenario {
        recovery: Some(Recovery::Handoff),
        ..join(2, setting((1, 1, 1), Siblings, false), &moved[..1], &[(1, Transfer), (0, Handoff)])
    };
    // The write and the old owners' pulls are part of the setup. If they raced with the other
    // steps, the model would be too large to explore exhaustively.
    let calls = [call(0, Put, 1).before(&[0, 1]), call(0, Get, 2)];
    let wide = Scenario {
        prepared: &[0, 1],
        ..join(3, setting((2, 1, 2), Strong, false), &calls, &[(2, Transfer), (2, Transfer)])
    };
    vec![
        transfer.entry(
            "dynamo-transfer",
            "whether a strong table stays linearizable while its key moves",
        ),
        swept.entry("dynamo-transfer-cleanup", "whether the old owner hands off its copy"),
        wide.entry(
            "dynamo-transfer-two",
            "whether a read finds the last write while one of a key's two replicas moves",
        )
        .tier(Tier::Deep),
    ]
}

fn suspicions() -> Vec<Entry> {
    // No timer fires in this scenario, so a request that waited for a node that is down would wait
    // forever.
    let down = Scenario {
        down: &[0, 2],
        recovery: Some(Recovery::Handoff),
        ..Scenario::new(4, setting((2, 2, 2), Siblings, true), &[call(0, Put, 3), call(0, Get, 1)])
    };
    let wrong = Scenario {
        settings: [1, 2].map(|w| setting((2, 1, w), Siblings, true)).to_vec(),
        suspicion: Some((2, 1)),
        timers: vec![(2, Handoff)],
        recovery: Some(Recovery::Handoff),
        nodes: 3,
        calls: vec![call(0, Put, 2)],
        ..Scenario::default()
    };
    vec![
        Scenario { promises_success: true, ..down }
            .entry("dynamo-suspected", "whether a sloppy quorum avoids the nodes that are down"),
        wrong.entry(
            "dynamo-suspected-wrongly",
            "whether a node that is wrongly suspected gets a write",
        ),
    ]
}

fn disks() -> Vec<Entry> {
    let slow = |scenario| Scenario { pending_reads: 1, ..scenario };
    let calls = [call(0, Put, 0), call(0, Get, 2)];
    let requests = slow(Scenario::new(3, setting((2, 1, 2), Siblings, false), &calls));
    let hints = slow(Scenario {
        timers: vec![(1, Handoff)],
        recovery: Some(Recovery::Handoff),
        ..Scenario::new(2, setting((1, 1, 1), Siblings, true), &[call(0, Put, 1).before(&[1])])
    });
    let calls = [call(0, Put, 0).before(&[0]), call(0, Get, 1)];
    let transfer = slow(Scenario {
        change: Some(Change::Join),
        timers: vec![(1, Transfer); 2],
        ..Scenario::new(2, setting((1, 1, 1), Siblings, false), &calls)
    });
    let calls = [call(0, Put, 0).before(&[0, 1]), call(0, Get, 1)];
    let wiped = Scenario {
        change: Some(Change::Wipe),
        timers: vec![(1, Transfer)],
        ..Scenario::new(2, setting((2, 1, 2), Siblings, false), &calls)
    };
    let pending = "whether a pending read is mistaken for a missing record or a finished write";
    vec![
        requests.entry("dynamo-pending", pending),
        hints.entry("dynamo-pending-hints", pending),
        transfer.entry("dynamo-pending-transfer", pending),
        wiped.entry(
            "dynamo-wiped",
            "whether a node that has lost its disk counts before it is refilled",
        ),
    ]
}

fn healing() -> Vec<Entry> {
    let calls = [call(0, Put, 0).before(&[0, 1]), call(0, Get, 1)];
    let heal = |nodes, nrw| Scenario {
        change: Some(Change::Heal),
        timers: (1..nodes).map(|node| (node, Transfer)).collect(),
        ..Scenario::new(nodes, setting(nrw, Siblings, false), &calls)
    };
    let deleted =
        [call(0, Put, 2).before(&[0, 2]), call(0, Delete, 0).with_context().before(&[0, 1])];
    let returned = Scenario {
        change: Some(Change::Return),
        timers: vec![(0, Collect), (0, Collect), (0, Collect), (2, Discard)],
        waits: 1,
        ..Scenario::new(3, setting((2, 1, 1), Siblings, true), &deleted)
    };
    vec![
        Scenario { down: &[0], ..heal(3, (2, 2, 2)) }
            .entry("dynamo-heal", "whether a transfer ends without a dead owner"),
        heal(2, (1, 1, 1))
            .entry("dynamo-heal-only-copy", "whether a transfer waits for the only owner"),
        returned.entry("dynamo-return", "whether a node that was given up revives a deleted value"),
    ]
}

/// Returns the models that run whole peers.
#[must_use]
pub fn catalog() -> Vec<Entry> {
    [
        guarantees(),
        conflicts(),
        handoffs(),
        repairs(),
        transfers(),
        suspicions(),
        disks(),
        healing(),
    ]
    .concat()
}
