//! A node's interface to the operating system: clocks, random numbers, sockets, files and other
//! threads.
//!
//! Nodes and routers access these facilities only through this module. A simulator implements
//! [`System`], and polls a process's tasks within [`enter`]. Outside `enter`, the calls go to the
//! real machine. Timers are tokio's, which a simulator pauses.
//!
//! This module is not part of the stable interface.

mod failpoint;
mod files;
mod names;
mod net;
mod pace;
mod scheduler;

pub(crate) use failpoint::stalest_replica;
pub use failpoint::{Call, Failpoint, Hint, failpoint, loses};
pub use files::{Files, files};
pub use names::{connect, too_slow};
pub(crate) use names::{is_unresolved, resolve};
pub use net::{Listener, SimulatedListener, SimulatedStream, Stream};
pub(crate) use pace::{connection_time, note_step, set_round_trip};
pub use pace::{paced, paced_timeout, while_connecting};
pub(crate) use scheduler::SchedulerStatistics;

use crate::tasks::LocalBoxFuture;
use ring::rand::{SecureRandom as _, SystemRandom};
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_wire::packet::Packet;
use rustix::time::{ClockId, clock_gettime};
use std::any::{Any, TypeId};
use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::thread::LocalKey;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::task::JoinError;

/// A simulated operating system, as one process sees it.
pub trait System {
    /// See [`since_boot`].
    fn since_boot(&self) -> Duration;

    /// See [`unix_time`].
    fn unix_time(&self) -> Duration;

    /// See [`boot_id`].
    fn boot_id(&self) -> Option<String> {
        None
    }

    /// See [`fill_random`].
    fn fill_random(&self, bytes: &mut [u8]);

    /// See [`files()`].
    fn files(&self) -> Rc<dyn Files>;

    /// Opens a port.
    ///
    /// # Errors
    /// When the port is in use, or the address is another machine's.
    fn listen(&self, address: SocketAddr) -> io::Result<Box<dyn SimulatedListener>>;

    /// Resolves a `HOST:PORT` string. Returns no addresses for an unknown name.
    fn resolve(&self, _address: &str) -> Vec<SocketAddr> {
        Vec::new()
    }

    /// Returns how long the next name lookup takes.
    fn lookup_time(&self) -> Duration {
        Duration::ZERO
    }

    /// Connects to a host and a port. The connection breaks when data stays unacknowledged for `user_timeout`.
    fn connect(
        &self,
        address: &str,
        user_timeout: Option<Duration>,
    ) -> LocalBoxFuture<io::Result<Box<dyn SimulatedStream>>>;

    /// Waits for a simulated delay. It is called once before a piece of work takes effect, and once
    /// more before the work is reported as complete.
    fn delay(&self, work: Work) -> LocalBoxFuture<()>;

    /// See [`limit`].
    fn limit(&self, limit: Limit) -> Option<usize>;

    /// Returns this process's variable of the given type. The first call creates it with `make`.
    fn variable(&self, of: TypeId, make: fn() -> Rc<dyn Any>) -> Rc<dyn Any>;

    /// Returns whether the node should refuse its next request to a group, as if too many requests
    /// were open.
    fn is_overloaded(&self) -> bool;

    /// See [`failpoint()`].
    fn failpoint(&self, _call: Call) -> Option<Failpoint> {
        None
    }

    /// See [`loses`].
    fn loses(&self, _hint: Hint) -> bool {
        false
    }

    /// Returns the node that should answer an eventual read of a group, for a process that has no
    /// replica of its own.
    fn stalest_replica(&self, _group: GroupId) -> Option<NodeId> {
        None
    }

    /// Called with each packet before the node sends it. The implementation may inspect the node's
    /// host.
    fn observe(&self, to: NodeId, packet: &Packet);
}

/// The kinds of work that run outside a node's thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Work {
    /// A commit of the log.
    Commit,
    /// A read from the store or the log.
    Read,
    /// Any other write to the disk.
    Write,
    /// Work that needs no disk.
    Compute,
}

/// The sizes that a simulator lowers, so that short runs reach them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Limit {
    /// The size of a log segment, in bytes.
    Segment,
    /// The bytes of commands between two checkpoints.
    Checkpoint,
    /// The bytes of commands that the log keeps for a peer that is down.
    HeldBack,
    /// The store's memory, in bytes.
    Memory,
    /// The size of one part of a snapshot, in bytes.
    SnapshotPart,
    /// The size of one part of a batch, in bytes.
    BatchPart,
    /// The largest number of bytes that the node's thread parses or encodes itself, rather than on
    /// another thread.
    Inline,
    /// The number of entries in one append.
    AppendEntries,
    /// The size of one archive file, in bytes.
    ArchiveFile,
    /// The number of entries in one page of a list that nodes exchange.
    Page,
    /// How long a shard of a stream stays open, in milliseconds.
    ShardLifetime,
}

thread_local! {
    static SIMULATED: RefCell<Option<Rc<dyn System>>> = const { RefCell::new(None) };
}

/// Runs `work` as a process of a simulated system.
pub fn enter<T>(system: Rc<dyn System>, work: impl FnOnce() -> T) -> T {
    struct Leave(Option<Rc<dyn System>>);
    impl Drop for Leave {
        fn drop(&mut self) {
            SIMULATED.replace(self.0.take());
        }
    }
    let _leave = Leave(SIMULATED.replace(Some(system)));
    work()
}

/// Returns the simulated system, or `None` outside a simulation.
#[inline]
#[must_use]
pub fn simulated() -> Option<Rc<dyn System>> {
    SIMULATED.with_borrow(Clone::clone)
}

/// Returns the time since boot, from a clock that is never set and that keeps running while the
/// machine is suspended.
#[must_use]
pub fn since_boot() -> Duration {
    #[cfg(target_os = "linux")]
    let clock = ClockId::Boottime;
    // On macOS, the monotonic clock keeps running during a suspend.
    #[cfg(not(target_os = "linux"))]
    let clock = ClockId::Monotonic;
    let real = || clock_gettime(clock).try_into().unwrap_or_default();
    simulated().map_or_else(real, |it| it.since_boot())
}

/// Returns the id of the boot from which [`since_boot`] counts, if the system provides one.
#[must_use]
pub fn boot_id() -> Option<String> {
    let real = || std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok();
    simulated().map_or_else(real, |it| it.boot_id()).map(|it| it.trim().to_owned())
}

/// Returns the time since the Unix epoch, or zero if the clock is set to an earlier time.
#[must_use]
pub fn unix_time() -> Duration {
    let real = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    simulated().map_or_else(real, |it| it.unix_time())
}

/// Fills a buffer with cryptographically secure random bytes.
///
/// # Errors
/// Fails if the operating system cannot supply random bytes.
pub fn fill_random(bytes: &mut [u8]) -> io::Result<()> {
    if let Some(system) = simulated() {
        system.fill_random(bytes);
        return Ok(());
    }
    SystemRandom::new()
        .fill(bytes)
        .map_err(|_| io::Error::other("the system has no random numbers"))
}

/// Returns the number of cores that the process may use. A simulated process has one.
#[must_use]
pub fn cores() -> usize {
    let cores = simulated().is_none().then(std::thread::available_parallelism);
    cores.and_then(Result::ok).map_or(1, usize::from)
}

/// Returns the value of a size limit, which is `usual` unless a simulator lowers it.
#[inline]
#[must_use]
pub fn limit(limit: Limit, usual: usize) -> usize {
    simulated().and_then(|it| it.limit(limit)).map_or(usual, |lowered| lowered.min(usual))
}

/// Calls `work` with a thread-local variable of the node's thread. Simulated processes share one
/// thread, so in a simulation each process gets its own value instead.
///
/// # Panics
/// When a simulator returns a value of another type.
pub fn with_variable<V: Default + 'static, T>(
    real: &'static LocalKey<V>,
    work: impl FnOnce(&V) -> T,
) -> T {
    let Some(system) = simulated() else { return real.with(work) };
    let value = system.variable(TypeId::of::<V>(), || Rc::new(V::default()));
    work(value.downcast_ref().expect("a variable has the type that names it"))
}

type AnyResult = Box<dyn Any + Send>;

/// Runs blocking work on another thread, and returns its result.
///
/// # Panics
/// When the work panics.
pub async fn blocking<T: Send + 'static>(
    kind: Work,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    // Box the closure and its result, because the compiler generates a copy of tokio's task
    // machinery for each type that is spawned.
    let result = run_boxed(kind, Box::new(move || Box::new(work()))).await;
    *result.downcast().expect("the work returns this type")
}

async fn run_boxed(kind: Work, work: Box<dyn FnOnce() -> AnyResult + Send>) -> AnyResult {
    if let Some(system) = simulated() {
        return delayed(&*system, kind, work).await;
    }
    match tokio::task::spawn_blocking(work).await.map_err(JoinError::try_into_panic) {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down.
        Err(Err(_)) => std::future::pending().await,
    }
}

/// Runs work as a simulated thread would, with a delay before and after it. A crash can therefore
/// occur before the work takes effect, or between that and its completion.
pub(crate) async fn delayed<T>(system: &dyn System, kind: Work, work: impl FnOnce() -> T) -> T {
    system.delay(kind).await;
    let result = work();
    system.delay(kind).await;
    result
}
