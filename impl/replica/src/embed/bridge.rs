//! A local channel between the replicated state and the member that runs it. It carries answers,
//! events, digests and snapshot failures, none of which are replicated.

use super::feed::Feed;
use crate::state::StateError;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// The number of digests that a member keeps, so that it can still be compared with a member that
/// is this many comparisons behind.
const DIGESTS_MAX: usize = 16;

/// The number of a batch, and the answers to its commands.
type Answers = (u64, Vec<Vec<u8>>);

/// The local channel between the replicated state and the member that runs it. The default value
/// has application version 0 and collects no answers.
#[derive(Default)]
pub struct Bridge {
    /// The version of the application in this process.
    pub(super) version: u64,
    /// The id of this member's caller, and the callback that wakes the caller when answers arrive.
    caller: Option<(u64, Box<dyn Fn()>)>,
    /// The answers that the caller has not taken yet. There is at most one entry per open batch.
    answers: RefCell<Vec<Answers>>,
    /// The latest digests, as pairs of log index and digest.
    digests: RefCell<VecDeque<(u64, u64)>>,
    /// Whether the state is known to differ from that of a majority.
    is_wrong: Cell<bool>,
    /// The time that the last digest took.
    digest_cost: Cell<Duration>,
    pub(super) feed: Arc<Feed>,
    /// The number of times that the machine has failed to produce a snapshot.
    failures: Cell<u64>,
    last_failure: RefCell<Option<String>>,
}

impl Bridge {
    /// Creates the bridge for a member that runs this version of the application. The state stores
    /// the answers to each batch of `caller` in the bridge, and then calls `wake`. Events go to
    /// `feed`.
    pub fn new(version: u64, feed: Arc<Feed>, caller: u64, wake: impl Fn() + 'static) -> Self {
        Self { version, feed, caller: Some((caller, Box::new(wake))), ..Self::default() }
    }

    pub(super) fn is_own(&self, caller: u64) -> bool {
        !self.is_wrong() && self.caller.as_ref().is_some_and(|(own, _)| *own == caller)
    }

    /// Notes that the state differs from that of a majority, until another state replaces it.
    pub fn mark_wrong(&self) {
        self.is_wrong.set(true);
    }

    /// Returns whether the state is [marked as wrong](Bridge::mark_wrong).
    pub fn is_wrong(&self) -> bool {
        self.is_wrong.get()
    }

    /// Forgets a wrong state and its digests, because another state has taken its place.
    pub(super) fn note_new_state(&self) {
        if self.is_wrong.take() {
            self.digests.take();
        }
    }

    pub(super) fn note_restore(&self, index: u64) {
        self.note_new_state();
        self.feed.skip_to(index);
    }

    pub(super) fn deliver(&self, answers: Answers) {
        if let Some((_, wake)) = &self.caller {
            self.answers.borrow_mut().push(answers);
            wake();
        }
    }

    /// Takes the answers that the local machine has produced for this member's own batches.
    pub fn take_answers(&self) -> Vec<Answers> {
        self.answers.take()
    }

    pub(super) fn note_digest(&self, index: u64, digest: u64, cost: Duration) {
        self.digest_cost.set(cost);
        let mut digests = self.digests.borrow_mut();
        if digests.len() == DIGESTS_MAX {
            digests.pop_front();
        }
        digests.push_back((index, digest));
    }

    /// Returns the latest digests as pairs of log index and digest, oldest first.
    pub fn digests(&self) -> Vec<(u64, u64)> {
        self.digests.borrow().iter().copied().collect()
    }

    /// Returns the time that the last digest took.
    pub fn digest_cost(&self) -> Duration {
        self.digest_cost.get()
    }

    pub(super) fn note_snapshot_failure(&self, error: &StateError) {
        self.failures.update(|it| it + 1);
        self.last_failure.replace(Some(error.to_string()));
    }

    /// Returns how often the machine has failed to produce a snapshot, and the last error message.
    pub fn snapshot_failures(&self) -> (u64, Option<String>) {
        (self.failures.get(), self.last_failure.borrow().clone())
    }
}
