//! A local channel between the replicated state and the member that runs it. It carries answers,
//! events, digests and snapshot failures, none of which are replicated.

use super::feed::Feed;
use super::summary::{Form, Summary};
use crate::state::StateError;
use ringleader_protocols::host::NodeId;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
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
    /// The results at the latest comparisons, each with the cluster's version at that time.
    summaries: RefCell<VecDeque<(u64, Summary)>>,
    /// The hash of the outputs since the last comparison, and whether any of them are missing.
    outputs: Cell<(u64, bool)>,
    /// Whether the state is as it was at the last comparison.
    is_compared: Cell<bool>,
    /// The members whose answers or events have differed from this member's, with their versions then.
    dissenters: RefCell<BTreeMap<NodeId, u64>>,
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
            self.summaries.take();
        }
    }

    pub(super) fn note_restore(&self, index: u64) {
        self.note_new_state();
        self.note_missed_outputs();
        self.is_compared.set(false);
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

    /// Notes that the machine has applied commands or has migrated, with the hash of its outputs.
    pub(super) fn note_change(&self, outputs: u64) {
        self.is_compared.set(false);
        self.outputs.update(|(sum, has_gap)| (sum.wrapping_add(outputs), has_gap));
    }

    pub(super) fn note_missed_outputs(&self) {
        self.outputs.set((0, true));
    }

    /// Notes the digest at a comparison, for which the index and the cluster's version are given.
    pub(super) fn note_comparison(
        &self,
        (index, version): (u64, u64),
        digest: Option<(u64, Option<Box<Form>>, Duration)>,
    ) {
        self.is_compared.set(true);
        let (outputs, has_gap) = self.outputs.take();
        let Some((digest, form, cost)) = digest else { return };
        self.digest_cost.set(cost);
        let mut summaries = self.summaries.borrow_mut();
        if summaries.len() == DIGESTS_MAX {
            summaries.pop_front();
        }
        let outputs = if has_gap { 0 } else { outputs };
        summaries.push_back((version, Summary { index, digest, outputs, form }));
    }

    /// Returns whether the state has stayed the same since the last comparison.
    pub fn is_compared(&self) -> bool {
        self.is_compared.get()
    }

    /// Returns the latest digests as pairs of index and digest, oldest first. It leaves out those
    /// from before the cluster had this member's version, because the form of the state may differ.
    pub fn digests(&self) -> Vec<(u64, u64)> {
        let summaries = self.summaries.borrow();
        let own = summaries.iter().filter(|it| it.0 == self.version);
        own.map(|(_, it)| (it.index, it.digest)).collect()
    }

    /// Returns the index and the encoded results of the last comparison, if it is after the index
    /// `after` and the cluster had this member's version.
    pub fn summary_after(&self, after: u64) -> Option<(u64, Vec<u8>)> {
        let summaries = self.summaries.borrow();
        let (_, last) = summaries.back().filter(|it| it.0 == self.version && it.1.index > after)?;
        Some((last.index, last.encode()))
    }

    /// Checks this member's results against those of a member with this version. The error stops a
    /// later release whose state differs, and no snapshot is taken of that state.
    pub(super) fn check(
        &self,
        (node, version): (NodeId, u64),
        theirs: &[u8],
    ) -> Result<(), StateError> {
        let summaries = self.summaries.borrow();
        let found = summaries.iter().find_map(|(_, it)| Some((it.index, it.compare(theirs)?)));
        let Some((index, differences)) = found else { return Ok(()) };
        if differences.in_state && version < self.version {
            return Err(StateError::new(format!(
                "at index {index}, version {} of the application has another state than version {version} had on \
                 member {node}. Until the cluster has migrated, a release must begin with the same state, and \
                 decode and apply each command as before: let `cx.version()` decide. Start this member with the \
                 earlier release, or with a corrected one",
                self.version
            )));
        }
        if differences.in_outputs {
            self.dissenters.borrow_mut().insert(node, version);
        }
        Ok(())
    }

    /// Returns the members whose answers or events have differed from this member's, each with the
    /// version that it ran.
    pub fn dissenters(&self) -> Vec<(NodeId, u64)> {
        self.dissenters.borrow().clone().into_iter().collect()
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
