//! Computes the linearizations that a page draws. For a legal history, this is the complete
//! linearization. For an illegal history, these are the longest partial linearizations of the whole
//! history and of the counterexample.

use crate::checker::Budget;
use crate::erased::{self, Checked, ErasedModel, ErasedOperation, INITIAL, Typed};
use crate::history::Operation;
use crate::model::{Model, ModelFormatter, Nature};
use crate::numbering::Numbering;
use crate::report::{Finding, Report};

/// Operations in the order in which they can have taken effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order {
    /// A label that says which operations are ordered.
    pub(crate) name: String,
    /// Positions of the operations, each with the state of its key afterwards.
    pub steps: Vec<(usize, String)>,
}

/// The step limit for finding the longest partial linearization.
const STEPS_MAX: u64 = 1 << 22;

/// The maximum number of search nodes to visit while enumerating the orders of a counterexample.
const PLACES_MAX: usize = 20_000;

/// The maximum number of orders that are shown for a counterexample.
const ORDERS_MAX: usize = 8;

impl Order {
    /// Returns the linearization of a legal history. For an illegal history, returns the longest
    /// partial linearization of the failing key, which covers all operations that returned before
    /// the failing one.
    pub fn longest<M: Model>(
        report: &Report,
        history: &[Operation<M::Action>],
        model: &M,
        formatter: &impl ModelFormatter<M>,
    ) -> Option<Self> {
        let named =
            |name, order: &[usize]| Self { name, steps: states(order, history, model, formatter) };
        match &report.finding {
            Finding::Undecided { .. } => None,
            Finding::Legal(order) => Some(named("linearization".to_owned(), order)),
            Finding::Illegal { first_line, .. } => {
                let order = before(*first_line, history.len(), &Typed::new(history, model))?;
                Some(named(format!("the history up to line {first_line}"), &order))
            }
        }
    }

    /// Returns the [`longest`](Self::longest) order, followed by partial orders of the
    /// counterexample that cannot be extended.
    pub fn all<M: Model>(
        report: &Report,
        history: &[Operation<M::Action>],
        model: &M,
        formatter: &impl ModelFormatter<M>,
    ) -> Vec<Self> {
        let mut orders = Vec::from_iter(Self::longest(report, history, model, formatter));
        if let Finding::Illegal { counterexample, .. } = &report.finding {
            let typed = Typed::new(history, model);
            let part = erased::part(&typed, &counterexample.positions, counterexample.cut);
            for (number, order) in (1..).zip(partial(&part, &typed)) {
                let name = format!("the counterexample alone, attempt {number}");
                orders.push(Self { name, steps: states(&order, history, model, formatter) });
            }
        }
        orders
    }
}

/// Pairs each operation of `order` with the state of its key afterward. Stops at the first illegal
/// step.
fn states<M: Model>(
    order: &[usize],
    history: &[Operation<M::Action>],
    model: &M,
    formatter: &impl ModelFormatter<M>,
) -> Vec<(usize, String)> {
    let (mut keys, mut states) = (Numbering::with_room(0), Vec::new());
    let mut steps = Vec::with_capacity(order.len());
    for at in order.iter().copied() {
        let action = &history[at].action;
        let key = keys.number(model.key(action)) as usize;
        if key == states.len() {
            states.push(model.initial());
        }
        let Some(after) = model.step(&states[key], action) else { break };
        steps.push((at, formatter.state(&after)));
        states[key] = after;
    }
    steps
}

/// Finds a linearization of the failing operation's key, up to just before that operation returns.
fn before(first_line: usize, count: usize, model: &dyn ErasedModel) -> Option<Vec<usize>> {
    let history = || (0..count).map(|at| model.operation(at));
    let failing = history().find(|it| it.index == first_line && it.is_known())?;
    let end = failing.returned?;
    let part: Vec<_> = history()
        .filter(|it| it.invoked <= end && model.has_same_key(it.action, failing.action))
        .map(|it| Operation { returned: it.returned.filter(|returned| *returned < end), ..it })
        .collect();
    let Checked::Legal(order) = model.check(&part, &Budget::steps(STEPS_MAX)) else { return None };
    Some(order.into_iter().map(|at| part[at].action).collect())
}

/// Returns the partial orders of a small set of operations that cannot be extended, the longest
/// first. Positions refer to the whole history.
fn partial(part: &[ErasedOperation], model: &dyn ErasedModel) -> Vec<Vec<usize>> {
    struct Walk<'a> {
        part: &'a [ErasedOperation],
        model: &'a dyn ErasedModel,
        found: Vec<Vec<usize>>,
        places: usize,
    }
    impl Walk<'_> {
        fn go(&mut self, order: &mut Vec<usize>, state: u32) {
            self.places += 1;
            if self.places > PLACES_MAX {
                return;
            }
            let mut stuck = true;
            let taken = order.iter().fold(0_u64, |set, at| set | 1 << at);
            let part = self.part;
            let left = || part.iter().enumerate().filter(move |(at, _)| taken >> at & 1 == 0);
            let deadline = left().filter_map(|(_, it)| it.returned).min();
            for (at, operation) in left() {
                let useless =
                    !operation.is_known() && self.model.nature(operation.action) == Nature::Pure;
                if useless || deadline.is_some_and(|deadline| deadline < operation.invoked) {
                    continue;
                }
                if let Some(after) = self.model.step(state, operation.action) {
                    stuck = false;
                    order.push(at);
                    self.go(order, after);
                    order.pop();
                }
            }
            if stuck {
                self.found.push(order.iter().map(|at| self.part[*at].action).collect());
            }
        }
    }
    let one_key = part.windows(2).all(|pair| model.has_same_key(pair[0].action, pair[1].action));
    if part.len() > 64 || !one_key {
        return Vec::new();
    }
    let mut walk = Walk { part, model, found: Vec::new(), places: 0 };
    walk.go(&mut Vec::new(), INITIAL);
    let mut found = walk.found;
    found.sort_by_key(|order| std::cmp::Reverse(order.len()));
    found.truncate(ORDERS_MAX);
    found
}
