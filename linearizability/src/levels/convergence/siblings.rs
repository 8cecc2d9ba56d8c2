//! Checks convergence for values with siblings: a final read must see exactly the values that were
//! put and not replaced.
//!
//! A put replaces the values in its context, so it comes after the puts that wrote them. If every
//! value was put only once, the order has no other effect. A final read must then see the values of
//! the puts that took effect, except those that such a put replaced.
//!
//! All acknowledged puts took effect. Of the puts with an unknown outcome, `accounted_for` assumes
//! that as many as possible took effect, with two exceptions:
//!
//! - A put that would replace a value that the read saw cannot have taken effect.
//! - A put whose own value the read did not see can have taken effect only if another effective put
//!   replaced it.
//!
//! Including more of the remaining puts never makes the read harder to explain. So if this largest
//! set does not explain the read, no set does.
//!
//! # Limits
//! If the same value was put several times, it is not known which of those puts a client had read.
//! Each value is then checked separately, so a combination that no order allows may pass.

use std::collections::{BTreeMap, BTreeSet};

use super::{Converge, Deed, Read, Violation};
use crate::history::Operation;
use crate::models::siblings::{SiblingAction, SiblingCall};
use crate::token::Token;

impl Converge for SiblingAction {
    fn key(&self) -> Token {
        self.key
    }

    fn deed(&self, known: bool) -> Deed {
        match &self.call {
            SiblingCall::Get { seen } if known => Deed::Read(seen.clone()),
            SiblingCall::Get { .. } => Deed::Nothing,
            SiblingCall::Put { value, context } => {
                Deed::Put { value: *value, context: context.clone() }
            }
        }
    }
}

/// The puts on one key. The maps refer to puts by their positions in `all`.
#[derive(Default)]
pub(super) struct Puts {
    all: Vec<Put>,
    /// The puts that wrote each value.
    writers: BTreeMap<Token, Vec<usize>>,
    /// The puts that named each value in their context.
    replacers: BTreeMap<Token, Vec<usize>>,
}

struct Put {
    /// The position in the history.
    at: usize,
    value: Token,
    context: BTreeSet<Token>,
}

impl Puts {
    pub(super) fn add(&mut self, at: usize, value: Token, context: BTreeSet<Token>) {
        let number = self.all.len();
        self.writers.entry(value).or_default().push(number);
        for read in &context {
            self.replacers.entry(*read).or_default().push(number);
        }
        self.all.push(Put { at, value, context });
    }

    /// Returns a violation if `read` missed a value that it must have seen, or saw a value that it
    /// cannot have seen.
    pub(super) fn accounted_for<A>(
        &self,
        history: &[Operation<A>],
        read: &Read,
    ) -> Option<Violation> {
        let happened = self.most_that_happened(history, read);
        let is_known = |put: usize| history[self.all[put].at].is_known();
        let sees = |put: &usize| read.seen.contains(&self.all[*put].value);
        let gone = |put: &usize| self.may_be_replaced(history, *put, &happened);
        if let Some(lost) =
            (0..self.all.len()).find(|put| is_known(*put) && !sees(put) && !gone(put))
        {
            return Some(Violation::Lost(self.all[lost].at, read.at));
        }
        read.seen.iter().find_map(|value| {
            let writers = self.writers.get(value)?;
            let replaced_by = |writer: usize| {
                self.replacers_of(writer)
                    .find(|other| is_known(*other) && self.must_replace(history, *other, writer))
            };
            let remains = |writer: &usize| happened[*writer] && replaced_by(*writer).is_none();
            if writers.iter().any(remains) {
                return None;
            }
            let replaced = writers.iter().find_map(|writer| Some((*writer, replaced_by(*writer)?)));
            // Otherwise the put of this value cannot have taken effect, because it would have
            // replaced another value that the read saw.
            let (writer, by) = replaced.or_else(|| {
                writers.iter().find_map(|by| Some((self.surely_replaced(*by, read)?, *by)))
            })?;
            Some(Violation::Risen(self.all[writer].at, self.all[by].at, read.at))
        })
    }

    /// Returns, for each put, whether it is assumed to have taken effect before the read. This
    /// holds for all acknowledged puts, and for as many of the others as the read's result allows.
    fn most_that_happened<A>(&self, history: &[Operation<A>], read: &Read) -> Vec<bool> {
        let is_known = |put: usize| history[self.all[put].at].is_known();
        let may = |put: usize| {
            history[self.all[put].at].invoked <= read.returned
                && self.surely_replaced(put, read).is_none()
        };
        let mut happened: Vec<bool> =
            (0..self.all.len()).map(|put| is_known(put) || may(put)).collect();
        // Iterate to a fixed point. A put usually comes after the puts that it replaces, so one
        // backward pass is usually enough.
        let mut changed = true;
        while changed {
            changed = false;
            for put in (0..self.all.len()).rev() {
                let visible = happened[put] && !read.seen.contains(&self.all[put].value);
                if visible && !is_known(put) && !self.may_be_replaced(history, put, &happened) {
                    happened[put] = false;
                    changed = true;
                }
            }
        }
        happened
    }

    /// Returns a put whose value the read saw, and which the put `by` would certainly replace if it
    /// took effect.
    fn surely_replaced(&self, by: usize, read: &Read) -> Option<usize> {
        let seen = self.all[by].context.intersection(&read.seen);
        seen.into_iter().find_map(|value| match self.writers.get(value).map(Vec::as_slice) {
            Some([only]) if *only != by => Some(*only),
            _ => None,
        })
    }

    /// Returns the other puts whose context contains the value of `put`.
    fn replacers_of(&self, put: usize) -> impl Iterator<Item = usize> {
        let replacers = self.replacers.get(&self.all[put].value).map_or(&[][..], Vec::as_slice);
        replacers.iter().copied().filter(move |other| *other != put)
    }

    fn may_be_replaced<A>(&self, history: &[Operation<A>], put: usize, happened: &[bool]) -> bool {
        let before =
            |other: usize| history[self.all[other].at].precedes(&history[self.all[put].at]);
        self.replacers_of(put).any(|other| happened[other] && !before(other))
    }

    /// Returns whether `by`, whose context contains the value of `put`, certainly comes after
    /// `put`.
    fn must_replace<A>(&self, history: &[Operation<A>], by: usize, put: usize) -> bool {
        self.writers[&self.all[put].value].len() == 1
            || history[self.all[put].at].precedes(&history[self.all[by].at])
    }
}
