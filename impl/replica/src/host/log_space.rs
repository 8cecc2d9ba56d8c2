//! Bounds the size of the shared log. The log is trimmed up to the first record that any replica
//! needs. If a replica needs a very old record, its log is *relocated*: copied to the end of the
//! shared log, so that the old records can be trimmed.

use super::action::{HostAction, Task, Work};
use super::{Host, Now};
use crate::limits::{LOG_PER_RELOCATION, RELOCATION_BYTES_CHEAP, RELOCATION_BYTES_TINY};
use crate::relocation::Released;
use crate::replica::{Replica, Tuning};
use crate::state::{ReplicatedState, StateError};
use ringleader_storage::wal::{Lsn, Recovered};
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

/// Tracks which records of the shared log are still needed.
#[derive(Debug)]
pub(super) struct LogSpace {
    /// The first record that each stream needs.
    needed: BTreeMap<u64, Lsn>,
    /// The contents of `needed`, ordered by position.
    oldest: BTreeSet<(Lsn, u64)>,
    /// The position of the last durable record.
    end: Lsn,
    /// The position in the last [`HostAction::TrimLog`].
    trimmed: Lsn,
    /// How far the log may grow beyond the first record that a stream needs.
    lag_max: u64,
    /// Where the log ended at the last search for lagging streams.
    searched: Lsn,
    is_gathering: bool,
}

impl LogSpace {
    pub(super) fn new(log: &Recovered, tuning: Tuning) -> Self {
        let interval = tuning.checkpoint_bytes.max(tuning.base_interval_bytes) as u64;
        Self {
            needed: BTreeMap::new(),
            oldest: BTreeSet::new(),
            end: log.end,
            trimmed: log.start,
            lag_max: LOG_PER_RELOCATION * interval,
            searched: log.start,
            is_gathering: false,
        }
    }

    pub(super) fn end(&self) -> Lsn {
        self.end
    }

    pub(super) fn log_reaches(&mut self, position: Lsn) {
        self.end = self.end.max(position);
    }

    /// Records that a stream needs its records from `position` on.
    pub(super) fn hold(&mut self, stream: u64, position: Lsn) {
        assert!(position >= self.trimmed, "HOST-2: stream {stream} needs a trimmed record");
        self.forget(stream);
        self.needed.insert(stream, position);
        self.oldest.insert((position, stream));
    }

    /// Records that a stream does not need its records before `below` anymore.
    pub(super) fn release(&mut self, stream: u64, below: Lsn) {
        if self.needed.get(&stream).is_some_and(|&needed| needed < below) {
            self.hold(stream, below);
        }
    }

    /// Records that a stream does not need any of its records anymore.
    pub(super) fn forget(&mut self, stream: u64) {
        if let Some(position) = self.needed.remove(&stream) {
            self.oldest.remove(&(position, stream));
        }
    }

    /// Returns the position up to which the log may be trimmed, if it has advanced since the last
    /// call.
    pub(super) fn take_trim(&mut self) -> Option<Lsn> {
        let below = self.oldest.first().map_or(self.end, |&(position, _)| position);
        (below > self.trimmed).then(|| {
            self.trimmed = below;
            below
        })
    }

    /// Returns how far the shared log may grow beyond the first record of a stream whose own log is
    /// tiny.
    fn tiny_lag_max(&self) -> u64 {
        let interval = self.lag_max / LOG_PER_RELOCATION;
        (2 * interval + self.needed.len() as u64 * RELOCATION_BYTES_TINY).min(self.lag_max)
    }

    /// Returns the streams that hold up trimming, each with its distance from the end of the log.
    /// Returns no streams unless the log has grown enough since the last search.
    fn take_lagging(&mut self) -> Vec<(u64, u64)> {
        let lag_max = self.tiny_lag_max();
        if self.is_gathering || self.end.0 - self.searched.0 < lag_max / 4 {
            return Vec::new();
        }
        self.searched = self.end;
        let lags =
            self.oldest.iter().map(|&(at, stream)| (stream, self.end.0.saturating_sub(at.0)));
        lags.take_while(|&(_, lag)| lag > lag_max).collect()
    }
}

impl<S: ReplicatedState> Host<S> {
    /// Records that the driver's own streams have made the log grow to `position`.
    pub fn log_reaches(&mut self, position: Lsn) {
        self.log_space.log_reaches(position);
    }

    pub(super) fn relocate_lagging(&mut self, now: Now) -> Result<(), StateError> {
        let (mut complete, mut on_disk) = (BTreeMap::new(), BTreeMap::new());
        let lagging = self.log_space.take_lagging();
        let all_bytes = LazyCell::new(|| {
            let replicas = self.streams.values().filter_map(|&it| self.replica(it));
            replicas.map(Replica::log_bytes).sum::<u64>()
        });
        for (stream, lag) in lagging {
            let Some(replica) = self.streams.get(&stream).and_then(|&it| self.replica(it)) else {
                continue;
            };
            let (bytes, lag_max) = (replica.log_bytes(), self.log_space.lag_max);
            let will_be_trimmed = bytes > RELOCATION_BYTES_CHEAP && replica.leader().is_some();
            let is_early = lag <= lag_max && bytes > RELOCATION_BYTES_TINY;
            // A relocation must free more space than it writes. Each copy makes the other streams
            // lag further, so compare the lag with the size of all logs together. Tiny logs are
            // exempt, because their lag limit already grows with the number of streams.
            let copied = if bytes > RELOCATION_BYTES_TINY { *all_bytes } else { bytes };
            if is_early || lag < 2 * copied || (will_be_trimmed && lag < 4 * lag_max) {
                continue;
            }
            let released = replica.released();
            let list = if released.is_complete() { &mut complete } else { &mut on_disk };
            list.insert(stream, released);
        }
        if !on_disk.is_empty() {
            self.log_space.is_gathering = true;
            self.actions.push(HostAction::Run(Task(Work::Gather(on_disk))));
        }
        self.relocate(now, complete)
    }

    pub(super) fn on_gathered(
        &mut self,
        now: Now,
        streams: BTreeMap<u64, Released>,
    ) -> Result<(), StateError> {
        self.log_space.is_gathering = false;
        self.relocate(now, streams)
    }

    fn relocate(&mut self, now: Now, streams: BTreeMap<u64, Released>) -> Result<(), StateError> {
        for (stream, released) in streams {
            if let Some(&group) = self.streams.get(&stream)
                && let Some(hosted) = self.replicas.get_mut(&group)
                && released.is_complete()
            {
                hosted.relocation = Some(released);
                self.collect_from(now, group)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_stream_is_found_and_its_relocation_lets_the_log_be_trimmed() {
        let lag_max = 1 << 20;
        let mut space = LogSpace {
            needed: BTreeMap::new(),
            oldest: BTreeSet::new(),
            end: Lsn(0),
            trimmed: Lsn(0),
            lag_max,
            searched: Lsn(0),
            is_gathering: false,
        };
        let (idle, busy, end) = (1, 2, Lsn(2 * lag_max));
        space.hold(idle, Lsn(0));
        space.hold(busy, Lsn(0));
        space.log_reaches(end);
        space.release(busy, end);
        assert_eq!(space.take_trim(), None);
        assert_eq!(space.take_lagging(), [(idle, end.0)]);

        space.release(idle, end);
        assert_eq!(space.take_trim(), Some(end));
    }
}
