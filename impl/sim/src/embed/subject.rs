//! The interface between the simulation and the machine under test, and its implementation for
//! machines in memory.

use super::oracle::{Answering, Observed, SharedOracle, decode, encode};
use crate::random::Random;
use crate::violation::Violation;
use ringleader_replica::embed::{
    BoxError, Context, Embedded, EmbeddedState, Halt, Limits, StateMachine, Workers,
};
use ringleader_replica::host::States;
use ringleader_storage::disk::Disk;
use ringleader_storage::store::Store;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

/// The resources that a member's process provides to its state.
pub(super) struct Surroundings {
    pub(super) member: u8,
    pub(super) store: Store,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) limits: Limits,
    pub(super) workers: Workers,
    /// The counter in which the state reports its position.
    pub(super) position: Arc<AtomicUsize>,
    pub(super) seed: u64,
}

/// The application's machine under test in one run, either in memory or on disk.
pub(super) trait Subject {
    type Machine: Answering;
    type State: EmbeddedState;

    /// Creates two machines in the initial state: the reference and its twin.
    fn references(&self) -> Result<[Self::Machine; 2], Violation>;

    /// Creates the state for a member's process that is starting.
    fn states(
        &self,
        surroundings: Surroundings,
        oracle: &SharedOracle<Self::Machine>,
    ) -> Result<States<Self::State>, Violation>;

    /// Calls `kill`, which drops a member's process, and leaves the machine's files as a crash would.
    fn crash(
        &self,
        _member: u8,
        _random: &mut Random,
        kill: impl FnOnce(),
    ) -> Result<(), Violation> {
        kill();
        Ok(())
    }
}

/// A subject that creates a [`StateMachine`] in memory with the given function.
pub(super) struct InMemory<'a, M>(pub(super) &'a dyn Fn() -> M);

pub(super) struct MemoryMachine<M>(M);

impl<M: StateMachine> Answering for MemoryMachine<M> {
    fn apply(&mut self, cx: &mut Context, command: &[u8]) -> Vec<u8> {
        self.0.apply(cx, command).unwrap_or_else(|it| panic!("it has halted: {it}"))
    }

    fn query(&self, query: &[u8]) -> Vec<u8> {
        self.0.query(query)
    }

    fn digest(&self) -> Option<u64> {
        self.0.digest()
    }
}

impl<M: StateMachine> Subject for InMemory<'_, M> {
    type Machine = MemoryMachine<M>;
    type State = Embedded<Observed<MemoryMachine<M>>>;

    fn references(&self) -> Result<[Self::Machine; 2], Violation> {
        Ok([(self.0)(), (self.0)()].map(MemoryMachine))
    }

    fn states(
        &self,
        it: Surroundings,
        oracle: &SharedOracle<Self::Machine>,
    ) -> Result<States<Self::State>, Violation> {
        let machine = Observed::new(MemoryMachine((self.0)()), oracle, &it.position);
        Ok(Embedded::states(machine, it.store, (it.limits, Rc::default()), it.workers))
    }
}

impl<M: StateMachine> StateMachine for Observed<MemoryMachine<M>> {
    fn apply(&mut self, cx: &mut Context, command: &[u8]) -> Result<Vec<u8>, Halt> {
        self.observe_apply(cx, command)
    }

    fn query(&self, _: &[u8]) -> Vec<u8> {
        self.observe_query()
    }

    fn snapshot(&self) -> Vec<u8> {
        [encode(self.position(), 0), self.machine.0.snapshot()].concat()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        self.machine.0.restore(&snapshot[size_of::<usize>()..])?;
        self.observe_restore(decode(snapshot));
        self.oracle.lock().restores += 1;
        Ok(())
    }
}
