//! The three formats in which logs, messages and stored sessions hold [requests](crate::request),
//! and the conversions between these formats and the request types.
//!
//! Each version wraps the one before it. A format never changes, and a log entry is always
//! evaluated by the rules of its own version. Every conversion moves its value, so no item is
//! copied.
//!
//! | direction | trait |
//! |---|---|
//! | from any version, and to [`v3`] | [`From`] |
//! | a result, to [`v2`] and [`v1`] | [`TryFrom`], which fails with [`NeedsVersion`] |

mod answer;
mod command;
mod found;
mod read;
pub(crate) mod two_phase;
pub mod v1;
pub mod v2;
pub mod v3;

pub(crate) use answer::refusal_of;
pub use read::VersionedRead;

use crate::request::Version;

/// A result that an earlier version cannot express.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it needs the wire format {version:?}")]
#[non_exhaustive]
pub struct NeedsVersion {
    /// The first version that can express the result.
    pub version: Version,
}

const NEEDS_V2: NeedsVersion = NeedsVersion { version: Version::V2 };
const NEEDS_V3: NeedsVersion = NeedsVersion { version: Version::V3 };
