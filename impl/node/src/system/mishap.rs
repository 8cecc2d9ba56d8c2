//! Lets a simulator make inner calls fail, stall or return as little as their contracts allow.
//!
//! Faults of machines and networks reach the code that handles such outcomes too seldom. The idea is that of
//! `BUGGIFY` in `FoundationDB`. Each mishap is something that the call can do in a real cluster too.

use super::simulated;
use ringleader_core::host::{GroupId, NodeId};
use std::time::Duration;
use tokio::time::sleep;

/// The places at which a simulator may cause a [`Mishap`].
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

/// What goes wrong with a [`Call`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mishap {
    /// The call has no effect, and its caller hears that another attempt may succeed.
    Refused,
    /// The call has no effect, and its caller hears that it should slow down.
    Overloaded,
    /// The call has no effect, and its caller cannot know that.
    Lost,
    /// The call has its effect, and its caller cannot know that.
    Unanswered,
    /// The call waits before it has its effect.
    SlowRequest(Duration),
    /// The call waits after it has had its effect.
    SlowAnswer(Duration),
}

/// The shortcuts and hints that a simulator may take away, because nothing may depend on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Hint {
    /// A read that the local replica can answer without a request.
    DirectRead,
    /// A one-way message to a node's service.
    Message,
    /// The commit index in an append. A follower that does not learn it stays as stale as it may be.
    Commit,
    /// A router's cached map of the partitions.
    Map,
    /// Another attempt after a failure. The caller then gets the failure, as if it had lasted through all attempts.
    Retry,
}

/// Returns what goes wrong with a call. Nothing does outside a simulator.
#[inline]
#[must_use]
pub fn mishap(call: Call) -> Option<Mishap> {
    simulated()?.mishap(call)
}

/// Returns whether a simulator takes a hint away.
#[inline]
#[must_use]
pub fn loses(hint: Hint) -> bool {
    simulated().is_some_and(|it| it.loses(hint))
}

/// Returns the node that a simulator wants to answer an eventual read, for a process that may ask any replica.
pub(crate) fn stalest_replica(group: GroupId) -> Option<NodeId> {
    simulated()?.stalest_replica(group)
}

impl Mishap {
    /// Makes a call with this mishap. `refused` and `unknown` are the errors for a call that certainly had no effect,
    /// and for one that may have had its effect.
    ///
    /// # Errors
    /// One of those two, or the call's own.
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
