//! Runs an application's [`StateMachine`] or [`DiskStateMachine`] under faults, and checks it.
//!
//! Each seed runs a cluster with the real host, log, store and sessions of `ringleader_node::embed`, in
//! virtual time. Messages and answers are lost, duplicated and delayed, the network is partitioned, members
//! crash and lose unsynced writes, and members are added and removed. Snapshots are taken every few
//! commands, and timers fire by clocks that differ by up to a second. Sockets, threads, request
//! forwarding, watchers and migrations are not covered.
//!
//! A reference copy of the machine applies each command once, and is never restored. Every member's
//! answers are compared with the reference's answers. After each command and each restore, a sample
//! of queries is also run on both and compared. Snapshots themselves are not compared, so their
//! encoding need not be canonical.
//!
//! | Check | It fails if |
//! |---|---|
//! | `AGREEMENT` | members apply different commands, or get different results: `apply`, `query` or `digest` is not deterministic |
//! | `SNAPSHOT` | a restored member differs from the reference: `snapshot`, `restore` or `sync` loses something |
//! | `ONCE` | a command is applied twice, or after it was refused, or is answered and not applied |
//! | `ORDER` | the commands of one member are applied in another order than they were sent |
//! | `LINEARIZABLE` | a query misses a command whose effect a client had seen before |
//! | `FAILURE` | a method panics or fails, a state on disk has lost what it had synced, or a command or an answer is too long |
//! | `LIVENESS` | the cluster does not catch up once the faults have ended |

mod client;
mod member;
mod on_disk;
mod oracle;
mod subject;
mod world;

pub use crate::random::Random;
use crate::violation::Violation;
use on_disk::WithFiles;
use ringleader_replica::embed::typed::{self, Encoded};
use ringleader_replica::embed::{BoxError, DiskStateMachine, StateMachine};
use std::fmt;
use std::ops::Range;
use std::path::Path;
use subject::InMemory;

/// Counters that show what the runs covered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Coverage {
    /// Commands that were answered.
    pub commands: u64,
    /// Queries that were answered.
    pub queries: u64,
    /// Commands that were sent again although they had been applied.
    pub duplicates: u64,
    /// Attempts that found that their session or their stored answer had been evicted.
    pub expiries: u64,
    /// Crashes of a member.
    pub crashes: u64,
    /// Network partitions.
    pub partitions: u64,
    /// Snapshots that were restored after a crash, or states that were found on disk.
    pub restores: u64,
    /// Snapshots that were received from a leader and restored.
    pub transfers: u64,
    /// Members that were added or removed.
    pub membership_changes: u64,
    /// Crashes in the middle of restoring a state on disk.
    pub interrupted_restores: u64,
    /// Retries of an applied command whose answer was lost, because the state on disk no longer had
    /// that answer.
    pub lost_answers: u64,
    /// Batches that were rejected because they had overtaken an earlier batch.
    pub overtakings: u64,
}

/// A check that has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Failure {
    /// The name of the check, as listed in [the module](self).
    pub check: String,
    /// A description of what went wrong.
    pub detail: String,
    /// The seed. If the machine is deterministic, `seed..seed + 1` repeats the run.
    pub seed: u64,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} (seed {})", self.check, self.detail, self.seed)
    }
}

impl std::error::Error for Failure {}

/// Runs one cluster for each seed. `machine` creates the initial state. `command` and `query`
/// generate what the clients send.
///
/// The checks can see only what the answers reveal. So use few keys, and make the queries cover the
/// whole state.
///
/// # Errors
/// Returns the first check that fails.
pub fn simulate<M: StateMachine, C: Into<Vec<u8>>, Q: Into<Vec<u8>>>(
    seeds: Range<u64>,
    machine: impl Fn() -> M,
    command: impl Fn(&mut Random) -> C,
    query: impl Fn(&mut Random) -> Q,
) -> Result<Coverage, Failure> {
    each_seed(seeds, command, query, |seed, inputs, coverage| {
        world::run(seed, &InMemory(&machine), inputs, coverage)
    })
}

/// Runs like [`simulate`], but for a state on disk. `open` opens the machine in a temporary
/// directory, which is empty at first.
///
/// A crash leaves the files either as they were at that moment, or as they were after the last
/// `sync`. Some crashes happen in the middle of a `restore`. The simulation copies the files to do
/// this, so keep them small.
///
/// # Errors
/// Returns the first check that fails.
pub fn simulate_on_disk<M: DiskStateMachine, C: Into<Vec<u8>>, Q: Into<Vec<u8>>>(
    seeds: Range<u64>,
    open: impl Fn(&Path) -> Result<M, BoxError>,
    command: impl Fn(&mut Random) -> C,
    query: impl Fn(&mut Random) -> Q,
) -> Result<Coverage, Failure> {
    each_seed(seeds, command, query, |seed, inputs, coverage| {
        world::run(seed, &WithFiles::new(&open)?, inputs, coverage)
    })
}

/// Runs like [`simulate`], but for a [`typed::StateMachine`]. For a typed machine on disk, give
/// [`simulate_on_disk`] an [`Encoded`] machine, and [encode](typed::encode) the commands and
/// queries.
///
/// # Errors
/// Returns the first check that fails.
///
/// # Panics
/// Panics if a command or a query cannot be encoded.
pub fn simulate_typed<M: typed::StateMachine>(
    seeds: Range<u64>,
    machine: impl Fn() -> M,
    command: impl Fn(&mut Random) -> M::Command,
    query: impl Fn(&mut Random) -> M::Query,
) -> Result<Coverage, Failure> {
    simulate(
        seeds,
        || Encoded(machine()),
        |random| typed::encode(&command(random)).expect("the command can be encoded"),
        |random| typed::encode(&query(random)).expect("the query can be encoded"),
    )
}

/// Draws the commands and queries of each seed, and passes them to `run`.
fn each_seed<C: Into<Vec<u8>>, Q: Into<Vec<u8>>>(
    seeds: Range<u64>,
    command: impl Fn(&mut Random) -> C,
    query: impl Fn(&mut Random) -> Q,
    run: impl Fn(u64, (Vec<Vec<u8>>, Vec<Vec<u8>>), &mut Coverage) -> Result<(), Violation>,
) -> Result<Coverage, Failure> {
    const COMMANDS: usize = 120;
    const QUERIES: usize = 16;
    let mut coverage = Coverage::default();
    for seed in seeds {
        let mut random = Random::fork(seed, 0);
        let commands = (0..COMMANDS).map(|_| command(&mut random).into()).collect();
        let queries = (0..QUERIES).map(|_| query(&mut random).into()).collect();
        run(seed, (commands, queries), &mut coverage)
            .map_err(|Violation { check, detail }| Failure { check, detail, seed })?;
    }
    Ok(coverage)
}
