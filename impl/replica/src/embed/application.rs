//! Common interfaces to the two kinds of application state machine (in memory and on disk) and to
//! their two adapters. `Bookkeeping` and the drivers use them.

use super::bookkeeping::{Bookkeeping, Ran};
use super::context::Context;
use super::keeper::{Keeper, Place};
use super::machine::{
    Apply, Batch, BoxError, DiskStateMachine, Frozen, Records, StateMachine, attempted, guarded,
};
use crate::state::{ReplicatedState, StateError};
use ringleader_core::group::Group;
use ringleader_core::ids::LogIndex;
use ringleader_wire::Command;
use std::any::Any;
use std::ops::RangeInclusive;

/// An application's state machine, either in memory or on disk. The methods turn the machine's
/// panics into errors.
#[expect(clippy::missing_errors_doc, reason = "each error is a failure or a panic of the machine")]
pub trait Application: Send + 'static {
    /// Applies a batch.
    fn apply(&mut self, batch: Batch<'_>) -> Result<(), StateError>;

    /// Converts the state to later versions. A state on disk does that in `apply` instead, because
    /// each change must be stored with the index of a command.
    fn migrate(&mut self, _: &mut Context, _: RangeInclusive<u64>) -> Result<(), StateError> {
        Ok(())
    }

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

impl<M: StateMachine> InMemory<M> {
    /// Returns a function that yields a snapshot of the present state, and needs no machine.
    pub(super) fn freeze(&self) -> Result<Frozen, StateError> {
        guarded("snapshot", || {
            self.0.freeze().unwrap_or_else(|| {
                let snapshot = self.0.snapshot();
                Box::new(|| snapshot)
            })
        })
    }
}

impl<M: StateMachine> Application for InMemory<M> {
    fn apply(&mut self, batch: Batch<'_>) -> Result<(), StateError> {
        attempted("apply", || batch.run(|cx, command| Ok(self.0.apply(cx, command)?))).map(drop)
    }

    fn migrate(
        &mut self,
        cx: &mut Context,
        versions: RangeInclusive<u64>,
    ) -> Result<(), StateError> {
        attempted("migrate", || Ok(self.0.migrate(cx, versions)?))
    }

    fn query(&self, query: &[u8]) -> Result<Vec<u8>, StateError> {
        guarded("query", || self.0.query(query))
    }

    fn digest(&self) -> Result<Option<u64>, StateError> {
        guarded("digest", || self.0.digest())
    }

    fn records(&self) -> Result<(Option<u64>, Records), StateError> {
        let frozen = self.freeze()?;
        Ok((None, Box::new(std::iter::once_with(|| Ok(frozen())))))
    }

    fn as_any(&self) -> &dyn Any {
        &self.0
    }
}

impl Application for dyn DiskStateMachine {
    fn apply(&mut self, batch: Batch<'_>) -> Result<(), StateError> {
        attempted("apply", || DiskStateMachine::apply(self, batch))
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
        Err(StateError::new("the state machine's `apply` has not run its batch to the end"))
    }
}

/// Sends the machine to do the next part of an entry's work, and reports that the entry is pending.
/// Returns `true` once no work is left. `done` wraps the result for the adapter.
pub(super) fn advance<A: Application + ?Sized, T: Send + 'static>(
    (bookkeeping, keeper): (&mut Bookkeeping, &mut Keeper<A, T>),
    (entry, request): (LogIndex, &Command),
    more: &mut dyn FnMut() -> bool,
    done: fn(Ran) -> T,
) -> Result<bool, StateError> {
    // Begin no entry while the machine is wanted, so that a member which stops can take a snapshot.
    if keeper.is_free() || (keeper.is_home() && bookkeeping.is_within_batch()) {
        let Some(mut run) = bookkeeping.next_run(entry, request)? else { return Ok(true) };
        keeper.admit_visits();
        if keeper.is_free() {
            let slice = keeper.workers.slice;
            // Without a clock for the job, the driver decides where a batch is split.
            if slice.is_none() {
                run.count = 1 + run.rest().skip(1).take_while(|_| more()).count();
            }
            keeper.send(run.errand(), move |machine| run.on(machine, slice).map(done));
        }
    }
    Err(StateError::pending())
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
