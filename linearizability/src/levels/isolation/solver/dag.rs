//! An acyclic graph that maintains a topological order while edges are added and removed (Pearce
//! and Kelly, "A dynamic topological sort algorithm for directed acyclic graphs", 2006).

use std::collections::VecDeque;

use rustc_hash::FxHashMap;

use super::super::{Lists, NONE};

/// The edges in one direction.
#[derive(Default)]
struct Adjacency {
    fixed: Lists<u32>,
    /// The neighbor and the label of each edge that was added after construction.
    added: FxHashMap<u32, Vec<(u32, u32)>>,
}

pub(super) struct Dag {
    forward: Adjacency,
    backward: Adjacency,
    /// The fixed edges, kept until `backward` is first needed and is built from them.
    unreversed: Option<Vec<(u32, u32)>>,
    /// The position of each node in the order.
    places: Vec<u32>,
    /// The amount of work done so far, which counts against the solver's step limit.
    pub(super) steps: u64,
}

/// For each node that a search reached, the previous node and the label of the edge that led to it.
type Reached = FxHashMap<u32, (u32, u32)>;

impl Dag {
    /// Sorts a graph, keeping the nodes in the order `wanted` where the edges allow (Kahn 1962).
    ///
    /// # Errors
    /// Fails if the graph has a cycle. The error holds, in topological order, the nodes that are
    /// not reachable from a cycle.
    pub(super) fn new(
        count: u32,
        edges: Vec<(u32, u32)>,
        wanted: impl Iterator<Item = u32>,
    ) -> Result<Self, Vec<u32>> {
        let fixed = Lists::new(count as usize, &edges.iter().copied());
        // A node is placed once all its predecessors are placed and its turn in `wanted` has come.
        let mut waits = vec![1_u32; count as usize];
        for (_, to) in &edges {
            waits[*to as usize] += 1;
        }
        let mut order: Vec<u32> = Vec::with_capacity(count as usize);
        let mut release = |node: u32, order: &mut Vec<u32>| {
            waits[node as usize] -= 1;
            order.extend((waits[node as usize] == 0).then_some(node));
        };
        let mut done = 0;
        for node in wanted {
            release(node, &mut order);
            while let Some(node) = order.get(done) {
                fixed.of(*node).iter().for_each(|next| release(*next, &mut order));
                done += 1;
            }
        }
        if order.len() < count as usize {
            return Err(order);
        }
        Ok(Self {
            forward: Adjacency { fixed, added: FxHashMap::default() },
            backward: Adjacency::default(),
            unreversed: Some(edges),
            places: inverse(&order),
            steps: 0,
        })
    }

    pub(super) fn place(&self, node: u32) -> u32 {
        self.places[node as usize]
    }

    pub(super) fn order(&self) -> impl Iterator<Item = u32> {
        inverse(&self.places).into_iter()
    }

    /// Adds an edge.
    ///
    /// # Errors
    /// Fails if the edge would close a cycle. The error holds the labels of the added edges on that
    /// cycle.
    pub(super) fn add(&mut self, (from, to): (u32, u32), label: u32) -> Result<(), Vec<u32>> {
        let between = self.place(to)..=self.place(from);
        if !between.is_empty() {
            if let Some(edges) = self.unreversed.take() {
                let reversed = edges.iter().map(|(from, to)| (*to, *from));
                self.backward.fixed = Lists::new(self.places.len(), &reversed);
            }
            let is_between = |node: u32| between.contains(&self.places[node as usize]);
            let after = self.forward.reach((to, from), is_between, &mut self.steps);
            if after.contains_key(&from) {
                let back = |(node, _): &(u32, u32)| after.get(node).copied();
                let path = std::iter::successors(Some((from, NONE)), back);
                return Err(path.map(|(_, label)| label).filter(|it| *it != NONE).collect());
            }
            let before = self.backward.reach((from, NONE), is_between, &mut self.steps);
            self.swap(before, after);
        }
        self.forward.added.entry(from).or_default().push((to, label));
        self.backward.added.entry(to).or_default().push((from, label));
        Ok(())
    }

    /// Removes the edge with that label, if it is there.
    pub(super) fn remove(&mut self, (from, to): (u32, u32), label: u32) {
        for (side, node) in [(&mut self.forward, from), (&mut self.backward, to)] {
            side.added.entry(node).or_default().retain(|(_, other)| *other != label);
        }
    }

    /// Reorders two sets of nodes within the positions that they occupy, so that all of `before`
    /// precede all of `after`.
    fn swap(&mut self, before: Reached, after: Reached) {
        let sorted = |reached: Reached| {
            let mut nodes: Vec<u32> = reached.into_keys().collect();
            nodes.sort_unstable_by_key(|node| self.place(*node));
            nodes
        };
        let nodes = [sorted(before), sorted(after)].concat();
        let mut places: Vec<u32> = nodes.iter().map(|node| self.place(*node)).collect();
        places.sort_unstable();
        for (node, place) in nodes.into_iter().zip(places) {
            self.places[node as usize] = place;
        }
    }
}

impl Adjacency {
    /// Finds the nodes that are reachable from `start`, and stops at `goal`. Prefers paths over
    /// fixed edges to paths over added ones.
    fn reach(
        &self,
        (start, goal): (u32, u32),
        may_enter: impl Fn(u32) -> bool,
        steps: &mut u64,
    ) -> Reached {
        let mut reached = Reached::default();
        let mut queue = VecDeque::from([(start, (NONE, NONE))]);
        while let Some((node, how)) = queue.pop_front() {
            if reached.contains_key(&node) {
                continue;
            }
            reached.insert(node, how);
            if node == goal {
                break;
            }
            let added = self.added.get(&node).map_or(&[][..], Vec::as_slice);
            *steps += (8 + added.len() + self.fixed.of(node).len()) as u64;
            for next in self.fixed.of(node).iter().filter(|next| may_enter(**next)) {
                queue.push_front((*next, (node, NONE)));
            }
            for (next, label) in added.iter().filter(|(next, _)| may_enter(*next)) {
                queue.push_back((*next, (node, *label)));
            }
        }
        reached
    }
}

fn inverse(permutation: &[u32]) -> Vec<u32> {
    let mut inverse = vec![0; permutation.len()];
    for (at, value) in (0..).zip(permutation) {
        inverse[*value as usize] = at;
    }
    inverse
}
