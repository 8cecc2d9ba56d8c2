//! The denials that outlive a table.
//!
//! A table's streams, backups and exports stay after its deletion, while its policies and tags go
//! with it. So those are first copied to the control plane, and go on denying users access to what
//! the table has left. They allow nothing and do not bind the root, because nobody can edit them.

use super::Access;
use super::tables::{Facts, parsed};
use crate::policy::{Effect, Policy};
use ringleader_api::ApiError;
use ringleader_cluster::clock::unix_ms;
use ringleader_item::TableName;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::OnceLock;
use tokio::time::Instant;

/// The time after which a deleted table surely has no stream left. It is twice their retention.
const STREAMS_GONE_MS: u64 = 48 * 3_600_000;

/// The deleted tables of each name, oldest first.
pub(super) type DeletedTables = BTreeMap<String, Vec<DeletedTable>>;

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeletedTable {
    id: String,
    created_ms: u64,
    /// When the deletion was about to be made. It may have failed afterwards.
    deleted_ms: u64,
    pub(super) tags: BTreeMap<String, String>,
    /// The text of each policy that denies something, keyed as in the table's schema.
    pub(super) policies: BTreeMap<u64, String>,
    #[serde(skip)]
    parsed: OnceLock<BTreeMap<u64, Policy>>,
}

impl DeletedTable {
    pub(super) fn policy(&self, table: &str, label: u64) -> Option<&Policy> {
        let parse = |(&label, text): (&u64, &String)| (label, parsed(table, label, text));
        self.parsed.get_or_init(|| self.policies.iter().map(parse).collect()).get(&label)
    }
}

/// Returns the deleted table that has left a stream or a job which began at `begun_ms`, or `None` if
/// it belongs to the present table. `present` is that table's id and time of creation.
pub(super) fn owner<'a>(
    deleted: &'a [DeletedTable],
    present: Option<(&str, u64)>,
    begun_ms: u64,
) -> Option<&'a DeletedTable> {
    let gone = || deleted.iter().filter(move |it| present.is_none_or(|now| now.0 != it.id));
    let mut successors = gone().skip(1).map(|it| it.created_ms).chain(present.map(|it| it.1));
    // The first test keeps the denials in force if the clock was set back before the next creation.
    gone().find(|it| {
        successors.next().is_none_or(|next| begun_ms <= it.deleted_ms || begun_ms < next)
    })
}

impl Access {
    /// Keeps the denials of a table that is about to be deleted.
    pub async fn keep_denials(&self, name: &TableName) -> Result<(), ApiError> {
        let facts = self.tables.read_since(name, true, Instant::now()).await?;
        let Some(Facts { details, policies, .. }) = facts.as_deref() else { return Ok(()) };
        let denies =
            |label: &u64| policies[label].statements.iter().any(|it| it.effect == Effect::Deny);
        let texts = details.options.security.policies.iter().filter(|it| denies(it.0));
        let texts: BTreeMap<_, _> = texts.map(|(&label, it)| (label, it.1.clone())).collect();
        let snapshot = self.directory.snapshot();
        // A table without denials is recorded if it has a predecessor, whose denials end with it.
        if texts.is_empty()
            && !snapshot.tests_tags()
            && !snapshot.deleted.contains_key(name.as_str())
        {
            return Ok(());
        }
        let table = details.description();
        let (id, created_ms) = (table.id.to_string(), table.created_unix_ms);
        let keep = |all: &mut DeletedTables| {
            let namesakes = all.entry(name.as_str().to_owned()).or_default();
            namesakes.retain(|it| it.id != id);
            namesakes.push(DeletedTable {
                id: id.clone(),
                created_ms,
                deleted_ms: unix_ms(),
                tags: table.definition.tags.clone(),
                policies: texts.clone(),
                parsed: OnceLock::new(),
            });
            Ok(())
        };
        self.directory.update_deleted(name.as_str(), &keep).await
    }

    /// Returns the deleted tables whose streams have expired, and whose denials take up the room that
    /// those of `name` would need.
    pub fn long_deleted_beside(&self, name: &TableName) -> Vec<String> {
        let is_old = |it: &DeletedTable| it.deleted_ms + STREAMS_GONE_MS < unix_ms();
        let all = self.directory.deleted_beside(name.as_str()).into_iter();
        all.filter(|it| it.1.iter().all(is_old)).map(|it| it.0).collect()
    }

    /// Drops the denials of all deleted tables with this name.
    pub async fn forget_table(&self, name: &str) -> Result<(), ApiError> {
        let missing = || format!("no denials of a deleted table {name:?} are kept");
        self.directory
            .update_deleted(name, &|all| all.remove(name).map(drop).ok_or_else(missing))
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two tables of one name, as the first version of the format stores them.
    const STORED: &str = r#"{"orders":[
        {"id":"a","created_ms":10,"deleted_ms":20,"tags":{"level":"secret"},"policies":{"0":"{}"}},
        {"id":"b","created_ms":30,"deleted_ms":40,"tags":{},"policies":{}}]}"#;

    #[test]
    fn a_stream_or_a_backup_belongs_to_the_table_of_its_time() {
        let all: DeletedTables = serde_json::from_str(STORED).unwrap();
        let of = |present, begun_ms| owner(&all["orders"], present, begun_ms).map(|it| &*it.id);
        let owners = |present| [15, 25, 30, 45, 50].map(|it| of(present, it));
        let [a, b] = ["a", "b"].map(Some);
        assert_eq!(owners(None), [a, a, b, b, b]);
        assert_eq!(owners(Some(("c", 50))), [a, a, b, b, None]);
        assert_eq!(owners(Some(("b", 30))), [a, a, None, None, None], "the deletion has failed");
        assert_eq!(owners(Some(("c", 5))), [a, a, b, None, None], "the clock was set back");
    }
}
