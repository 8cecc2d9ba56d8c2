//! Finds and classifies dependency cycles. In each strongly connected component, it looks for one
//! short cycle of each class.
//!
//! For each class, a breadth-first search starts at an edge of the kind that the class requires,
//! and looks for a path back to that edge's source over the edges that the class allows (Elle,
//! section 6). A search *state* is encoded as `2 * node`, plus one if the last edge was an
//! anti-dependency and the next one must not be.
//!
//! If the graph has a cycle that a level forbids, such a cycle is always found. The components are
//! computed with the edge pattern that the level forbids, so the first search inside one cannot
//! fail. Cycles of further classes are searched for only within a budget.

use std::collections::VecDeque;

use rustc_hash::FxHashMap;

use super::anomaly::{Class, EXAMPLES_MAX, Found};
use super::graph::{Edge, Graph, Kind};
use super::level::{Isolation, Order};
use super::versions::{Precedence, Versions};
use super::{History, Lists, NONE, number};

/// Limits on the edges that the searches for one class may visit: in total, and within one
/// component while looking for a shorter cycle.
const VISITS_MAX: u64 = 1 << 24;
const VISITS_FOR_SHORTER: u64 = 1 << 14;

const CLASSES: [Class; 5] =
    [Class::G0, Class::G1c, Class::GSingle, Class::GNonadjacent, Class::G2Item];

/// Finds the cycles under each of `orders` in turn. A cycle under a later order is kept only if no
/// earlier cycle covers it.
pub(super) fn find(
    history: &History,
    versions: &Versions,
    inferred: &[Precedence],
    orders: &[Order],
) -> Vec<Found> {
    let mut found: Vec<Found> = Vec::new();
    for order in orders {
        let (graph, regions) = cyclic_part(history, versions, inferred, *order);
        let transactions = number(history.transactions.len());
        let region = |node: u32| regions[2 * node as usize];
        if graph.edges.is_empty() {
            continue;
        }
        let mut search = Search::new(&graph, transactions);
        for class in CLASSES {
            let known = found.iter().filter(|it| it.class == class);
            let known = known.filter(|it| *order >= it.order());
            let known: Vec<u32> = known.map(|it| region(it.transactions[0])).collect();
            for cycle in search.shortest(class, &region, &known) {
                if !found.iter().any(|other| covers(other, &cycle)) {
                    found.push(cycle);
                }
            }
        }
    }
    found
}

/// Returns the graph of the edges that lie on a cycle, and the strongly connected component of each state.
fn cyclic_part(
    history: &History,
    versions: &Versions,
    inferred: &[Precedence],
    order: Order,
) -> (Graph, Vec<u32>) {
    let mut graph = Graph::new(history, versions, inferred, order);
    let regions = Search::new(&graph, number(history.transactions.len())).components(Class::G2Item);
    graph.edges.retain(|edge| regions[2 * edge.from as usize] == regions[2 * edge.to as usize]);
    (graph, regions)
}

/// Returns whether `one` makes `other` redundant: `one` involves only transactions of `other`, and
/// rules out every level that `other` does.
fn covers(one: &Found, other: &Found) -> bool {
    let rules_out = |level| one.rules_out(level) || !other.rules_out(level);
    one.transactions.iter().all(|it| other.transactions.contains(it))
        && Isolation::ALL.into_iter().all(rules_out)
}

struct Search<'a> {
    graph: &'a Graph,
    transactions: u32,
    /// The positions of the edges that leave each node.
    out: Lists<u32>,
    /// For each state that the current search has reached, the previous state and the edge that led
    /// to it.
    reached: FxHashMap<u32, (u32, u32)>,
    visits: u64,
}

impl<'a> Search<'a> {
    fn new(graph: &'a Graph, transactions: u32) -> Self {
        let out = (0..).zip(&graph.edges).map(|(at, edge)| (edge.from, at));
        let out = Lists::new(graph.nodes as usize, &out);
        Self { graph, transactions, out, reached: FxHashMap::default(), visits: 0 }
    }

    /// Returns the state after following `edge`, or `None` if a cycle of `class` may not use that
    /// edge here.
    fn follow(&self, class: Class, state: u32, edge: &Edge) -> Option<u32> {
        let is_anti = edge.kind == Kind::ReadWrite;
        let starts_anti = is_anti && edge.from < self.transactions;
        let allowed = if class == Class::G0 {
            !is_anti && edge.kind != Kind::WriteRead
        } else if class == Class::GNonadjacent {
            !starts_anti || state.is_multiple_of(2)
        } else {
            class == Class::G2Item || !starts_anti
        };
        allowed.then_some(2 * edge.to + u32::from(is_anti && class == Class::GNonadjacent))
    }

    /// The strongly connected component of each state (Tarjan 1972, without recursion).
    fn components(&self, class: Class) -> Vec<u32> {
        let states = 2 * self.graph.nodes as usize;
        let (mut component, mut index) = (vec![NONE; states], vec![0_u32; states]);
        // The current path. Each entry holds a state, its next edge, and the lowest index reached
        // from it.
        let mut path: Vec<(u32, usize, u32)> = Vec::new();
        let (mut open, mut count) = (Vec::new(), 0);
        for root in (0..self.graph.nodes).filter(|it| !self.out.of(*it).is_empty()) {
            let mut entering = Some(2 * root).filter(|it| index[*it as usize] == 0);
            loop {
                if let Some(state) = entering.take() {
                    count += 1;
                    index[state as usize] = count;
                    open.push(state);
                    path.push((state, 0, count));
                }
                let Some((state, next, low)) = path.last_mut() else { break };
                if let Some(edge) = self.out.of(*state / 2).get(*next) {
                    *next += 1;
                    match self.follow(class, *state, &self.graph.edges[*edge as usize]) {
                        Some(to) if index[to as usize] == 0 => entering = Some(to),
                        Some(to) if component[to as usize] == NONE => {
                            *low = index[to as usize].min(*low);
                        }
                        _ => {}
                    }
                    continue;
                }
                let (state, low) = (*state, *low);
                path.pop();
                if low == index[state as usize] {
                    let first = open.iter().rposition(|it| *it == state).expect("it is open");
                    open.drain(first..).for_each(|member| component[member as usize] = state);
                } else if let Some((_, _, above)) = path.last_mut() {
                    *above = low.min(*above);
                }
            }
        }
        component
    }

    /// Finds one short cycle of `class` in each region (strongly connected component) that is not
    /// already `known` to have one. A search may also find a cycle of a more severe class.
    fn shortest(
        &mut self,
        class: Class,
        region: &impl Fn(u32) -> u32,
        known: &[u32],
    ) -> Vec<Found> {
        let needed = match (class == Class::G0, class == Class::G1c) {
            (true, _) => Kind::WriteWrite,
            (_, true) => Kind::WriteRead,
            _ => Kind::ReadWrite,
        };
        let within = if class == Class::GSingle { Class::GNonadjacent } else { class };
        let components = self.components(within);
        let component = |state: u32| components[state as usize];
        // For each region, the best cycle so far and the number of edges visited since the first
        // cycle was found.
        let mut best: Vec<(u32, Found, u64)> = Vec::new();
        self.visits = 0;
        for edge in &self.graph.edges {
            let here = region(edge.from);
            if edge.kind != needed || edge.from >= self.transactions || known.contains(&here) {
                continue;
            }
            let place = best.iter().position(|(other, ..)| *other == here);
            let is_done = place.map_or(best.len() >= EXAMPLES_MAX, |place| {
                let (_, cycle, visits) = &best[place];
                cycle.class == class && (cycle.cycle.len() == 2 || *visits > VISITS_FOR_SHORTER)
            });
            let after = self.follow(within, 2 * edge.from, edge);
            if is_done || after.is_none_or(|after| component(after) != component(2 * edge.from)) {
                continue;
            }
            let (home, before) = (component(2 * edge.from), self.visits);
            let is_inside = |state: u32| component(state) == home || component(state | 1) == home;
            if let Some(cycle) = self.close(edge, class, is_inside) {
                let rank = |it: &Found| (it.class != class, it.cycle.len());
                match place.map(|place| &mut best[place]) {
                    None => best.push((here, cycle, 0)),
                    Some((_, old, _)) if rank(&cycle) < rank(old) => *old = cycle,
                    Some(_) => {}
                }
            }
            if let Some((_, _, visits)) = place.map(|place| &mut best[place]) {
                *visits += self.visits - before;
            }
            if self.visits > VISITS_MAX {
                break;
            }
        }
        best.into_iter().map(|(_, cycle, _)| cycle).collect()
    }

    /// Finds a shortest cycle that starts with the edge `first` and continues over edges that
    /// `class` allows.
    fn close(
        &mut self,
        first: &Edge,
        class: Class,
        is_inside: impl Fn(u32) -> bool,
    ) -> Option<Found> {
        let start = 2 * first.to + u32::from(class == Class::GNonadjacent);
        let goal = 2 * first.from;
        self.reached = FxHashMap::from_iter([(start, (NONE, NONE))]);
        let mut queue = VecDeque::from([start]);
        while !self.reached.contains_key(&goal) {
            let state = queue.pop_front()?;
            for at in self.out.of(state / 2) {
                self.visits += 1;
                let edge = &self.graph.edges[*at as usize];
                let Some(next) = self.follow(class, state, edge) else { continue };
                if is_inside(next) && !self.reached.contains_key(&next) {
                    self.reached.insert(next, (state, *at));
                    // Auxiliary nodes do not add to the length of a cycle, so they go to the front
                    // of the queue.
                    if edge.to < self.transactions {
                        queue.push_back(next);
                    } else {
                        queue.push_front(next);
                    }
                }
            }
        }
        let mut path = Vec::new();
        let mut state = goal;
        while state != start {
            let (before, edge) = self.reached[&state];
            path.push(self.graph.edges[edge as usize]);
            state = before;
        }
        let mut cycle = vec![*first];
        for edge in path.into_iter().rev() {
            match cycle.last_mut() {
                Some(last) if edge.from >= self.transactions => {
                    (last.to, last.versions.1, last.basis) = (edge.to, edge.versions.1, edge.basis);
                }
                _ => cycle.push(edge),
            }
        }
        Some(classify(simple(cycle)))
    }
}

/// Reduces a closed path to a simple cycle. The path may enter a transaction twice, once by an
/// anti-dependency. The loop that enters it by the other edge is kept, because that loop has no
/// adjacent anti-dependencies either.
fn simple(mut cycle: Vec<Edge>) -> Vec<Edge> {
    loop {
        let mut entered = FxHashMap::default();
        let twice = (cycle.iter().enumerate())
            .find_map(|(second, edge)| Some((entered.insert(edge.to, second)?, second)));
        let Some((first, second)) = twice else { return cycle };
        let inner: Vec<Edge> = cycle.drain(first + 1..=second).collect();
        if inner.last().is_some_and(|edge| edge.kind != Kind::ReadWrite) {
            cycle = inner;
        }
    }
}

fn classify(cycle: Vec<Edge>) -> Found {
    let is_anti = |at: usize| cycle[at % cycle.len()].kind == Kind::ReadWrite;
    let class = match (0..cycle.len()).filter(|at| is_anti(*at)).count() {
        0 if cycle.iter().any(|edge| edge.kind == Kind::WriteRead) => Class::G1c,
        0 => Class::G0,
        1 => Class::GSingle,
        _ if (0..cycle.len()).any(|at| is_anti(at) && is_anti(at + 1)) => Class::G2Item,
        _ => Class::GNonadjacent,
    };
    let transactions = cycle.iter().map(|edge| edge.to).collect();
    Found { class, transactions, cycle, sentence: String::new(), inferred_at: None }
}
