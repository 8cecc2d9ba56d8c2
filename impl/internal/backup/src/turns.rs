//! Limits how many jobs copy at the same time, which bounds their memory.
//!
//! Each kind of job has its own slots, so that imports, for example, never delay a backup. Within a
//! kind, jobs take turns: a long job periodically yields its slot to the waiting jobs, and later
//! resumes from its stored progress.

use super::records::Kind;
use std::cell::Cell;
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

/// The number of slots for backups, exports, restores and imports, in that order.
const PLACES: [usize; 4] = [2, 1, 2, 2];

/// The shortest turn.
const TURN_MIN: Duration = Duration::from_secs(5);

/// A turn lasts this many times as long as the job took to resume, so that resuming is only a small
/// part of its work.
const TURN_PER_RESUMING: u32 = 10;

struct Lane {
    places: Semaphore,
    /// The number of jobs that are running or waiting.
    jobs: Cell<usize>,
    size: usize,
}

pub(super) struct Turns([Lane; 4]);

/// A job's turn. It exists from the moment the job starts waiting for a slot.
pub(super) struct Turn<'a> {
    lane: &'a Lane,
    place: Option<SemaphorePermit<'a>>,
    begun: Instant,
    /// The time at which the turn ends. It is set when the job first makes progress.
    ends: Option<Instant>,
    /// When the job last stored its progress.
    pub(super) stored: Instant,
}

impl Turns {
    pub(super) fn new() -> Self {
        Self(PLACES.map(|size| Lane { places: Semaphore::new(size), jobs: Cell::new(0), size }))
    }

    /// Waits for a turn. Jobs of one kind get their turns in the order of their arrival.
    pub(super) async fn take(&self, kind: &Kind) -> Turn<'_> {
        let [backups, exports, restores, imports] = &self.0;
        let lane = match kind {
            Kind::Backup { .. } => backups,
            Kind::Export { .. } => exports,
            Kind::Restore => restores,
            Kind::Import { .. } => imports,
        };
        lane.jobs.update(|it| it + 1);
        let mut turn =
            Turn { lane, place: None, begun: Instant::now(), ends: None, stored: Instant::now() };
        turn.place = lane.places.acquire().await.ok();
        (turn.begun, turn.stored) = (Instant::now(), Instant::now());
        turn
    }
}

impl Turn<'_> {
    /// Notes that the job has made progress, and returns whether it must yield to a waiting job.
    pub(super) fn is_over(&mut self) -> bool {
        let length = (self.begun.elapsed() * TURN_PER_RESUMING).max(TURN_MIN);
        Instant::now() >= *self.ends.get_or_insert(self.begun + length)
            && self.lane.jobs.get() > self.lane.size
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.lane.jobs.update(|it| it - 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use tokio::time::advance;

    #[tokio::test(start_paused = true)]
    async fn a_long_job_gives_way_only_to_a_waiting_one_of_its_kind() {
        let (turns, backup) =
            (Turns::new(), Kind::Backup { name: String::new(), is_system: false });
        let [mut first, _second] =
            [turns.take(&Kind::Restore).await, turns.take(&Kind::Restore).await];
        assert!(!first.is_over());
        advance(TURN_MIN).await;
        assert!(turns.take(&backup).now_or_never().is_some() && !first.is_over());
        let mut third = Box::pin(turns.take(&Kind::Restore));
        assert!((&mut third).now_or_never().is_none() && first.is_over());
        drop(first);
        let mut third = third.await;
        // A job that is slow to resume gets a longer turn.
        advance(TURN_MIN).await;
        let mut fourth = Box::pin(turns.take(&Kind::Restore));
        assert!((&mut fourth).now_or_never().is_none() && !third.is_over());
    }
}
