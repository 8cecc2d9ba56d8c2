//! The requirements that a [`Spec`] places on its model, and the subset of them that one search
//! checks.

use super::Spec;
use super::typed::{Culprit, Mode};
use crate::search::options::{Assumption, Options};
use crate::search::panics::{NO_PANIC, NO_PROPERTY_PANIC};
use stateright::Expectation;
use std::collections::BTreeSet;

/// The name of the property that [`Builder::deadlock_free`](super::Builder::deadlock_free) adds.
pub const DEADLOCK: &str = "NO-DEADLOCK";

/// The checks that a spec adds to the model's own properties. Predicates are referred to by index.
#[derive(Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is an option of its own")]
pub(super) struct Checks {
    pub(super) triggers: BTreeSet<(&'static str, usize)>,
    pub(super) disclaimed: BTreeSet<&'static str>,
    pub(super) liveness: Vec<Liveness>,
    /// The names of the step properties, indexed by rule number.
    pub(super) rules: Vec<&'static str>,
    /// The predicate for the states in which a run may end, if deadlock is checked. Every other
    /// state must have a step.
    pub(super) deadlock: Option<usize>,
    pub(super) is_symmetric: bool,
    pub(super) is_sampled: bool,
    /// Whether the spec has its own function for describing what a step changes.
    pub(super) is_described: bool,
    /// Whether traces have one column for each actor of an `ActorModel`.
    pub(super) has_actors: bool,
    /// Whether the states are plain numbers, whose `Hash` omits nothing.
    pub(super) has_exact_hash: bool,
    pub(super) trusted: Vec<Assumption>,
    /// The depth limit that is part of the model's own bounds.
    pub(super) depth_max: Option<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Demand {
    /// Reliable steps can lead from `from` to `to`.
    Reachable,
    /// Every fair run leads from `from` to `to`.
    LeadsTo,
    /// Every fair run leads from its initial state to `to`.
    Eventually,
    /// Every fair run eventually stays in `to` forever.
    Stabilizes,
    /// Every fair run maps to a fair run of a refined model. `to` is the number of the refinement's rule.
    Implements,
}

#[derive(Clone, Copy)]
pub(super) struct Liveness {
    pub(super) name: &'static str,
    pub(super) demand: Demand,
    /// The predicate for the states to which the property applies. `None` means every state.
    pub(super) from: Option<usize>,
    pub(super) to: usize,
    /// Whether the property is vacuous unless some state is still waiting to reach `to`.
    pub(super) needs_pending: bool,
}

/// A predicate that some state must satisfy: a `sometimes` property, or the trigger of the named property.
#[derive(Clone)]
pub(super) struct Witness {
    pub(super) name: &'static str,
    pub(super) predicate: usize,
    pub(super) is_trigger: bool,
}

/// The properties that one search checks.
#[derive(Clone)]
pub(super) struct Selection {
    pub(super) invariants: Vec<(usize, &'static str)>,
    pub(super) witnesses: Vec<Witness>,
    pub(super) liveness: Vec<Liveness>,
    /// The step properties, each with its rule number.
    pub(super) rules: Vec<(usize, &'static str)>,
    /// See [`Checks::deadlock`].
    pub(super) deadlock: Option<usize>,
    /// Whether the search is for an example of a `sometimes` property. If so, `invariants` holds
    /// that one property, and the search stops at a state that satisfies it.
    pub(super) is_example: bool,
    /// The properties that the search must not report, because an earlier search already reported
    /// them.
    ignored: Vec<&'static str>,
    /// The reason why the search cannot check anything, if there is one.
    pub(super) unjudged: Option<String>,
    pub(super) trusts_symmetry: bool,
    /// The assumptions whose checks go on however many states they take.
    pub(super) distrusted: Vec<Assumption>,
}

impl Selection {
    /// Selects the properties to check. If the options name a property, only that one can be
    /// reported as violated, except that a panic is always reported.
    pub(super) fn new(spec: &Spec, options: &Options<'_>) -> Self {
        let Spec { model, checks, expected, .. } = spec;
        let Options { property, ref ignored, is_example, .. } = *options;
        let only = property.or(*expected);
        let is_wanted =
            |name: &str| only.is_none_or(|only| only == name) && !ignored.contains(&name);
        let is_claimed = |name: &str| only.is_some() || !checks.disclaimed.contains(name);
        // Skip the `sometimes` properties of a model with an expected violation, which exists only
        // for its counterexample.
        let sometimes =
            model.named(&Expectation::Sometimes).filter(|_| expected.is_none() && !is_example);
        let sometimes =
            sometimes.map(|(predicate, name)| Witness { name, predicate, is_trigger: false });
        let triggers = checks.triggers.iter().filter(|it| is_wanted(it.0) && is_claimed(it.0));
        let triggers =
            triggers.map(|&(name, predicate)| Witness { name, predicate, is_trigger: true });
        let judged = if is_example { Expectation::Sometimes } else { Expectation::Always };
        let mut selection = Self {
            invariants: model.named(&judged).filter(|it| is_wanted(it.1)).collect(),
            witnesses: sometimes.chain(triggers).collect(),
            liveness: checks.liveness.iter().copied().filter(|it| is_wanted(it.name)).collect(),
            rules: checks.rules.iter().copied().enumerate().filter(|it| is_wanted(it.1)).collect(),
            deadlock: checks.deadlock.filter(|_| is_wanted(DEADLOCK)),
            is_example,
            ignored: ignored.clone(),
            unjudged: None,
            trusts_symmetry: options.trusts(Assumption::Symmetry, &checks.trusted),
            distrusted: options.distrusted.clone(),
        };
        if let Some(why) = repeated_property(&spec.all_properties()) {
            selection.unjudged = Some(why);
        } else if selection.names().is_empty() && ignored.is_empty() && only != Some(NO_PANIC) {
            selection.unjudged = match only {
                Some(name) => Some(unknown_property(name, &spec.all_properties())),
                None => selection.witnesses.is_empty().then(|| NO_PROPERTY.to_owned()),
            };
        }
        selection
    }

    /// Returns the properties that the search can find violated.
    pub(super) fn names(&self) -> Vec<&'static str> {
        let safety = self.invariants.iter().chain(&self.rules).map(|it| it.1);
        let liveness = self.liveness.iter().map(|it| it.name);
        safety.chain(self.deadlock.map(|_| DEADLOCK)).chain(liveness).collect()
    }

    /// Returns the property under which to report a panic in `culprit`, or `None` if the search
    /// ignores such panics.
    pub(super) fn blame(&self, culprit: Culprit) -> Option<&'static str> {
        Some(culprit.property()).filter(|it| !self.is_example && !self.ignored.contains(it))
    }

    /// Returns every predicate that the search evaluates, with the name of its property.
    pub(super) fn predicates(&self) -> Vec<(usize, &'static str)> {
        let mut all = self.invariants.clone();
        all.extend(self.witnesses.iter().map(|it| (it.predicate, it.name)));
        all.extend(self.deadlock.map(|it| (it, DEADLOCK)));
        for Liveness { name, from, to, .. } in
            self.liveness.iter().filter(|it| it.demand != Demand::Implements)
        {
            all.extend(from.iter().chain([to]).map(|&it| (it, *name)));
        }
        all
    }

    /// Returns what the search must compute. Fairness disables symmetry reduction, because a cycle
    /// among representatives may not correspond to a fair run.
    pub(super) fn mode(&self, spec: &Spec, options: &Options<'_>) -> Mode {
        let fairness = self.liveness.iter().any(|it| it.demand != Demand::Reachable);
        Mode {
            symmetry: options.symmetry && spec.checks.is_symmetric && !fairness,
            by_debug: spec.is_by_debug(options),
            is_unbounded: false,
            fairness,
            changes: self.deadlock.is_some() || !self.rules.is_empty(),
            rules: self.rules.iter().fold(0, |bits, it| bits | 1 << it.0),
            width: options.width,
        }
    }

    /// Returns the names of the witnesses that were not seen. `counts` has a row for each separate
    /// initial state, and a column for each witness. A `sometimes` property must be seen in every
    /// row, and a trigger in at least one.
    pub(super) fn missing(&self, counts: &[u64]) -> Vec<&'static str> {
        let is_missing = |(column, witness): &(usize, &Witness)| {
            let mut unseen = counts.chunks(self.witnesses.len()).map(|row| row[*column] == 0);
            if witness.is_trigger { unseen.all(|it| it) } else { unseen.any(|it| it) }
        };
        let unseen = self.witnesses.iter().enumerate().filter(is_missing);
        let mut names: Vec<_> = unseen.map(|it| it.1.name).collect();
        names.dedup();
        names
    }
}

impl Culprit {
    /// Returns the property under which a panic in this code is reported.
    pub(super) fn property(self) -> &'static str {
        match self {
            Self::Model => NO_PANIC,
            Self::Property => NO_PROPERTY_PANIC,
        }
    }
}

/// The reason given when a model is undecided because it has no properties.
pub const NO_PROPERTY: &str = "the model has no property";
pub(super) const NO_INITIAL_STATE: &str = "the model has no initial state within its boundary";

/// Returns the error message for an unknown property name.
#[must_use]
pub fn unknown_property(name: &str, known: &[&str]) -> String {
    format!("the model has no property {name:?}; it has {}", known.join(", "))
}

/// Returns an error message if two of these properties have the same name, because options, reports
/// and traces could not distinguish them.
#[must_use]
pub fn repeated_property(names: &[&str]) -> Option<String> {
    let mut seen = BTreeSet::new();
    let name = names.iter().find(|it| !seen.insert(**it))?;
    Some(format!("two properties are called {name:?}; give each a name of its own"))
}
