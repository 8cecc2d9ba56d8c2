//! How admission control reads and changes tables. Every change is announced, so that all nodes reload the table.

use super::Admission;
use super::catalog::Partition;
use ringleader_api::{ApiAnswer, ApiError, Request};
use ringleader_cluster::router::Consistency;
use ringleader_item::{
    IndexName, TableChange, TableDefinition, TableDetails, TableName, TableOptions,
};
use ringleader_table::global::{self, Replica, Step};
use ringleader_table::request::Operation;

impl Admission {
    /// Creates a table, after checking it against the quotas.
    pub async fn create_table(
        &self,
        table: (TableDefinition, TableOptions),
        invocation: Option<&str>,
    ) -> Result<Vec<u8>, ApiError> {
        self.check_creation(&table.0)?;
        let name = table.0.name.clone();
        let answer = self.service.create_table(table, invocation).await;
        self.announce_change(&name);
        answer
    }

    /// Changes a table, after checking the quotas and the limits on changes.
    pub async fn update_table(&self, change: &TableChange) -> Result<Vec<u8>, ApiError> {
        let switched = self.check_change(change).await?;
        let answer = self.service.update_table(change).await;
        self.announce_change(&change.update.table);
        if answer.is_ok() {
            self.note_change(change, switched).await;
        }
        answer
    }

    /// Applies an auto scaling change to one replica of a global table. `step` makes the change
    /// without propagating it to the other replicas.
    pub(super) async fn scale_replica(
        &self,
        change: &TableChange,
        replica: Replica,
        step: Step,
    ) -> Result<(), ApiError> {
        self.check_change(change).await?;
        let operation = Operation::Global(global::Operation { replica, step });
        let answer = self.service.change_schema(&change.update.table, operation).await;
        self.announce_change(&change.update.table);
        answer.map(drop)
    }

    pub async fn delete_table(&self, name: &TableName) -> Result<Vec<u8>, ApiError> {
        let answer = self.service.delete_table(name).await;
        self.announce_change(name);
        answer
    }

    /// Executes a request that adds or removes tags of a table. The change is announced, because
    /// tags hold the scaling policies.
    pub(super) async fn change_tags(
        &self,
        name: &TableName,
        request: Request,
    ) -> Result<ApiAnswer, ApiError> {
        let answer = Box::pin(self.service.execute(request)).await;
        self.announce_change(name);
        answer
    }

    /// Reads a table's definition and options. The read is strongly consistent if `is_latest` is
    /// set; otherwise any replica may serve it.
    pub(super) async fn definition(
        &self,
        name: &TableName,
        is_latest: bool,
    ) -> Result<TableDetails, ApiError> {
        self.service.table(name, Consistency::of(is_latest)).await
    }

    /// Returns the partitions of a table or a global index, according to the router's cache.
    pub(super) fn known_partitions(
        &self,
        table: &TableName,
        index: Option<&IndexName>,
    ) -> Vec<Partition> {
        let router = &self.service.router;
        let ranges = router.cached_partitions(table, index).into_iter();
        ranges
            .map(|(range, group)| Partition { range, group, nodes: router.hints(group) })
            .collect()
    }
}
