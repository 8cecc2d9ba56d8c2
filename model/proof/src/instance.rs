//! Instances of a protocol, which bound the sizes of its sorts so that a solver can find concrete
//! states. This module defines which sizes to try, and in which order.

use crate::syntax::{Expression, Meaning, Protocol, Sort, Symbol, Variable};
use std::ops::RangeInclusive;

/// The largest size that is tried for all sorts at once, not counting elements that constants name.
pub(crate) const SIZE_MAX: u64 = 5;
/// The largest size that is tried for one sort while the others are small.
const SINGLE_SIZE_MAX: u64 = 10;
/// The number of elements of an infinite sort that a counterexample shows.
const SHOWN: u64 = 6;

/// The size of one sort in an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    /// The sort is uninterpreted, as in a proof.
    Any,
    Exactly(u64),
    /// The solver chooses any size up to this bound, so one question covers all combinations of
    /// sizes.
    AtMost(u64),
    /// The sort is the natural numbers, which is needed for axioms that have no finite model. The
    /// solver chooses parameters below the given number.
    Naturals(u64),
}

impl Extent {
    /// Returns the number of elements that have a name in the solver's script.
    pub(crate) fn named(self) -> u64 {
        match self {
            Self::Any => 0,
            Self::Exactly(size) | Self::AtMost(size) | Self::Naturals(size) => size,
        }
    }

    pub(crate) fn is_finite(self) -> bool {
        matches!(self, Self::Exactly(_) | Self::AtMost(_))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Instance {
    /// The extent of each sort.
    pub(crate) extents: Vec<Extent>,
    /// The constants that are interpreted as the successor function or relation. A solver does not
    /// find that interpretation by itself.
    pub(crate) successors: Vec<usize>,
}

impl Instance {
    pub(crate) fn extent(&self, sort: Sort) -> Extent {
        match sort {
            Sort::Bool => Extent::Exactly(2),
            Sort::Declared(sort) => self.extents[sort],
        }
    }

    pub(crate) fn with(mut self, sort: usize, extent: Extent) -> Self {
        self.extents[sort] = extent;
        self
    }

    /// Returns how many cases a quantifier over these variables expands to.
    pub(crate) fn cases(&self, variables: &[Variable]) -> u64 {
        let extents = variables.iter().map(|it| self.extent(it.sort));
        extents.filter(|it| it.is_finite()).map(Extent::named).fold(1, u64::saturating_mul)
    }

    /// Returns the number of terms in an expression once its quantifiers are expanded.
    pub(crate) fn terms(&self, expression: &Expression) -> u64 {
        let operands = expression.operands().iter().map(|it| self.terms(it));
        operands.fold(1, u64::saturating_add).saturating_mul(self.cases(expression.bound()))
    }
}

impl Protocol {
    /// Returns the sorts that are not enumerations.
    pub(crate) fn open_sorts(&self) -> impl Iterator<Item = usize> {
        (0..self.sorts.len()).filter(|&it| self.sorts[it].elements.is_empty())
    }

    /// Returns how many elements a sort may need beyond the usual bounds, because axioms can
    /// require its constants to be distinct.
    pub(crate) fn allowance(&self, sort: usize) -> u64 {
        let is_element = |it: &&Symbol| {
            matches!(it.meaning, Meaning::Constant)
                && it.parameters.is_empty()
                && it.result == Sort::Declared(sort)
        };
        self.symbols.iter().filter(is_element).skip(1).count() as u64
    }

    pub(crate) fn instance(&self, extent: impl Fn(usize) -> Extent) -> Instance {
        let of = |sort: usize| {
            self.sorts[sort].fixed_size().map_or_else(|| extent(sort), Extent::Exactly)
        };
        Instance { extents: (0..self.sorts.len()).map(of).collect(), successors: Vec::new() }
    }

    /// Returns the instance in which each sort has at most `size` elements, plus its allowance.
    pub(crate) fn up_to(&self, size: u64) -> Instance {
        self.instance(|sort| Extent::AtMost(size + self.allowance(sort)))
    }

    pub(crate) fn each_up_to(&self, sizes: RangeInclusive<u64>) -> Vec<Instance> {
        sizes.map(|size| self.up_to(size)).collect()
    }

    /// Returns the instances in which one sort is large and the others are small.
    pub(crate) fn lopsided(&self) -> Vec<Instance> {
        let large = |sort| Extent::AtMost(SINGLE_SIZE_MAX + self.allowance(sort));
        self.open_sorts().map(|sort| self.up_to(2).with(sort, large(sort))).collect()
    }

    /// Returns instances in which some sorts are the natural numbers: first only the ordered sorts,
    /// and then also the sorts that have a function to themselves. The other sorts have at most
    /// `size` elements.
    pub(crate) fn infinite(&self, size: u64) -> Vec<Instance> {
        let constants = |sort: usize, has_shape: fn(&[Sort], Sort) -> bool| {
            (0..self.symbols.len()).filter(move |&it| {
                let Symbol { parameters, result, meaning, .. } = &self.symbols[it];
                let sorts: Vec<Sort> = parameters.iter().map(|it| it.sort).collect();
                matches!(meaning, Meaning::Constant)
                    && sorts.first() == Some(&Sort::Declared(sort))
                    && has_shape(&sorts, *result)
            })
        };
        let functions = |sort| constants(sort, |sorts, result| sorts == [result]);
        let relations =
            |sort| constants(sort, |sorts, result| sorts == [sorts[0]; 2] && result == Sort::Bool);
        let mut instances: Vec<Instance> = Vec::new();
        for only_ordered in [true, false] {
            let is_infinite = |sort: &usize| {
                self.sorts[*sort].is_ordered || !only_ordered && functions(*sort).next().is_some()
            };
            let sorts: Vec<usize> = self.open_sorts().filter(is_infinite).collect();
            let naturals =
                |instance: Instance, sort: &usize| instance.with(*sort, Extent::Naturals(SHOWN));
            let extents = sorts.iter().fold(self.up_to(size), naturals).extents;
            if sorts.is_empty() || instances.iter().any(|it| it.extents == extents) {
                continue;
            }
            let functions: Vec<usize> = sorts.iter().flat_map(|it| functions(*it)).collect();
            let relations = sorts.iter().flat_map(|it| relations(*it));
            let both = functions.iter().copied().chain(relations).collect();
            let mut guesses = vec![both, functions, Vec::new()];
            guesses.dedup();
            let guess = |successors| Instance { extents: extents.clone(), successors };
            instances.extend(guesses.into_iter().map(guess));
        }
        instances
    }
}
