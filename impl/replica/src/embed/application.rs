//! Common interfaces to the two kinds of application state machine (in memory and on disk) and to
//! their two adapters. `Bookkeeping` and the drivers use them.

use super::bookkeeping::Bookkeeping;
use super::machine::{
    Apply, Batch, BoxError, DiskStateMachine, Records, StateMachine, attempted, guarded,
};
use crate::state::{ReplicatedState, StateError};
use ringleader_core::group::Group;
use ringleader_wire::Command;
use std::any::Any;
use std::cell::RefCell;
use std::rc::Rc;

/// An application's state machine, either in memory or on disk. The methods turn the machine's
/// panics into errors.
#[expect(clippy::missing_errors_doc, reason = "each error is a failure or a panic of the machine")]
pub trait Application: 'static {
    /// Applies a batch.
    fn apply(&mut self, batch: Batch<'_>) -> Result<(), StateError>;

    /// Answers a query.
    fn query(&self, query: &[u8]) -> Result<Vec<u8>, StateError>;

    /// Returns the hash of the state, if the application provides one.
    fn digest(&self) -> Result<Option<u64>, StateError>;

    /// Returns the whole state as records, and the applied index if the machine stores one. An
    /// in-memory state is a single record.
    fn records(&self) -> Result<(Option<u64>, Records), StateError>;

    /// Returns the machine as `Any`, for downcasting to the application's own type.
    fn as_any(&self) -> &dyn Any;
}

/// A [`StateMachine`] as an [`Application`].
pub struct InMemory<M>(pub M);

impl<M: StateMachine + 'static> Application for InMemory<M> {
    fn apply(&mut self, batch: Batch<'_>) -> Result<(), StateError> {
        attempted("apply", || batch.run(|index, command| Ok(self.0.try_apply(index, command)?)))
            .map(drop)
    }

    fn query(&self, query: &[u8]) -> Result<Vec<u8>, StateError> {
        guarded("query", || self.0.query(query))
    }

    fn digest(&self) -> Result<Option<u64>, StateError> {
        guarded("digest", || self.0.digest())
    }

    fn records(&self) -> Result<(Option<u64>, Records), StateError> {
        let snapshot = guarded("snapshot", || self.0.snapshot())?;
        Ok((None, Box::new(std::iter::once(Ok(snapshot)))))
    }

    fn as_any(&self) -> &dyn Any {
        &self.0
    }
}

impl Application for dyn DiskStateMachine {
    fn apply(&mut self, batch: Batch<'_>) -> Result<(), StateError> {
        attempted("apply", || self.apply_batch(batch))
    }

    fn query(&self, query: &[u8]) -> Result<Vec<u8>, StateError> {
        attempted("query", || DiskStateMachine::query(self, query))
    }

    fn digest(&self) -> Result<Option<u64>, StateError> {
        attempted("digest", || DiskStateMachine::digest(self))
    }

    fn records(&self) -> Result<(Option<u64>, Records), StateError> {
        let applied = attempted("applied", || self.applied())?;
        Ok((Some(applied), attempted("snapshot", || self.snapshot())?))
    }

    fn as_any(&self) -> &dyn Any {
        self
    }
}

/// Gives a machine the commands of `source` as one batch, and checks that it has applied them.
pub(super) fn apply_batch(
    machine: &mut (impl Application + ?Sized),
    mut source: impl FnMut(&mut Apply<'_>) -> Result<u64, BoxError>,
) -> Result<(), StateError> {
    let mut has_run = false;
    machine.apply(Batch::new(&mut |apply| source(apply).inspect(|_| has_run = true)))?;
    if has_run {
        Ok(())
    } else {
        Err(StateError::new("the state machine's `apply_batch` has not run its batch to the end"))
    }
}

/// A shared slot that holds a machine. To use the machine on another thread, take it out of the
/// slot. Calls that need the machine report that they are pending until it is put back.
pub struct Place<A: ?Sized>(Rc<RefCell<Option<Box<A>>>>);

impl<A: ?Sized> Place<A> {
    pub(super) fn new(machine: Box<A>) -> Self {
        Self(Rc::new(RefCell::new(Some(machine))))
    }

    /// Takes the machine out of the slot. Returns `None` if it has already been taken.
    #[must_use]
    pub fn take(&self) -> Option<Box<A>> {
        self.0.take()
    }

    /// Puts the machine back. The driver must then call `Host::repeat_pending`.
    pub fn put_back(&self, machine: Box<A>) {
        self.0.replace(Some(machine));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.borrow().is_none()
    }

    /// Runs `work` with the machine on the current thread.
    ///
    /// # Errors
    /// The errors of `work`, or [`StateError::pending`] while the machine is out of the slot.
    pub fn with<T>(
        &self,
        work: impl FnOnce(&mut A) -> Result<T, StateError>,
    ) -> Result<T, StateError> {
        self.0.borrow_mut().as_deref_mut().map_or_else(|| Err(StateError::pending()), work)
    }
}

impl<A: ?Sized> Clone for Place<A> {
    fn clone(&self) -> Self {
        Self(Rc::clone(&self.0))
    }
}

/// The interface through which a driver uses the in-memory adapter and the on-disk adapter.
pub trait EmbeddedState: ReplicatedState + 'static {
    /// Whether the application keeps the state in storage of its own.
    const IS_ON_DISK: bool = false;

    /// The application's machine.
    type Machine: Application + ?Sized;

    /// Returns the slot that holds the machine.
    fn place(&self) -> &Place<Self::Machine>;

    /// Returns the library's own part of the replicated state.
    fn bookkeeping(&self) -> &Bookkeeping;

    /// Returns the replicated list of members.
    fn members(&self) -> &super::Members {
        &self.bookkeeping().members
    }

    /// Checks at startup that the application's state matches this replica's log.
    ///
    /// # Errors
    /// When the state has lost commands, or holds commands that this member has never had.
    fn check_start(&self, _raft: &Group<Command>) -> Result<(), StateError> {
        Ok(())
    }
}
