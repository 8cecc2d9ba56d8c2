//! The bounds of a model: the cluster, what its clients do, and which timers and faults may occur.

use super::world::{Step, triggers};
use ringleader_engine::spec::{Builder, Parameters};
use ringleader_engine::{Spec, Tier};
use ringleader_protocols::dynamo::{Conflicts, Guarantee, Member, Quorums, Ring, Table, Timer};
use ringleader_protocols::host::NodeId;

pub(super) const CLIENTS: usize = 6;
/// The token of node 0, which the tokens of the other nodes follow. A node that enters the ring
/// later gets its tokens in the gap before them, and so becomes the first owner of slot 0.
pub(super) const FIRST_TOKEN: u16 = 0xff00;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Get,
    Put,
    Delete,
}

/// One request of one client.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    pub(super) client: usize,
    pub(super) kind: Kind,
    pub(super) via: u8,
    /// Whether the request carries the client's latest context.
    pub(super) with_context: bool,
    /// The quorums to ask for instead of the setting's. They need not be valid.
    pub(super) quorums: Option<Quorums>,
    /// If set, the call is part of the setup: it runs before the search, and reaches only these
    /// nodes.
    pub(super) reaching: Option<&'static [u8]>,
}

pub(super) fn call(client: usize, kind: Kind, via: u8) -> Call {
    Call { client, kind, via, with_context: false, quorums: None, reaching: None }
}

impl Call {
    pub(super) fn with_context(self) -> Self {
        Self { with_context: true, ..self }
    }

    pub(super) fn before(self, reaching: &'static [u8]) -> Self {
        Self { reaching: Some(reaching), ..self }
    }

    /// Returns the number of the call's key. The first three clients share one key, and each other
    /// client has its own.
    pub(super) fn key(self) -> usize {
        self.client.saturating_sub(2)
    }

    /// Returns the attribute that a put sets, in a table that merges by attribute.
    pub(super) fn attribute(self) -> u8 {
        b'a' + self.via % 2
    }
}

/// Something that an operator, a fault or the passing of time does to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cue {
    /// A timer fires on every node.
    Everywhere(Timer),
    /// The first node begins to suspect the second, although the second is alive.
    Suspect(u8, u8),
    /// The node is cut off, and the others come to suspect it.
    Down(u8),
    /// The control plane declares the node dead, whether it runs or not.
    Absent(u8),
    /// The node is cut off, and is declared lost together with its data.
    GiveUp(u8),
    /// The node is connected again, and the control plane wants it back.
    Up(u8),
    /// The node restarts with a new, empty store.
    Wipe(u8),
    /// The node, which is outside the first ring, is added.
    Join(u8),
    Drain(u8),
    CreateTable,
    DropTable,
    /// The grace period of tombstones passes, and all messages in transit are lost.
    Wait,
}

impl Cue {
    pub(super) fn changes_the_ring(self) -> bool {
        matches!(
            self,
            Self::Absent(_) | Self::GiveUp(_) | Self::Wipe(_) | Self::Join(_) | Self::Drain(_)
        )
    }
}

pub(super) type Setting = (Table, Quorums);

pub(super) fn setting(nrw: (u8, u8, u8), conflicts: Conflicts, sloppy: bool) -> Setting {
    let table = Table::new("t", nrw, conflicts);
    let mut quorums = table.quorums();
    quorums.sloppy = sloppy;
    (table, quorums)
}

/// The bounds of one Dynamo model. Nodes 0 to N-1 own the first key, and the remaining nodes are
/// its fallback nodes, in order.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent switches")]
pub struct Scenario {
    pub(super) nodes: u8,
    /// The settings to check. Each gives one initial state.
    pub(super) settings: Vec<Setting>,
    /// The calls, at most 16. Each client makes its calls in this order.
    pub(super) calls: Vec<Call>,
    /// The timers, each of which may fire once at its node. The timers of one node fire in this
    /// order.
    pub(super) timers: Vec<(u8, Timer)>,
    /// The cues, which happen in this order.
    pub(super) script: Vec<Cue>,
    /// If set, packets arrive in order, calls follow each other, and background work has a fixed
    /// order. The number says how often a packet may be late or lost, or a call may begin early.
    pub(super) deviations: Option<u8>,
    /// The maximum number of crashes. If crashes are allowed, a write becomes durable in a separate
    /// step.
    pub(super) crashes: u8,
    pub(super) duplicates: u8,
    /// The maximum number of storage reads that may return `Pending`. The message whose handling
    /// made such a read is delivered again.
    pub(super) pending_reads: u8,
    /// Whether the limits on hints, siblings, attributes and bandwidth are small enough to be hit.
    pub(super) is_tight: bool,
    /// Whether the faults end once the clients are done, after which the cluster must recover.
    pub(super) recovers: bool,
    /// The guarantee to check instead of the one that the setting claims.
    pub(super) promise: Option<Guarantee>,
    /// Whether to check the session guarantees even for reads without a token.
    pub(super) promises_sessions: bool,
    /// Whether to check that no write is lost even in a table without siblings.
    pub(super) promises_no_loss: bool,
    /// Whether the world records its events, for the refinement check or for a trace.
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

    /// Returns a node as a member with the lowest weight, which gets the fewest tokens.
    pub(super) fn member(node: u8) -> Member {
        Member::new(NodeId(node.into()), u64::from(node) + 1, "", 1)
    }

    pub(super) fn ring(&self) -> Ring {
        let mut ring = Ring::default();
        for node in (0..self.nodes).filter(|it| !self.script.contains(&Cue::Join(*it))) {
            ring.insert(Self::member(node), [FIRST_TOKEN + u16::from(node)]);
        }
        ring
    }

    pub(super) fn changes_the_ring(&self) -> bool {
        self.script.iter().any(|it| it.changes_the_ring())
    }

    /// Returns this scenario with the bounds that the user has chosen.
    pub(super) fn chosen(mut self, parameters: &mut Parameters) -> Self {
        self.crashes = parameters.get("crashes", self.crashes, 0..=u8::MAX);
        self.duplicates = parameters.get("duplicates", self.duplicates, 0..=u8::MAX);
        self.deviations = self.deviations.map(|it| parameters.get("deviations", it, 0..=u8::MAX));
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

    pub(super) fn describe(&self) -> String {
        let setting = match &self.settings[..] {
            [(table, it)] => {
                let sloppy = if it.sloppy { " sloppy" } else { "" };
                format!("{:?} with N={} R={} W={}{sloppy}", table.conflicts, table.n, it.r, it.w)
            }
            settings => format!("{} settings", settings.len()),
        };
        let counts = [
            (self.calls.len(), "requests"),
            (self.timers.len(), "timers"),
            (self.crashes.into(), "crashes"),
            (self.duplicates.into(), "duplicates"),
            (self.pending_reads.into(), "pending reads"),
        ];
        let counts =
            counts.iter().filter(|it| it.0 > 0).map(|(count, what)| format!("{what}: {count}"));
        let others = [
            self.is_tight.then(|| "tight limits".to_owned()),
            (!self.script.is_empty()).then(|| format!("script: {:?}", self.script)),
            self.deviations.map(|it| format!("restricted network, deviations: {it}")),
        ];
        let parts: Vec<_> = counts.chain(others.into_iter().flatten()).collect();
        format!("nodes: {}, {setting}, {}", self.nodes, parts.join(", "))
    }

    pub(super) fn spec(self, name: &'static str, question: &'static str) -> Builder<Self> {
        let (bounds, nodes, original) = (self.describe(), self.nodes, self.clone());
        triggers::spec(name, question, self)
            .subject("dynamo")
            .bounds(bounds)
            .nodes(nodes, Step::place)
            .narrate(Self::narrate)
            .exact_hash()
            .remade_by(move |it| original.clone().chosen(it).spec(name, question).build())
    }
}
