//! Gathers what a round records about the other tables. The rules are in [`ringleader_core::backup::common_time`].

use super::coordinator::Coordinator;
use super::groups::Walk;
use super::records::Series;
use futures_util::{StreamExt, stream};
use ringleader_cluster::router::Consistency;
use ringleader_core::backup::common_time::{NAMED_MAX, Peer, record, worth_a_look};
use ringleader_item::TableId;
use ringleader_platform::clock::unix_ms;
use std::time::Duration;
use tokio::time::timeout;

/// How long a round looks at idle tables, and at how many at once.
const LOOK_MAX: Duration = Duration::from_millis(500);
const TABLES_AT_ONCE: usize = 16;

/// How long a table goes on with rounds after its last write, for the common time to pass that write.
const SETTLING_MAX_MS: u64 = 60_000;

impl Series {
    /// Whether its window includes every write that it has archived.
    pub(super) fn is_at_rest(&self) -> bool {
        !self.is_closing
            && self.unpublished.is_none()
            && self.window.is_some_and(|it| it.to_ms >= self.written_ms)
    }

    /// Whether disaster recovery would restore those writes too, or another table has held that up for long.
    pub(super) fn has_settled(&self) -> bool {
        self.is_at_rest()
            && (self.common_ms >= self.written_ms
                || self.timeline.sealed_ms > self.written_ms + SETTLING_MAX_MS)
    }
}

impl Walk {
    /// Whether no group has a record, or a transaction that may still make one.
    pub(super) fn is_quiet(&self) -> bool {
        self.failure.is_none()
            && self.groups.values().all(|it| it.journal.bytes == 0 && it.holders.is_empty())
    }
}

impl Coordinator {
    /// The common time and the named tables, given that one table has just sealed a time and settled its transactions.
    pub(super) async fn common_time(
        &self,
        own: TableId,
        sealed_ms: u64,
    ) -> (u64, Vec<(TableId, u64)>) {
        let (wanted_ms, behind) = worth_a_look(sealed_ms, &self.peers(own));
        let looks = stream::iter(behind)
            .for_each_concurrent(TABLES_AT_ONCE, |id| self.look_whether_idle(id, wanted_ms));
        let _ = timeout(LOOK_MAX, looks).await;
        record(sealed_ms, &self.peers(own), NAMED_MAX)
    }

    /// The other tables that have recovery, or have had it. Only switching recovery sets `since_ms`.
    fn peers(&self, own: TableId) -> Vec<Peer<TableId>> {
        let documents = self.ledger.documents();
        let others = documents.tables.values().filter(|it| it.id != own && it.since_ms > 0);
        let peers = others.map(|table| {
            let series =
                table.series.as_ref().filter(|it| !it.is_closing && table.recovery_days.is_some());
            Peer {
                table: table.id,
                end_ms: series.and_then(|it| Some(it.window?.to_ms)),
                is_at_rest: series.is_some_and(Series::is_at_rest),
                written_ms: series.map_or(0, |it| it.written_ms),
                idle_ms: self.task(table.id).map_or(0, |it| it.idle_ms.get()),
            }
        });
        peers.collect()
    }

    /// Notes that the archive has a table's writes up to a time, if its journals are empty. A transaction that another
    /// table has archived by that time has left a lock or a record here. Any replica answers, which wakes no group.
    async fn look_whether_idle(&self, id: TableId, wanted_ms: u64) {
        let (Some(name), now_ms) =
            (self.ledger.documents().tables.get(&id).map(|it| it.name.clone()), unix_ms())
        else {
            return;
        };
        let backups = &*self.backups;
        let walk = backups
            .walk(&name, &|group| Box::pin(backups.status(group, id, Consistency::Eventual)))
            .await;
        // A round may have taken the records meanwhile.
        let is_at_rest = self
            .ledger
            .documents()
            .tables
            .get(&id)
            .and_then(|it| it.series.as_ref())
            .is_some_and(Series::is_at_rest);
        if let Some(task) = self.task(id).filter(|_| walk.is_quiet() && is_at_rest) {
            task.idle_ms.update(|it| it.max(now_ms).max(wanted_ms));
        }
    }
}
