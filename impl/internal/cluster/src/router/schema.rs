//! Fetches the schema of a table, for the requests that the router validates itself.
//!
//! A cached schema may belong to an earlier table of the same name, and may lack an index or have
//! one that was deleted. It is good enough to route a request. To refuse a request, or to let a
//! part of it through, the router must use a schema that it has read for that request.

use super::{Consistency, Key, Router, Target};
use ringleader_api::ApiError;
use ringleader_item::{Refusal, TableName};
use ringleader_protocols::host::GroupId;
use ringleader_protocols::keyspace::range::Token;
use ringleader_system::paced_timeout;
use ringleader_table::partition::{Redirect, Schema};
use std::time::Duration;

/// How long a partition has to answer before the home group is asked.
const PARTITION_MAX: Duration = Duration::from_secs(1);

impl Router {
    /// Returns a table's schema as cheaply as possible. The schema may be stale.
    pub(crate) async fn likely_schema(&self, table: &TableName) -> Result<Schema, ApiError> {
        if let Some(cached) = self.cached_schema(table) {
            return Ok(Schema::clone(&cached));
        }
        match self.schema_at(self.home(table), table, Consistency::Eventual).await? {
            Some(schema) => Ok(schema),
            None => self.schema_at_home(table).await,
        }
    }

    /// Returns a schema that includes every change that was complete when the call began. The owner
    /// of `key` is asked first, so that a partitioned table does not depend on its home group.
    pub(crate) async fn current_schema(
        &self,
        table: &TableName,
        key: Key<'_>,
    ) -> Result<Schema, ApiError> {
        let group = self.group_of(&Target::new(table, key));
        match self.schema_at_partition(group, table, Consistency::Strong).await {
            Some(schema) => Ok(schema),
            None => self.schema_at_home(table).await,
        }
    }

    /// Reads the schema from the first partition of a table. Returns `None` if the cache knows no
    /// partition, or if it does not answer in time.
    pub(crate) async fn schema_without_home(
        &self,
        table: &TableName,
        consistency: Consistency,
    ) -> Option<Schema> {
        let group = self.group_of(&Target::new(table, Key::Token(Token(0))));
        self.schema_at_partition(group, table, consistency).await
    }

    async fn schema_at_partition(
        &self,
        group: GroupId,
        table: &TableName,
        consistency: Consistency,
    ) -> Option<Schema> {
        if group.is_home() {
            return None;
        }
        let schema = paced_timeout(PARTITION_MAX, self.schema_at(group, table, consistency)).await;
        let schema = schema.ok()?.ok()?;
        if schema.is_none() {
            self.believes_missing(group, table);
        }
        schema
    }

    pub(super) async fn schema_at_home(&self, table: &TableName) -> Result<Schema, ApiError> {
        let schema = self.schema_at(self.home(table), table, Consistency::Strong).await?;
        schema.ok_or_else(|| Refusal::TableNotFound(table.clone()).into())
    }

    /// Reads a table's schema from one group, and adds the group's children to the cache. Returns
    /// `None` if the group does not have the table, or is deleting it.
    async fn schema_at(
        &self,
        group: GroupId,
        table: &TableName,
        consistency: Consistency,
    ) -> Result<Option<Schema>, ApiError> {
        let described = self.describe(group, (table.clone(), None), consistency).await?;
        let Some((schema, info)) = described.filter(|(_, info)| !info.is_deleted) else {
            return Ok(None);
        };
        let is_cached = self.cached_schema(table).is_some();
        self.learn(group, Redirect::new(schema.clone(), info.placement));
        if !is_cached {
            self.look_up(table);
        }
        Ok(Some(schema))
    }
}
