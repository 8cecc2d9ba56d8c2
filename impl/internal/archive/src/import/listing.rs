//! Detects changes to the files of an import while it runs, even if it is resumed later or by
//! another coordinator.

use super::super::{Error, Objects};
use super::{File, Format, Refusal, files};
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The files of an import, as one listing shows them.
pub struct Listing {
    pub files: Vec<File>,
    versions: BTreeMap<String, String>,
}

/// The summary of a listing that an import stores. The names of the fields are part of the stored
/// format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint {
    count: usize,
    last: String,
    /// A hash of the names, sizes and versions.
    digest: u64,
}

impl Listing {
    pub async fn read(
        (bucket, prefix): (&Objects, &str),
        format: &Format,
    ) -> Result<Self, Refusal> {
        let all = bucket.list_versions(prefix).await?.into_iter();
        let (objects, versions) =
            all.map(|(name, size, version)| ((name.clone(), size), (name, version))).unzip();
        Ok(Self { files: files(bucket, (prefix, objects), format).await?, versions })
    }

    /// Returns the fingerprint of the whole listing, or `None` if there are no files.
    pub fn fingerprint(&self) -> Option<Fingerprint> {
        self.fingerprint_of_first(self.files.len())
    }

    fn fingerprint_of_first(&self, count: usize) -> Option<Fingerprint> {
        let (files, mut hash) = (self.files.get(..count)?, Context::new(&SHA256));
        for File { name, size, .. } in files {
            hash.update(format!("{name}\0{size}\0{}\0", self.versions[name]).as_bytes());
        }
        let digest = u64::from_le_bytes(*hash.finish().as_ref().first_chunk()?);
        Some(Fingerprint { count, last: files.last()?.name.clone(), digest })
    }

    /// Fails unless the listing begins with the files of an earlier one. Further files may follow, because the earlier
    /// listing may have been cut short.
    pub async fn check_against(
        &self,
        earlier: Option<&Fingerprint>,
        bucket: &Objects,
    ) -> Result<(), Error> {
        let Some(earlier) = earlier else { return Ok(()) };
        if self.fingerprint_of_first(earlier.count).as_ref() == Some(earlier) {
            return Ok(());
        }
        if self.files.last().is_none_or(|it| it.name < earlier.last) {
            // This listing may have been cut short too, so read the file to find out whether it is
            // really gone.
            bucket.get(&earlier.last, Some(0..1)).await?;
            let name = earlier.last.escape_debug();
            return Err(Error::Unavailable(format!("the bucket's listing lacks {name}")));
        }
        let cause = "a file was added or removed, or has changed during the import; import again";
        Err(Error::Unreadable(cause.to_owned()))
    }
}
