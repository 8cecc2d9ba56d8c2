//! The dependencies between transactions.
//!
//! Nodes with an index below the number of transactions are transactions. The other nodes are
//! auxiliary, and keep the number of edges linear. A chain of nodes, one for each return,
//! represents real time. A joint node connects the readers of a version to its successors if there
//! are several of both. A path through auxiliary nodes counts as one dependency.

use super::history::History;
use super::level::Order;
use super::versions::{Basis, Precedence, Versions};
use super::{Lists, NONE, number};

/// Why one transaction precedes another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The second transaction wrote a later version than the first one wrote.
    WriteWrite,
    /// The second transaction read a version that the first one wrote.
    WriteRead,
    /// The second transaction wrote a later version than the first one read. This is an
    /// anti-dependency.
    ReadWrite,
    /// The same process committed the first transaction and then invoked the second.
    Session,
    /// The first transaction returned before the second was invoked.
    RealTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Edge {
    pub(super) from: u32,
    pub(super) to: u32,
    /// The version that `from` wrote or read, and the version that `to` wrote. Either is [`NONE`]
    /// if it does not apply.
    pub(super) versions: (u32, u32),
    pub(super) kind: Kind,
    pub(super) basis: Basis,
}

pub(super) struct Graph {
    pub(super) nodes: u32,
    pub(super) edges: Vec<Edge>,
}

impl Graph {
    /// Builds the graph from the known dependencies, those that follow from `inferred`, and the
    /// session or real-time edges that `order` requires.
    pub(super) fn new(
        history: &History,
        versions: &Versions,
        inferred: &[Precedence],
        order: Order,
    ) -> Self {
        let edges = Vec::with_capacity(2 * versions.readers.items.len() + versions.order.len());
        let mut graph = Self { nodes: number(history.transactions.len()), edges };
        let known = versions.order.iter().chain(inferred);
        let successors = known.map(|it| (it.before, (it.after, it.basis)));
        let successors = Lists::new(versions.list.len(), &successors);
        for version in 0..number(versions.list.len()) {
            graph.add_version(versions, version, successors.of(version));
        }
        for (version, reader) in &versions.irregular_reads {
            let writer = versions.list[*version as usize].writer;
            graph.add((writer, *reader), Kind::WriteRead, (*version, NONE), Basis::Observed);
        }
        for Precedence { before, after, basis } in &versions.overwrites {
            let [from, to] = [before, after].map(|it| versions.list[*it as usize].writer);
            graph.add((from, to), Kind::WriteWrite, (*before, *after), *basis);
        }
        let committed =
            (0..).zip(&history.transactions).filter(|(at, _)| versions.committed[*at as usize]);
        if order >= Order::Session {
            for (at, transaction) in committed.clone() {
                graph.add_order(transaction.previous, at, Kind::Session);
            }
        }
        if order == Order::RealTime {
            let mut returns: Vec<(u64, u32)> =
                committed.clone().filter_map(|(at, it)| Some((it.returned()?, at))).collect();
            returns.sort_unstable();
            let first = graph.nodes;
            graph.nodes += number(returns.len());
            for (node, (_, at)) in (first..).zip(&returns) {
                graph.add_order(*at, node, Kind::RealTime);
                graph.add_order(if node > first { node - 1 } else { NONE }, node, Kind::RealTime);
            }
            for (at, transaction) in committed {
                let before = returns.partition_point(|(time, _)| *time < transaction.invoked);
                if before > 0 {
                    graph.add_order(first + number(before) - 1, at, Kind::RealTime);
                }
            }
        }
        graph
    }

    fn add(&mut self, (from, to): (u32, u32), kind: Kind, versions: (u32, u32), basis: Basis) {
        if from != NONE && from != to {
            self.edges.push(Edge { from, to, versions, kind, basis });
        }
    }

    fn add_order(&mut self, from: u32, to: u32, kind: Kind) {
        self.add((from, to), kind, (NONE, NONE), Basis::Observed);
    }

    fn add_version(&mut self, versions: &Versions, version: u32, successors: &[(u32, Basis)]) {
        let writer_of = |version: u32| versions.list[version as usize].writer;
        let (writer, readers) = (writer_of(version), versions.readers.of(version));
        for reader in readers {
            self.add((writer, *reader), Kind::WriteRead, (version, NONE), Basis::Observed);
        }
        // An update read the previous version, so it already has a write-read edge, which is more
        // informative.
        for (next, basis) in successors.iter().filter(|(_, basis)| *basis != Basis::Update) {
            self.add((writer, writer_of(*next)), Kind::WriteWrite, (version, *next), *basis);
        }
        let precede_all = |graph: &mut Self, from: u32| {
            for (next, basis) in successors {
                graph.add((from, writer_of(*next)), Kind::ReadWrite, (version, *next), *basis);
            }
        };
        if readers.len() < 2 || successors.len() < 2 {
            for reader in readers {
                precede_all(self, *reader);
            }
            return;
        }
        let joint = self.nodes;
        self.nodes += 1;
        precede_all(self, joint);
        let mut writers: Vec<u32> = successors.iter().map(|(next, _)| writer_of(*next)).collect();
        writers.sort_unstable();
        // A reader that also writes a successor would reach itself through the joint node, so it
        // gets direct edges instead. Two such readers are enough to show a lost update, so the rest
        // are skipped.
        let mut direct = 0;
        for reader in readers {
            if writers.binary_search(reader).is_err() {
                self.add((*reader, joint), Kind::ReadWrite, (version, NONE), Basis::Observed);
            } else if direct < 2 {
                direct += 1;
                precede_all(self, *reader);
            }
        }
    }
}
