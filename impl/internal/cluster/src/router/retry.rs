//! Waits between the attempts of a request. The delays are computed by
//! [`ringleader_protocols::routing`].

use super::Router;
use super::encoding;
use super::link::Link;
use crate::clock;
use ringleader_api::{ApiError, ErrorKind};
use ringleader_node::RefusedBecause;
use ringleader_protocols::routing::{Attempts, Backoff, Elapsed, Miss, Next};
use ringleader_replica::Refusal;
use ringleader_system::{Hint, loses, paced};
use std::time::Duration;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

/// A stopwatch that starts when it is first read.
#[derive(Default)]
pub(super) struct Stopwatch(Option<Instant>);

impl Stopwatch {
    pub(super) fn read(&mut self) -> Elapsed {
        let waited = self.0.get_or_insert_with(Instant::now).elapsed();
        Elapsed { waited, slack: paced(Duration::ZERO) }
    }
}

/// Waits for `delay` before an attempt. Returns `false` if there should be no further attempt.
async fn pause(delay: Option<Duration>) -> bool {
    match delay {
        Some(Duration::ZERO) => yield_now().await,
        Some(delay) => sleep(delay).await,
        None => return false,
    }
    delay == Some(Duration::ZERO) || !loses(Hint::Retry)
}

/// The retry state of one request.
#[derive(Default)]
pub struct Retries(Backoff, Stopwatch);

impl Retries {
    /// Waits before the next attempt. Returns `false` if the request should give up.
    pub async fn wait(&mut self) -> bool {
        pause(self.0.next(self.1.read())).await
    }

    /// Waits before retrying after a redirect, and fails if the request should give up. There is no
    /// delay if the map has changed since the last attempt.
    pub async fn redirected(&mut self, router: &Router) -> Result<(), ApiError> {
        let delay = router.with_maps(|maps| self.0.redirected(maps, || self.1.read()));
        let message = "no partition that owns the key was found";
        let failure = || ApiError::new(ErrorKind::ServiceUnavailable, message);
        pause(delay).await.ok_or_else(failure)
    }
}

/// Classifies the node's refusal for the retry rules. A refusal that retrying will not cure becomes
/// `Overloaded` and is returned to the client, which must slow down.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other refusals pass")]
pub(super) fn miss_of(because: RefusedBecause) -> Miss {
    match because {
        RefusedBecause::NoReplica => Miss::NoReplica,
        RefusedBecause::NoLeader => Miss::NoLeader,
        RefusedBecause::Replica(Refusal::Overloaded | Refusal::TooLong)
        | RefusedBecause::Overloaded
        | RefusedBecause::Stalled
        | RefusedBecause::Stopping
        | RefusedBecause::Behind
        | RefusedBecause::DiskFull(_) => Miss::Overloaded,
        _ => Miss::Unavailable,
    }
}

impl Router {
    /// Waits until the node has compared its clock with a peer's. The clock must be checked because
    /// commands and shard iterators carry the router's time.
    pub async fn await_clock(&self) -> Result<(), ApiError> {
        let mut retries = Retries::default();
        while !clock::is_checked() {
            if !Box::pin(retries.wait()).await {
                return Err(encoding::unchecked_clock());
            }
        }
        Ok(())
    }

    /// Decides what to do after a failed attempt at a group, waits for the delay, and returns that
    /// decision. `cause` is the node's refusal, if there was one.
    pub(super) async fn after_miss(
        &self,
        link: &Link,
        (attempts, stopwatch): &mut (Attempts, Stopwatch),
        (miss, cause): (Miss, Option<RefusedBecause>),
    ) -> Result<Next, ApiError> {
        if miss.is_unreached() {
            self.search_elsewhere(link);
        }
        if miss.casts_doubt(stopwatch.read())
            && let Some(table) = self.with_maps(|it| Some(it.partition(link.group)?.0.clone()))
        {
            self.look_up(&table);
            Box::pin(self.revalidate(&table)).await;
        }
        let next = self.with_maps(|it| attempts.after((link.group, miss), it, stopwatch.read()));
        let busy = || ApiError::overloaded("too many concurrent writes");
        match next {
            Next::Reroute => Ok(next),
            Next::Resend(delay) | Next::Renumber(delay) if pause(Some(delay)).await => Ok(next),
            Next::Resend(_) | Next::Renumber(_) | Next::Fail => Err(if attempts.is_unknown() {
                ApiError::outcome_unknown()
            } else {
                cause.map_or_else(busy, encoding::refused)
            }),
        }
    }
}
