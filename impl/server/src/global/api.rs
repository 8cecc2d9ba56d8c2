//! `UpdateTable` with `ReplicaUpdates`. It records the change, and the table's home group carries it out.

use super::messages::Request;
use super::{Global, invalid};
use crate::clock::unix_ms;
use crate::router::Consistency;
use ringleader_api::answer::encode_changed_table;
use ringleader_api::replicas::ReplicaUpdates;
use ringleader_api::{ApiError, ErrorKind};
use ringleader_core::global::{MemberId, State};
use ringleader_item::{TableDetails, TableStatus};
use ringleader_table::global::{Replica, Step};
use ringleader_table::partition::Schema;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long a removal waits to hear whether the replica is protected. A lost region must be removable.
const PROTECTION_MAX: Duration = Duration::from_secs(2);

/// How long a request waits for its changes, so that those of a small table are done before the next request.
const SMALL_CHANGE_MAX: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The names of the other regions.
pub(crate) struct OtherRegions(BTreeSet<String>);

impl OtherRegions {
    /// Refuses a body whose `TableName` is the ARN of another region's replica, because it would reach the local one.
    pub(crate) fn check_local(&self, body: &[u8]) -> Result<(), ApiError> {
        #[derive(serde::Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Named {
            table_name: String,
        }
        let name = serde_json::from_slice(body).map(|it: Named| it.table_name).unwrap_or_default();
        let other = name.split(':').nth(3).filter(|it| self.0.contains(*it));
        other.map_or(Ok(()), |it| {
            Err(invalid(format!("The ARN names the region {it}; send the request there")))
        })
    }
}

impl Global {
    pub(crate) async fn update_replicas(
        &self,
        updates: &ReplicaUpdates,
    ) -> Result<Vec<u8>, ApiError> {
        let read = async || {
            self.service
                .table(&updates.table, Consistency::Strong)
                .await
                .map_err(ApiError::of_table)
        };
        let (mut table, mut steps) = (read().await?, Vec::new());
        for (region, is_created) in &updates.regions {
            steps.push(self.step_for(&table, updates, (region, *is_created)).await?);
        }
        let own = table.options.replication.as_ref().map(|it| it.view.own);
        // Otherwise the table could stop being global in between.
        steps.sort_by_key(|it| !matches!(it, Step::Invite { .. }));
        for (at, step) in steps.into_iter().enumerate() {
            // The table may have stopped being global, and must not take its old id again.
            let id = own
                .filter(|_| !matches!(step, Step::Invite { .. }))
                .unwrap_or_else(|| self.new_member());
            let changed = self.change(&Replica { table: updates.table.clone(), id }, step).await;
            changed
                .map_err(|it| if at == 0 { it.of_table() } else { ApiError::outcome_unknown() })?;
        }
        table = read().await.unwrap_or(table);
        let is_changing = |table: TableDetails| {
            table
                .options
                .replication
                .is_some_and(|it| it.view.peers().any(|it| it.1.state != State::Active))
        };
        let finishing = async {
            while read().await.is_ok_and(is_changing) {
                sleep(POLL_INTERVAL).await;
            }
        };
        let _ = timeout(SMALL_CHANGE_MAX, finishing).await;
        table.report.extent.status = TableStatus::Updating;
        Ok(encode_changed_table(&table, &self.service.place, unix_ms()))
    }

    pub(crate) fn other_regions(&self) -> OtherRegions {
        OtherRegions(self.links.regions.keys().cloned().collect())
    }

    fn new_member(&self) -> MemberId {
        MemberId(self.service.random.next().max(1))
    }

    /// Checks one update, also in its region.
    async fn step_for(
        &self,
        table: &TableDetails,
        updates: &ReplicaUpdates,
        (region, is_created): (&String, bool),
    ) -> Result<Step, ApiError> {
        let here = &self.service.place.region;
        let peers = || table.options.replication.iter().flat_map(|it| it.view.peers());
        match (peers().find(|it| it.1.region == *region), is_created) {
            _ if region == here => Err(invalid(
                "Cannot add or delete the local region through ReplicaUpdates. Use CreateTable, DeleteTable, or UpdateTable as required.",
            )),
            (Some(_), true) => Err(invalid(format!("The table already has a replica in {region}"))),
            (None, false) => Err(invalid(
                "Replica specified in the Replica Update or Replica Delete action of the request was not found.",
            )),
            (Some((member, _)), false) => {
                match timeout(
                    PROTECTION_MAX + 2 * self.links.delay,
                    self.call(region, Request::MayDelete(updates.table.clone())),
                )
                .await
                {
                    Ok(Err(error))
                        if error.kind() == ErrorKind::Validation
                            && error.message().ends_with(super::receiver::PROTECTED) =>
                    {
                        Err(error)
                    }
                    Ok(_) | Err(_) => Ok(Step::Advance(member, State::Leaving)),
                }
            }
            (None, true) => {
                let added = updates.regions.iter().filter(|it| it.1).map(|it| &it.0);
                let others = peers()
                    .map(|it| &it.1.region)
                    .chain(added)
                    .chain([here])
                    .filter(|it| *it != region);
                let schema = Schema::new(table.description().clone(), table.options.clone());
                self.call(region, Request::MayCreate(Box::new(schema), others.cloned().collect()))
                    .await?;
                Ok(Step::Invite {
                    table: table.description().id,
                    here: here.clone(),
                    member: (self.new_member(), region.clone()),
                })
            }
        }
    }
}
