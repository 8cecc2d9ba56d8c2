//! Rule 9 of the [search](super): which total actions are worth trying before the returning operation.

use super::antichain::Configuration;
use super::automaton::Stepper;
use super::engine::Search;
use super::front::Front;
use crate::model::{Lead, Nature};

/// A set of actions.
#[derive(Debug, Default)]
struct Actions {
    is_all: bool,
    some: Vec<u32>,
}

impl Actions {
    fn reset(&mut self, is_all: bool) {
        self.is_all = is_all;
        self.some.clear();
    }

    fn add(&mut self, lead: Lead<u32>) {
        match lead {
            Lead::Any => self.is_all = true,
            Lead::Only(action) => self.some.push(action),
            Lead::Nothing | Lead::Hopeless => {}
        }
    }

    fn contains(&self, action: u32) -> bool {
        self.is_all || self.some.contains(&action)
    }
}

/// The total actions that one configuration may take next.
#[derive(Debug, Default)]
pub(crate) struct Leads {
    is_underway: bool,
    /// The actions that lead to the returning operation.
    direct: Actions,
    /// The actions that lead to another pending operation.
    detours: Actions,
}

impl Leads {
    /// Returns `None` if an action need not be tried, and otherwise whether it is a detour.
    pub(super) fn allow(&self, action: u32, nature: Nature, is_returning: bool) -> Option<bool> {
        if nature != Nature::Total || self.direct.contains(action) {
            Some(false)
        } else if is_returning {
            (!self.is_underway).then_some(false)
        } else {
            self.detours.contains(action).then_some(true)
        }
    }
}

impl<S: Stepper, const W: usize> Search<'_, S, W> {
    /// Finds the leads of a configuration at the return of the operation in `slot`.
    pub(super) fn find_leads(
        &mut self,
        front: &Front<W>,
        from: &Configuration<W>,
        slot: usize,
        used: &[u32],
    ) {
        let Self { leads, automaton, kinds, kinds_in_order, rules, .. } = self;
        leads.direct.reset(!rules.guide);
        if !rules.guide {
            return;
        }
        leads.detours.reset(false);
        leads.is_underway = from.underway;
        let lead = |goal, is_returning| automaton.stepper().lead(from.state, goal, is_returning);
        if !from.underway {
            leads.direct.add(lead(front.pending[slot].action, true));
        }
        for other in front.taken.iter().filter(|it| *it != slot && !front.total.contains(*it)) {
            if from.unmet.contains(other) || from.available.contains(other) {
                leads.detours.add(lead(front.pending[other].action, false));
            }
        }
        let unknown = kinds_in_order.iter().map(|kind| *kind as usize);
        for kind in unknown.take_while(|kind| automaton.nature(kinds[*kind]) == Nature::Partial) {
            if used[kind] < front.offered[kind] {
                leads.detours.add(lead(kinds[kind], false));
            }
        }
    }

    /// A complete front keeps its hopeless configurations, so that it dies exactly at the first return that
    /// no order survives.
    pub(super) const fn drops_hopeless(&self, front: &Front<W>) -> bool {
        self.rules.guide && !front.exact
    }

    /// Returns whether a configuration owes an operation that can never take effect in it.
    pub(super) fn is_hopeless(&self, front: &Front<W>, configuration: &Configuration<W>) -> bool {
        let stepper = self.automaton.stepper();
        let mut owed = configuration.unmet.iter().filter(|slot| !front.total.contains(*slot));
        owed.any(|slot| {
            stepper.lead(configuration.state, front.pending[slot].action, false) == Lead::Hopeless
        })
    }
}
