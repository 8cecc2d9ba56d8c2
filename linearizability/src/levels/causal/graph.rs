//! The dependency graph of a history's operations. It yields a topological order or a cycle, and
//! paths that serve as evidence.

use std::collections::VecDeque;

/// Why one operation comes before another.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    Session,
    /// The later operation returned the value that the earlier one wrote.
    Read,
    /// The read at this position depends on both writes, and returned the later one.
    Overwritten(usize),
}

/// An edge between the operations at two positions.
#[derive(Clone, Copy)]
pub(super) struct Step {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) reason: Reason,
}

#[derive(Clone)]
pub(super) struct Graph {
    incoming: Vec<Vec<Step>>,
    /// The number of edges that leave each operation.
    outgoing: Vec<usize>,
}

impl Graph {
    pub(super) fn new(operations: usize) -> Self {
        Self { incoming: vec![Vec::new(); operations], outgoing: vec![0; operations] }
    }

    /// Adds an edge, unless `from` is `None`.
    pub(super) fn extend(&mut self, from: Option<usize>, to: usize, reason: Reason) {
        if let Some(from) = from {
            self.incoming[to].push(Step { from, to, reason });
            self.outgoing[from] += 1;
        }
    }

    pub(super) fn before(&self, to: usize) -> &[Step] {
        &self.incoming[to]
    }

    pub(super) fn successors(&self, from: usize) -> usize {
        self.outgoing[from]
    }

    /// Returns all operations in topological order, or a cycle if there is one.
    pub(super) fn sorted(&self) -> Result<Vec<usize>, Vec<Step>> {
        let count = self.incoming.len();
        let (mut order, mut is_done, mut is_open) =
            (Vec::new(), vec![false; count], vec![false; count]);
        for first in 0..count {
            let mut calls = vec![(first, 0)];
            while let Some((at, next)) = calls.pop().filter(|it| !is_done[it.0]) {
                is_open[at] = true;
                let Some(step) = self.incoming[at].get(next) else {
                    (is_open[at], is_done[at]) = (false, true);
                    order.push(at);
                    continue;
                };
                if is_open[step.from] {
                    return Err([vec![*step], self.path(at, step.from)].concat());
                }
                calls.push((at, next + 1));
                calls.extend((!is_done[step.from]).then_some((step.from, 0)));
            }
        }
        Ok(order)
    }

    /// Returns a shortest path between two connected operations. Consecutive steps within a session
    /// are merged into one.
    pub(super) fn path(&self, from: usize, to: usize) -> Vec<Step> {
        let (mut onward, mut open) = (vec![None; self.incoming.len()], VecDeque::from([to]));
        while let Some(at) = open.pop_front().filter(|&it| it != from) {
            for step in &self.incoming[at] {
                if onward[step.from].is_none() && step.from != to {
                    onward[step.from] = Some(*step);
                    open.push_back(step.from);
                }
            }
        }
        let mut path: Vec<Step> = Vec::new();
        for step in std::iter::successors(onward[from], |it| onward[it.to]) {
            match path.last_mut() {
                Some(last) if [last.reason, step.reason] == [Reason::Session; 2] => {
                    last.to = step.to;
                }
                _ => path.push(step),
            }
        }
        path
    }
}
