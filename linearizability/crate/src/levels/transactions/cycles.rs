//! Explains why no serial order exists, by finding the most severe class of cycle and a shortest
//! cycle of that class.
//!
//! Only transactions that lie on a cycle, or between two cycles, are examined. The forward pass has
//! already removed the transactions without remaining predecessors, and this module removes those
//! without remaining successors. The rest is split into strongly connected components (Tarjan
//! 1972). Within a component, a breadth-first search over the edges that a class allows finds a
//! shortest cycle of that class (Elle, section 6).
//!
//! Real time is represented by a chain with one node for each return. A transaction has an edge to
//! its return node. Each return node has edges to the next return node, and to the transactions
//! that were invoked between the two returns.

use std::collections::VecDeque;

use super::anomaly::{Anomaly, AnomalyClass, Dependency, Reason};
use super::order::{Way, take};
use super::versions::{INNER, Versions, number};
use super::{Action, NEVER, RealTime, Transactions};
use crate::limits::ResourceLimits;
use crate::search::Shortage;

/// The number of edges that the search for one class may visit before it settles for the shortest
/// cycle found so far. In a component that large, any cycle is good enough as evidence.
const EDGES_PER_CLASS: u64 = 1 << 22;

/// The number of edges that the search may visit without finding any cycle of its class. Only the
/// search for exactly one anti-dependency can reach this limit. A cycle of a less severe class is
/// then reported.
const EDGES_IN_VAIN: u64 = 1 << 26;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    WriteWrite,
    WriteRead,
    ReadWrite,
    /// A real-time edge, which leads into or out of a return node.
    Time,
}

#[derive(Clone, Copy, Debug)]
struct Edge {
    to: u32,
    /// The version that the edge's source wrote or read.
    version: u32,
    kind: Kind,
}

/// The kinds of edge that a class of cycle consists of.
#[derive(Clone, Copy)]
struct Pattern {
    reads: bool,
    anti_dependencies: AntiDependencies,
    time: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum AntiDependencies {
    None,
    One,
    Any,
}

impl Pattern {
    /// Returns whether a cycle of this pattern may contain an edge of this kind.
    fn admits(self, kind: Kind) -> bool {
        match kind {
            Kind::WriteWrite => true,
            Kind::WriteRead => self.reads,
            Kind::ReadWrite => self.anti_dependencies != AntiDependencies::None,
            Kind::Time => self.time,
        }
    }
}

/// The patterns of all classes of cycle, from most to least severe.
const PATTERNS: [Pattern; 8] = {
    use AntiDependencies::{Any, None, One};
    const fn pattern(reads: bool, anti_dependencies: AntiDependencies, time: bool) -> Pattern {
        Pattern { reads, anti_dependencies, time }
    }
    [
        pattern(false, None, false),
        pattern(true, None, false),
        pattern(true, One, false),
        pattern(true, Any, false),
        pattern(false, None, true),
        pattern(true, None, true),
        pattern(true, One, true),
        pattern(true, Any, true),
    ]
};

/// Returns the most severe anomaly among the transactions that could not be executed.
pub(super) fn worst(
    transactions: &Transactions,
    versions: &mut Versions,
    done: Vec<bool>,
    real_time: RealTime,
    limits: &ResourceLimits,
) -> Result<Anomaly, Shortage> {
    let (_, gone) = take(transactions, versions, (Way::Backward, done), real_time, limits)?;
    let members = (0..number(gone.len())).filter(|at| !gone[*at as usize]).collect();
    let graph = Graph::of(transactions, versions, members, real_time);
    let patterns = PATTERNS.iter().filter(|it| !it.time || real_time == RealTime::Respected);
    let mut search = Search::new(&graph);
    let cycle = patterns
        .into_iter()
        .find_map(|pattern| search.shortest(*pattern))
        .expect("what cannot be executed lies behind a cycle");
    Ok(classify(transactions, versions, &graph, &cycle))
}

/// The readers of each version among a few transactions, sorted by version, then by reader.
struct Readers(Vec<(u32, u32)>);

impl Readers {
    fn among(transactions: &Transactions, versions: &Versions, members: &[u32]) -> Self {
        let mut readers = Vec::new();
        for owner in members {
            for position in transactions.range(*owner as usize) {
                let place = versions.place[position];
                if place != INNER && transactions.accesses[position].action == Action::Read {
                    readers.push((place, *owner));
                }
            }
        }
        readers.sort_unstable();
        Self(readers)
    }

    fn of(&self, version: u32) -> impl Iterator<Item = u32> {
        let first = self.0.partition_point(|(place, _)| *place < version);
        let same = self.0[first..].iter().take_while(move |(place, _)| *place == version);
        same.map(|(_, reader)| *reader)
    }
}

/// Calls `visit` for each edge that leads away from a transaction.
fn successors(
    transactions: &Transactions,
    (versions, readers): (&Versions, &Readers),
    owner: u32,
    mut visit: impl FnMut(u32, Kind, u32),
) {
    // The "readers" of a marker are really later writers of the list, so their edges are
    // write-write edges.
    let is_marker = transactions.is_marker(owner);
    let to_reader = if is_marker { Kind::WriteWrite } else { Kind::WriteRead };
    for position in transactions.range(owner as usize) {
        let place = versions.place[position];
        if place == INNER {
            continue;
        }
        let next = versions.next_installer(place, owner);
        match transactions.accesses[position].action {
            Action::Read => {
                if let Some(next) = next {
                    visit(next, Kind::ReadWrite, place);
                }
            }
            Action::Write => {
                if let Some(next) = next {
                    visit(next, Kind::WriteWrite, place);
                }
                let readers = readers.of(place).filter(|it| *it != owner);
                readers.for_each(|reader| visit(reader, to_reader, place));
            }
        }
    }
}

/// Transactions sorted by time.
struct Clock {
    /// The transactions in the order of their invocations.
    by_invocation: Vec<u32>,
    /// The transactions that returned, in the order of their returns.
    by_return: Vec<u32>,
}

impl Clock {
    fn of(transactions: &Transactions, members: &[u32]) -> Self {
        let list = transactions.list();
        let mut by_invocation = members.to_vec();
        let mut by_return = by_invocation.clone();
        by_return.retain(|at| list[*at as usize].returned != NEVER);
        by_invocation.sort_by_key(|at| list[*at as usize].invoked);
        by_return.sort_by_key(|at| list[*at as usize].returned);
        Self { by_invocation, by_return }
    }
}

/// The dependency graph of a subset of the transactions. Nodes below `members.len()` are those
/// transactions, and the other nodes are returns.
struct Graph {
    members: Vec<u32>,
    starts: Vec<u32>,
    edges: Vec<Edge>,
}

impl Graph {
    fn of(
        transactions: &Transactions,
        versions: &Versions,
        members: Vec<u32>,
        real_time: RealTime,
    ) -> Self {
        let node = |at: u32| members.binary_search(&at).ok().map(number);
        let list = transactions.list();
        let mut out: Vec<(u32, Edge)> = Vec::new();
        let readers = Readers::among(transactions, versions, &members);
        for (from, at) in members.iter().enumerate() {
            successors(transactions, (versions, &readers), *at, |to, kind, version| {
                out.extend(node(to).map(|to| (number(from), Edge { to, version, kind })));
            });
        }
        let mut nodes = members.len();
        if real_time == RealTime::Respected {
            let clock = Clock::of(transactions, &members);
            let time = |to| Edge { to, version: 0, kind: Kind::Time };
            let first_return = number(nodes);
            nodes += clock.by_return.len();
            for (rank, at) in clock.by_return.iter().enumerate() {
                let barrier = first_return + number(rank);
                out.extend(node(*at).map(|from| (from, time(barrier))));
                if rank > 0 {
                    out.push((barrier - 1, time(barrier)));
                }
            }
            for at in &clock.by_invocation {
                let invoked = list[*at as usize].invoked;
                let before = clock
                    .by_return
                    .partition_point(|earlier| list[*earlier as usize].returned < invoked);
                if before > 0 {
                    let barrier = first_return + number(before) - 1;
                    out.extend(node(*at).map(|to| (barrier, time(to))));
                }
            }
        }
        out.sort_by_key(|(from, _)| *from);
        let mut starts = vec![0_u32; nodes + 1];
        for (from, _) in &out {
            starts[*from as usize + 1] += 1;
        }
        for at in 1..starts.len() {
            starts[at] += starts[at - 1];
        }
        Self { members, starts, edges: out.into_iter().map(|(_, edge)| edge).collect() }
    }

    fn nodes(&self) -> usize {
        self.starts.len() - 1
    }

    fn is_return(&self, node: u32) -> bool {
        node as usize >= self.members.len()
    }

    /// Returns the range of positions in `edges` that holds the edges from `node`.
    fn from(&self, node: u32) -> std::ops::Range<usize> {
        self.starts[node as usize] as usize..self.starts[node as usize + 1] as usize
    }

    /// Returns the strongly connected component of each node, using only the edges that `pattern`
    /// admits (Tarjan 1972, without recursion).
    fn components(&self, pattern: Pattern) -> Vec<u32> {
        const UNSEEN: u32 = u32::MAX;
        let count = self.nodes();
        let mut component = vec![UNSEEN; count];
        let mut index = vec![UNSEEN; count];
        let mut low = vec![0_u32; count];
        let mut next_edge: Vec<usize> = vec![0; count];
        let (mut open, mut path): (Vec<u32>, Vec<u32>) = (Vec::new(), Vec::new());
        let (mut seen, mut found) = (0, 0);
        for root in 0..number(count) {
            if index[root as usize] != UNSEEN {
                continue;
            }
            path.push(root);
            while let Some(node) = path.last().copied() {
                let at = node as usize;
                if index[at] == UNSEEN {
                    index[at] = seen;
                    low[at] = seen;
                    seen += 1;
                    open.push(node);
                    next_edge[at] = self.from(node).start;
                }
                if let Some(edge) = self.edges[..self.from(node).end].get(next_edge[at]) {
                    if !pattern.admits(edge.kind) {
                        next_edge[at] += 1;
                        continue;
                    }
                    let to = edge.to as usize;
                    if index[to] == UNSEEN {
                        path.push(edge.to);
                        continue; // comes back to this edge
                    }
                    if component[to] == UNSEEN {
                        low[at] = low[at].min(low[to]);
                    }
                    next_edge[at] += 1;
                    continue;
                }
                path.pop();
                if low[at] == index[at] {
                    while let Some(member) = open.pop() {
                        component[member as usize] = found;
                        if member == node {
                            break;
                        }
                    }
                    found += 1;
                }
            }
        }
        component
    }
}

/// A step of a cycle: the node that it leaves, and the position of the edge.
type Step = (u32, usize);

/// Looks for shortest cycles.
struct Search<'a> {
    graph: &'a Graph,
    /// The component of each node under the current pattern. A cycle never leaves its component.
    components: Vec<u32>,
    /// For each node, the last round of the search that reached it.
    reached: Vec<u32>,
    /// For each node, the step by which the search reached it.
    through: Vec<Step>,
    round: u32,
}

impl<'a> Search<'a> {
    fn new(graph: &'a Graph) -> Self {
        let (nodes, components) = (graph.nodes(), Vec::new());
        Self { graph, components, reached: vec![0; nodes], through: vec![(0, 0); nodes], round: 0 }
    }

    /// A shortest cycle of that pattern.
    fn shortest(&mut self, pattern: Pattern) -> Option<Vec<Step>> {
        self.components = self.graph.components(pattern);
        let mut sizes = vec![0_u32; self.graph.nodes()];
        self.components.iter().for_each(|component| sizes[*component as usize] += 1);
        let mut best: Option<Vec<Step>> = None;
        let mut looked = 0;
        for start in 0..number(self.graph.members.len()) {
            let shorter_than = best.as_ref().map_or(usize::MAX, |cycle| self.length(cycle));
            // Only a cycle with exactly one anti-dependency can be missing from a component. For
            // the other patterns, any way back closes a cycle, which is found quickly.
            let may_be_missing = pattern.anti_dependencies == AntiDependencies::One;
            let most = match best {
                Some(_) => EDGES_PER_CLASS,
                None if may_be_missing => EDGES_IN_VAIN,
                None => u64::MAX,
            };
            if shorter_than <= 2 || looked > most {
                break;
            }
            if sizes[self.components[start as usize] as usize] < 2 {
                continue;
            }
            if let Some(cycle) = self.shortest_at(start, pattern, &mut looked)
                && self.length(&cycle) < shorter_than
            {
                best = Some(cycle);
            }
        }
        best
    }

    /// Returns the number of transactions on the cycle.
    fn length(&self, cycle: &[Step]) -> usize {
        cycle.iter().filter(|(from, _)| !self.graph.is_return(*from)).count()
    }

    /// Finds a shortest cycle that begins at `start`. If the pattern requires an anti-dependency,
    /// the first edge must be one.
    fn shortest_at(&mut self, start: u32, pattern: Pattern, looked: &mut u64) -> Option<Vec<Step>> {
        self.round += 1;
        // Return nodes do not add to the length of a cycle, so they go to the front of the queue.
        let mut queue = VecDeque::from([start]);
        while let Some(node) = queue.pop_front() {
            for at in self.graph.from(node) {
                let edge = self.graph.edges[at];
                *looked += 1;
                let first = node == start;
                let again = pattern.anti_dependencies == AntiDependencies::Any;
                let allowed =
                    pattern.admits(edge.kind) && (edge.kind != Kind::ReadWrite || first || again);
                let begins_right = !first
                    || (edge.kind == Kind::ReadWrite)
                        == (pattern.anti_dependencies != AntiDependencies::None);
                let together = self.components[edge.to as usize] == self.components[node as usize];
                if !allowed || !begins_right || !together {
                    continue;
                }
                if edge.to == start {
                    return Some(self.path(start, (node, at)));
                }
                if self.reached[edge.to as usize] != self.round {
                    self.reached[edge.to as usize] = self.round;
                    self.through[edge.to as usize] = (node, at);
                    if self.graph.is_return(edge.to) {
                        queue.push_front(edge.to);
                    } else {
                        queue.push_back(edge.to);
                    }
                }
            }
        }
        None
    }

    /// Reconstructs the cycle that begins at `start` and ends with the step `last`.
    fn path(&self, start: u32, last: Step) -> Vec<Step> {
        let mut steps = vec![last];
        let mut node = last.0;
        while node != start {
            let step = self.through[node as usize];
            steps.push(step);
            node = step.0;
        }
        steps.reverse();
        steps
    }
}

/// Converts a cycle to dependencies between transactions, and determines its class.
fn classify(
    transactions: &Transactions,
    versions: &Versions,
    graph: &Graph,
    cycle: &[Step],
) -> Anomaly {
    let mut evidence: Vec<Dependency> = Vec::new();
    let mut kinds = Vec::new();
    let is_start = |(node, _): &Step| {
        !graph.is_return(*node) && !transactions.is_marker(graph.members[*node as usize])
    };
    let start = cycle.iter().position(is_start).expect("markers do not follow each other");
    let mut from = graph.members[cycle[start].0 as usize];
    for (_, at) in cycle[start..].iter().chain(&cycle[..start]) {
        let Edge { to, version, kind } = graph.edges[*at];
        if graph.is_return(to) {
            continue;
        }
        let to = graph.members[to as usize];
        if transactions.is_marker(from) {
            // The edge into the marker already gives the reason, so extend that edge to this
            // transaction.
            let to_marker = evidence.last_mut().expect("a cycle does not start at a marker");
            to_marker.to = to;
            from = to;
            continue;
        }
        let known = || {
            let key = versions.key_of(version, transactions, from);
            (key, versions.number(key, version))
        };
        let reason = match kind {
            Kind::Time => Reason::RealTime,
            Kind::WriteWrite => {
                let (key, version) = known();
                Reason::WriteWrite { key, version }
            }
            Kind::WriteRead => {
                let (key, version) = known();
                Reason::WriteRead { key, version }
            }
            Kind::ReadWrite => {
                let (key, version) = known();
                Reason::ReadWrite { key, version }
            }
        };
        kinds.push(kind);
        evidence.push(Dependency { from, to, reason });
        from = to;
    }
    let count = |wanted| kinds.iter().filter(|kind| **kind == wanted).count();
    let class = match (count(Kind::ReadWrite), count(Kind::WriteRead), count(Kind::Time)) {
        (0, 0, 0) => AnomalyClass::G0,
        (0, 1.., 0) => AnomalyClass::G1c,
        (1, _, 0) if is_lost_update(transactions, &evidence) => AnomalyClass::LostUpdate,
        (1, _, 0) => AnomalyClass::GSingle,
        (2.., _, 0) => AnomalyClass::G2,
        (0, 0, 1..) => AnomalyClass::G0RealTime,
        (0, 1.., 1..) => AnomalyClass::G1cRealTime,
        (1, _, 1..) => AnomalyClass::GSingleRealTime,
        (2.., _, 1..) => AnomalyClass::G2RealTime,
    };
    Anomaly { class, evidence }
}

/// Whether two transactions read one version of a key and both wrote the key afterwards.
fn is_lost_update(transactions: &Transactions, evidence: &[Dependency]) -> bool {
    let [first, second] = evidence else { return false };
    let (Reason::ReadWrite { key, version }, Reason::WriteWrite { key: again, .. }) =
        (first.reason, second.reason)
    else {
        return false;
    };
    let reads = |at: u32| {
        let mut accesses = transactions.accesses(at as usize).iter();
        accesses.any(|it| it.action == Action::Read && (it.key, it.version) == (key, version))
    };
    key == again && reads(first.to)
}
