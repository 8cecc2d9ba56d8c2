//! Keeps the eventual reads of items at one node or router from going back in time.
//!
//! The replica that answers can change: one fails or moves, or the local one installs a snapshot. So each link has a
//! floor, which is the latest state of its group that a client has been shown, and an older answer is not returned.

use super::link::Link;
use super::read::Unread;
use super::{Consistency, Router, tracking};
use ringleader_core::ids::LogIndex;
use ringleader_platform::system::paced_timeout;
use ringleader_table::partition;
use ringleader_table::request::{Found, Read};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a replica may take to reach the floor, which is two heartbeats. Asking the leader at once would raise the
/// floor again, and a follower of a busy group would never reach it.
const CATCH_UP_MAX: Duration = Duration::from_millis(100);
const LOOK_INTERVAL: Duration = Duration::from_millis(10);

/// How long a read then waits for a leader. Afterwards it returns the older state, because eventual reads must work
/// without a majority.
const LEADER_MAX: Duration = Duration::from_secs(1);

/// How long a leader has to confirm the map of a table. This is shorter than the timeouts of those who ask for schemas.
const CONFIRM_MAX: Duration = Duration::from_millis(200);

/// What a replica has found, and the applied index of its state if it has found items.
type Answer = (Found, Option<LogIndex>);

impl Link {
    /// Returns whether a state may be shown, and raises the floor to it if so.
    pub(super) fn admits(&self, applied: LogIndex) -> bool {
        self.floor.update(|it| it.raised(applied));
        !self.floor.get().is_above(applied)
    }
}

/// Logs that a floor is given up.
pub(super) fn log_lapse(cause: &str) {
    tracing::debug!(cause, "eventual reads may go back in time");
}

impl Router {
    /// Asks a replica that has reached the link's floor, and otherwise the leader.
    pub(super) async fn ask_monotonic(&self, link: &Link, read: &Read) -> Result<Found, Unread> {
        let (floor, tables) = (link.floor.get(), tracking::tables_of(read));
        let ask = async |read: &Read, consistency: Consistency| -> Result<Answer, Unread> {
            let (found, positions) = self.ask_group(link, read, &tables, consistency).await?;
            let position = positions.into_iter().flatten().next();
            let applied = position.filter(|_| tracking::has_items(&found)).map(|it| it.applied);
            Ok((found, applied))
        };
        let is_behind = |answer: &Answer| answer.1.is_some_and(|applied| floor.is_above(applied));
        let mut answer = ask(read, Consistency::Eventual).await?;
        let deadline = Instant::now() + CATCH_UP_MAX;
        while is_behind(&answer) {
            if Instant::now() >= deadline {
                match paced_timeout(LEADER_MAX, ask(read, Consistency::Strong)).await {
                    Ok(Ok(at_leader)) => answer = at_leader,
                    Ok(Err(Unread::Gone)) => return Err(Unread::Gone),
                    Ok(Err(Unread::Failed(_))) | Err(_) => {}
                }
                break;
            }
            sleep(LOOK_INTERVAL).await;
            // Items can be large, so only the position is polled.
            if !ask(&Read::Applied, Consistency::Eventual).await.is_ok_and(|it| is_behind(&it)) {
                answer = ask(read, Consistency::Eventual).await?;
            }
        }
        match answer {
            (_, Some(applied)) => {
                if floor.is_above(applied) {
                    log_lapse("no replica has what an earlier read returned");
                }
                link.floor.update(|it| it.settled(floor, applied));
            }
            (ref found, None) if tracking::has_items(found) => {
                log_lapse("a replica has reported no position");
            }
            (_, None) => {}
        }
        Ok(answer.0)
    }

    /// Returns whether an answer would start the map of a table, and may come from below the floor. The table may have been
    /// deleted and created again since, and the floor does not apply to the old table's partitions.
    pub(super) fn may_map_a_deleted_table(&self, link: &Link, found: &Found) -> bool {
        let (schema, placement) = if let Found::Moved(redirect) = found {
            (&redirect.schema, &redirect.placement)
        } else if let Found::Partition(partition::Found::Described(described)) = found {
            (&described.0, &described.1.placement)
        } else {
            return false;
        };
        let (name, id) = (&schema.description.definition.name, schema.description.id.0);
        let has_children = !placement.children.is_empty();
        let starts_map = self.0.maps.borrow().is_begun_by(link.group, name, id, has_children);
        // Such an answer has no position, so only a local replica is known to have reached the floor.
        let applied = link.reader.read_eventual(|state| state.tables().applied());
        starts_map && link.floor.get().is_above(applied.unwrap_or_default())
    }

    /// Returns what the leader finds, if the leader answers soon.
    pub(super) async fn ask_leader_briefly(&self, link: &Link, read: &Read) -> Option<Found> {
        let asking = async {
            if let Some(tracker) = &self.1 {
                return self.ask_tracked(tracker, link, read, Consistency::Strong).await;
            }
            let tables = tracking::tables_of(read);
            let (found, positions) =
                self.ask_group(link, read, &tables, Consistency::Strong).await?;
            positions.into_iter().flatten().for_each(|it| _ = link.admits(it.applied));
            Ok(found)
        };
        let found = paced_timeout(CONFIRM_MAX, asking).await.ok().and_then(Result::ok);
        if found.is_none() {
            log_lapse("no leader has confirmed the map of a table");
        }
        found
    }
}
