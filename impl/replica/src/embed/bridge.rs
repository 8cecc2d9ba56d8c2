//! What a state and its own member tell each other without the log. Nothing here is replicated.

use crate::state::StateError;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

/// The digests that a member keeps, so that it can be compared with one that lags by this many comparisons.
const DIGESTS_MAX: usize = 16;

/// The number of a batch, and the answers to its commands.
type Answers = (u64, Vec<Vec<u8>>);

/// See the module's documentation. The default has version 0, and takes no answers.
#[derive(Default)]
pub struct Bridge {
    /// The version of the application in this process.
    pub(super) version: u64,
    /// This member's caller, and how to tell that answers have arrived for it.
    caller: Option<(u64, Box<dyn Fn()>)>,
    /// The answers that the caller has not taken. Its open batches bound them.
    answers: RefCell<Vec<Answers>>,
    /// The latest digests, each after the index at which it was taken.
    digests: RefCell<VecDeque<(u64, u64)>>,
    /// How often the machine has failed to give a snapshot, and the last failure.
    failures: Cell<u64>,
    last_failure: RefCell<Option<String>>,
}

impl Bridge {
    /// The bridge of a member with this version of the application. The state keeps the answers to the batches of
    /// `caller`, and calls `wake` after each.
    pub fn new(version: u64, caller: u64, wake: impl Fn() + 'static) -> Self {
        Self { version, caller: Some((caller, Box::new(wake))), ..Self::default() }
    }

    pub(super) fn is_own(&self, caller: u64) -> bool {
        self.caller.as_ref().is_some_and(|(own, _)| *own == caller)
    }

    pub(super) fn deliver(&self, answers: Answers) {
        if let Some((_, wake)) = &self.caller {
            self.answers.borrow_mut().push(answers);
            wake();
        }
    }

    /// Takes the answers that this member's copy of the machine has given to this member's batches.
    pub fn take_answers(&self) -> Vec<Answers> {
        self.answers.take()
    }

    pub(super) fn note_digest(&self, index: u64, digest: u64) {
        let mut digests = self.digests.borrow_mut();
        if digests.len() == DIGESTS_MAX {
            digests.pop_front();
        }
        digests.push_back((index, digest));
    }

    /// The latest digests, oldest first, each after the index at which it was taken.
    pub fn digests(&self) -> Vec<(u64, u64)> {
        self.digests.borrow().iter().copied().collect()
    }

    pub(super) fn note_snapshot_failure(&self, error: &StateError) {
        self.failures.update(|it| it + 1);
        self.last_failure.replace(Some(error.to_string()));
    }

    /// How often the machine has failed to give a snapshot, and the last failure.
    pub fn snapshot_failures(&self) -> (u64, Option<String>) {
        (self.failures.get(), self.last_failure.borrow().clone())
    }
}
