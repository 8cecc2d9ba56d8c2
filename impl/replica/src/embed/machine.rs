//! The traits that an application implements, and the guard against their panics.

use crate::state::StateError;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Any error.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The state that every member of a cluster holds a copy of. It lives in memory; the library stores its
/// commands and snapshots. For a larger state, implement [`DiskStateMachine`] instead.
///
/// Implement either [`apply`](StateMachine::apply) or [`apply_at`](StateMachine::apply_at).
///
/// All methods run on the thread that also sends heartbeats. One that takes longer than the election
/// timeout costs a leader its leadership.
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

    /// Answers a query without changing the state. A panic fails only that query.
    fn query(&self, query: &[u8]) -> Vec<u8>;

    /// Encodes the whole state. The library adds a checksum, and stores and sends it in parts.
    fn snapshot(&self) -> Vec<u8>;

    /// Replaces the whole state by what [`StateMachine::snapshot`] has returned, here or on another member.
    ///
    /// # Errors
    /// When the snapshot cannot be decoded, such as one of a later release. The member stops.
    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError>;
}

/// The records of a snapshot. The application chooses what they hold, such as one key and its value.
pub type Records = Box<dyn Iterator<Item = Result<Vec<u8>, BoxError>> + Send>;

/// A state that the application keeps in a database of its own, so that it need not fit in memory.
///
/// The library stores the commands, and never a second copy of the state. After a restart it applies only the commands
/// above [`applied`](DiskStateMachine::applied). A snapshot is read only when another member needs one.
///
/// `apply`, `query` and `snapshot` run on the thread that sends heartbeats, so they should not wait for a sync. `sync`,
/// `restore` and the reading of [`Records`] run on other threads, and may take any time. Commands and queries wait while
/// `sync` or `restore` runs.
///
/// An error or a panic in `query` fails that query. In any other method it stops this member.
#[expect(clippy::missing_errors_doc, reason = "the trait's documentation covers all methods")]
pub trait DiskStateMachine: Send + 'static {
    /// The index of the last command that the state holds, or 0 for a new state.
    fn applied(&self) -> Result<u64, BoxError>;

    /// Changes the state and stores `index` with it, atomically, and returns the answer for the caller. A crash may undo
    /// the latest commands, back to the last [`sync`](DiskStateMachine::sync).
    ///
    /// It must be deterministic, as [`StateMachine::apply`] must. Return `Err` only if the storage fails. Answer an
    /// invalid command with `Ok` and an error text of your own, because every member would stop otherwise.
    fn apply(&mut self, index: u64, command: &[u8]) -> Result<Vec<u8>, BoxError>;

    /// Answers a query without changing the state.
    fn query(&self, query: &[u8]) -> Result<Vec<u8>, BoxError>;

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
pub(super) fn guarded<T>(method: &str, run: impl FnOnce() -> T) -> Result<T, StateError> {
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
