//! When the router tries again, and for how long.

use super::Router;
use super::encoding;
use super::link::Link;
use crate::clock;
use crate::system::{Hint, loses, paced};
use ringleader_api::{ApiError, ErrorKind};
use ringleader_node::RefusedBecause;
use ringleader_replica::Refusal;
use std::time::Duration;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

/// No attempt begins later than this after the first one has failed: several elections.
const RETRY_MAX: Duration = Duration::from_secs(3);

const DELAY_MIN: Duration = Duration::from_millis(1);
const DELAY_MAX: Duration = Duration::from_millis(100);

/// Attempts that need no delay if the map has improved. A redirect names one table, so this is more than the 100
/// tables of a request and the depth of their trees of forks together.
const IMMEDIATE_MAX: u32 = 256;

/// How long a partition may be missing, as a new one briefly is, before the router doubts its map.
const MISSING_MAX: Duration = Duration::from_millis(250);

/// The failed attempts of one request.
#[derive(Default)]
pub(crate) struct Retries {
    first_failure: Option<Instant>,
    count: u32,
    delay: Duration,
    /// The generation of the map at the last failure.
    generation: u64,
}

impl Retries {
    /// Whether the time for attempts has run out. The first call starts that time.
    fn is_exhausted(&mut self) -> bool {
        self.first_failure.get_or_insert_with(Instant::now).elapsed() >= paced(RETRY_MAX)
    }

    /// Waits before the next attempt. False if there is to be none.
    pub(crate) async fn wait(&mut self) -> bool {
        if self.is_exhausted() {
            return false;
        }
        self.delay = (self.delay * 2).clamp(DELAY_MIN, DELAY_MAX);
        sleep(self.delay).await;
        !loses(Hint::Retry)
    }

    /// Waits before the attempt that follows a redirect, unless the map has changed since the last one.
    pub(crate) async fn redirected(&mut self, router: &Router) -> Result<(), ApiError> {
        let generation = router.0.generation.get();
        self.count += 1;
        if std::mem::replace(&mut self.generation, generation) != generation
            && self.count <= IMMEDIATE_MAX
        {
            yield_now().await;
        } else if !self.wait().await {
            // If all nodes have gone back together, the map may name an owner from a split that they have lost.
            // Their own splits may have the same epochs, and then no redirect replaces that owner.
            if self.is_exhausted() {
                router.forget_all();
            }
            let message = "no partition that owns the key was found";
            return Err(ApiError::new(ErrorKind::ServiceUnavailable, message));
        }
        Ok(())
    }
}

/// Whether a refusal is likely to pass by itself. Overload goes back to the client, which must slow down.
pub(super) fn is_transient(because: RefusedBecause) -> bool {
    !matches!(
        because,
        RefusedBecause::Replica(Refusal::Overloaded | Refusal::TooLong)
            | RefusedBecause::Overloaded
            | RefusedBecause::Stalled
            | RefusedBecause::Stopping
            | RefusedBecause::Behind
            | RefusedBecause::DiskFull(_)
    )
}

impl Router {
    /// Waits until the node has compared its clock with a peer's. A command carries the time of its router, and so
    /// does a shard iterator.
    pub(crate) async fn await_clock(&self) -> Result<(), ApiError> {
        let mut retries = Retries::default();
        while !clock::is_checked() {
            // Without a peer there is no leader either.
            if !Box::pin(retries.wait()).await {
                let disputed =
                    clock::dispute().map(|it| ApiError::new(ErrorKind::ServiceUnavailable, it));
                return Err(disputed.unwrap_or_else(|| encoding::refused(RefusedBecause::NoLeader)));
            }
        }
        Ok(())
    }

    /// Reacts to a group that was not reached. True if it has left the map, with its table or index.
    pub(super) async fn is_gone(
        &self,
        link: &Link,
        because: RefusedBecause,
        retries: &Retries,
    ) -> bool {
        if !matches!(because, RefusedBecause::NoReplica | RefusedBecause::NoLeader) {
            return false;
        }
        // Its replicas may have moved.
        self.search_elsewhere(link);
        if let Some(table) = &link.table
            && retries.first_failure.is_some_and(|first| first.elapsed() >= MISSING_MAX)
        {
            self.look_up(table);
            Box::pin(self.revalidate(table)).await;
        }
        let is_gone =
            !link.group.is_home() && !self.0.partitions.borrow().contains_key(&link.group);
        // If all nodes have gone back together, the map may name a partition from a split that they have lost. This
        // request fails, and the next one learns the map anew.
        if let Some(table) = link.table.as_ref().filter(|_| !is_gone && !link.group.is_home())
            && matches!(because, RefusedBecause::NoReplica)
            && retries.first_failure.is_some_and(|first| first.elapsed() >= paced(RETRY_MAX))
        {
            self.forget(table);
        }
        is_gone
    }
}
