//! The state machine that a replica applies committed commands to, and its snapshots.

use ringleader_core::group::Membership;
use ringleader_core::host::Birth;
use ringleader_core::ids::LogIndex;
use ringleader_core::machine::StateMachine;
use ringleader_storage::engine::Snapshot;
use ringleader_wire::Command;
use std::error::Error;

/// The state machine's storage failed. What it holds in memory is no longer to be trusted: the
/// process ends, and a restart applies the log again from the last checkpoint.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct StateError(Box<dyn Error + Send + Sync>);

impl StateError {
    /// Wraps what the storage reports.
    pub fn new(error: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self(error.into())
    }

    /// Not a failure: the call needs the disk, and has had no effect. The replica repeats it after
    /// [`crate::Replica::resume`].
    #[must_use]
    pub fn pending() -> Self {
        Self::new(Pending)
    }

    /// Whether this is [`StateError::pending`].
    #[must_use]
    pub fn is_pending(&self) -> bool {
        self.0.is::<Pending>()
    }

    /// A failure of [`StateSnapshot::next_part`] that has left the state sound. The replica abandons that transfer,
    /// and begins another.
    pub(crate) fn abandoned_transfer() -> Self {
        Self::new(AbandonedTransfer)
    }

    pub(crate) fn is_abandoned_transfer(&self) -> bool {
        self.0.is::<AbandonedTransfer>()
    }
}

#[derive(Debug, thiserror::Error)]
#[error("a snapshot could not be read")]
struct AbandonedTransfer;

#[derive(Debug, thiserror::Error)]
#[error("the storage has to wait for its disk")]
struct Pending;

/// `None` in place of [`StateError::pending`].
pub(crate) fn unless_pending<T>(result: Result<T, StateError>) -> Result<Option<T>, StateError> {
    match result {
        Err(error) if error.is_pending() => Ok(None),
        other => other.map(Some),
    }
}

/// A group that an applied entry has forked from this one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Fork {
    /// The new group and its members.
    pub birth: Birth,
    /// The view of the node's store that holds its state.
    pub view: u64,
}

impl Fork {
    /// The fork with these fields.
    #[must_use]
    pub const fn new(birth: Birth, view: u64) -> Self {
        Self { birth, view }
    }
}

/// A state machine whose commands, queries and answers are encoded bytes. It checkpoints its state
/// lazily to its own storage.
pub trait ReplicatedState:
    StateMachine<Command = Command, Answer = Result<Command, StateError>>
{
    /// A snapshot of the state at one index.
    type Snapshot: StateSnapshot;

    /// Applies a command like [`StateMachine::apply`] when no client waits for the answer.
    ///
    /// # Errors
    /// When the storage below fails.
    fn apply_unasked(&mut self, index: LogIndex, command: &Command) -> Result<(), StateError> {
        self.apply(index, command).map(drop)
    }

    /// Does a part of the work of a long command, for as long as `more` returns true, and returns whether that work is
    /// done. The replica attends to its peers between the parts, and applies the command after the last one.
    ///
    /// # Errors
    /// When the storage below fails.
    #[doc(hidden)]
    fn advance(
        &mut self,
        _index: LogIndex,
        _command: &Command,
        _more: &mut dyn FnMut() -> bool,
    ) -> Result<bool, StateError> {
        Ok(true)
    }

    /// Starts to fetch what applying this command will read. The replica calls it for entries that are
    /// still being replicated, if an apply was pending recently.
    fn prefetch(&self, _command: &Command) {}

    /// Whether a command adds data. While the disk of a member is full, a leader refuses such commands and
    /// takes all others, so that data can still be deleted.
    #[must_use]
    fn adds_data(_command: &Command) -> bool {
        true
    }

    /// Whether a command that adds data is taken until half of a full disk's reserve is used, because
    /// deletions wait for it.
    #[must_use]
    fn may_use_reserve(_command: &Command) -> bool {
        false
    }

    /// Sets the configuration that is in effect for the commands which are applied next.
    fn set_members(&mut self, _members: Membership) {}

    /// Takes the group that the last applied command has forked, if any.
    fn take_fork(&mut self) -> Option<Fork> {
        None
    }

    /// A command that changes nothing but [`ReplicatedState::applied`]. Without one a [`crate::repair`]
    /// waits for the next write of a client.
    #[must_use]
    fn no_op() -> Option<Command> {
        None
    }

    /// Answers a query from what is applied so far.
    ///
    /// # Errors
    /// When the storage below fails.
    fn read(&self, query: &Command) -> Result<Command, StateError>;

    /// The index of the last applied entry that has a command. After a start: of the last one that
    /// a checkpoint holds.
    fn applied(&self) -> LogIndex;

    /// Starts a checkpoint of everything applied so far, in the background.
    ///
    /// # Errors
    /// When the storage below fails.
    fn begin_checkpoint(&mut self) -> Result<(), StateError>;

    /// The index that a restart would find in [`ReplicatedState::applied`], or an earlier one. It may
    /// grow without being asked to.
    ///
    /// # Errors
    /// When the storage below has failed.
    fn checkpointed(&mut self) -> Result<LogIndex, StateError>;

    /// Makes everything applied so far durable before it returns.
    ///
    /// # Errors
    /// When the storage below fails.
    fn checkpoint(&mut self) -> Result<(), StateError>;

    /// A snapshot at the index that [`ReplicatedState::checkpointed`] last returned.
    ///
    /// # Errors
    /// When the storage below has failed.
    fn snapshot(&self) -> Result<Self::Snapshot, StateError>;

    /// Whether the state could serve if its replica were elected. Otherwise the replica votes, but does not campaign.
    fn can_lead(&self) -> bool {
        true
    }

    /// Whether there is room for a further part of a snapshot. Otherwise the host drops the part, and the leader
    /// sends it again.
    fn has_room_for_part(&self) -> bool {
        true
    }

    /// Stages a part of another replica's snapshot after the earlier ones; part 0 starts over. The
    /// state in use does not change.
    ///
    /// # Errors
    /// When the storage below fails. Bytes that are no part of a state are [`Staging::Refused`].
    fn stage(&mut self, part: u32, content: &Command) -> Result<Staging, StateError>;

    /// Syncs the staged parts, which are the whole state up to `upto`.
    ///
    /// # Errors
    /// When the storage below fails.
    fn finish_staging(&mut self, upto: LogIndex) -> Result<(), StateError>;

    /// Atomically and durably replaces the state by the snapshot that this process or its
    /// predecessor staged.
    ///
    /// # Errors
    /// When no snapshot up to `upto` is staged, or the storage below fails.
    fn install(&mut self, upto: LogIndex) -> Result<(), StateError>;
}

/// A snapshot that is being sent to another replica. Equal states have equal parts.
pub trait StateSnapshot {
    /// The next part, and whether it is the last one. The first is there even if the state is empty.
    ///
    /// # Errors
    /// When the storage below fails.
    fn next_part(&mut self) -> Result<(Command, bool), StateError>;
}

/// An engine's snapshot that is being sent to another replica.
#[derive(Clone, Debug)]
pub struct SentState<S> {
    snapshot: S,
    /// The last key that was sent.
    after: Option<Vec<u8>>,
    part_bytes_max: usize,
    is_pending: fn(&(dyn Error + 'static)) -> bool,
}

impl<S> SentState<S> {
    /// Starts at the first key. A part holds at most `part_bytes_max` bytes, or a single entry.
    pub fn new(snapshot: S, part_bytes_max: usize) -> Self {
        Self { snapshot, after: None, part_bytes_max, is_pending: |_| false }
    }

    /// The same snapshot, which reports the engine's errors of this kind as [`StateError::pending`].
    #[must_use]
    pub fn pending_if(self, is_pending: fn(&(dyn Error + 'static)) -> bool) -> Self {
        Self { is_pending, ..self }
    }
}

impl<S: Snapshot> StateSnapshot for SentState<S>
where
    S::Error: Error + Send + Sync + 'static,
{
    fn next_part(&mut self) -> Result<(Command, bool), StateError> {
        let part = self.snapshot.part(self.after.as_deref(), self.part_bytes_max);
        let part = part.map_err(|error| {
            if (self.is_pending)(&error) { StateError::pending() } else { StateError::new(error) }
        })?;
        self.after = part.last_key.or(self.after.take());
        Ok((part.bytes.into(), part.is_last))
    }
}

/// The result of staging a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Staging {
    /// It is set aside.
    Done,
    /// The part is malformed or out of order.
    Refused,
}
