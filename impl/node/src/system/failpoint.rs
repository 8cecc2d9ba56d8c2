//! Failpoints, which let a simulator make internal calls fail, stall, or return as little as their
//! contracts allow.
//!
//! Simulated machine and network faults alone exercise the code that handles such outcomes too
//! rarely. The idea is that of `BUGGIFY` in `FoundationDB`. Every injected failure is something
//! that the call can also do in a real cluster.

use super::simulated;
use ringleader_protocols::host::{GroupId, NodeId};
use std::time::Duration;
use tokio::time::sleep;

/// The failpoints: the calls into which a simulator may inject a [`Failpoint`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Call {
    /// A command for a group.
    Write(GroupId),
    /// A query of a group.
    Read(GroupId),
    /// A call of a node's service.
    Service,
    /// A request to another region.
    Region,
}

/// A failure that is injected into a [`Call`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Failpoint {
    /// The call has no effect, and returns an error that says that a retry may succeed.
    Refused,
    /// The call has no effect, and returns an error that tells the caller to slow down.
    Overloaded,
    /// The call has no effect, but the caller sees an unknown outcome.
    Lost,
    /// The call takes effect, but the caller sees an unknown outcome.
    Unanswered,
    /// The call is delayed before it takes effect.
    SlowRequest(Duration),
    /// The call is delayed after it has taken effect.
    SlowAnswer(Duration),
}

/// The shortcuts and hints that a simulator may withhold, because correctness must not depend on
/// them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Hint {
    /// A read that the local replica can answer without a request.
    DirectRead,
    /// A one-way message to a node's service.
    Message,
    /// The commit index in an append. Withholding it keeps a follower as stale as it is allowed to
    /// be.
    Commit,
    /// A router's cached map of the partitions.
    Map,
    /// A retry after a failure. If the retry is withheld, the caller gets the failure as if every
    /// attempt had failed.
    Retry,
}

/// Returns the failure to inject into a call, if any. Always returns `None` outside a simulator.
#[inline]
#[must_use]
pub fn failpoint(call: Call) -> Option<Failpoint> {
    simulated()?.failpoint(call)
}

/// Returns whether a simulator withholds a hint.
#[inline]
#[must_use]
pub fn loses(hint: Hint) -> bool {
    simulated().is_some_and(|it| it.loses(hint))
}

/// Returns the node that a simulator has chosen to answer an eventual read, for a process that is
/// free to ask any replica.
pub(crate) fn stalest_replica(group: GroupId) -> Option<NodeId> {
    simulated()?.stalest_replica(group)
}

impl Failpoint {
    /// Runs `call` with this failure injected. `refused` is the error for a call that definitely
    /// had no effect, and `unknown` is the error for a call that may have taken effect.
    ///
    /// # Errors
    /// Returns `refused`, `unknown`, or the call's own error.
    pub async fn befall<T, E>(
        self,
        call: impl Future<Output = Result<T, E>>,
        (refused, unknown): (E, E),
    ) -> Result<T, E> {
        match self {
            Self::Refused | Self::Overloaded => return Err(refused),
            Self::Lost => return Err(unknown),
            Self::SlowRequest(delay) => sleep(delay).await,
            Self::Unanswered | Self::SlowAnswer(_) => {}
        }
        let result = call.await;
        if let Self::SlowAnswer(delay) = self {
            sleep(delay).await;
        }
        if self == Self::Unanswered { Err(unknown) } else { result }
    }
}
