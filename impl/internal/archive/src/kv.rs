//! The backups of `/kv` tables. The names of a manifest's fields are part of the format.
//!
//! | file | content |
//! |---|---|
//! | `kv/ID/manifest` | a [`Backup`]; it is written last |
//! | `kv/ID/data/NUMBER` | its [`Row`]s |

use super::manifest::Writer;
use super::{Archive, Error};
use ringleader_protocols::dynamo::{Blob, Table};
use serde::{Deserialize, Serialize};

/// A key and its values. Each value is paired with the name of its attribute, which is empty unless
/// the table has attributes.
pub type Row = (Blob, Vec<(Blob, Blob)>);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Backup {
    pub name: String,
    pub table: Table,
    /// When the scan began.
    pub unix_ms: u64,
    /// Whether some keys were read from too few owners to overlap with every write quorum.
    pub is_degraded: bool,
    pub files: u64,
    pub items: u64,
    pub bytes: u64,
}

/// A manifest together with its writer. The writer is not a field of [`Backup`], because that type
/// is also part of a cursor, whose encoding cannot be extended.
#[derive(Debug, Serialize, Deserialize)]
pub struct Attributed<B> {
    #[serde(flatten)]
    pub backup: B,
    #[serde(default)]
    pub writer: Option<Writer>,
}

pub fn size((key, values): &Row) -> usize {
    key.len() + values.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>()
}

pub fn folder(id: &str) -> String {
    format!("kv/{id}")
}

pub fn manifest(id: &str) -> String {
    format!("kv/{id}/manifest")
}

pub fn data(id: &str, number: u64) -> String {
    format!("kv/{id}/data/{number:012}")
}

impl Archive {
    pub async fn kv_backup(&self, id: &str) -> Result<Backup, Error> {
        self.read_json(&manifest(id)).await
    }
}
