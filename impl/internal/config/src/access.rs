//! The settings of access control and of the audit log.

use super::Config;
use ringleader_auth::issuer::Issuer;
use ringleader_system::exit::Failure;
use serde::{Deserialize, Serialize};

const AUDIT_BYTES_MIN: u64 = 64 << 10;

/// The lower limit for `access_grace`, in seconds. Even a healthy server uses the keys and policies
/// that it has read for two seconds.
pub(crate) const GRACE_MIN: u64 = 2;

/// What happens when the audit log has reached its bound, or cannot be written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum WhenFull {
    /// Keep the records of changes and of access to data, and refuse the requests that need another.
    #[default]
    Keep,
    /// Drop records, the oldest first, and count them.
    Drop,
    /// Keep all records, and refuse the requests that need another.
    Refuse,
}

impl Config {
    /// Returns whether this process would serve unsigned client requests.
    pub fn is_open(&self) -> bool {
        self.client_api && self.credentials.is_none()
    }

    pub fn check_access(&self) -> Result<(), String> {
        if self.audit_bytes < AUDIT_BYTES_MIN {
            return Err(format!("audit_bytes: {} is below {AUDIT_BYTES_MIN}", self.audit_bytes));
        }
        if self.access_grace < GRACE_MIN {
            return Err(format!("access_grace: {} is below {GRACE_MIN}", self.access_grace));
        }
        if self.access_secret_file.is_some() && self.credentials.is_none() {
            return Err(
                "access_secret_file: it needs `credentials`, or no signature is checked".to_owned()
            );
        }
        Ok(())
    }

    pub(super) fn issuer(&self) -> Result<Issuer, Failure> {
        let Some(path) = &self.access_secret_file else { return Ok(Issuer::default()) };
        let text = ringleader_system::read_text(path).map_err(|it| it.to_string());
        text.and_then(|it| Issuer::parse(&it)).map_err(|error| {
            Failure::Configuration(format!("access_secret_file {}: {error}", path.display()))
        })
    }
}
