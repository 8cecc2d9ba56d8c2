//! Evaluates the properties in a state, with one result bit for each.

use super::network::{EMPTY, LINKS_MAX};
use super::{NOBODY, NODES_MAX, Numbers, State, World};
use crate::world::protocol::{Outlines, Predicate, Protocol, Snapshot};

/// A group of properties with the same inputs: either the nodes' projections or the whole nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    OfOutlines,
    OfNodes,
}

/// All the inputs on which the properties of one `Part` depend.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Subject {
    /// The ids of the node states, or of their projections.
    pub(super) nodes: Numbers,
    pub(super) ghost: u32,
    /// Whether no message is in flight. Always false for projections, whose properties cannot
    /// observe this.
    pub(super) silent: bool,
}

impl<P: Protocol> World<P> {
    pub(super) fn verdict(&self, state: &State) -> u32 {
        let of_part = |part: Part| {
            let mut subject =
                Subject { nodes: [NOBODY; NODES_MAX], ghost: state.ghost, silent: false };
            for (to, node) in subject.nodes.iter_mut().zip(self.numbers(&state.nodes)) {
                *to = if part == Part::OfNodes { node } else { self.outline(node) };
            }
            subject.silent = part == Part::OfNodes && state.links == [EMPTY; LINKS_MAX];
            self.known.verdicts[part as usize]
                .get_or_compute(subject, || self.judge(part, &subject))
        };
        let parts = [Part::OfOutlines, Part::OfNodes].into_iter().filter(|&it| self.has_part(it));
        parts.map(of_part).fold(0, |verdict, bits| verdict | bits)
    }

    /// Returns whether any property belongs to this part.
    pub(super) fn has_part(&self, part: Part) -> bool {
        let mut predicates = self.properties.iter().map(|it| &it.predicate);
        predicates.any(|it| matches!(it, Predicate::Nodes(_)) == (part == Part::OfNodes))
    }

    /// Returns the interned id of a node's [`Protocol::outline`].
    pub(super) fn outline(&self, node: u32) -> u32 {
        let number = || self.outlines.number(self.protocol.outline(self.viewed(node)));
        *self.known.outlines.get_or_fill(node as usize, number)
    }

    /// Evaluates the properties of `part`, and returns the bit mask of those that hold.
    pub(super) fn judge(&self, part: Part, subject: &Subject) -> u32 {
        let verdict = self.evaluate(part, subject);
        self.test_properties(part, subject, verdict);
        if part == Part::OfNodes {
            self.note_subjects(&[*subject]);
        }
        verdict
    }

    /// Like [`Self::judge`], but does not test the symmetry.
    pub(super) fn evaluate(&self, part: Part, subject: &Subject) -> u32 {
        let (numbers, ghost) = (self.numbers(&subject.nodes), self.ghosts.get(subject.ghost));
        // `holds` returns `None` for a predicate of the other part.
        let bits = |holds: &dyn Fn(&Predicate<P>) -> Option<bool>| {
            let numbered = self.properties.iter().enumerate();
            numbered
                .map(|(bit, it)| u32::from(holds(&it.predicate) == Some(!it.is_negated)) << bit)
                .sum()
        };
        match part {
            Part::OfOutlines => {
                let nodes = numbers.map(|it| self.outlines.get(it)).collect();
                let seen = Outlines { nodes, ghost };
                bits(&|it| match it {
                    Predicate::Outlines(holds) => Some(holds(&self.protocol, &seen)),
                    Predicate::Nodes(_) => None,
                })
            }
            Part::OfNodes => {
                let (nodes, views) = numbers.map(|it| self.viewed(it)).unzip();
                let seen = Snapshot { nodes, views, ghost, silent: subject.silent };
                let judge = |seen: &Snapshot<'_, P>| {
                    bits(&|it| match it {
                        Predicate::Nodes(holds) => Some(holds(&self.protocol, seen)),
                        Predicate::Outlines(_) => None,
                    })
                };
                let verdict = judge(&seen);
                self.watch_silence(seen, verdict, &judge);
                verdict
            }
        }
    }
}
