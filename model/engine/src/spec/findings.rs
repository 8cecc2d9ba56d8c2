//! The findings of a `Spec`'s search so far, and their encoding in a checkpoint.
//!
//! A model's states need not be serializable. Only the steps between them are saved, and the
//! frontier is rebuilt by replaying the steps that lead to it.

use super::coverage::Kind;
use super::fairness::Fairness;
use super::graph::{Edge, Graph, OUTSIDE};
use super::merges::Merges;
use super::trails::{Trail, Trails};
use crate::search::fingerprint::Fingerprint;
use crate::search::words::{Reader, Writer, join, split};
use rustc_hash::FxHashMap;

/// The state or step at which a property fails.
#[derive(Clone, Copy)]
pub(super) struct Violation {
    pub(super) property: &'static str,
    /// The failing state, or the state before the failing step. `None` if the failing step is the
    /// choice of an initial state.
    pub(super) from: Option<u32>,
    /// The failing step.
    pub(super) action: Option<u32>,
}

#[derive(Default)]
pub(super) struct Findings {
    pub(super) trails: Trails,
    /// The number of initial states. These states have the lowest numbers.
    pub(super) initial: u32,
    /// The number of each state, by fingerprint. This field and the next two are filled only when a
    /// liveness property is checked.
    pub(super) numbers: FxHashMap<Fingerprint, u32>,
    pub(super) graph: Graph,
    /// Two bit masks for each state, with one bit per liveness property: whether the state
    /// satisfies the property's `from`, and whether it satisfies `to`.
    pub(super) marks: Vec<[u64; 2]>,
    pub(super) kinds: FxHashMap<Kind, u64>,
    /// How many states satisfy each witness: a row for each separate initial state, and a column for each witness.
    pub(super) witnessed: Vec<u64>,
    /// One bit per step property, set if some step exercised it.
    pub(super) tested: u64,
    /// The number of states that are not final but whose steps all leave the state unchanged.
    pub(super) idle: u64,
    /// A checkpoint leaves this out.
    pub(super) merges: Merges,
    pub(super) violation: Option<Violation>,
}

impl Findings {
    pub(super) fn bytes(&self) -> usize {
        let numbers = self.numbers.capacity() * size_of::<(Fingerprint, u32)>();
        let graph = size_of_val(&self.graph.edges[..]) + size_of_val(&self.graph.spans[..]);
        self.trails.bytes() + numbers + graph + size_of_val(&self.marks[..])
    }

    /// Returns the index of an initial state, followed by the actions that lead from there to
    /// `from`, and finally by `action`.
    pub(super) fn path(&self, from: Option<u32>, action: Option<u32>) -> Vec<u32> {
        let mut path = from.map_or_else(Vec::new, |state| self.trails.path(state));
        path.extend(action);
        path
    }

    /// Encodes the findings, followed by the model's journal.
    pub(super) fn save(&self, journal: &[u8]) -> Vec<u8> {
        let edge = |it: &Edge| [join(it.to, it.action), it.fairness.0, it.is_reliable.into()];
        let kind = |(kind, count): (&Kind, &u64)| {
            let word = |at: usize| u64::from_le_bytes(kind.0.as_chunks().0[at]);
            [word(0), word(1), word(2), word(3), *count]
        };
        let place =
            |it: &Violation| [join(it.from.unwrap_or(OUTSIDE), it.action.unwrap_or(OUTSIDE))];
        let mut out = Writer::default();
        out.rows(self.trails.all().iter().map(|it| [join(it.parent, it.action)]));
        out.rows(self.numbers.iter().map(|(it, &number)| [it.0[0], it.0[1], number.into()]));
        out.rows(self.graph.spans.iter().map(|it| [it.start as u64, it.end as u64]));
        out.rows(self.graph.edges.iter().map(edge));
        out.rows(self.marks.iter().copied());
        out.rows(self.kinds.iter().map(kind));
        out.rows(self.witnessed.iter().map(|&count| [count]));
        out.word(self.tested);
        out.word(self.idle);
        out.list(self.violation.map_or("", |it| it.property).as_bytes());
        out.rows(self.violation.iter().map(place));
        out.list(journal);
        out.0
    }

    /// Decodes the findings and the journal. Returns `None` if the bytes are malformed, or record a
    /// violation of a property that is not in `properties`.
    pub(super) fn load<'b>(
        saved: &'b [u8],
        properties: &[&'static str],
    ) -> Option<(Self, &'b [u8])> {
        let (mut input, mut findings) = (Reader(saved), Self::default());
        for (number, (parent, action)) in (0..).zip(input.rows()?.map(|[it]| split(it))) {
            (parent <= number).then(|| findings.trails.push(Trail { parent, action }))?;
            findings.initial += u32::from(parent == number);
        }
        let edge = |[step, fairness, is_reliable]: [u64; 3]| {
            let (to, action) = split(step);
            Edge { to, action, fairness: Fairness(fairness), is_reliable: is_reliable == 1 }
        };
        let kind = |[name @ .., count]: [u64; 5]| {
            Some((Kind(name.map(u64::to_le_bytes).as_flattened().try_into().ok()?), count))
        };
        let span = |[start, end]: [u64; 2]| Some(start.try_into().ok()?..end.try_into().ok()?);
        findings.numbers =
            input.rows()?.map(|[a, b, it]| (Fingerprint([a, b]), split(it).1)).collect();
        findings.graph.spans = input.rows()?.map(span).collect::<Option<_>>()?;
        findings.graph.edges = input.rows()?.map(edge).collect();
        findings.marks = input.rows()?.collect();
        findings.kinds = input.rows()?.map(kind).collect::<Option<_>>()?;
        findings.witnessed = input.rows()?.map(|[count]| count).collect();
        findings.tested = input.word()?;
        findings.idle = input.word()?;
        let name = input.list()?;
        if let Some([place]) = input.rows()?.next() {
            let property = properties.iter().find(|it| it.as_bytes() == name)?;
            let [from, action] =
                <[u32; 2]>::from(split(place)).map(|it| (it != OUTSIDE).then_some(it));
            findings.violation = Some(Violation { property, from, action });
        }
        Some((findings, input.list()?))
    }
}
