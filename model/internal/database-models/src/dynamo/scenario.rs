//! The bounds of a model: the cluster, what its clients do, and which timers and faults may occur.

use super::world::{Step, triggers};
use ringleader_engine::spec::{Builder, Parameters};
use ringleader_engine::{Spec, Tier};
use ringleader_protocols::dynamo::{Conflicts, Guarantee, Member, Quorums, Ring, Table, Timer};
use ringleader_protocols::host::NodeId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Get,
    Put,
    Delete,
}

/// One request of one client. All requests are for one key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    pub(super) client: usize,
    pub(super) kind: Kind,
    pub(super) via: u8,
    /// Whether the request carries the client's latest context.
    pub(super) with_context: bool,
    /// If set, the call is part of the setup: it runs before the search, and reaches only these
    /// nodes.
    pub(super) reaching: Option<&'static [u8]>,
}

pub(super) fn call(client: usize, kind: Kind, via: u8) -> Call {
    Call { client, kind, via, with_context: false, reaching: None }
}

impl Call {
    pub(super) fn with_context(self) -> Self {
        Self { with_context: true, ..self }
    }

    pub(super) fn before(self, reaching: &'static [u8]) -> Self {
        Self { reaching: Some(reaching), ..self }
    }
}

/// The mechanism that, on its own, must make the owners converge once the clients are done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Recovery {
    Handoff,
    AntiEntropy,
    ReadRepair,
}

/// A change of the ring. The nodes may learn of it in any order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// The last node joins as first owner of the key.
    Join,
    /// The last node is declared lost.
    Remove,
    /// The last node is declared lost, and is later added to the ring again.
    Return,
    /// Node 0 is declared dead, whether it runs or not.
    Heal,
    /// Node 1 has lost its disk, and rejoins with a new store.
    Wipe,
}

pub(super) type Setting = (Table, Quorums);

pub(super) fn setting(nrw: (u8, u8, u8), conflicts: Conflicts, sloppy: bool) -> Setting {
    let table = Table::new("t", nrw, conflicts);
    let mut quorums = table.quorums();
    quorums.sloppy = sloppy;
    (table, quorums)
}

/// The bounds of one Dynamo model. Nodes 0 to N-1 own the key, and the remaining nodes are its
/// fallback nodes, in order.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent switches")]
pub struct Scenario {
    pub(super) nodes: u8,
    /// The settings to check. Each gives one initial state.
    pub(super) settings: Vec<Setting>,
    /// The calls, at most eight. Each client makes its calls in this order.
    pub(super) calls: Vec<Call>,
    /// The timers, each of which may fire once at its node. The timers of one node fire in this
    /// order.
    pub(super) timers: Vec<(u8, Timer)>,
    /// The maximum number of crashes. If crashes are allowed, a write becomes durable in a separate
    /// step.
    pub(super) crashes: u8,
    pub(super) duplicates: u8,
    /// The maximum number of storage reads that may return `Pending`. The message whose handling
    /// made such a read is delivered again.
    pub(super) pending_reads: u8,
    /// The nodes that receive no messages until the faults end. The other nodes suspect them from
    /// the start.
    pub(super) down: &'static [u8],
    /// A false suspicion: the first node may begin to suspect the second at any moment, although
    /// the second is alive.
    pub(super) suspicion: Option<(u8, u8)>,
    /// The maximum number of times that the grace period for tombstones passes. Each time, all
    /// messages in transit are lost.
    pub(super) waits: u8,
    pub(super) change: Option<Change>,
    /// The nodes that learn of the ring change during the setup, and pull the data that they need
    /// for it from each other.
    pub(super) prepared: &'static [u8],
    pub(super) recovery: Option<Recovery>,
    /// The guarantee to check instead of the one that the setting claims.
    pub(super) promise: Option<Guarantee>,
    /// Whether to check the session guarantees even for reads without a token.
    pub(super) promises_sessions: bool,
    /// Whether to check that no write is lost even in a table without siblings.
    pub(super) promises_no_loss: bool,
    /// Whether to check that every request can still succeed, from every state.
    pub(super) promises_success: bool,
    pub(super) hint_bytes_max: Option<u64>,
    /// Whether the world records its events for the refinement check.
    pub(super) is_observed: bool,
}

/// A model of the catalog.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Entry {
    pub name: &'static str,
    pub scenario: Scenario,
    question: &'static str,
    tier: Tier,
    /// The property that the model is expected to violate.
    pub expected: Option<&'static str>,
}

impl Entry {
    pub(super) fn tier(self, tier: Tier) -> Self {
        Self { tier, ..self }
    }

    pub(super) fn expect(self, property: &'static str) -> Self {
        Self { expected: Some(property), ..self }
    }

    pub(super) fn build(self) -> Spec {
        let spec = self.scenario.spec(self.name, self.question).tier(self.tier);
        self.expected.into_iter().fold(spec, Builder::expect).build()
    }
}

impl Scenario {
    pub(super) fn new(nodes: u8, setting: Setting, calls: &[Call]) -> Self {
        Self { nodes, settings: vec![setting], calls: calls.to_vec(), ..Self::default() }
    }

    pub(super) fn member(node: u8) -> Member {
        Member::new(NodeId(node.into()), u64::from(node) + 1, "", 100)
    }

    pub(super) fn ring(&self, with_joiner: bool) -> Ring {
        let mut ring = Ring::default();
        for node in 0..self.nodes {
            if self.change != Some(Change::Join) || node + 1 < self.nodes {
                ring.insert(Self::member(node), [u16::from(node) + 1]);
            } else if with_joiner {
                ring.insert(Self::member(node), [0]);
            }
        }
        ring
    }

    /// Returns this scenario with the bounds that the user has chosen.
    fn chosen(mut self, parameters: &mut Parameters) -> Self {
        self.crashes = parameters.get("crashes", self.crashes, 0..=u8::MAX);
        self.duplicates = parameters.get("duplicates", self.duplicates, 0..=u8::MAX);
        // The quorums cannot be changed if the setup has a call, because such a call is answered by
        // a fixed set of nodes.
        if let [(table, quorums)] = &mut self.settings[..]
            && self.calls.iter().all(|it| it.reaching.is_none())
        {
            quorums.r = parameters.get("r", quorums.r, 1..=table.n);
            quorums.w = parameters.get("w", quorums.w, 1..=table.n);
            (table.r, table.w) = (quorums.r, quorums.w);
        }
        self
    }

    pub(super) fn entry(self, name: &'static str, question: &'static str) -> Entry {
        Entry { name, scenario: self, question, tier: Tier::Quick, expected: None }
    }

    pub(super) fn spec(self, name: &'static str, question: &'static str) -> Builder<Self> {
        let setting = match &self.settings[..] {
            [(table, it)] => {
                let sloppy = if it.sloppy { " sloppy" } else { "" };
                format!("N={} R={} W={}{sloppy}", table.n, it.r, it.w)
            }
            settings => format!("{} settings of N, R, W and sloppy", settings.len()),
        };
        let counts = [
            (self.calls.len(), "requests"),
            (self.timers.len(), "timers"),
            (self.crashes.into(), "crashes"),
            (self.duplicates.into(), "duplicates"),
            (self.pending_reads.into(), "pending reads"),
            (self.down.len(), "nodes down"),
            (self.prepared.len(), "nodes that are ready for the next ring"),
            (self.suspicion.iter().count(), "false suspicions"),
            ((self.change == Some(Change::Wipe)).into(), "lost disks"),
            (self.change.iter().count(), "ring changes"),
        ];
        let counts =
            counts.iter().filter(|it| it.0 > 0).map(|(count, what)| format!("{what}: {count}"));
        let bounds =
            format!("nodes: {}, {setting}, {}", self.nodes, counts.collect::<Vec<_>>().join(", "));
        let (nodes, original) = (self.nodes, self.clone());
        let mut spec = triggers::spec(name, question, self);
        if original.promises_success {
            spec = spec.goal("KV-10", |scenario, world| world.have_all_succeeded(scenario));
        }
        spec.subject("dynamo").bounds(bounds).nodes(nodes, Step::place).remade_by(
            move |parameters| original.clone().chosen(parameters).spec(name, question).build(),
        )
    }
}
