//! An engine in memory that can fork.

use ringleader_storage::engine::{
    Change, Engine, MemoryEngine, MemoryError, MemorySnapshot, StageError,
};
use ringleader_table::Records;
use std::ops::Bound;

type Range<'r> = (Bound<&'r [u8]>, Bound<&'r [u8]>);
type Visit<'v> = &'v mut dyn FnMut(&[u8], &[u8]) -> bool;

#[derive(Clone, Debug, Default)]
pub(crate) struct Forking(MemoryEngine);

impl Forking {
    pub(crate) fn contents(&self) -> Records {
        let mut all = Vec::new();
        let mut keep = |key: &[u8], value: &[u8]| {
            all.push((key.to_vec(), value.to_vec()));
            true
        };
        self.scan((Bound::Unbounded, Bound::Unbounded), &mut keep).unwrap();
        all
    }
}

impl Engine for Forking {
    type Error = MemoryError;
    type Snapshot = MemorySnapshot;

    fn fork(
        &mut self,
        index: u64,
        changes: &[Change],
        moved: &[(Vec<u8>, Vec<u8>)],
        initial: &[Change],
    ) -> Result<Option<Self>, MemoryError> {
        let mut given = self.contents();
        given.retain(|(key, _)| moved.iter().any(|(start, end)| start <= key && key < end));
        let deletions = given.iter().map(|(key, _)| Change::Delete { key: key.clone() });
        self.apply(index, &deletions.chain(changes.iter().cloned()).collect::<Vec<_>>())?;
        let puts = given.into_iter().map(|(key, value)| Change::Put { key, value });
        let mut child = Self::default();
        child.apply(1, &puts.chain(initial.iter().cloned()).collect::<Vec<_>>())?;
        Ok(Some(child))
    }

    fn look<T>(&self, key: &[u8], see: impl FnOnce(Option<&[u8]>) -> T) -> Result<T, MemoryError> {
        self.0.look(key, see)
    }

    fn scan(&self, range: Range<'_>, visit: Visit<'_>) -> Result<(), MemoryError> {
        self.0.scan(range, visit)
    }

    fn scan_back(&self, range: Range<'_>, visit: Visit<'_>) -> Result<(), MemoryError> {
        self.0.scan_back(range, visit)
    }

    fn apply(&mut self, index: u64, changes: &[Change]) -> Result<(), MemoryError> {
        self.0.apply(index, changes)
    }

    fn applied(&self) -> u64 {
        self.0.applied()
    }

    fn begin_checkpoint(&mut self) -> Result<(), MemoryError> {
        self.0.begin_checkpoint()
    }

    fn checkpointed(&mut self) -> Result<u64, MemoryError> {
        self.0.checkpointed()
    }

    fn checkpoint(&mut self) -> Result<u64, MemoryError> {
        self.0.checkpoint()
    }

    fn snapshot(&self) -> Result<MemorySnapshot, MemoryError> {
        self.0.snapshot()
    }

    fn stage(&mut self, part: u32, bytes: &[u8]) -> Result<(), StageError<MemoryError>> {
        self.0.stage(part, bytes)
    }

    fn finish_staging(&mut self, index: u64) -> Result<(), MemoryError> {
        self.0.finish_staging(index)
    }

    fn install(&mut self, index: u64) -> Result<(), MemoryError> {
        self.0.install(index)
    }
}
