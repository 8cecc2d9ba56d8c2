//! The archive's catalog, which has an entry for each backup and series, stored outside that
//! source's folder. The entry is written after the first manifest and deleted before it, so an
//! entry without a manifest shows that files were lost. The entry also names the table of a source
//! whose manifests cannot be read.

use super::expiry::LAST_NAME;
use super::manifest::{backup_data, backup_folder, is_id};
use super::{Archive, Error};
use futures_util::TryStreamExt;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// An entry of the catalog. The names of its fields are part of the archive's format.
#[derive(Serialize, Deserialize)]
pub struct Entry {
    pub table: String,
    /// The name of the backup, if the source is a backup.
    pub name: Option<String>,
}

/// Returns the name of the catalog entry for a folder such as `backups/ID`.
pub(super) fn entry_of(folder: &str) -> String {
    format!("catalog/{folder}")
}

impl Archive {
    pub async fn write_entry(&self, folder: &str, entry: &Entry) -> Result<(), Error> {
        self.write_json(&entry_of(folder), entry).await
    }

    pub(super) async fn entry(&self, folder: &str) -> Result<Entry, Error> {
        self.read_json(&entry_of(folder)).await
    }

    pub(super) async fn delete_entry(&self, folder: &str) -> Result<(), Error> {
        self.objects.delete(&entry_of(folder)).await
    }

    /// Returns the names at any depth below a folder.
    pub(super) async fn names_below(&self, folder: &str) -> Result<BTreeSet<String>, Error> {
        let pages = self.objects.names(folder, String::new()..LAST_NAME.to_owned());
        pages
            .try_fold(BTreeSet::new(), async |mut all, page| {
                all.extend(page);
                Ok(all)
            })
            .await
    }

    /// Returns the ids of all table backups, finished or not.
    pub async fn backup_ids(&self) -> Result<BTreeSet<String>, Error> {
        self.check().await?;
        Ok(self.objects.folders("backups").await?.into_iter().filter(|it| is_id(it)).collect())
    }

    /// Checks that a backup's manifest is intact and that all its data files exist. The content of
    /// the data files is not checked.
    pub async fn find_backup_files(&self, id: &str) -> Result<(), Error> {
        let backup = self.backup(id).await?;
        self.find_data_files(id, backup.attempt, backup.files).await
    }

    /// Checks that the first `files` data files of a backup exist.
    pub async fn find_data_files(
        &self,
        id: &str,
        attempt: Option<u32>,
        files: u64,
    ) -> Result<(), Error> {
        let folder = backup_folder(id);
        let listed = self.names_below(&folder).await?;
        for name in (0..files).map(|number| backup_data(id, attempt, number)) {
            // A listing may be incomplete, so try to read the file before reporting it as missing.
            if !listed.contains(&name[folder.len() + 1..]) {
                self.fetch(&name).await?;
            }
        }
        Ok(())
    }
}
