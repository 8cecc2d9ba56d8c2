//! What a [`Spec`] demands of its model, and which of those demands one search checks.

use super::Spec;
use stateright::Expectation;
use std::collections::{BTreeMap, BTreeSet};

/// What a catalog entry adds to the model's properties. Predicates are given by number.
#[derive(Clone, Default)]
pub(super) struct Checks {
    pub(super) triggers: BTreeMap<&'static str, usize>,
    pub(super) disclaimed: BTreeSet<&'static str>,
    pub(super) liveness: Vec<Liveness>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Demand {
    /// Reliable steps can lead from `from` to `to`.
    Reachable,
    /// Every fair run leads from `from` to `to`.
    LeadsTo,
    /// Every fair run leads from its initial state to `to`.
    Eventually,
}

#[derive(Clone, Copy)]
pub(super) struct Liveness {
    pub(super) name: &'static str,
    pub(super) demand: Demand,
    /// `None` stands for every state.
    pub(super) from: Option<usize>,
    pub(super) to: usize,
}

/// A predicate that some state must satisfy: a `sometimes` property, or the trigger of the named property.
pub(super) struct Witness {
    pub(super) name: &'static str,
    pub(super) predicate: usize,
    pub(super) is_trigger: bool,
}

/// What one search checks.
pub(super) struct Selection {
    pub(super) invariants: Vec<(usize, &'static str)>,
    pub(super) witnesses: Vec<Witness>,
    pub(super) liveness: Vec<Liveness>,
}

impl Selection {
    /// With `property`, no other property can be violated.
    pub(super) fn new(spec: &Spec, property: Option<&str>) -> Self {
        let Spec { model, checks, expected, .. } = spec;
        let only = property.or(*expected);
        let is_wanted = |name: &str| only.is_none_or(|only| only == name);
        let is_claimed = |name: &str| only.is_some() || !checks.disclaimed.contains(name);
        // A model that exists for its counterexample does not say what else happens in it.
        let sometimes = model.named(&Expectation::Sometimes).filter(|_| expected.is_none());
        let sometimes =
            sometimes.map(|(predicate, name)| Witness { name, predicate, is_trigger: false });
        let triggers = checks.triggers.iter().filter(|it| is_wanted(it.0) && is_claimed(it.0));
        let triggers =
            triggers.map(|(name, &predicate)| Witness { name, predicate, is_trigger: true });
        Self {
            invariants: model.named(&Expectation::Always).filter(|it| is_wanted(it.1)).collect(),
            witnesses: sometimes.chain(triggers).collect(),
            liveness: checks.liveness.iter().copied().filter(|it| is_wanted(it.name)).collect(),
        }
    }

    /// The witnesses that were not seen. `counts` has a row for each separate initial state, and a column for
    /// each witness. A `sometimes` property must be seen in every row, and a trigger in one.
    pub(super) fn missing(&self, counts: &[Vec<u64>]) -> Vec<&'static str> {
        let is_missing = |(column, witness): &(usize, &Witness)| {
            let mut unseen = counts.iter().map(|row| row[*column] == 0);
            if witness.is_trigger { unseen.all(|it| it) } else { unseen.any(|it| it) }
        };
        self.witnesses.iter().enumerate().filter(is_missing).map(|it| it.1.name).collect()
    }
}
