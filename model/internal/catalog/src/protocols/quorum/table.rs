//! A table of the guarantees that hold for each (N, R, W) and mode. Every cell of the table is
//! explored exhaustively.
//!
//! One single-threaded breadth-first search per cell finds a shortest counterexample to each
//! guarantee. It compares whole states, not fingerprints.

use crate::protocols::quorum::guarantees::Guarantee;
use crate::protocols::quorum::{Asked, Client, QuorumProtocol};
use ringleader_core::ids::ReplicaId;
use ringleader_protocols::leaderless::quorum::{
    ForeignEpoch, Order, Placement, Repair, Ring, RingEpoch,
};
use ringleader_trace::Trace;
use ringleader_world::node::Fsync;
use ringleader_world::protocol::Kind;
use ringleader_world::report::narrate;
use ringleader_world::{Action, Bounds, State, World};
use rustc_hash::FxHashMap;
use stateright::Model;
use std::fmt::Write as _;

/// The protocol variant that reads and writes use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mode {
    /// Reads repair nothing.
    NoRepair,
    /// A read sends its result to the stale replicas, but does not wait for them.
    Asynchronous,
    /// A read waits until W replicas hold its result.
    Blocking,
    /// Reads work as in `Blocking`, and a write first asks R replicas for the highest stamp
    /// (Attiya, Bar-Noy & Dolev 1995; Lynch & Shvartsman 1997).
    AskFirst,
}

impl Mode {
    /// All modes.
    pub(crate) const ALL: [Self; 4] =
        [Self::NoRepair, Self::Asynchronous, Self::Blocking, Self::AskFirst];

    /// Returns a short name for these clients.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::NoRepair => "no repair",
            Self::Asynchronous => "asynchronous repair",
            Self::Blocking => "write-back",
            Self::AskFirst => "ABD",
        }
    }

    /// Returns a write operation in this mode with these quorums.
    #[must_use]
    pub fn write(self, r: u8, w: u8) -> Asked {
        let order = match self {
            Self::NoRepair | Self::Asynchronous | Self::Blocking => Order::OwnCounter,
            Self::AskFirst => Order::AskFirst { r },
        };
        Asked::Write { w, order }
    }

    /// Returns a read operation in this mode with these quorums.
    #[must_use]
    pub fn read(self, r: u8, w: u8) -> Asked {
        let repair = match self {
            Self::NoRepair => Repair::None,
            Self::Asynchronous => Repair::Asynchronous,
            Self::Blocking | Self::AskFirst => Repair::Blocking { w },
        };
        Asked::Read { r, repair }
    }
}

/// The clients that access the register in a cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Clients {
    /// One client writes and then reads, or writes twice, while another client reads twice.
    OneWriter,
    /// Two clients each write through a separate coordinator, and then read.
    TwoWriters,
}

impl Clients {
    /// Returns the guarantees that these clients can test, strongest first. With two writers no
    /// client reads twice, so monotonic reads are not tested.
    fn guarantees(self) -> impl Iterator<Item = Guarantee> {
        let reads_twice = self == Self::OneWriter;
        let all = Guarantee::ALL.into_iter();
        all.filter(move |it| reads_twice || *it != Guarantee::MonotonicReads)
    }

    /// Returns a short name for these clients.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::OneWriter => "one writer",
            Self::TwoWriters => "two writers",
        }
    }
}

/// One cell of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cell {
    /// The number of replicas.
    pub n: u8,
    /// The size of a read quorum.
    pub r: u8,
    /// The size of a write quorum.
    pub w: u8,
    /// The kind of quorum: strict or sloppy.
    pub placement: Placement,
    /// The clients that access the register.
    pub clients: Clients,
    /// The protocol variant that reads and writes use.
    pub mode: Mode,
}

/// The parts of the table, in order. There is no part for two writers in a sloppy quorum, because a
/// second writer could only weaken its guarantees further.
pub(crate) const PARTS: [(Placement, Clients); 3] = [
    (Placement::Strict, Clients::OneWriter),
    (Placement::Strict, Clients::TwoWriters),
    (Placement::Sloppy, Clients::OneWriter),
];

/// Returns all cells with at most `copies_max` replicas, ordered by part and then by row.
#[must_use]
pub fn cells(copies_max: u8) -> Vec<Cell> {
    let mut cells = Vec::new();
    for (placement, clients) in PARTS {
        for n in 1..=copies_max {
            for (r, w) in (1..=n).flat_map(|r| (1..=n).map(move |w| (r, w))) {
                cells.extend(Mode::ALL.map(|mode| Cell { n, r, w, placement, clients, mode }));
            }
        }
    }
    cells
}

/// The result of checking one guarantee.
#[derive(Debug)]
pub enum Outcome {
    /// No state within the bounds violates the guarantee.
    Holds,
    /// The guarantee is violated, and this is a shortest counterexample.
    Broken(Trace),
}

/// The result of exploring one cell.
#[derive(Debug)]
pub struct Explored {
    /// The cell of the table.
    pub cell: Cell,
    /// The number of states visited, summed over all client programs.
    pub states: usize,
    /// The outcome for each guarantee that the cell's clients can test, strongest first.
    pub outcomes: Vec<(Guarantee, Outcome)>,
}

impl Cell {
    /// Returns the client programs of this cell, each of which is explored separately.
    fn programs(self) -> Vec<Vec<Client>> {
        let Self { n, r, w, placement, clients, mode } = self;
        let (write, read) = (mode.write(r, w), mode.read(r, w));
        // The coordinators come after the owners.
        let first = |script| Client { node: n, script };
        let second = |script| Client { node: n + 1, script };
        match (clients, placement) {
            (Clients::OneWriter, Placement::Strict) => vec![
                vec![first(vec![write, read]), second(vec![read, read])],
                vec![first(vec![write, write]), second(vec![read, read])],
            ],
            (Clients::OneWriter, Placement::Sloppy) => vec![
                vec![first(vec![write, read])],
                vec![first(vec![write]), second(vec![read, read])],
            ],
            (Clients::TwoWriters, _) => vec![
                vec![first(vec![write, read]), second(vec![write])],
                vec![first(vec![write, read]), second(vec![write, read])],
            ],
        }
    }

    /// Returns the model of this cell's register with these clients.
    #[must_use]
    pub fn protocol(self, clients: Vec<Client>) -> QuorumProtocol {
        let retries = match self.placement {
            Placement::Strict => 0,
            Placement::Sloppy => 1,
        };
        QuorumProtocol {
            nodes: self.n + 2,
            rings: vec![ring(1, self.n, 2)],
            knows: Vec::new(),
            rings_are_found: false,
            placement: self.placement,
            foreign_epoch: ForeignEpoch::Refuse,
            retries,
            retries_max: u8::MAX,
            reserved_at_once: 1,
            clients,
            claims: Guarantee::ALL.to_vec(),
        }
    }

    /// Explores the cell exhaustively.
    #[must_use]
    pub fn explore(self) -> Explored {
        let outcomes = self.clients.guarantees().map(|it| (it, Outcome::Holds)).collect();
        let mut explored = Explored { cell: self, states: 0, outcomes };
        let programs = self.programs();
        for clients in programs {
            explored.add(self.protocol(clients));
        }
        explored
    }
}

impl Explored {
    /// Explores one client program, and keeps the shortest counterexample to each guarantee.
    fn add(&mut self, protocol: QuorumProtocol) {
        let bounds = Bounds { crashes: 0, fsync: Fsync::Immediate, collect: true, symmetry: true };
        let world = World::new(protocol, bounds);
        let search = Search::run(&world);
        self.states += search.states.len();
        for (guarantee, outcome) in &mut self.outcomes {
            let mut names = world.property_names().iter();
            let bit = names.position(|it| it.0 == guarantee.name());
            let Some(&state) = bit.and_then(|bit| search.broken.get(&bit)) else { continue };
            let path = search.path(state);
            let is_shorter = match outcome {
                Outcome::Holds => true,
                Outcome::Broken(known) => path.len() < known.steps.len(),
            };
            if is_shorter {
                *outcome = Outcome::Broken(narrate(&world, "quorum", guarantee.name(), &path));
            }
        }
    }

    /// Returns whether a guarantee holds.
    #[must_use]
    pub fn holds(&self, guarantee: Guarantee) -> bool {
        self.outcomes
            .iter()
            .any(|(it, outcome)| *it == guarantee && matches!(outcome, Outcome::Holds))
    }

    /// Returns the strongest guarantees that hold, omitting any that another of them implies.
    #[must_use]
    pub fn strongest(&self) -> Vec<Guarantee> {
        let holds = |it| self.holds(it);
        if holds(Guarantee::Linearizable) {
            return vec![Guarantee::Linearizable];
        }
        let mut strongest = Vec::new();
        if holds(Guarantee::Regular) {
            strongest.push(Guarantee::Regular);
        } else if holds(Guarantee::ReadYourWrites) {
            strongest.push(Guarantee::ReadYourWrites);
        }
        if holds(Guarantee::MonotonicReads) {
            strongest.push(Guarantee::MonotonicReads);
        }
        if strongest.is_empty() && holds(Guarantee::Eventual) {
            strongest.push(Guarantee::Eventual);
        }
        strongest
    }

    /// Returns the weakest guarantee that does not hold, with its shortest counterexample.
    #[must_use]
    pub(crate) fn next_stronger(&self) -> Option<(Guarantee, &Trace)> {
        self.outcomes.iter().rev().find_map(|(guarantee, outcome)| match outcome {
            Outcome::Holds => None,
            Outcome::Broken(trace) => Some((*guarantee, trace)),
        })
    }

    /// Returns the shortest counterexample to a guarantee, if there is one.
    #[must_use]
    pub fn counterexample(&self, guarantee: Guarantee) -> Option<&Trace> {
        self.outcomes.iter().find_map(|(it, outcome)| match outcome {
            Outcome::Broken(trace) if *it == guarantee => Some(trace),
            Outcome::Broken(_) | Outcome::Holds => None,
        })
    }

    /// Summarizes the result, for example as "regular; linearizable violated in 12".
    #[must_use]
    pub fn describe(&self) -> String {
        let strongest = self.strongest();
        let names: Vec<_> = strongest.iter().map(|it| it.words()).collect();
        let holds = if names.is_empty() { "nothing".to_owned() } else { names.join(", ") };
        match self.next_stronger() {
            None => holds,
            Some((guarantee, trace)) => {
                format!("{holds}; {} violated in {}", guarantee.words(), trace.steps.len())
            }
        }
    }
}

/// Formats the table as Markdown, with a row for each (N, R, W), a column for each mode, and a
/// heading for each part.
#[must_use]
pub fn markdown(explored: &[Explored]) -> String {
    let mut text = String::new();
    for (placement, clients) in PARTS {
        let placed = match placement {
            Placement::Strict => "Strict",
            Placement::Sloppy => "Sloppy",
        };
        let _ = writeln!(text, "### {placed} quorum, {}\n", clients.name());
        let modes: Vec<_> = Mode::ALL.iter().map(|it| it.name()).collect();
        let _ = writeln!(text, "| N R W | {} |", modes.join(" | "));
        let _ = writeln!(text, "|---|{}", "---|".repeat(modes.len()));
        let part = explored
            .iter()
            .filter(|it| (it.cell.placement, it.cell.clients) == (placement, clients));
        let rows: Vec<&Explored> = part.collect();
        for row in rows.chunks(Mode::ALL.len()) {
            let Cell { n, r, w, .. } = row[0].cell;
            let cells: Vec<_> = row.iter().map(|it| it.describe()).collect();
            let _ = writeln!(text, "| {n} {r} {w} | {} |", cells.join(" | "));
        }
        text.push('\n');
    }
    text
}

/// Returns a ring whose owners are the first `owners` nodes, followed by `stand_ins` fallback
/// nodes.
#[must_use]
pub(crate) fn ring(epoch: u64, owners: u8, stand_ins: u8) -> Ring {
    Ring {
        epoch: RingEpoch(epoch),
        owners: (0..owners).map(ReplicaId).collect(),
        stand_ins: (owners..owners + stand_ins).map(ReplicaId).collect(),
    }
}

/// A breadth-first search that continues after a violation.
#[derive(Default)]
struct Search {
    states: Vec<State>,
    parents: Vec<Option<(u32, Action)>>,
    /// The first state that violates each property, by the property's number.
    broken: FxHashMap<usize, u32>,
}

impl Search {
    fn run(world: &World<QuorumProtocol>) -> Self {
        let mut search = Self::default();
        let mut numbers: FxHashMap<State, u32> = FxHashMap::default();
        let initial = world.init_states();
        for state in initial {
            search.add(world, &mut numbers, state, None);
        }
        let mut next = 0;
        let mut actions = Vec::new();
        while let Some(state) = search.states.get(next).cloned() {
            world.actions(&state, &mut actions);
            for action in actions.drain(..) {
                if let Some(after) = world.next_state(&state, action.clone()) {
                    let from = u32::try_from(next).expect("fewer than 2^32 states");
                    search.add(world, &mut numbers, after, Some((from, action)));
                }
            }
            next += 1;
        }
        search
    }

    fn add(
        &mut self,
        world: &World<QuorumProtocol>,
        numbers: &mut FxHashMap<State, u32>,
        state: State,
        parent: Option<(u32, Action)>,
    ) {
        if numbers.contains_key(&state) {
            return;
        }
        let number = u32::try_from(self.states.len()).expect("fewer than 2^32 states");
        for (bit, (_, kind)) in world.property_names().iter().enumerate() {
            if *kind == Kind::Always && !world.holds(&state, bit) {
                self.broken.entry(bit).or_insert(number);
            }
        }
        numbers.insert(state.clone(), number);
        self.states.push(state);
        self.parents.push(parent);
    }

    fn path(&self, mut state: u32) -> Vec<Action> {
        let mut path = Vec::new();
        while let Some((parent, action)) = &self.parents[state as usize] {
            path.push(action.clone());
            state = *parent;
        }
        path.reverse();
        path
    }
}
