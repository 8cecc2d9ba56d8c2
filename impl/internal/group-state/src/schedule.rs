//! Tracks which of a node's groups have background work, and when. Each state adds to the schedule
//! as it applies entries, so idle groups need not be polled.

use ringleader_protocols::host::GroupId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Poll, Waker};

/// For each group, the earliest time at which it may have background work. Clones share their content.
#[derive(Clone, Debug, Default)]
pub struct WorkSchedule(Arc<Mutex<Times>>);

#[derive(Debug, Default)]
struct Times {
    by_group: BTreeMap<GroupId, u64>,
    by_time: BTreeSet<(u64, GroupId)>,
    /// The task that waits in [`WorkSchedule::urgent`].
    waker: Option<Waker>,
}

impl WorkSchedule {
    /// Notes that a group may have work at `unix_ms`, in milliseconds since 1970. If an earlier
    /// time is already noted for the group, that time is kept.
    pub fn note(&self, group: GroupId, unix_ms: u64) {
        let mut times = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if times.by_group.get(&group).is_some_and(|noted| *noted <= unix_ms) {
            return;
        }
        if let Some(later) = times.by_group.insert(group, unix_ms) {
            times.by_time.remove(&(later, group));
        }
        times.by_time.insert((unix_ms, group));
        if let Some(waker) = times.waker.take_if(|_| unix_ms == 0) {
            waker.wake();
        }
    }

    /// Waits until some group has work at time 0, which means immediately. Only one task may wait.
    pub async fn urgent(&self) {
        std::future::poll_fn(|context| {
            let mut times = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            if times.by_time.first().is_some_and(|(due, _)| *due == 0) {
                return Poll::Ready(());
            }
            times.waker = Some(context.waker().clone());
            Poll::Pending
        })
        .await;
    }

    /// Removes and returns the group whose work has been due the longest.
    #[must_use]
    pub fn take_due(&self, now_unix_ms: u64) -> Option<GroupId> {
        let mut times = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (_, group) = *times.by_time.first().filter(|(due, _)| *due <= now_unix_ms)?;
        times.by_time.pop_first();
        times.by_group.remove(&group);
        Some(group)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_due_once_at_its_earliest_time() {
        let schedule = WorkSchedule::default();
        for (group, time) in [(1, 30), (2, 20), (1, 10), (1, 40)] {
            schedule.note(GroupId(group), time);
        }
        let taken = [9, 15, 15, 99, 99].map(|now| schedule.take_due(now).map(|group| group.0));
        assert_eq!(taken, [None, Some(1), None, Some(2), None]);
    }
}
