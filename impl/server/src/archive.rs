//! The archive of backups, and the files of exports and imports. This module works without a
//! cluster.
//!
//! | module | contents |
//! |---|---|
//! | `bucket`, `object_store`, `pages` | the interface to a folder or an S3 bucket, and its real implementation |
//! | `s3_http` | that implementation's adjustments to S3 requests and responses |
//! | `classify` | the classification of that implementation's errors |
//! | `catalog` | the entries that reveal a lost backup or series |
//! | `expiry` | finding the last rounds of a series, and deleting files |
//! | `file` | the envelope of the archive's files: version, checksum and compression |
//! | `marker` | the file that identifies a location as an archive, and records whether the archive has moved |
//! | `keys` | the data keys of an encrypted archive |
//! | `manifest` | the descriptions of backups and rounds, and the layout of the archive |
//! | `kv` | the same for the backups of `/kv` tables |
//! | `inventory`, `selection` | listing an archive's contents, and choosing the source from which a table is restored |
//! | `audit` | verifying and copying |
//! | `snapshot` | the items of a table at one point in time |
//! | `export`, `import` | the files of exports and imports, in AWS's formats |

pub(crate) mod audit;
pub(crate) mod bucket;
pub(crate) mod catalog;
mod classify;
mod expiry;
pub(crate) mod export;
mod file;
pub(crate) mod import;
pub(crate) mod inventory;
pub(crate) mod keys;
pub(crate) mod kv;
pub(crate) mod manifest;
mod marker;
mod object_store;
mod pages;
mod s3_http;
pub(crate) mod selection;
pub(crate) mod snapshot;

pub(crate) use bucket::{Error, Objects};
pub(crate) use file::{Archive, AskPeers, file_bytes};

use chrono::{DateTime, SecondsFormat};

/// Formats a time in milliseconds since 1970 according to RFC 3339.
pub(crate) fn time_text(unix_ms: u64) -> String {
    let time = i64::try_from(unix_ms).ok().and_then(DateTime::from_timestamp_millis);
    time.map_or_else(
        || format!("{unix_ms} ms"),
        |it| it.to_rfc3339_opts(SecondsFormat::Millis, true),
    )
}
