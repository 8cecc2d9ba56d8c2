//! Starts a host. Opens every replica's state, and rebuilds all their Raft logs in one pass over
//! the shared log.

use super::flow::FlowControl;
use super::hosted::HostedReplica;
use super::lifecycle::{self, Lifecycle};
use super::log_space::LogSpace;
use super::sleep::Sleeping;
use super::{Host, Now};
use crate::recovery::{Fold, OnDisk, RecoverError};
use crate::replica::{Replica, Tuning};
use crate::state::{ReplicatedState, StateError};
use ringleader_core::group::Config;
use ringleader_core::ids::{LogIndex, Tick};
use ringleader_protocols::host::{GroupId, NodeId, Origin, Record, Registry};
use ringleader_storage::store::{Store, View};
use ringleader_storage::wal::{self, Lsn, Recovered};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

/// The log streams that are reserved for the driver and belong to no replica. The driver itself
/// must keep their records from being trimmed.
pub const JOURNALS: Range<u64> = 64..128;

/// The stream of the probe records that a driver writes to measure an idle disk. These records are
/// never read.
pub const PROBES: u64 = 1 << 62;

/// A function that opens the state machine of a group's replica on its view of the store. For a
/// replica that is created at run time, the function may return [`StateError::pending`], and is
/// then called again.
pub type Opener<S> = Box<dyn Fn(GroupId, View) -> Result<S, StateError>>;

/// Where the state machines of a host come from.
#[non_exhaustive]
pub enum States<S> {
    /// One state machine for each home group, each with its own storage. The set of groups is
    /// fixed.
    Fixed(Vec<S>),
    /// All state machines live in one store, which also holds the registry. Groups can be created
    /// and removed at run time.
    Stored {
        /// The node's store.
        store: Store,
        /// How many home groups the cluster has.
        home_groups: u32,
        /// The function that opens a state machine.
        open: Opener<S>,
    },
}

/// The settings of a host.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct HostConfig {
    /// This node.
    pub node: NodeId,
    /// The members of the home groups, and the limits and timing of every group. The `id` field is
    /// not used.
    pub group: Config,
    /// The replicas' tuning parameters, such as the checkpoint interval.
    pub tuning: Tuning,
    /// A random number that differs for each process. It seeds the jitter of timers, and lets peers
    /// detect that this node has restarted.
    pub seed: u64,
}

impl HostConfig {
    /// Creates the settings from their fields.
    #[must_use]
    pub const fn new(node: NodeId, group: Config, tuning: Tuning, seed: u64) -> Self {
        Self { node, group, tuning, seed }
    }
}

/// A replica whose log is being rebuilt from its records.
struct Recovering<S> {
    group: GroupId,
    record: Record,
    state: S,
    fold: Fold,
}

impl<S: ReplicatedState> Host<S> {
    /// Starts a host from the contents of its disk, blocking on disk reads. Also returns the
    /// records of the [`JOURNALS`].
    ///
    /// # Errors
    /// When the log or the store cannot be read, or they do not belong together.
    pub fn recover(
        config: HostConfig,
        states: States<S>,
        log: &Recovered,
        now: Now,
    ) -> Result<(Self, Vec<wal::Record>), RecoverError> {
        match states {
            States::Fixed(states) => {
                let groups = u32::try_from(states.len()).unwrap_or(u32::MAX);
                let registry = Registry::recover(config.node, 0, groups, []);
                let mut host = Self::new(config, None, Lifecycle::new(registry, None), log);
                let journals = host.replay((0..).map(GroupId).zip(0..).zip(states), log, now)?;
                Ok((host, journals))
            }
            States::Stored { store, home_groups, open } => store.clone().blocking(|| {
                let (registry, views) = lifecycle::load(&store, config.node, home_groups)?;
                let opened = |(group, view)| Ok(((group, view), open(group, store.view(view))?));
                let states =
                    views.into_iter().map(opened).collect::<Result<Vec<_>, StateError>>()?;
                let lifecycle = Lifecycle::new(registry, Some(open));
                let mut host = Self::new(config, Some(store.clone()), lifecycle, log);
                let journals = host.replay(states, log, now)?;
                Ok((host, journals))
            }),
        }
    }

    fn new(
        config: HostConfig,
        store: Option<Store>,
        lifecycle: Lifecycle<S>,
        log: &Recovered,
    ) -> Self {
        Self {
            log_space: LogSpace::new(log, config.tuning),
            sleeping: Sleeping::new(&config),
            config,
            peers: BTreeSet::new(),
            round_trips: BTreeMap::new(),
            store,
            replicas: BTreeMap::new(),
            streams: BTreeMap::new(),
            lifecycle,
            timers: BTreeSet::new(),
            ready: VecDeque::new(),
            touched: Vec::new(),
            pending: BTreeSet::new(),
            unflushed: BTreeSet::new(),
            flow: FlowControl::default(),
            actions: Vec::new(),
            scratch: Vec::new(),
            recorder: None,
            write_filter: None,
            is_isolated: false,
        }
    }

    /// Starts the replicas with these streams and states, and returns the records of the journals.
    fn replay(
        &mut self,
        states: impl IntoIterator<Item = ((GroupId, u64), S)>,
        log: &Recovered,
        now: Now,
    ) -> Result<Vec<wal::Record>, RecoverError> {
        let mut streams = BTreeMap::new();
        for ((group, stream), state) in states {
            let Some(record) = self.lifecycle.registry.record(group).cloned() else { continue };
            let config = record.config(&self.config.group);
            let applied = (!config.log_replicas.contains(config.id)).then(|| state.applied());
            // Only an untrimmed stream of a configured replica holds its whole history. Any other
            // stream must be recovered from a base record or from a copy of its log.
            let is_whole = !log.trimmed && record.origin == Origin::Configured;
            let fold = Fold::new(is_whole, applied);
            streams.insert(stream, Recovering { group, record, state, fold });
        }
        let (mut journals, mut last_stream) = (Vec::new(), 0);
        for found in log.records() {
            let found = found?;
            if found.stream == PROBES {
                continue;
            }
            last_stream = last_stream.max(found.stream);
            if let Some(recovering) = streams.get_mut(&found.stream) {
                recovering.fold.add(&found)?;
            } else if JOURNALS.contains(&found.stream) {
                journals.push(found);
            }
        }
        if let Some(store) = &self.store {
            // A rebuilt store must not reuse the stream ids of the store that it replaces.
            store.reserve_views(last_stream + 1);
        }
        for (stream, Recovering { group, record, state, fold }) in streams {
            let is_new = record.origin != Origin::Configured && state.applied() <= LogIndex(1);
            if is_new && fold.is_empty() {
                self.start_new(now, (group, stream), record, state)?;
            } else {
                let needed = fold.first().unwrap_or(log.start);
                let disk = (fold.finish()?, needed);
                self.start(now.clock, (group, stream), record, state, disk)?;
            }
        }
        Ok(journals)
    }

    /// Starts a replica that has never run. The first records that it writes are a copy of its
    /// initial log.
    pub(super) fn start_new(
        &mut self,
        now: Now,
        ids: (GroupId, u64),
        record: Record,
        state: S,
    ) -> Result<(), StateError> {
        let disk = (OnDisk::of(record.first_log()), self.log_space.end());
        // Start at `Tick(0)` rather than now. The replica has never confirmed a lease, so it does
        // not have to wait for one to expire.
        self.start(Tick(0), ids, record, state, disk)?;
        if let Some(hosted) = self.replicas.get_mut(&ids.0) {
            hosted.relocation = Some(hosted.replica.released());
            hosted.first_campaigns = self.lifecycle.first_campaigns(ids.0);
        }
        self.collect_from(now, ids.0)
    }

    fn start(
        &mut self,
        since: Tick,
        (group, stream): (GroupId, u64),
        record: Record,
        state: S,
        (disk, needed): (OnDisk, Lsn),
    ) -> Result<(), StateError> {
        let config = record.config(&self.config.group);
        assert!(
            !matches!(record.origin, Origin::Empty(_)) || !config.voters.contains(config.id),
            "REGISTRY-3: the empty replica of group {group} could campaign"
        );
        let replica = Replica::start(&config, self.config.tuning, state, disk, since)?;
        let hosted = HostedReplica::new(replica, record, stream, self.config.seed);
        if let Some(recorder) = &mut self.recorder {
            recorder.start(group, &hosted);
        }
        let before = self.replicas.insert(group, Box::new(hosted));
        assert!(before.is_none(), "REGISTRY-1: the replica of group {group} starts twice");
        let owner = self.streams.insert(stream, group);
        assert_eq!(owner, None, "HOST-1: group {group} takes over stream {stream}");
        self.log_space.hold(stream, needed);
        self.sleeping.neighbors = None;
        self.touch(group);
        Ok(())
    }
}
