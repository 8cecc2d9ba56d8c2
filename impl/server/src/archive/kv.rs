//! The backups of `/kv` tables. The names of a manifest's fields are part of the format.
//!
//! | file | content |
//! |---|---|
//! | `kv/ID/manifest` | a [`Backup`]; it is written last |
//! | `kv/ID/data/NUMBER` | its [`Row`]s |

use super::manifest::Writer;
use super::{Archive, Error};
use ringleader_core::dynamo::{Blob, Table};
use serde::{Deserialize, Serialize};

/// A key and its values. Each value is paired with the name of its attribute, which is empty unless
/// the table has attributes.
pub(crate) type Row = (Blob, Vec<(Blob, Blob)>);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Backup {
    pub(crate) name: String,
    pub(crate) table: Table,
    /// When the scan began.
    pub(crate) unix_ms: u64,
    /// Whether some keys were read from too few owners to overlap with every write quorum.
    pub(crate) is_degraded: bool,
    pub(crate) files: u64,
    pub(crate) items: u64,
    pub(crate) bytes: u64,
}

/// A manifest together with its writer. The writer is not a field of [`Backup`], because that type
/// is also part of a cursor, whose encoding cannot be extended.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Attributed<B> {
    #[serde(flatten)]
    pub(crate) backup: B,
    #[serde(default)]
    pub(crate) writer: Option<Writer>,
}

pub(crate) fn size((key, values): &Row) -> usize {
    key.len() + values.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>()
}

pub(crate) fn manifest(id: &str) -> String {
    format!("kv/{id}/manifest")
}

pub(crate) fn data(id: &str, number: u64) -> String {
    format!("kv/{id}/data/{number:012}")
}

impl Archive {
    pub(crate) async fn kv_backup(&self, id: &str) -> Result<Backup, Error> {
        self.read_json(&manifest(id)).await
    }
}
