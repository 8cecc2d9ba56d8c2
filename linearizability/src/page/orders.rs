//! The linearizations that a page draws: the whole one of a legal history; of an illegal one how far
//! one can get in the whole history, and how far in the counterexample.

use std::collections::BTreeMap;

use crate::checker::{Budget, Verdict, check};
use crate::explain::ModelFormatter;
use crate::history::Operation;
use crate::judge::{Finding, Judgement};
use crate::model::{Model, Nature};

/// Operations in the order in which they can have taken effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order {
    /// What it is an order of.
    pub name: String,
    /// Positions of the operations, each with the state of its key afterwards.
    pub steps: Vec<(usize, String)>,
}

/// Model steps that finding how far one gets may take.
const STEPS_MAX: u64 = 1 << 22;

/// Places looked at among the orders of a counterexample.
const PLACES_MAX: usize = 20_000;

/// Orders of a counterexample that are shown.
const ORDERS_MAX: usize = 8;

impl Order {
    /// The linearization of a legal history. Of an illegal one, the longest partial linearization of
    /// the failing key: all that returned before the failing operation did.
    pub fn longest<M: Model>(
        judgement: &Judgement,
        history: &[Operation<M::Action>],
        model: &M,
        formatter: &impl ModelFormatter<M>,
    ) -> Option<Self> {
        let named =
            |name, order: &[usize]| Self { name, steps: states(order, history, model, formatter) };
        match &judgement.finding {
            Finding::Undecided { .. } => None,
            Finding::Legal(order) => Some(named("linearization".to_owned(), order)),
            Finding::Illegal { first_line, .. } => {
                let order = before(*first_line, history, model)?;
                Some(named(format!("the history up to line {first_line}"), &order))
            }
        }
    }

    /// The [`longest`](Self::longest) order, and those of the counterexample that cannot be continued.
    pub fn all<M: Model>(
        judgement: &Judgement,
        history: &[Operation<M::Action>],
        model: &M,
        formatter: &impl ModelFormatter<M>,
    ) -> Vec<Self> {
        let mut orders = Vec::from_iter(Self::longest(judgement, history, model, formatter));
        if let Finding::Illegal { counterexample, .. } = &judgement.finding {
            let part = counterexample.operations(history);
            for (number, order) in (1..).zip(partial(&part, model)) {
                let order: Vec<usize> =
                    order.into_iter().map(|at| counterexample.positions[at]).collect();
                let name = format!("the counterexample alone, attempt {number}");
                orders.push(Self { name, steps: states(&order, history, model, formatter) });
            }
        }
        orders
    }
}

/// The states along an order, as far as it is legal.
fn states<M: Model>(
    order: &[usize],
    history: &[Operation<M::Action>],
    model: &M,
    formatter: &impl ModelFormatter<M>,
) -> Vec<(usize, String)> {
    let mut states: BTreeMap<M::Key, M::State> = BTreeMap::new();
    let mut steps = Vec::with_capacity(order.len());
    for at in order.iter().copied() {
        let action = &history[at].action;
        let key = model.key(action);
        let state = states.remove(&key).unwrap_or_else(|| model.initial());
        let Some(after) = model.step(&state, action) else { break };
        steps.push((at, formatter.state(&after)));
        states.insert(key, after);
    }
    steps
}

/// An order of the failing operation's key up to just before its return.
fn before<M: Model>(
    first_line: usize,
    history: &[Operation<M::Action>],
    model: &M,
) -> Option<Vec<usize>> {
    let failing = history.iter().find(|it| it.index == first_line && it.is_known())?;
    let (key, end) = (model.key(&failing.action), failing.returned?);
    let positions: Vec<usize> = (0..history.len())
        .filter(|at| model.key(&history[*at].action) == key && history[*at].invoked <= end)
        .collect();
    let cut = |at: &usize| {
        let mut operation = history[*at].clone();
        operation.returned = operation.returned.filter(|returned| *returned < end);
        operation
    };
    let part: Vec<_> = positions.iter().map(cut).collect();
    match check(&part, model, &Budget::steps(STEPS_MAX)) {
        Verdict::Legal(legal) => Some(legal.order.into_iter().map(|at| positions[at]).collect()),
        Verdict::Illegal(_) | Verdict::Undecided(_) => None,
    }
}

/// Orders of a few operations that cannot be continued, the longest first.
fn partial<M: Model>(part: &[Operation<M::Action>], model: &M) -> Vec<Vec<usize>> {
    struct Walk<'a, M: Model> {
        part: &'a [Operation<M::Action>],
        model: &'a M,
        found: Vec<Vec<usize>>,
        places: usize,
    }
    impl<M: Model> Walk<'_, M> {
        fn go(&mut self, order: &mut Vec<usize>, state: &M::State) {
            self.places += 1;
            if self.places > PLACES_MAX {
                return;
            }
            let mut stuck = true;
            for at in 0..self.part.len() {
                let operation = &self.part[at];
                let useless =
                    !operation.is_known() && self.model.nature(&operation.action) == Nature::Pure;
                let too_early = (0..self.part.len())
                    .any(|other| !order.contains(&other) && self.part[other].precedes(operation));
                if order.contains(&at) || useless || too_early {
                    continue;
                }
                if let Some(after) = self.model.step(state, &operation.action) {
                    stuck = false;
                    order.push(at);
                    self.go(order, &after);
                    order.pop();
                }
            }
            if stuck {
                self.found.push(order.clone());
            }
        }
    }
    let one_key =
        part.windows(2).all(|pair| model.key(&pair[0].action) == model.key(&pair[1].action));
    if part.len() > 64 || !one_key {
        return Vec::new();
    }
    let mut walk = Walk { part, model, found: Vec::new(), places: 0 };
    walk.go(&mut Vec::new(), &model.initial());
    let mut found = walk.found;
    found.sort_by_key(|order| std::cmp::Reverse(order.len()));
    found.truncate(ORDERS_MAX);
    found
}
