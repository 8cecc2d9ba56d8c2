//! Sends reads: directly to the local replica if it can answer, and otherwise through the node.

use super::encoding;
use super::link::Link;
use super::retry::{Retries, Stopwatch, miss_of};
use super::{Router, Target, size, tracking};
use ringleader_api::{ApiError, ErrorKind};
use ringleader_group_state::NodeState;
use ringleader_item::{Refusal, Rejection, TableName};
use ringleader_node::Outcome;
use ringleader_protocols::host::GroupId;
use ringleader_protocols::routing::{Attempts, Finding, Miss, Next, Reading, Request, Verdict};
use ringleader_protocols::session_token::Position;
use ringleader_replica::Role;
use ringleader_system::workers;
use ringleader_system::{Hint, loses};
use ringleader_table::request::{Found, Read};
use ringleader_wire::Command;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long a read of an index waits for the local replica to catch up. After that, it reads the
/// replica's current state.
const CATCH_UP_MAX: Duration = Duration::from_millis(500);
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(1);

/// The writes that a read is guaranteed to see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// The read sees every write that was acknowledged before it began.
    Strong,
    /// The read sees some prefix of the writes.
    Eventual,
    /// The read sees some prefix of the writes. If the leader answers quickly, that prefix includes
    /// every write that the leader has applied.
    Fresh,
}

impl Consistency {
    pub fn of(consistent_read: bool) -> Self {
        if consistent_read { Self::Strong } else { Self::Eventual }
    }
}

/// Why a group did not answer a read.
pub(super) enum Unread {
    /// The group is no longer in the router's map.
    Gone,
    Failed(ApiError),
}

impl From<ApiError> for Unread {
    fn from(error: ApiError) -> Self {
        Self::Failed(error)
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "all others are what a read asks for")]
const fn finding_of(found: &Found) -> Finding {
    match found {
        Found::Rejected(_) => Finding::Rejected,
        Found::Moved(_) => Finding::Moved,
        _ => Finding::Found,
    }
}

impl Router {
    /// Reads from the group that owns a target. A rejection is an error.
    pub async fn read_at(
        &self,
        target: &Target<'_>,
        read: &Read,
        consistency: Consistency,
    ) -> Result<Found, ApiError> {
        let mut retries = Retries::default();
        loop {
            if let Some(found) = self.read_in(self.group_of(target), read, consistency).await? {
                return Ok(found);
            }
            retries.redirected(self).await?;
        }
    }

    /// Reads from one group. A rejection is returned as an error.
    ///
    /// Returns `None` if the map was stale. The caller must then wait with [`Retries::redirected`]
    /// and route the read again.
    pub async fn read_in(
        &self,
        group: GroupId,
        read: &Read,
        consistency: Consistency,
    ) -> Result<Option<Found>, ApiError> {
        let found = match self.find(&self.link(group), read, consistency).await {
            Ok(found) => found,
            Err(Unread::Gone) => return Ok(None),
            Err(Unread::Failed(error)) => return Err(error),
        };
        if let Found::Moved(redirect) = found {
            self.redirected(group, *redirect);
            return Ok(None);
        }
        let Found::Rejected(rejection) = found else {
            self.count_hit();
            return Ok(Some(found));
        };
        if let Rejection::Refused(Refusal::TableNotFound(table)) = &rejection
            && !self.believes_missing(group, table)
        {
            return Ok(None);
        }
        Err(rejection.into())
    }

    /// Runs `look` on the local replica of the target's group. Returns `None` if that replica
    /// cannot answer on its own with this consistency.
    pub(crate) fn read_here<T>(
        &self,
        target: &Target<'_>,
        consistency: Consistency,
        look: impl FnOnce(&NodeState) -> T,
    ) -> Option<T> {
        let link = self.link(self.group_of(target));
        link.reader.note_answered();
        match consistency {
            Consistency::Strong => link.reader.read(look),
            Consistency::Eventual | Consistency::Fresh => link.reader.read_eventual(|state| {
                link.admits(state.tables().applied()).then(|| look(state))
            })?,
        }
    }

    /// Runs `look` on the local replica of a group, which may lag behind the leader.
    pub(crate) fn read_replica<T>(
        &self,
        group: GroupId,
        look: impl FnOnce(&NodeState) -> T,
    ) -> Option<T> {
        self.link(group).reader.read_eventual(look)
    }

    /// Reads from a group, and returns its result even if that is a rejection or a redirect.
    pub(super) async fn find(
        &self,
        link: &Link,
        read: &Read,
        mut consistency: Consistency,
    ) -> Result<Found, Unread> {
        if consistency == Consistency::Fresh && self.1.is_some() {
            // A tracked request reads from the leader, because the partitions of an index have no
            // positions for a session token.
            consistency = Consistency::Strong;
        } else if consistency == Consistency::Fresh {
            if let Some(found) = Box::pin(self.catch_up(link, read)).await {
                return Ok(found);
            }
            consistency = Consistency::Eventual;
        }
        let mut found = self.ask(link, read, consistency).await?;
        // A strong read waits for the transaction that has locked its item. A read transaction does
        // not wait here, because it retries in its own rounds.
        let waits = !matches!(read, Read::Moment(_));
        let mut again = read.again(&found).filter(|_| waits);
        let mut retries = Retries::default();
        while let Some(read) = again {
            if !retries.wait().await {
                let message = "a transaction has locked the item, and cannot be finished yet";
                return Err(ApiError::new(ErrorKind::ServiceUnavailable, message).into());
            }
            found = self.ask(link, &read, consistency).await?;
            again = read.again(&found);
        }
        let is_strong = consistency == Consistency::Strong;
        let mut reading = if is_strong { Reading::Strong } else { Reading::Eventual };
        let mut stopwatch = Stopwatch::default();
        loop {
            match reading.after(finding_of(&found), || stopwatch.read()) {
                Verdict::Accept => return Ok(found),
                Verdict::Ask(Duration::ZERO) => {}
                Verdict::Ask(delay) => sleep(delay).await,
                Verdict::Fail => {
                    let message = "this node is far behind the leader";
                    return Err(ApiError::new(ErrorKind::ServiceUnavailable, message).into());
                }
            }
            found = self.ask(link, read, Consistency::of(reading.needs_leader())).await?;
        }
    }

    async fn ask(
        &self,
        link: &Link,
        read: &Read,
        consistency: Consistency,
    ) -> Result<Found, Unread> {
        let found = match &self.1 {
            Some(tracker) if !tracking::tables_of(read).is_empty() => {
                Box::pin(self.ask_tracked(tracker, link, read, consistency)).await
            }
            None if consistency != Consistency::Strong
                && matches!(read, Read::Item(_) | Read::Items { .. }) =>
            {
                Box::pin(self.ask_monotonic(link, read)).await
            }
            Some(_) | None => Ok(self.ask_group(link, read, &[], consistency).await?.0),
        }?;
        if consistency != Consistency::Strong && self.may_map_a_deleted_table(link, &found) {
            return Ok(Box::pin(self.ask_leader_briefly(link, read)).await.unwrap_or(found));
        }
        Ok(found)
    }

    /// Reads from one replica. Returns the result, and the replica's position in each of `tables`
    /// at the time of the read.
    pub(super) async fn ask_group(
        &self,
        link: &Link,
        read: &Read,
        tables: &[TableName],
        consistency: Consistency,
    ) -> Result<(Found, Vec<Option<Position>>), Unread> {
        let is_strong = consistency == Consistency::Strong;
        let look = |state: &NodeState| {
            let positions = || tables.iter().map(|it| state.tables().position(it)).collect();
            state.tables().lookup_short(read).map(|found| (found, positions()))
        };
        let direct =
            if is_strong { link.reader.read(look) } else { link.reader.read_eventual(look) };
        // If the direct read does not succeed, fall back to the queued read below. That one finds
        // the leader, waits for the disk, leaves long work to other threads, and stops the node if
        // the store has failed.
        if let Some(Ok(found)) = direct
            && (is_strong || !loses(Hint::DirectRead))
        {
            return Ok(found);
        }
        let query = match read.page().and_then(|(_, filter, _)| filter).map(size::of_filter) {
            Some(bytes) if !workers::is_inline(bytes) => {
                let (read, tables) = (read.clone(), tables.to_vec());
                workers::run(bytes, move || encoding::query(&read, &tables)).await?
            }
            _ => encoding::query(read, tables)?,
        };
        let outcome = link.read(query.clone(), is_strong).await;
        let (found, mut positions) = self.conclude_read(link, (&query, is_strong), outcome).await?;
        positions.resize(tables.len(), None);
        Ok((found, positions))
    }

    /// Sends a query again until its group answers. `outcome` is that of the first attempt.
    pub(super) async fn conclude_read(
        &self,
        link: &Link,
        (query, is_strong): (&Command, bool),
        mut outcome: Outcome,
    ) -> Result<(Found, Vec<Option<Position>>), Unread> {
        let mut attempts = (Attempts::new(Request::Read), Stopwatch::default());
        loop {
            let miss = match outcome {
                Outcome::Done(bytes) => {
                    let work = size::of_copying(bytes.len());
                    return Ok(workers::run(work, move || encoding::positioned(&bytes)).await?);
                }
                Outcome::Unknown => (Miss::Unknown, None),
                Outcome::Refused(because) => (miss_of(because), Some(because)),
            };
            if self.after_miss(link, &mut attempts, miss).await? == Next::Reroute {
                return Err(Unread::Gone);
            }
            outcome = link.read(query.clone(), is_strong).await;
        }
    }

    /// Waits briefly until the local replica has applied everything that the leader has applied so
    /// far, and returns `None`. If there is no local replica, returns the leader's result instead.
    ///
    /// A global index offers no consistent reads, and a follower learns of a commit only with the
    /// next heartbeat. Without this wait, a client reading through a follower could miss its own
    /// write. The follower still answers from its own state, so its reads never go back in time.
    async fn catch_up(&self, link: &Link, read: &Read) -> Option<Found> {
        let is_definition = matches!(read, Read::Table(_));
        let lags_on_purpose = !self.0.index_lag.is_zero() && !is_definition;
        if lags_on_purpose {
            return None;
        }
        let applied = || link.reader.read_eventual(|state| state.tables().applied().0);
        let catching_up = async {
            if applied().is_none() {
                return self.ask(link, read, Consistency::Strong).await.ok();
            }
            let status = link.handle().status();
            if status.role == Role::Follower
                && status.leader.is_some()
                && let Ok(Found::Applied(wanted)) =
                    self.ask(link, &Read::Applied, Consistency::Strong).await
            {
                while applied().is_some_and(|applied| applied < wanted) {
                    sleep(CATCH_UP_INTERVAL).await;
                }
            }
            None
        };
        // Ignore a timeout, because an eventually consistent read must not fail for lack of a
        // leader.
        timeout(CATCH_UP_MAX, catching_up).await.ok()?
    }
}
