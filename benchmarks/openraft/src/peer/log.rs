//! A log for openraft. Entries are read from memory, and a thread commits them in groups to Ringleader's own
//! write-ahead log, so both libraries pay the same for durability. The benchmark never restarts, so nothing is read back.

use super::Types;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::{LogState, RaftLogReader};
use ringleader_node::embed::BoxError;
use ringleader_storage::disk::{DirectoryDisk, Disk};
use ringleader_storage::wal::{Options, Wal};
use serde::Serialize;
use std::collections::VecDeque;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, mpsc};

type Record = (Vec<u8>, Box<dyn FnOnce() + Send>);

#[derive(Default)]
struct Held {
    vote: Option<VoteOf<Types>>,
    purged: Option<LogIdOf<Types>>,
    entries: VecDeque<EntryOf<Types>>,
}

impl Held {
    /// Returns the number of held entries that precede `index`.
    fn before(&self, index: u64) -> usize {
        let first = self.entries.front().map_or(0, |it| it.log_id.index);
        usize::try_from(index.saturating_sub(first)).unwrap_or(usize::MAX).min(self.entries.len())
    }
}

#[derive(Clone)]
pub(super) struct Log {
    held: Arc<Mutex<Held>>,
    records: mpsc::Sender<Record>,
}

impl Log {
    pub(super) fn create(directory: &Path) -> Result<Self, BoxError> {
        let disk: Arc<dyn Disk> = Arc::new(DirectoryDisk::open(directory)?);
        let (mut wal, (records, queued)) =
            (Wal::create(&disk, Options::new(1))?, mpsc::channel::<Record>());
        wal.prepare_ahead();
        std::thread::spawn(move || {
            while let Ok(first) = queued.recv() {
                let group: Vec<_> = std::iter::once(first).chain(queued.try_iter()).collect();
                for (bytes, _) in &group {
                    wal.append(0, bytes);
                }
                // Exit quietly on an error, which happens when the directory is deleted at the end
                // of a run.
                if wal.commit().is_err() {
                    return;
                }
                for (_, done) in group {
                    done();
                }
            }
        });
        Ok(Self { held: Arc::default(), records })
    }

    fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().expect("no holder panics")
    }

    fn write(
        &self,
        record: &impl Serialize,
        done: impl FnOnce() + Send + 'static,
    ) -> io::Result<()> {
        let bytes = bincode::serde::encode_to_vec(record, bincode::config::standard())
            .map_err(io::Error::other)?;
        self.records
            .send((bytes, Box::new(done)))
            .map_err(|_| io::Error::other("the log has failed"))
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64>>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<EntryOf<Types>>> {
        let held = self.held();
        let start = match range.start_bound() {
            Bound::Included(&index) => index,
            Bound::Excluded(&index) => index + 1,
            Bound::Unbounded => 0,
        };
        let rest = held.entries.range(held.before(start)..);
        Ok(rest.take_while(|it| range.contains(&it.log_id.index)).cloned().collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(self.held().vote)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let held = self.held();
        Ok(LogState {
            last_purged_log_id: held.purged,
            last_log_id: held.entries.back().map(|it| it.log_id).or(held.purged),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        let (done, synced) = tokio::sync::oneshot::channel();
        self.held().vote = Some(*vote);
        self.write(vote, || _ = done.send(()))?;
        synced.await.map_err(io::Error::other)
    }

    async fn append<I: IntoIterator<Item = EntryOf<Types>>>(
        &mut self,
        entries: I,
        flushed: IOFlushed<Types>,
    ) -> io::Result<()> {
        let entries: Vec<_> = entries.into_iter().collect();
        self.write(&entries, || flushed.io_completed(Ok(())))?;
        self.held().entries.extend(entries);
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        let mut held = self.held();
        let kept = last.map_or(0, |it| held.before(it.index + 1));
        held.entries.truncate(kept);
        self.write(&last, || ())
    }

    async fn purge(&mut self, last: LogIdOf<Types>) -> io::Result<()> {
        let mut held = self.held();
        let purged = held.before(last.index + 1);
        held.entries.drain(..purged);
        held.purged = Some(last);
        Ok(())
    }
}
