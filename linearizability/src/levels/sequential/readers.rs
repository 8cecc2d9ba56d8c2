//! Keeps the search from overwriting a value that must still be read, and that nothing writes again.

use std::cell::RefCell;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::history::Operation;
use crate::model::{Access, Model};
use crate::token::Token;

/// Each process that reads a value, with the number of its operations up to that read.
type Reads = Vec<(usize, usize)>;

type Values<M> = FxHashMap<(<M as Model>::Key, <M as Model>::State), Token>;

pub(super) struct Readers<M: Model> {
    /// The reads of each value that only one operation writes.
    of_value: FxHashMap<(M::Key, Token), Reads>,
    /// The value that each state holds, for the states that the search has reached.
    values: RefCell<Values<M>>,
}

const fn written(access: Access) -> Option<Token> {
    match access {
        Access::Write(value) => value,
        Access::Swap { to, .. } | Access::Overwrite { to, .. } => Some(to),
        Access::Other | Access::Never | Access::Read(_) | Access::Check { .. } => None,
    }
}

impl<M: Model> Readers<M> {
    /// `processes` holds the positions of each process's known operations, in order.
    pub(super) fn of(
        history: &[Operation<M::Action>],
        model: &M,
        processes: &[Vec<usize>],
    ) -> Self {
        let (mut of_value, mut repeated) = (FxHashMap::default(), FxHashSet::default());
        let mut is_opaque = false;
        for Operation { action, .. } in history {
            is_opaque |= model.access(action) == Access::Other;
            if let Some(value) = written(model.access(action))
                && of_value.insert((model.key(action), value), Reads::new()).is_some()
            {
                repeated.insert((model.key(action), value));
            }
        }
        of_value.retain(|it, _| !is_opaque && !repeated.contains(it));
        for (process, operations) in processes.iter().enumerate() {
            for (count, at) in (1..).zip(operations) {
                let action = &history[*at].action;
                if let Access::Read(Some(value)) | Access::Swap { from: Some(value), .. } =
                    model.access(action)
                    && let Some(reads) = of_value.get_mut(&(model.key(action), value))
                {
                    reads.pop_if(|(last, _)| *last == process);
                    reads.push((process, count));
                }
            }
        }
        Self { of_value, values: RefCell::default() }
    }

    /// Returns whether `action` may take its key from the state `before` to `after`. `done` holds the
    /// number of each process's operations that have then taken effect.
    pub(super) fn allow(
        &self,
        model: &M,
        action: &M::Action,
        [before, after]: [Option<&M::State>; 2],
        done: &[u32],
    ) -> bool {
        if self.of_value.is_empty() || before == after {
            return true;
        }
        let (key, mut values) = (model.key(action), self.values.borrow_mut());
        if let Some((value, after)) = written(model.access(action)).zip(after) {
            values.insert((key.clone(), after.clone()), value);
        }
        let value = before.and_then(|state| values.get(&(key.clone(), state.clone())));
        let reads = value.and_then(|value| self.of_value.get(&(key, *value)));
        reads.into_iter().flatten().all(|(process, count)| done[*process] as usize >= *count)
    }
}
