//! What admission control needs to know of tables, and the changes that it makes to them.

use super::Service;
use super::router::Consistency;
use crate::admission::Partition;
use ringleader_api::{Answer, ApiError};
use ringleader_item::{IndexName, ListTables, TableChange, TableDetails, TableName};

/// The most names on a page of `ListTables`.
const PAGE_LENGTH: u8 = 100;

impl Service {
    /// A table's definition and options: the latest, or any replica's.
    pub(crate) async fn definition(
        &self,
        name: &TableName,
        is_latest: bool,
    ) -> Result<TableDetails, ApiError> {
        self.table(name, Consistency::of(is_latest)).await
    }

    /// The partitions of a table or a global index, as far as the router's cache knows them.
    pub(crate) fn known_partitions(
        &self,
        table: &TableName,
        index: Option<&IndexName>,
    ) -> Vec<Partition> {
        let ranges = self.router.cached_partitions(table, index).into_iter();
        ranges
            .map(|(range, group)| Partition { range, group, nodes: self.router.hints(group) })
            .collect()
    }

    pub(crate) async fn table_names(&self) -> Result<Vec<TableName>, ApiError> {
        let (mut all, mut start) = (Vec::new(), None);
        while let Answer::ListTables { names, last } =
            self.list_tables(ListTables { start, limit: PAGE_LENGTH }).await?
        {
            all.extend(names);
            let Some(last) = last else { break };
            start = Some(last);
        }
        Ok(all)
    }

    /// Changes a table as `UpdateTable` does, under the same rules.
    pub(crate) async fn change_capacity(&self, change: TableChange) -> Result<(), ApiError> {
        self.update_table(change).await.map(drop)
    }
}
