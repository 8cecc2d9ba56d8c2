//! Operations on tables as a whole.

use super::encoding::{self, not_understood};
use super::replica::Consistency;
use super::{Service, fingerprint, unix_ms};
use ringleader_api::answer::encode_changed_table;
use ringleader_api::{Answer, ApiError, ErrorKind};
use ringleader_item::{
    BillingMode, ListTables, Refusal, TableChange, TableChangeError, TableDefinition,
    TableDescription, TableDetails, TableId, TableName, TableOptions, TableReport,
};
use ringleader_table::{Command, Found, Read, v2};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long a creation of unknown outcome waits for a leader that can tell: a few elections.
const RECOVERY_MAX: Duration = Duration::from_secs(2);
const RECOVERY_INTERVAL: Duration = Duration::from_millis(50);

/// A UUID of version 4 made of random bits.
fn table_id(random: u128) -> TableId {
    TableId(random & !(0xF << 76 | 0b11 << 62) | 4 << 76 | 0b10 << 62)
}

impl Service {
    /// `invocation` is what an SDK sends with every attempt of one call.
    pub(super) async fn create_table(
        &self,
        (definition, mut options): (TableDefinition, TableOptions),
        invocation: Option<&str>,
    ) -> Result<Vec<u8>, ApiError> {
        if let Some(invocation) = invocation.filter(|it| !it.is_empty()) {
            let call = encoding::bytes(&(invocation, &definition, &options))?;
            options.creation_token = Some(fingerprint(&call));
        }
        let (name, id) =
            (definition.name.clone(), table_id(u128::from_le_bytes(self.random.bytes())));
        let table =
            TableDescription { definition, id, created_unix_ms: unix_ms(), expiry_attribute: None };
        let changed =
            self.change(&name, v2::Operation::CreateTable(Box::new((table, options)))).await;
        if changed.as_ref().is_err_and(|error| error.kind() == ErrorKind::InternalServer)
            && let Ok(Some(table)) = timeout(RECOVERY_MAX, self.created(&name, id)).await
        {
            return Ok(encode_changed_table(&table, &self.place, unix_ms()));
        }
        changed
    }

    /// The table that a creation of unknown outcome made, if the next leader has it. A client that sends
    /// no invocation id then has no reason to retry.
    async fn created(&self, name: &TableName, id: TableId) -> Option<TableDetails> {
        loop {
            match self.table(name, Consistency::Strong).await {
                Ok(TableDetails { report, options, .. }) if report.description.id == id => {
                    return Some(TableDetails::new(
                        TableReport::creating(report.description),
                        options,
                    ));
                }
                Err(error) if error.status() >= 500 => sleep(RECOVERY_INTERVAL).await,
                Ok(_) | Err(_) => return None,
            }
        }
    }

    pub(super) async fn update_table(&self, change: TableChange) -> Result<Vec<u8>, ApiError> {
        let name = change.update.table.clone();
        if change.update.keeps_mode {
            let table = self.table(&name, Consistency::Strong).await.map_err(ApiError::of_table)?;
            if table.description().definition.billing == BillingMode::PayPerRequest {
                return Err(Refusal::Change(TableChangeError::ThroughputOnDemand).into());
            }
        }
        self.change(&name, v2::Operation::UpdateTable(Box::new(change))).await
    }

    pub(super) async fn delete_table(&self, name: &TableName) -> Result<Vec<u8>, ApiError> {
        self.change(name, Command::DeleteTable(name.clone()).into()).await
    }

    /// Applies an operation that is answered with the table's description.
    async fn change(
        &self,
        name: &TableName,
        operation: v2::Operation,
    ) -> Result<Vec<u8>, ApiError> {
        let answer =
            self.apply(self.groups.of(name), operation).await.map_err(ApiError::of_table)?;
        let v2::Answer::Table(table) = answer else { return Err(ApiError::outcome_unknown()) };
        Ok(encode_changed_table(&table, &self.place, unix_ms()))
    }

    pub(super) async fn table(
        &self,
        name: &TableName,
        consistency: Consistency,
    ) -> Result<TableDetails, ApiError> {
        let found =
            self.look_up(self.groups.of(name), &v2::Read::Table(name.clone()), consistency).await?;
        if let v2::Found::Table(table) = found { Ok(*table) } else { Err(not_understood()) }
    }

    pub(super) async fn list_tables(&self, list: ListTables) -> Result<Answer, ApiError> {
        let limit = usize::from(list.limit);
        let (mut names, mut more) = (Vec::new(), false);
        for part in self.groups.all() {
            let found = self.read(part, Read::Tables(list.clone()), Consistency::Strong).await?;
            let Found::Tables { names: some, last } = found else { return Err(not_understood()) };
            names.extend(some);
            more |= last.is_some();
        }
        names.sort_unstable();
        more |= names.len() > limit;
        names.truncate(limit);
        let resume = names.last().filter(|_| more).cloned();
        Ok(Answer::ListTables { names, last: resume })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_id_is_a_uuid_of_version_4() {
        assert_eq!(table_id(0).to_string(), "00000000-0000-4000-8000-000000000000");
        assert_eq!(table_id(u128::MAX).to_string(), "ffffffff-ffff-4fff-bfff-ffffffffffff");
    }
}
