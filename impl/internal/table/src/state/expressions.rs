//! Evaluates the condition and the update of a write, on another thread if that would take long.
//!
//! The result depends only on the command and the stored item, so the thread makes no difference to
//! it. While another thread computes, the entry is pending, as it is for a row on the disk. The
//! attempt guesses that the condition fails and goes on, so that one attempt starts the
//! computations for all parts of a transaction.

use super::Tables;
use super::write_batch::Context;
use ringleader_item::{Condition, Item, PackedItem, Semantics, UpdateError, UpdateProgram};
use ringleader_storage::engine::Engine;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

/// What the expressions of a write make of its item.
#[derive(Clone, Debug)]
pub(crate) enum Effect {
    ConditionFails,
    /// The condition holds, and the write is no update.
    Passes,
    Updates(Result<PackedItem, UpdateError>),
}

/// A write's condition, and its update with the item's key attributes.
pub(crate) type Expressions<'c> = (Option<&'c Condition>, Option<(&'c UpdateProgram, &'c Item)>);

/// One computation on another thread.
#[derive(Debug)]
struct Computation {
    log_index: u64,
    /// Whether there was a stored item. An attempt may only have guessed that there is none.
    has_item: bool,
    effect: OnceLock<Effect>,
}

/// The state of the next entry's expressions.
#[derive(Debug, Default)]
struct State {
    /// The computations, by the engine key of their item. No command writes one item twice.
    computations: BTreeMap<Vec<u8>, Arc<Computation>>,
    /// The cost of the expressions that this attempt has met.
    cost: usize,
    /// Whether this attempt has guessed an effect.
    has_guessed: bool,
}

/// The evaluation of the next entry's expressions. It has a lock because an evaluation has only a
/// shared reference, and the tables must stay `Sync`.
#[derive(Debug, Default)]
pub(crate) struct Evaluations(Mutex<State>);

impl Evaluations {
    fn state(&mut self) -> &mut State {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins an attempt. Returns false if it would be in vain, because a computation still runs.
    pub(crate) fn begin_attempt(&mut self) -> bool {
        let state = self.state();
        (state.cost, state.has_guessed) = (0, false);
        state.computations.values().all(|it| it.effect.get().is_some())
    }

    /// Returns whether the attempt's result rests on a guess, and must be discarded.
    pub(crate) fn has_guessed(&mut self) -> bool {
        self.state().has_guessed
    }
}

fn effect_of(
    semantics: Semantics,
    before: Option<&PackedItem>,
    (condition, update): Expressions<'_>,
) -> Effect {
    if condition.is_some_and(|it| !it.holds_packed_under(semantics, before)) {
        return Effect::ConditionFails;
    }
    update.map_or(Effect::Passes, |(program, key)| {
        Effect::Updates(program.apply_packed(semantics, before, key))
    })
}

impl<E: Engine> Tables<E> {
    /// Returns the effect of a write's expressions on the item `before`, which is stored under
    /// `key`.
    pub(crate) fn effect(
        &self,
        Context { log_index, semantics, .. }: Context,
        (key, before): (&[u8], Option<&PackedItem>),
        (condition, update): Expressions<'_>,
    ) -> Effect {
        if condition.is_none() && update.is_none() {
            return Effect::Passes;
        }
        let mut state = self.evaluations.0.lock().unwrap_or_else(PoisonError::into_inner);
        // Weighing takes a pass over the item, so stop once the entry is known to be long.
        if state.cost <= self.inline_work {
            let weight = before.map_or(0, PackedItem::weight);
            state.cost += condition.map_or(0, |it| it.cost(weight));
            state.cost += update.map_or(0, |(program, _)| program.cost(weight));
        }
        if state.cost <= self.inline_work {
            return effect_of(semantics, before, (condition, update));
        }
        let is_current =
            |it: &Arc<Computation>| it.log_index == log_index && it.has_item == before.is_some();
        if !state.computations.get(key).is_some_and(is_current) {
            let (before, effect) = (before.cloned(), OnceLock::new());
            let new = Arc::new(Computation { log_index, has_item: before.is_some(), effect });
            state.computations.insert(key.to_vec(), Arc::clone(&new));
            let condition = condition.cloned();
            let update = update.map(|(program, key)| (program.clone(), key.clone()));
            self.engine.offload(Box::new(move || {
                let update = update.as_ref().map(|(program, key)| (program, key));
                let expressions = (condition.as_ref(), update);
                new.effect.get_or_init(|| effect_of(semantics, before.as_ref(), expressions));
            }));
        }
        let effect = state.computations[key].effect.get().cloned();
        state.has_guessed |= effect.is_none();
        effect.unwrap_or(Effect::ConditionFails)
    }
}
