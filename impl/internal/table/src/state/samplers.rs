//! The load on each table and global index, from which a leader derives its split advice. It is only in memory.

use super::Tables;
use crate::request::partition::{Source, token_of};
use ringleader_item::TableId;
use ringleader_protocols::load::{Sampler, SplitPoint, SplitPolicy};
use ringleader_storage::engine::Engine;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// What a request does with an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    /// A write. This includes a write whose condition fails, and a transaction's condition check.
    Write,
}

/// The capacity that the access buffers keep between calls. It is small because a node has
/// thousands of replicas.
const KEPT_KEY_BYTES_MAX: usize = 1024;

const KEPT_ACCESSES_MAX: usize = 8;

/// The load on each source that has had a request. The mutex lets reads record their load through
/// `&self`.
#[derive(Debug, Default)]
pub(crate) struct Samplers(Mutex<Sources>);

#[derive(Debug, Default)]
struct Sources {
    loads: BTreeMap<Source, Load>,
    /// The accesses of the call in progress, each with the length of its key in `keys`. A call that waits for
    /// the disk is repeated, so they count only once it has finished.
    accesses: Vec<(Source, Access, usize)>,
    keys: Vec<u8>,
}

#[derive(Debug, Default)]
struct Load {
    reads: u64,
    writes: u64,
    /// The key sampler, which is created when the leader first asks for advice about load.
    sampler: Option<Sampler>,
}

impl Samplers {
    fn lock(&self) -> MutexGuard<'_, Sources> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes an access to the key of an item or index entry. A call to [`Samplers::settle`] must
    /// follow.
    pub(crate) fn record(&self, source: &Source, key: &[u8], access: Access) {
        let mut all = self.lock();
        all.accesses.push((source.clone(), access, key.len()));
        all.keys.extend_from_slice(key);
    }

    /// Ends a command or a read. Its accesses are counted only if `is_final`, that is, if it will
    /// not be repeated.
    pub(crate) fn settle(&self, is_final: bool) {
        let Sources { loads, accesses, keys } = &mut *self.lock();
        let mut rest = &keys[..];
        for (source, access, length) in accesses.drain(..).filter(|_| is_final) {
            let (load, key) = (loads.entry(source).or_default(), &rest[..length]);
            rest = &rest[length..];
            match access {
                Access::Read => load.reads += 1,
                Access::Write => load.writes += 1,
            }
            if let Some(sampler) = &mut load.sampler {
                sampler.record(token_of(key), key.get(size_of::<u128>()..).unwrap_or_default());
            }
        }
        keys.clear();
        keys.shrink_to(KEPT_KEY_BYTES_MAX);
        accesses.shrink_to(KEPT_ACCESSES_MAX);
    }

    /// Returns where to split a source, if it is too busy. Sampling starts with the first call.
    pub(crate) fn assess(
        &self,
        source: &Source,
        now_ms: u64,
        policy: &SplitPolicy,
        is_throttled: bool,
    ) -> Option<SplitPoint> {
        let mut all = self.lock();
        let sampler = &mut all.loads.entry(source.clone()).or_default().sampler;
        if policy.requests_per_second < u64::MAX || is_throttled {
            sampler.get_or_insert_with(|| Sampler::new(now_ms));
        }
        sampler.as_mut().and_then(|sampler| sampler.assess(now_ms, policy, is_throttled))
    }

    /// Discards the samples of a table whose range may have changed.
    pub(crate) fn restart(&self, table: TableId) {
        for (_, load) in self.lock().loads.iter_mut().filter(|(source, _)| source.table == table) {
            load.sampler = None;
        }
    }

    /// Forgets a table that is gone.
    pub(crate) fn forget(&self, table: TableId) {
        self.lock().loads.retain(|source, _| source.table != table);
    }
}

impl<E: Engine> Tables<E> {
    /// How many reads and writes of a source this replica has evaluated since it started or installed a
    /// snapshot. Each item counts, and each page of a query or a scan.
    #[must_use]
    pub fn requests(&self, source: &Source) -> (u64, u64) {
        self.samplers.lock().loads.get(source).map_or((0, 0), |load| (load.reads, load.writes))
    }
}
