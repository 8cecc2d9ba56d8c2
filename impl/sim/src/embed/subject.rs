//! The interface between the simulation and the machine under test, and its implementation for
//! machines in memory.

use super::application::{Input, Machine, Reader, Release};
use super::oracle::{Answering, OLD, Observed, SharedOracle, UPGRADED, decode, encode};
use crate::random::Random;
use crate::violation::Violation;
use ringleader_replica::embed::{
    BoxError, Bridge, Context, Embedded, EmbeddedState, Halt, Limits, StateMachine, Workers,
};
use ringleader_replica::host::States;
use ringleader_storage::disk::Disk;
use ringleader_storage::store::Store;
use std::ops::RangeInclusive;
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
    /// Whether the process runs the old release.
    pub(super) is_old: bool,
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

/// A subject that keeps its state in memory. It has a new release, and perhaps an old one.
pub(super) struct InMemory<'a>(pub(super) &'a Release<'a>, pub(super) Option<&'a Release<'a>>);

/// A machine, and its reader if it is of the old release.
pub(super) struct MemoryMachine(Box<dyn Machine>, Option<Reader>);

impl MemoryMachine {
    fn new(release: &Release<'_>) -> Self {
        Self((release.create)(), release.reader)
    }
}

impl Answering for MemoryMachine {
    fn apply(&mut self, cx: &mut Context, input: &Input) -> Vec<u8> {
        // The oracle keeps each command as the new release encodes it.
        let restated = match (input, self.1) {
            (Input::Command(command), Some(it)) => (it.restate)(command).ok().map(Input::Command),
            _ => None,
        };
        let answer = restated.as_ref().unwrap_or(input).run(&mut *self.0, cx);
        answer.unwrap_or_else(|it| panic!("it has halted: {it}"))
    }

    fn query(&self, query: &[u8]) -> Option<Vec<u8>> {
        self.1.is_none_or(|it| (it.knows_query)(query)).then(|| self.0.query(query))
    }

    fn digest(&self) -> Option<u64> {
        self.0.digest()
    }
}

impl Subject for InMemory<'_> {
    type Machine = MemoryMachine;
    type State = Embedded<Observed<MemoryMachine>>;

    fn references(&self) -> Result<[Self::Machine; 2], Violation> {
        Ok([self.0; 2].map(MemoryMachine::new))
    }

    fn states(
        &self,
        it: Surroundings,
        oracle: &SharedOracle<Self::Machine>,
    ) -> Result<States<Self::State>, Violation> {
        let release = self.1.filter(|_| it.is_old).unwrap_or(self.0);
        let mut machine = Observed::new(MemoryMachine::new(release), oracle, &it.position);
        if it.is_old {
            machine.blame = OLD;
        }
        // No client has this caller's id.
        let bridge = Rc::new(Bridge::new(release.version, Arc::default(), 1 << 63, || ()));
        Ok(Embedded::states(machine, it.store, (it.limits, bridge), it.workers))
    }
}

/// The words with which a member of the old release stops, as it may: at a snapshot of the new
/// release that it cannot read, or, in the library's own message, once the cluster has migrated.
pub(super) const OUTDATED: &str = "; upgrade it";

impl StateMachine for Observed<MemoryMachine> {
    fn apply(&mut self, cx: &mut Context, command: &[u8]) -> Result<Vec<u8>, Halt> {
        self.observe_apply(cx, command)
    }

    fn migrate(&mut self, cx: &mut Context, versions: RangeInclusive<u64>) -> Result<(), Halt> {
        self.observe_migration(cx, &Input::Migration(versions))
    }

    fn query(&self, _: &[u8]) -> Vec<u8> {
        self.observe_query()
    }

    fn snapshot(&self) -> Vec<u8> {
        let is_old = self.machine.1.is_some();
        [encode(self.position(), 0), vec![is_old.into()], self.machine.0.snapshot()].concat()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        let (&by_old, state) =
            snapshot[size_of::<usize>()..].split_first().ok_or("it is cut off")?;
        let (is_old, by_old) = (self.machine.1.is_some(), by_old == 1);
        self.machine
            .0
            .restore(state)
            .map_err(|it| if is_old && !by_old { OUTDATED.into() } else { it })?;
        if by_old && !is_old {
            self.blame = UPGRADED;
        }
        self.observe_restore(decode(snapshot));
        self.oracle.lock().restores += 1;
        Ok(())
    }
}
