//! Verifies a legal verdict by executing an order of starts and commits on a simple store. This
//! code does not use versions or dependencies, so it is independent of the solver.
//!
//! A transaction reads the store as it was at the transaction's start, plus its own writes. It may
//! commit only if no other transaction has written one of its keys since that start. In a serial
//! order, each commit directly follows its start.

use super::history::{Call, History, Step};
use super::level::{Base, Isolation, Order};
use super::solver::Event;
use crate::token::Token;

/// Returns the length of the longest prefix of `events` that is a valid execution at `level`.
pub(super) fn valid_prefix(history: &History, events: &[Event], level: Isolation) -> usize {
    // All values written to each key, in order. A register holds the last of them.
    let mut store: Vec<Vec<Option<Token>>> = vec![Vec::new(); history.keys.len()];
    let mut written_at = vec![0; history.keys.len()];
    let mut started_at = vec![0; history.transactions.len()];
    let mut committed = vec![false; history.transactions.len()];
    let mut last_invoked = 0;
    let writes = |at: u32| {
        history.steps_of(at).iter().filter_map(|step| {
            if let Call::Write(value) = step.call { Some((step.key as usize, value)) } else { None }
        })
    };
    let is_valid = |(now, event): &(usize, &Event)| match **event {
        Event::Start(at) => {
            let transaction = &history.transactions[at as usize];
            started_at[at as usize] = *now;
            last_invoked = transaction.invoked.max(last_invoked);
            if !history.steps_of(at).iter().all(|step| perform(history, *step, &mut store)) {
                return false;
            }
            for (key, _) in writes(at) {
                store[key].pop();
            }
            let follows = committed.get(transaction.previous as usize) != Some(&false);
            follows || level.order < Order::Session
        }
        Event::Commit(at) => {
            let start = started_at[at as usize];
            let is_isolated = if level.base == Base::Snapshot {
                writes(at).all(|(key, _)| written_at[key] < start)
            } else {
                start + 1 == *now
            };
            for (key, value) in writes(at) {
                store[key].push(value);
                written_at[key] = *now;
            }
            committed[at as usize] = true;
            let returned = history.transactions[at as usize].returned();
            let is_late = returned.is_some_and(|returned| returned < last_invoked);
            is_isolated && !(is_late && level.order == Order::RealTime)
        }
    };
    (1..).zip(events).take_while(is_valid).count()
}

/// Applies one step to the store. Returns false if the step is a read whose result differs from the
/// store's content.
fn perform(history: &History, step: Step, store: &mut [Vec<Option<Token>>]) -> bool {
    let held = &mut store[step.key as usize];
    match step.call {
        Call::Write(value) => {
            held.push(value);
            true
        }
        Call::Unanswered => true,
        Call::Read(value) => value == held.last().copied().unwrap_or(history.initial),
        Call::ReadPrefix(_) | Call::ReadDivergent(_) => {
            history.list_of(step).iter().map(|it| Some(*it)).eq(held.iter().copied())
        }
    }
}
