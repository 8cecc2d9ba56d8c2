//! The machines in memory as one type, so that a node can hold several kinds of them, and is
//! compiled once instead of for each application.

use super::vetting::Dialect;
use ringleader_replica::embed::{BoxError, Context, Frozen, Halt, StateMachine};
use std::any::{Any, TypeId};
use std::cell::LazyCell;
use std::ops::RangeInclusive;
use std::sync::Arc;

type Boxed = Box<dyn StateMachine>;

/// Any machine in memory. It is created by its first call, and so not on the thread that sends
/// heartbeats.
pub(super) struct Erased(LazyCell<Boxed, Box<dyn FnOnce() -> Boxed + Send>>);

impl Erased {
    pub(super) fn of(machine: impl StateMachine) -> Self {
        Self(LazyCell::new(Box::new(|| Box::new(machine))))
    }

    /// Returns the application's own value, if `machine` is an `Erased`, and otherwise `machine`.
    pub(super) fn unwrapped(machine: &dyn Any) -> &dyn Any {
        machine.downcast_ref().map_or(machine, |it: &Self| &**it.0)
    }
}

impl StateMachine for Erased {
    fn apply(&mut self, cx: &mut Context, command: &[u8]) -> Result<Vec<u8>, Halt> {
        self.0.apply(cx, command)
    }

    fn migrate(&mut self, cx: &mut Context, versions: RangeInclusive<u64>) -> Result<(), Halt> {
        self.0.migrate(cx, versions)
    }

    fn query(&self, query: &[u8]) -> Vec<u8> {
        self.0.query(query)
    }

    fn digest(&self) -> Option<u64> {
        self.0.digest()
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.snapshot()
    }

    fn freeze(&self) -> Option<Frozen> {
        self.0.freeze()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        self.0.restore(snapshot)
    }
}

/// A type of machine that a host's groups may have.
#[derive(Clone)]
pub(super) struct MachineKind {
    /// The name under which the kind is stored.
    pub(super) name: String,
    pub(super) type_id: TypeId,
    pub(super) dialect: Dialect,
    pub(super) make: Arc<dyn Fn() -> Boxed + Send + Sync>,
}

impl MachineKind {
    pub(super) fn machine(&self) -> Erased {
        let make = Arc::clone(&self.make);
        Erased(LazyCell::new(Box::new(move || make())))
    }
}
