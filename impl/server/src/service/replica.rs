//! Writing to and reading from a group, through this node's replica of it.

use super::encoding::{self, not_understood};
use super::groups::Part;
use super::{Service, eventual, size};
use crate::workers;
use ringleader_api::ApiError;
use ringleader_node::Outcome;
use ringleader_replica::Role;
use ringleader_table::{Answer, Command, Found, Read, v2};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long a read of an index waits for this replica to catch up. Then it reads what is there.
const CATCH_UP_MAX: Duration = Duration::from_millis(500);
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(1);

/// What a read must have seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Consistency {
    /// Every write that was acknowledged before it.
    Strong,
    /// Some prefix of the writes.
    Eventual,
}

impl Consistency {
    pub(super) fn of(consistent_read: bool) -> Self {
        if consistent_read { Self::Strong } else { Self::Eventual }
    }
}

impl Service {
    /// Has an operation applied, unless the table rejects it.
    pub(super) async fn apply(
        &self,
        part: &Part,
        operation: v2::Operation,
    ) -> Result<v2::Answer, ApiError> {
        let bytes = if let v2::Operation::Base(command) = &operation {
            size::of_command(command)
        } else {
            0
        };
        let encoder = self.encoder();
        let entry = workers::run(bytes, move || encoder.checked_command(operation)).await?;
        let outcome = part.node.write(entry).await;
        workers::run(encoding::length(&outcome), move || encoding::applied(outcome)).await
    }

    /// [`Service::apply`] for a command that both versions have.
    pub(super) async fn write(&self, part: &Part, command: Command) -> Result<Answer, ApiError> {
        let answer = self.apply(part, command.into()).await?;
        if let v2::Answer::Base(answer) = answer {
            Ok(answer)
        } else {
            Err(ApiError::outcome_unknown())
        }
    }

    /// Reads, unless the table rejects it.
    pub(super) async fn look_up(
        &self,
        part: &Part,
        read: &v2::Read,
        consistency: Consistency,
    ) -> Result<v2::Found, ApiError> {
        let at_leader = async {
            match part.reader.read(|state| state.tables().read_v2(read)) {
                Some(Ok(found)) => Ok(found),
                // The replica's task knows who leads, and ends the node if it is the tree that fails.
                None | Some(Err(_)) => {
                    decoded(part.node.read(self.encoder().read(read)?).await).await
                }
            }
        };
        if consistency == Consistency::Eventual {
            let here =
                async || match part.reader.read_eventual(|state| state.tables().read_v2(read)) {
                    Some(Ok(found)) => Ok(found),
                    None | Some(Err(_)) => {
                        decoded(part.node.read_eventual(self.encoder().read(read)?).await).await
                    }
                };
            return eventual::read(here, at_leader).await;
        }
        let found = at_leader.await?;
        if let v2::Found::Rejected(rejection) = found { Err(rejection.into()) } else { Ok(found) }
    }

    /// [`Service::look_up`] for a read that both versions have.
    pub(super) async fn read(
        &self,
        part: &Part,
        read: Read,
        consistency: Consistency,
    ) -> Result<Found, ApiError> {
        let found = self.look_up(part, &v2::Read::Base(read), consistency).await?;
        if let v2::Found::Base(found) = found { Ok(found) } else { Err(not_understood()) }
    }

    /// Waits briefly until this replica has applied what the leader has applied now.
    ///
    /// A global index has no consistent reads, so without this a client could not find its own write
    /// through a follower, which learns of a commit only with the next heartbeat. The follower still answers
    /// from its own state, so its reads never go back in time.
    pub(super) async fn catch_up(&self, part: &Part) {
        let status = part.node.status();
        let follows = status.role == Role::Follower && status.leader.is_some();
        if !follows || !self.index_lag.is_zero() || !self.encoder().has_version_2 {
            return;
        }
        let catching_up = async {
            let found = self.look_up(part, &v2::Read::Applied, Consistency::Strong).await;
            let Ok(v2::Found::Applied(wanted)) = found else { return };
            while part.reader.read_eventual(|state| state.tables().applied().0 < wanted)
                == Some(true)
            {
                sleep(CATCH_UP_INTERVAL).await;
            }
        };
        // An eventually consistent read does not fail for want of a leader.
        let _ = timeout(CATCH_UP_MAX, catching_up).await;
    }
}

async fn decoded(outcome: Outcome) -> Result<v2::Found, ApiError> {
    workers::run(encoding::length(&outcome), move || encoding::found(outcome)).await
}
