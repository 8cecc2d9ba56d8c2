//! Deletes the files of a table that no client and no job can need.
//!
//! That may take hours, so it runs beside the table's rounds. Only the table's own task changes the ledger.

use super::Error;
use super::coordinator::Coordinator;
use super::table::{Task, wants_rounds};
use crate::archive;
use crate::clock::{expiry_ms, has_expired};
use ringleader_item::TableId;
use ringleader_table::backup::SeriesId;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The windows before gaps that are kept.
const ENDED_MAX: usize = 256;

/// How long the table's task waits for a deletion before it goes on with its rounds.
const BRIEF: Duration = Duration::from_millis(500);

/// How the error of a deletion begins. The table's writes may be archived all the same.
pub(super) const UNDELETED: &str = "old files cannot be deleted from the archive";

/// A series, and the round below which its files go.
type Expired = (SeriesId, u64);

/// The running deletion of a table, if there is one. Dropping it ends the deletion.
pub(super) type Deletion = JoinSet<Result<Expired, archive::Error>>;

impl Coordinator {
    /// Begins or finishes a deletion, and at last deletes the table's document. Returns whether there may be more to do.
    pub(super) async fn sweep(&self, id: TableId, task: &Task) -> Result<bool, Error> {
        let mut deletion = task.deletion.take();
        let ended = if deletion.is_empty() {
            let Some((series, below)) = self.find_expired(id).await? else {
                return Ok(self.ledger.table(id).is_none());
            };
            let (archive, turns) = (self.backups.archive()?.clone(), Rc::clone(&self.deleting));
            deletion.spawn_local(async move {
                let _turn = turns.acquire().await;
                archive.expire(series, below).await.map(|()| (series, below))
            });
            timeout(BRIEF, deletion.join_next()).await.ok().flatten()
        } else {
            deletion.try_join_next()
        };
        task.deletion.replace(deletion);
        let Some(ended) = ended else { return Ok(false) };
        let ended = ended.map_err(|it| Error::Passing(it.to_string()))?;
        let (series, below) = ended.map_err(|it| Error::Passing(format!("{UNDELETED}: {it}")))?;
        self.update_table(id, &|_, changes, table| {
            let table = changes.table(table);
            if below == u64::MAX {
                table.ended.retain(|it| it.0 != series);
                table.spared.retain(|it| it.0 != series);
            } else if let Some(current) = table.series.as_mut().filter(|it| it.id == series) {
                current.swept = below;
            }
        })
        .await?;
        Ok(true)
    }

    async fn find_expired(&self, id: TableId) -> Result<Option<Expired>, Error> {
        // As an update, this comes after every job that was made from an earlier window.
        let expired = self.ledger.update(|documents, changes| {
            let table = &documents.tables[&id];
            let is_free =
                |series, round| !documents.jobs.values().any(|job| job.needs(series, round));
            let windows = table.windows(expiry_ms());
            let spared =
                || table.spared.iter().rev().take(ENDED_MAX).filter(|it| !has_expired(it.1));
            let is_kept = |series| {
                windows.iter().rev().take(ENDED_MAX).any(|it| it.series == series)
                    || spared().any(|it| it.0 == series)
            };
            if let Some(at) =
                table.ended.iter().position(|it| !is_kept(it.0) && is_free(it.0, u64::MAX))
            {
                if table.ended[at].1.is_some() {
                    changes.table(table).ended[at].1 = None;
                }
                return Some((table.ended[at].0, u64::MAX));
            }
            if table.guard.is_none() && table.ended.is_empty() && !wants_rounds(documents, table) {
                changes.tables.insert(id, None);
            }
            let series = table.series.as_ref()?;
            let first = series.window?.first_round;
            (series.swept < first && is_free(series.id, first)).then_some((series.id, first))
        });
        Ok(expired.await?)
    }
}
