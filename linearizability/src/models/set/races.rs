//! Settles the races between an add and a remove of one element as soon as they are over.
//!
//! After such a race, the element may be present or absent. If nothing looks at it for a long time, each
//! further race on another element doubles the states of the search. But the history is known in advance,
//! and usually says which of the two is right, or that it does not matter.

use super::{SetAction, SetCall};
use crate::history::Operation;

type Step = Operation<SetAction>;

/// Returns an operation for the moment after each race that can be settled. Its `index` is the position
/// of the operation that it follows from.
pub(super) fn settlements(operations: &[Step]) -> Vec<Step> {
    let (mut reads, mut others) = (Vec::new(), Vec::new());
    for (at, it) in operations.iter().enumerate() {
        match (&it.action.call, it.returned) {
            (SetCall::Read { .. }, Some(returned)) => reads.push((it.invoked, returned, at)),
            (SetCall::Read { .. } | SetCall::Contains { .. }, None) => {}
            (
                SetCall::Add { value }
                | SetCall::Remove { value }
                | SetCall::Contains { value, .. },
                _,
            ) => {
                others.push((*value, it.invoked, at));
            }
        }
    }
    reads.sort_unstable();
    others.sort_unstable();
    // From here on, each read has the latest return of all reads up to it.
    for at in 1..reads.len() {
        reads[at].1 = reads[at].1.max(reads[at - 1].1);
    }
    let mut settlements = Vec::new();
    for own in others.chunk_by(|one, other| one.0 == other.0) {
        let value = own[0].0;
        let is_unknown = |(.., at): &&(_, u64, usize)| !operations[*at].is_known();
        let unknown = own.iter().find(is_unknown).map_or(u64::MAX, |(_, invoked, _)| *invoked);
        let mut known = own.iter().filter(|it| !is_unknown(it)).map(|(.., at)| *at).peekable();
        let (mut end, mut adds, mut removes) = (0, false, false);
        while let Some(at) = known.next() {
            end = operations[at].returned.map_or(end, |it| it.saturating_add(1).max(end));
            adds |= operations[at].action.call == SetCall::Add { value };
            removes |= operations[at].action.call == SetCall::Remove { value };
            if known.peek().is_some_and(|next| operations[*next].invoked <= end) {
                continue;
            }
            if !(std::mem::take(&mut adds) & std::mem::take(&mut removes)) || end == u64::MAX {
                continue;
            }
            let is_write =
                |at: &usize| !matches!(operations[*at].action.call, SetCall::Contains { .. });
            let write = known.clone().find(is_write).map(|at| &operations[at]);
            // The element cannot change before this time, and is overwritten by that one.
            let steady = write.map_or(unknown, |it| it.invoked.min(unknown));
            let overwritten = write.and_then(|it| it.returned).unwrap_or(u64::MAX);
            let mut soon = known.clone().take_while(|at| operations[*at].invoked <= overwritten);
            let test = soon.find(|at| !is_write(at));
            let (earlier, later) = reads.split_at(reads.partition_point(|it| it.0 < end));
            let mut observers = test.into_iter().chain(later.first().map(|it| it.2));
            let is_steady = |at: &usize| operations[*at].returned < Some(steady);
            let (index, call) = if let Some(observer) = observers.clone().find(is_steady) {
                let seen = match &operations[observer].action.call {
                    SetCall::Read { seen } => seen.contains(value),
                    SetCall::Contains { seen, .. } => *seen,
                    SetCall::Add { .. } | SetCall::Remove { .. } => continue,
                };
                (observer, SetCall::Contains { value, seen })
            } else if earlier.last().is_none_or(|it| it.1 < end)
                && observers.all(|at| operations[at].invoked > overwritten)
            {
                (at, SetCall::Remove { value })
            } else {
                continue;
            };
            let action = SetAction { key: operations[at].action.key, call };
            settlements.push(Operation { index, ..Operation::new(0, action, end, Some(end)) });
        }
    }
    settlements
}
