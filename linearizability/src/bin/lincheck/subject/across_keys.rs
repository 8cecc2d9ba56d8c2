//! Keeps each client's own order across keys, under a skew of the clocks.
//!
//! Keys can be checked separately only if the times alone say which operation precedes which. With a
//! skew, a client's operations on two keys overlap and yet have an order. So a history whose keys are all
//! legal is searched once more, as a history of one object that holds all keys.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use lincheck::format::Document;
use lincheck::{
    Budget, Counterexample, Explanation, Finding, Model, ModelFormatter, Nature, Operation, Report,
    Verdict, check,
};

use super::own_order::{self, OwnOrder};

/// The maximum number of operations before the failing one that a counterexample lists.
const LISTED_MAX: usize = 16;

struct AllKeys<'a, M>(&'a M);

impl<M: Model> Model for AllKeys<'_, M> {
    type Action = M::Action;
    /// The state of each key that is not in its initial state.
    type State = BTreeMap<M::Key, M::State>;
    type Key = ();

    fn key(&self, _: &M::Action) {}

    fn initial(&self) -> Self::State {
        BTreeMap::new()
    }

    fn step(&self, states: &Self::State, action: &M::Action) -> Option<Self::State> {
        let (key, initial) = (self.0.key(action), self.0.initial());
        let state = self.0.step(states.get(&key).unwrap_or(&initial), action)?;
        let mut states = states.clone();
        states.remove(&key);
        states.extend((state != initial).then_some((key, state)));
        Some(states)
    }

    fn nature(&self, action: &M::Action) -> Nature {
        if self.0.nature(action) == Nature::Pure { Nature::Pure } else { Nature::Partial }
    }
}

/// Revises a legal report, if its order does not keep that of each client.
pub(super) fn revise<M: Model>(
    report: &mut Report,
    document: &Document<M::Action>,
    (model, formatter): (&M, &impl ModelFormatter<M>),
    budget: &Budget,
) {
    let (history, all) = (&document.operations, &AllKeys(model));
    let Finding::Legal(order) = &report.finding else { return };
    let ties = own_order::ties(history, all);
    if own_order::keeps(order, &ties) {
        return;
    }
    match check(&own_order::ranked(document, &ties).operations, &OwnOrder(all), budget) {
        Verdict::Legal(legal) => report.finding = Finding::Legal(legal.order),
        Verdict::Illegal(it) => report.finding = illegal(history, it.position, (model, formatter)),
        Verdict::Undecided(_) => report.notes.push(
            "each key is legal, but the search across keys gave up, so a violation that spans keys \
             and lies within the skew would have been missed"
                .to_owned(),
        ),
    }
}

fn illegal<M: Model>(
    history: &[Operation<M::Action>],
    failing: usize,
    (model, formatter): (&M, &impl ModelFormatter<M>),
) -> Finding {
    let key_of = |at: usize| formatter.key(&model.key(&history[at].action));
    let is_near = |at: &usize| !history[failing].precedes(&history[*at]);
    let mut positions: Vec<usize> = (0..history.len()).filter(is_near).collect();
    positions.sort_by_key(|at| at.abs_diff(failing));
    positions.truncate(LISTED_MAX + 1);
    positions.sort_unstable();
    let mut listing = String::new();
    for at in &positions {
        let it @ Operation { index, process, invoked, returned, .. } = &history[*at];
        let (key, action) = (key_of(*at), formatter.action(it));
        let returned = returned.map_or("?".to_owned(), |it| it.to_string());
        let start = format!("line {index:<6} process {process:<4} {invoked} .. {returned}");
        let _ = writeln!(listing, "{start}  key {key}  {action}");
    }
    let first_line = history[failing].index;
    let explanation = Explanation {
        summary: format!("no order of all keys allows the operation of line {first_line}"),
        prose: "Each key has a legal order, but no order of all keys also keeps that of each process.\n\
                The list shows the operations around the failing one.\n"
            .to_owned(),
        picture: String::new(),
    };
    let counterexample = Counterexample { positions, cut: u64::MAX };
    Finding::Illegal { key: key_of(failing), first_line, counterexample, listing, explanation }
}
