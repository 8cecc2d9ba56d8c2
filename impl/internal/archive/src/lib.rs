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
//! | `snapshot` | the items of a table at one time |
//! | `export`, `import` | AWS's files |

#![forbid(unsafe_code)]
#![allow(
    missing_docs,
    clippy::missing_errors_doc,
    clippy::missing_panics_doc,
    clippy::must_use_candidate,
    clippy::return_self_not_must_use,
    reason = "only the other crates of the server call this crate"
)]

pub mod audit;
pub mod bucket;
pub mod catalog;
mod classify;
mod expiry;
pub mod export;
mod file;
pub mod import;
pub mod inventory;
pub mod keys;
pub mod kv;
pub mod manifest;
mod marker;
mod object_store;
mod pages;
mod s3_http;
pub mod selection;
pub mod snapshot;

pub use bucket::{Error, Objects};
pub use file::{Archive, AskPeers, file_bytes};

use chrono::{DateTime, SecondsFormat};

/// Formats a time in milliseconds since 1970 according to RFC 3339.
pub fn time_text(unix_ms: u64) -> String {
    let time = i64::try_from(unix_ms).ok().and_then(DateTime::from_timestamp_millis);
    time.map_or_else(
        || format!("{unix_ms} ms"),
        |it| it.to_rfc3339_opts(SecondsFormat::Millis, true),
    )
}
