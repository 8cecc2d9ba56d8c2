//! The *front* is the state of the search between two events: the pending operations and the
//! surviving configurations.

use std::ops::Range;

use super::antichain::{Antichain, Configuration};
use super::automaton::{ILLEGAL, Stepper};
use super::engine::{Exhausted, Search};
use super::slots::Slots;
use super::witness::{Deed, ROOT};
use crate::model::Nature;

/// A pending operation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pending {
    pub(crate) operation: u32,
    pub(crate) action: u32,
    pub(crate) nature: Nature,
    /// The event at which the operation returns, or `u32::MAX` if that is not known.
    pub(crate) deadline: u32,
}

/// The state of the search between two events.
#[derive(Clone, Debug)]
pub(crate) struct Front<const W: usize> {
    /// The number of the next event.
    pub(crate) event: usize,
    pub(crate) now: Antichain<W>,
    /// Slots in use.
    pub(crate) taken: Slots<W>,
    /// The slots of pending operations that are legal in every state.
    pub(super) total: Slots<W>,
    /// The slots of pending operations that can change the state.
    changing: Slots<W>,
    /// The operation in each slot that is in use.
    pub(crate) pending: Vec<Pending>,
    /// For each slot, the slots of equal operations that return earlier.
    earlier: Vec<Slots<W>>,
    /// For each kind of unknown operations, the slots of equal operations.
    twins: Vec<Slots<W>>,
    /// How many unknown operations of each kind have been invoked.
    pub(crate) offered: Vec<u32>,
    /// Whether the front is complete, which means that no configuration was ever dropped because of
    /// a width limit.
    pub(crate) exact: bool,
    /// An operation that is called before this event has no obligation. Only a relaxed search sets it.
    pub(crate) free_until: usize,
}

/// Limits on the number of configurations that a search handles.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Width {
    /// The maximum number of configurations that are kept after a return.
    pub(crate) configurations: usize,
    /// The maximum number of configurations that are expanded at a return.
    pub(crate) expansions: usize,
    /// How many more unknown operations than the most frugal configuration the others may use, unless
    /// nothing survives otherwise.
    pub(crate) slack: Option<u32>,
}

impl Width {
    /// No limit on the width.
    pub(crate) const ALL: Self = Self::of(usize::MAX);

    /// Returns a width that keeps this many configurations, and expands eight times as many.
    pub(crate) const fn of(configurations: usize) -> Self {
        Self { configurations, expansions: configurations.saturating_mul(8), slack: None }
    }
}

impl<const W: usize> Front<W> {
    /// Creates the front before the first event. The initial state is 0.
    pub(crate) fn new(kinds: usize, dominance: bool) -> Self {
        let mut now = Antichain::new(kinds, dominance);
        now.insert(blank(0), &vec![0; kinds]);
        Self {
            event: 0,
            now,
            taken: Slots::EMPTY,
            total: Slots::EMPTY,
            changing: Slots::EMPTY,
            pending: Vec::new(),
            earlier: Vec::new(),
            twins: vec![Slots::EMPTY; kinds],
            offered: vec![0; kinds],
            exact: true,
            free_until: 0,
        }
    }

    /// Returns a copy with room for more slots.
    pub(crate) fn widened<const V: usize>(&self) -> Front<V> {
        let widened = |slots: &Vec<Slots<W>>| slots.iter().map(Slots::widened).collect();
        Front {
            event: self.event,
            now: self.now.widened(),
            taken: self.taken.widened(),
            total: self.total.widened(),
            changing: self.changing.widened(),
            pending: self.pending.clone(),
            earlier: widened(&self.earlier),
            twins: widened(&self.twins),
            offered: self.offered.clone(),
            exact: self.exact,
            free_until: self.free_until,
        }
    }

    /// Replaces the configurations by ones that dominate any configuration that could exist here.
    /// There is one for each of the `states`. In each, all pending operations are met
    /// and available, and no unknown operation has been used.
    pub(crate) fn relax(&mut self, states: Range<u32>) {
        self.now.clear();
        let unused = vec![0; self.offered.len()];
        for state in states {
            self.now.insert(Configuration { available: self.changing, ..blank(state) }, &unused);
        }
    }

    /// Returns the number of bytes allocated.
    pub(crate) fn bytes(&self) -> usize {
        self.now.bytes()
            + self.pending.capacity() * (size_of::<Pending>() + size_of::<Slots<W>>())
            + self.twins.capacity() * (size_of::<Slots<W>>() + size_of::<u32>())
    }

    /// Puts an operation into a slot, and records its order by deadline among equal operations.
    fn occupy(&mut self, slot: usize, new: Pending, kinds: &[u32]) {
        if self.pending.len() <= slot {
            self.pending.resize(slot + 1, new);
            self.earlier.resize(slot + 1, Slots::EMPTY);
        }
        self.earlier[slot] = Slots::EMPTY;
        for other in self.taken.iter() {
            self.earlier[other].remove(slot);
            let old = self.pending[other];
            if old.action == new.action && new.nature != Nature::Pure {
                if old.deadline <= new.deadline {
                    self.earlier[slot].insert(other);
                } else {
                    self.earlier[other].insert(slot);
                }
            }
        }
        for (twins, action) in self.twins.iter_mut().zip(kinds) {
            if *action == new.action {
                twins.insert(slot);
            }
        }
        self.taken.insert(slot);
        self.pending[slot] = new;
        if matches!(new.nature, Nature::Constant | Nature::Total) {
            self.total.insert(slot);
        }
        if new.nature != Nature::Pure {
            self.changing.insert(slot);
        }
    }

    /// Makes an operation pending that may take effect, but need not.
    pub(crate) fn call_free(&mut self, slot: usize, new: Pending, kinds: &[u32]) {
        self.occupy(slot, new, kinds);
        for configuration in self.now.iter_mut().filter(|_| new.nature != Nature::Pure) {
            configuration.available.insert(slot);
        }
    }

    /// Appends a new kind of unknown operation, and records the slots of the pending operations
    /// that are equal to it.
    pub(crate) fn add_kind(&mut self, action: u32) {
        self.now.add_kind();
        self.offered.push(0);
        let equal = |slot: &usize| self.pending[*slot].action == action;
        let mut twins = Slots::EMPTY;
        for slot in self.taken.iter().filter(equal) {
            twins.insert(slot);
        }
        self.twins.push(twins);
    }

    /// Removes the kinds for which `keep` is false. The remaining kinds keep their order.
    pub(crate) fn keep_kinds(&mut self, keep: &[bool]) {
        self.now.keep_kinds(keep);
        let mut kept = keep.iter();
        self.offered.retain(|_| kept.next() == Some(&true));
        let mut kept = keep.iter();
        self.twins.retain(|_| kept.next() == Some(&true));
    }

    fn vacate(&mut self, slot: usize) {
        self.taken.remove(slot);
        self.total.remove(slot);
        self.changing.remove(slot);
        for twins in &mut self.twins {
            twins.remove(slot);
        }
    }
}

/// Returns a configuration in `state` with no pending operations.
fn blank<const W: usize>(state: u32) -> Configuration<W> {
    Configuration {
        state,
        trace: ROOT,
        unmet: Slots::EMPTY,
        available: Slots::EMPTY,
        idle: false,
        underway: false,
        live: true,
    }
}

impl<S: Stepper, const W: usize> Search<'_, S, W> {
    /// Handles the invocation of an operation of known outcome, which becomes pending.
    pub(crate) fn call(&mut self, front: &mut Front<W>, slot: usize, new: Pending) {
        front.occupy(slot, new, &self.kinds);
        let pure = new.nature == Nature::Pure;
        let event = front.event;
        for configuration in front.now.iter_mut() {
            let eager = pure || self.rules.eager_writes;
            if eager && self.automaton.is_loop(configuration.state, new.action) {
                configuration.trace =
                    self.trace(configuration.trace, new.operation, event, Deed::Met);
            } else {
                configuration.unmet.insert(slot);
            }
            if !pure {
                configuration.available.insert(slot);
            }
        }
    }

    /// Turns one unknown operation of a kind into a pending operation without an obligation. In a
    /// configuration that has used the kind, this operation counts as the used one.
    pub(crate) fn take_back(
        &mut self,
        front: &mut Front<W>,
        kind: usize,
        slot: usize,
        pending: Pending,
    ) {
        front.occupy(slot, pending, &self.kinds);
        front.offered[kind] -= 1;
        front.now.take_back(kind, slot);
    }

    /// Handles the return of the operation in `slot`, which must have taken effect by now. Returns
    /// false, and leaves the front's configurations unchanged, if none of them survives.
    pub(crate) fn return_of(
        &mut self,
        front: &mut Front<W>,
        slot: usize,
        width: Width,
    ) -> Result<bool, Exhausted> {
        let open =
            |one: &Configuration<W>| one.unmet.contains(slot) || one.available.contains(slot);
        if front.now.iter().any(|(_, configuration)| open(configuration)) {
            let mut next = std::mem::replace(&mut self.next, Antichain::new(0, true));
            let mut frontier = std::mem::replace(&mut self.frontier, Antichain::new(0, true));
            let done = self.force_frugally(front, slot, width, &mut frontier, &mut next);
            let survives = next.live() > 0;
            if survives && done.is_ok() {
                std::mem::swap(&mut front.now, &mut next);
            }
            (self.next, self.frontier) = (next, frontier);
            done?;
            if !survives {
                return Ok(false);
            }
            if front.now.live() > width.configurations {
                front.exact = false;
                front.now.keep_cheapest(width.configurations, &self.weights);
            }
        }
        front.vacate(slot);
        Ok(true)
    }

    /// Calls [`force`](Self::force) with more and more unknown operations, until something survives.
    fn force_frugally(
        &mut self,
        front: &mut Front<W>,
        slot: usize,
        width: Width,
        frontier: &mut Antichain<W>,
        next: &mut Antichain<W>,
    ) -> Result<(), Exhausted> {
        let used =
            || front.now.iter().map(|(place, _)| front.now.used(place).iter().sum::<u32>()).min();
        let (least, mut slack) = (width.slack.and_then(|_| used()), width.slack.unwrap_or(0));
        loop {
            (self.used_max, self.was_held_back) = (least.map(|it| it.saturating_add(slack)), false);
            self.force(front, slot, width, frontier, next)?;
            if next.live() > 0 || !self.was_held_back {
                front.exact &= !self.was_held_back;
                return Ok(());
            }
            slack = slack.saturating_mul(2).max(1);
        }
    }

    /// Fills `next` with all configurations in which the operation in `slot` has taken effect.
    fn force(
        &mut self,
        front: &mut Front<W>,
        slot: usize,
        width: Width,
        frontier: &mut Antichain<W>,
        next: &mut Antichain<W>,
    ) -> Result<(), Exhausted> {
        next.clear();
        frontier.clear();
        for (place, configuration) in front.now.iter() {
            let used = front.now.used(place);
            let owed = configuration.unmet.contains(slot);
            let usable = configuration.available.contains(slot);
            if owed || usable {
                frontier.insert(Configuration { idle: false, ..*configuration }, used);
            }
            if !owed {
                // The operation's obligation is already met, so the configuration also survives
                // without using it.
                let mut without = *configuration;
                without.available.remove(slot);
                next.insert(without, used);
            }
        }
        let (mut place, mut expanded) = (0, 0);
        while place < frontier.len() {
            let from = frontier.get(place);
            if from.live && !(self.drops_hopeless(front) && self.is_hopeless(front, from)) {
                if expanded == width.expansions {
                    front.exact = false;
                    break;
                }
                expanded += 1;
                self.expand(front, slot, place, frontier, next)?;
            }
            place += 1;
        }
        if self.drops_hopeless(front) {
            next.retain(|configuration| !self.is_hopeless(front, configuration));
        }
        Ok(())
    }

    /// Generates all configurations that are one step from the configuration at `place`.
    fn expand(
        &mut self,
        front: &Front<W>,
        slot: usize,
        place: usize,
        frontier: &mut Antichain<W>,
        next: &mut Antichain<W>,
    ) -> Result<(), Exhausted> {
        let from = *frontier.get(place);
        let mut used = std::mem::take(&mut self.used);
        used.clear();
        used.extend_from_slice(frontier.used(place));
        self.tick()?;
        self.find_leads(front, &from, slot, &used);
        for resource in from.available.iter() {
            let Pending { operation, action, nature, .. } = front.pending[resource];
            if from.idle && nature == Nature::Constant && self.rules.idle_steps {
                continue;
            }
            let Some(is_detour) = self.leads.allow(action, nature, resource == slot) else {
                continue;
            };
            if self.rules.earliest_first && is_preceded(front, &from, resource, nature) {
                continue;
            }
            let state = self.step(from.state, action);
            if state == ILLEGAL {
                continue;
            }
            let mut to = Configuration { state, ..from };
            to.available.remove(resource);
            to.unmet.remove(resource);
            if state == from.state
                && resource != slot
                && self.rules.no_loops
                && !self.hides(front, &to, nature)
            {
                continue;
            }
            self.take_effect(front, &mut to, operation, nature);
            to.idle &= matches!(nature, Nature::Constant | Nature::Total);
            to.underway = is_detour && to.idle;
            arrive(&to, &used, slot, frontier, next);
        }
        self.expand_unknown(front, &from, slot, &mut used, frontier, next);
        self.used = used;
        Ok(())
    }

    /// Generates the configurations that result from using one unknown operation.
    fn expand_unknown(
        &mut self,
        front: &Front<W>,
        from: &Configuration<W>,
        slot: usize,
        used: &mut [u32],
        frontier: &mut Antichain<W>,
        next: &mut Antichain<W>,
    ) {
        let owes_total = front.total.meets(&from.unmet);
        let is_spent = self.used_max.is_some_and(|most| used.iter().sum::<u32>() >= most);
        self.reached.clear();
        for order in 0..self.kinds_in_order.len() {
            let kind = self.kinds_in_order[order] as usize;
            if used[kind] >= front.offered[kind] {
                continue;
            }
            let action = self.kinds[kind];
            let nature = self.automaton.nature(action);
            let Some(is_detour) = self.leads.allow(action, nature, false) else { continue };
            if is_spent {
                self.was_held_back = true;
                return;
            }
            if (from.idle && nature == Nature::Constant && self.rules.idle_steps)
                || (self.rules.earliest_first && front.twins[kind].meets(&from.available))
            {
                continue;
            }
            let state = self.step(from.state, action);
            let mut to = Configuration { state, ..*from };
            let is_idle_loop =
                state == from.state && self.rules.no_loops && !self.hides(front, &to, nature);
            // Rule 6: partial kinds are tried first, and a constant write need not be used for a
            // state that one of them has reached.
            let is_weak = nature == Nature::Constant && !owes_total && self.rules.weakest_first;
            if state == ILLEGAL || is_idle_loop || (is_weak && self.reached.contains(&state)) {
                continue;
            }
            if nature == Nature::Partial && self.automaton.settles(action) {
                self.reached.push(state);
            }
            let operation = if self.records { self.offers[kind][used[kind] as usize] } else { 0 };
            self.take_effect(front, &mut to, operation, nature);
            to.underway = is_detour && to.idle;
            let counted = u32::from(self.counted[kind]);
            used[kind] += counted;
            arrive(&to, used, slot, frontier, next);
            used[kind] -= counted;
        }
    }

    /// Returns whether an operation is a constant write that hides an unmet total operation. Such a
    /// write is useful even if it does not change the state.
    fn hides(&self, front: &Front<W>, to: &Configuration<W>, nature: Nature) -> bool {
        nature == Nature::Constant && self.rules.hiding && front.total.meets(&to.unmet)
    }

    /// Updates the other pending operations after `operation` has taken effect. A constant write
    /// hides the total operations, and any operation that leaves the new state unchanged is met.
    fn take_effect(
        &mut self,
        front: &Front<W>,
        to: &mut Configuration<W>,
        operation: u32,
        nature: Nature,
    ) {
        let event = front.event;
        to.trace = self.trace(to.trace, operation, event, Deed::Used);
        if nature == Nature::Constant && self.rules.hiding {
            to.unmet.remove_all(&front.total);
        }
        to.idle = true;
        for slot in to.unmet.iter() {
            let Pending { operation, action, nature, .. } = front.pending[slot];
            let eager = nature == Nature::Pure || self.rules.eager_writes;
            if eager && self.automaton.is_loop(to.state, action) {
                to.unmet.remove(slot);
                to.idle &= matches!(nature, Nature::Constant | Nature::Total);
                to.trace = self.trace(to.trace, operation, event, Deed::Met);
            }
        }
    }
}

/// Returns whether an equal operation that returns earlier can be used instead of `resource` (rule
/// 4).
///
/// If the earlier operation is already met and `resource` is not, the two are interchangeable only
/// if they are constant writes. Using the earlier write then also meets the obligation of the later
/// one.
fn is_preceded<const W: usize>(
    front: &Front<W>,
    from: &Configuration<W>,
    resource: usize,
    nature: Nature,
) -> bool {
    let earlier = front.earlier[resource].both(&from.available);
    if earlier.is_empty() {
        return false;
    }
    nature == Nature::Constant || !from.unmet.contains(resource) || earlier.meets(&from.unmet)
}

/// Adds a configuration to `next` if it is finished with `slot`, and otherwise to `frontier` for
/// further expansion.
fn arrive<const W: usize>(
    configuration: &Configuration<W>,
    used: &[u32],
    slot: usize,
    frontier: &mut Antichain<W>,
    next: &mut Antichain<W>,
) {
    if configuration.unmet.contains(slot) || configuration.available.contains(slot) {
        frontier.insert(*configuration, used);
    } else {
        next.insert(Configuration { idle: false, underway: false, ..*configuration }, used);
    }
}
