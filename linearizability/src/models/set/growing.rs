//! Decides a set from which nothing is removed, in about the time it takes to sort its operations.
//!
//! Each read of such a set contains the reads before it, so their sizes put the reads in order. An
//! element's first add comes after the reads and tests that lack the element, and before all its other
//! operations. The add that was invoked first can always be that first add. These orders are all that
//! legality asks for, so it is enough to give each operation the earliest moment that they allow.

use std::fmt::Write as _;

use rustc_hash::FxHashMap;

use super::{Elements, SetAction, SetCall};
use crate::history::Operation;
use crate::model::{Refutation, Solution};
use crate::token::Token;

/// The earliest moment of an operation, which is when the first operation of `chain` was invoked. Each
/// operation of the chain must come before the next.
#[derive(Clone, Copy, Default)]
struct Bound {
    time: u64,
    chain: [usize; 3],
    length: usize,
}

impl Bound {
    /// Returns the bound of an operation that comes after this one.
    fn then(mut self, at: usize, invoked: u64) -> Self {
        if invoked >= self.time {
            return Self { time: invoked, chain: [at, 0, 0], length: 1 };
        }
        self.chain[self.length.min(2)] = at;
        self.length = (self.length + 1).min(3);
        self
    }

    const fn max(self, other: Self) -> Self {
        if other.time > self.time { other } else { self }
    }
}

struct Growth<'a> {
    operations: &'a [Operation<SetAction>],
    placed: Vec<(u64, usize)>,
}

type Refuted = Refutation<SetAction>;

/// Returns `None` if something is removed.
pub(super) fn solve(operations: &[Operation<SetAction>]) -> Option<Solution<SetAction>> {
    let (mut reads, mut others) = (Vec::new(), Vec::with_capacity(operations.len()));
    for (at, it) in operations.iter().enumerate() {
        match &it.action.call {
            SetCall::Remove { .. } => return None,
            SetCall::Add { value } => others.push((*value, at)),
            SetCall::Contains { value, .. } if it.is_known() => others.push((*value, at)),
            SetCall::Read { seen } if it.is_known() => reads.push((seen.count(), at, seen)),
            SetCall::Contains { .. } | SetCall::Read { .. } => {}
        }
    }
    reads.sort_by_key(|(count, ..)| *count);
    others.sort_unstable();
    let mut growth = Growth { operations, placed: Vec::with_capacity(operations.len()) };
    Some(growth.run(&reads, &others).map(|()| growth.placed))
}

impl Growth<'_> {
    /// Places the `reads`, which are sorted by size, and the `others`, which are sorted by element.
    fn run(
        &mut self,
        reads: &[(u64, usize, &Elements)],
        others: &[(Token, usize)],
    ) -> Result<(), Refuted> {
        let elements = || others.chunk_by(|one, other| one.0 == other.0);
        let mut unread: FxHashMap<Token, _> = elements().map(|own| (own[0].0, own)).collect();
        // The latest bound of the reads that are placed, and the last of these reads.
        let (mut floor, mut last) = (Bound::default(), None::<(usize, &Elements)>);
        for equals in reads.chunk_by(|one, other| one.0 == other.0) {
            let mut added = floor;
            for &(_, read, shown) in equals {
                if let Some((before, its)) = last.filter(|(_, its)| *its != shown)
                    && let Some(value) = its.iter().find(|value| !shown.contains(*value))
                {
                    let reason = "Nothing is removed from this set, so the larger of two reads has all \
                        that the other has. But only {0} shows {?}, and {1} has no fewer elements.";
                    return Err(self.about(value, vec![before, read], reason));
                }
                if read == equals[0].1 {
                    let is_new = |value: &Token| last.is_none_or(|(_, its)| !its.contains(*value));
                    for value in shown.iter().filter(is_new) {
                        let own = unread.remove(&value).unwrap_or_default();
                        added = added.max(self.element(value, own, floor, Some(read))?);
                    }
                }
                last = Some((read, shown));
            }
            for (_, read, _) in equals {
                floor = floor.max(self.place(*read, added)?);
            }
        }
        for own in elements().filter(|own| unread.contains_key(&own[0].0)) {
            self.element(own[0].0, own, floor, None)?;
        }
        Ok(())
    }

    /// Places the operations on one element, and returns the bound of its first add. That add comes
    /// after `floor`, and before the read `reader`.
    fn element(
        &mut self,
        value: Token,
        own: &[(Token, usize)],
        mut floor: Bound,
        reader: Option<usize>,
    ) -> Result<Bound, Refuted> {
        let operations = self.operations;
        let own = || own.iter().map(|(_, at)| *at);
        let lacks =
            |at: &usize| operations[*at].action.call == SetCall::Contains { value, seen: false };
        for at in own().filter(lacks) {
            floor = floor.max(self.place(at, Bound::default())?);
        }
        let mut later = own().filter(|at| !lacks(at) && operations[*at].is_known()).peekable();
        let Some(witness) = reader.or(later.peek().copied()) else { return Ok(floor) };
        let adds = own().filter(|at| operations[*at].action.call == SetCall::Add { value });
        let Some(first) = adds.min_by_key(|at| operations[*at].invoked) else {
            let reason =
                "{0} needs {?}, which never happened; operations that failed do not count.";
            return Err(self.about(value, vec![witness], reason));
        };
        let added = self.place(first, floor)?;
        for at in later.filter(|at| *at != first) {
            self.place(at, added)?;
        }
        Ok(added)
    }

    /// Gives an operation the earliest moment after `floor`, unless it has returned by then.
    fn place(&mut self, at: usize, floor: Bound) -> Result<Bound, Refuted> {
        let operation = &self.operations[at];
        if operation.returned.is_none_or(|returned| returned >= floor.time) {
            let bound = floor.then(at, operation.invoked);
            self.placed.push((bound.time, at));
            return Ok(bound);
        }
        let positions = [&floor.chain[..floor.length], &[at]].concat();
        let mut reason = "Nothing is removed from this set, so an operation comes after the adds of \
            the elements that it finds, and before the adds of those that it misses.\nThat puts {0} first"
            .to_owned();
        for number in 1..positions.len() {
            let _ = write!(reason, ", then {{{number}}}");
        }
        reason.push_str(".\nBut the last of them returned before the first was invoked.");
        Err(Refutation { positions, reason, action: None })
    }

    /// Returns a refutation in whose `reason` the mark `{?}` stands for an add of `value`.
    fn about(&self, value: Token, positions: Vec<usize>, reason: &str) -> Refuted {
        let add = SetAction { key: self.operations[0].action.key, call: SetCall::Add { value } };
        Refutation { positions, reason: reason.to_owned(), action: Some(add) }
    }
}
