//! What the ledger and a driver need of either kind of machine, and of either adapter.

use super::ledger::Ledger;
use super::machine::{
    Apply, Batch, BoxError, DiskStateMachine, Records, StateMachine, attempted, guarded,
};
use crate::state::{ReplicatedState, StateError};
use ringleader_core::group::Group;
use ringleader_wire::Command;
use std::any::Any;
use std::cell::RefCell;
use std::rc::Rc;

/// An application's machine of either kind. No method panics.
#[expect(clippy::missing_errors_doc, reason = "each error is a failure or a panic of the machine")]
pub trait Application: 'static {
    /// Applies a batch.
    fn apply(&mut self, batch: Batch<'_>) -> Result<(), StateError>;

    /// Answers a query.
    fn query(&self, query: &[u8]) -> Result<Vec<u8>, StateError>;

    /// The hash of the state, if the application gives one.
    fn digest(&self) -> Result<Option<u64>, StateError>;

    /// The whole state, with its applied index if the machine stores one. A state in memory is one record.
    fn records(&self) -> Result<(Option<u64>, Records), StateError>;

    /// The application's own type.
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

/// Where a machine is kept. Whoever needs the machine on another thread takes it out, and the state is pending until the
/// machine is back.
pub struct Place<A: ?Sized>(Rc<RefCell<Option<Box<A>>>>);

impl<A: ?Sized> Place<A> {
    pub(super) fn new(machine: Box<A>) -> Self {
        Self(Rc::new(RefCell::new(Some(machine))))
    }

    /// Takes the machine out, unless it is away already.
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

    /// Uses the machine on this thread.
    ///
    /// # Errors
    /// Those of `work`, or [`StateError::pending`] while the machine is away.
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

/// What a driver needs of either adapter.
pub trait EmbeddedState: ReplicatedState + 'static {
    /// Whether the application keeps the state in storage of its own.
    const IS_ON_DISK: bool = false;

    /// The application's machine.
    type Machine: Application + ?Sized;

    /// Where the machine is kept.
    fn place(&self) -> &Place<Self::Machine>;

    /// The library's own part of the state.
    fn ledger(&self) -> &Ledger;

    /// The members.
    fn members(&self) -> &super::Members {
        &self.ledger().members
    }

    /// Checks at a start that the application's state belongs to this replica's log.
    ///
    /// # Errors
    /// When the state has lost commands, or holds some that this member has never had.
    fn check_start(&self, _raft: &Group<Command>) -> Result<(), StateError> {
        Ok(())
    }
}
