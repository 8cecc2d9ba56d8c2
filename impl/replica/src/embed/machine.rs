//! The traits that an application implements, and the guard against their panics.

use crate::state::StateError;
use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Any error.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The state that every member of a cluster holds a copy of. It lives in memory; the library stores its
/// commands and snapshots. For a larger state, implement [`DiskStateMachine`] instead.
///
/// Implement one of [`apply`](StateMachine::apply), [`apply_at`](StateMachine::apply_at) and
/// [`try_apply`](StateMachine::try_apply). The compiler cannot check that you have, as it does for
/// [`typed::StateMachine`](super::typed::StateMachine).
///
/// `query` runs on a thread of its own, and commands wait meanwhile. The other methods run on the thread that also
/// sends heartbeats, where one call that takes longer than the election timeout costs a leader its leadership.
pub trait StateMachine {
    /// Changes the state and returns the answer for the caller.
    ///
    /// Every member applies the same commands in the same order, and again after a restart. So the result
    /// must depend on nothing but the state and the command: no clock, no random number, no I/O and no
    /// iteration over a `HashMap`. Answer an invalid command with an error of your own, because a panic
    /// stops every member.
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        let _ = command;
        panic!("{} implements neither `apply` nor `apply_at`", std::any::type_name::<Self>())
    }

    /// [`StateMachine::apply`] with the command's index in the log. The index is the same on every member, and grows
    /// with each command, though not always by one. That makes it a fencing token.
    fn apply_at(&mut self, index: u64, command: &[u8]) -> Vec<u8> {
        let _ = index;
        self.apply(command)
    }

    /// [`StateMachine::apply_at`] for a state that may be unable to apply a command, such as one of a later release.
    ///
    /// # Errors
    /// [`Halt`] stops this member and no other.
    fn try_apply(&mut self, index: u64, command: &[u8]) -> Result<Vec<u8>, Halt> {
        Ok(self.apply_at(index, command))
    }

    /// Answers a query without changing the state. A panic fails only that query.
    fn query(&self, query: &[u8]) -> Vec<u8>;

    /// A hash of the state, by which members notice that their copies differ. Return one always or never. It must be the
    /// same for equal states in every release of the application, and it should be cheap, such as a running hash.
    fn digest(&self) -> Option<u64> {
        None
    }

    /// Encodes the whole state. The library adds a checksum, and stores and sends it in parts. After a panic the member
    /// keeps its log, and tries again later.
    fn snapshot(&self) -> Vec<u8>;

    /// Replaces the whole state by what [`StateMachine::snapshot`] has returned, here or on another member.
    ///
    /// # Errors
    /// When the snapshot cannot be decoded, such as one of a later release. The member stops.
    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError>;
}

/// Stops the member whose `apply` returns it, and no other. The command stays in the log, and is applied again at the
/// member's next start. It is not for a command that is merely invalid, because every member would stop.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Halt(String);

impl Halt {
    /// A halt for this reason, which the member's `stopped` returns.
    pub fn new(reason: impl std::fmt::Display) -> Self {
        Self(reason.to_string())
    }
}

/// Applies one command.
pub(super) type Apply<'a> = dyn FnMut(u64, &[u8]) -> Result<Vec<u8>, BoxError> + 'a;

/// Passes commands to its argument, and returns the index of the last one.
pub(super) type Source<'a> = dyn FnMut(&mut Apply<'_>) -> Result<u64, BoxError> + 'a;

/// One or more commands that a state on disk may apply in one transaction. Members cut the same commands into different
/// batches, so the result must not depend on where a batch begins or ends.
pub struct Batch<'a>(&'a mut Source<'a>);

impl<'a> Batch<'a> {
    #[doc(hidden)]
    pub fn new(source: &'a mut Source<'a>) -> Self {
        Self(source)
    }

    /// Calls `apply` with each command and its index, in order, and returns the last index. `apply` returns the answer.
    ///
    /// # Errors
    /// The first error of `apply`.
    pub fn run(
        self,
        mut apply: impl FnMut(u64, &[u8]) -> Result<Vec<u8>, BoxError>,
    ) -> Result<u64, BoxError> {
        (self.0)(&mut apply)
    }
}

impl std::fmt::Debug for Batch<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Batch").finish_non_exhaustive()
    }
}

/// The records of a snapshot. The application chooses what they hold, such as one key and its value.
pub type Records = Box<dyn Iterator<Item = Result<Vec<u8>, BoxError>> + Send>;

/// A state that the application keeps in a database of its own, so that it need not fit in memory.
///
/// The library stores the commands, and never a second copy of the state. After a restart it applies only the commands
/// above [`applied`](DiskStateMachine::applied). A snapshot is read only when another member needs one.
///
/// `apply`, `digest` and `snapshot` run on the thread that sends heartbeats, so they should not wait for a sync. `query`,
/// `sync`, `restore` and the reading of [`Records`] run on other threads, and may take any time. Commands and queries wait
/// while `query`, `sync` or `restore` runs.
///
/// An error or a panic in `query` fails that query. In `snapshot` or its records it ends that transfer, which is tried
/// again, and in `digest` it skips one comparison. In any other method it stops this member, and no other.
#[expect(clippy::missing_errors_doc, reason = "the trait's documentation covers all methods")]
pub trait DiskStateMachine: Any + Send + 'static {
    /// The index of the last command that the state holds, or 0 for a new state.
    fn applied(&self) -> Result<u64, BoxError>;

    /// Changes the state and stores `index` with it, atomically, and returns the answer for the caller. A crash may undo
    /// the latest commands, back to the last [`sync`](DiskStateMachine::sync).
    ///
    /// It must be deterministic, as [`StateMachine::apply`] must. Return `Err` only if the storage fails. Answer an
    /// invalid command with `Ok` and an error text of your own, because every member would stop otherwise.
    fn apply(&mut self, index: u64, command: &[u8]) -> Result<Vec<u8>, BoxError>;

    /// Applies several commands, by default with one call of `apply` each. To use one transaction for all of them, begin
    /// it, call [`Batch::run`], store the index that it returns, and commit.
    fn apply_batch(&mut self, batch: Batch<'_>) -> Result<(), BoxError> {
        batch.run(|index, command| self.apply(index, command)).map(drop)
    }

    /// Answers a query without changing the state.
    fn query(&self, query: &[u8]) -> Result<Vec<u8>, BoxError>;

    /// A hash of the state: see [`StateMachine::digest`].
    fn digest(&self) -> Result<Option<u64>, BoxError> {
        Ok(None)
    }

    /// Makes the state durable. The library then deletes the commands that led to it.
    fn sync(&mut self) -> Result<(), BoxError>;

    /// Begins to read the whole state as it is now. Commands are applied while the records are read, and must not show
    /// in them. So return an iterator that owns a read transaction or a similar frozen view.
    fn snapshot(&self) -> Result<Records, BoxError>;

    /// Replaces the whole state by another member's records, and stores `index` as the last applied command. It need be
    /// neither atomic nor durable: the library calls `sync` afterwards, and repeats the whole call after a crash.
    fn restore(&mut self, index: u64, records: Records) -> Result<(), BoxError>;
}

/// Runs a method of the state machine, and turns its panic into an error.
///
/// # Errors
/// When the method panics.
pub fn guarded<T>(method: &str, run: impl FnOnce() -> T) -> Result<T, StateError> {
    catch_unwind(AssertUnwindSafe(run)).map_err(|panic| {
        let formatted = panic.downcast_ref::<String>().map(String::as_str);
        let text = formatted.or(panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
        StateError::new(format!("the state machine's `{method}` panicked: {text:.1000}"))
    })
}

/// [`guarded`] for a method that can fail.
pub(super) fn attempted<T>(
    method: &str,
    run: impl FnOnce() -> Result<T, BoxError>,
) -> Result<T, StateError> {
    guarded(method, run)?
        .map_err(|error| StateError::new(format!("the state machine's `{method}` failed: {error}")))
}
