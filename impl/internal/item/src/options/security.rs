//! A table's resource policies and its encryption setting. Both require feature level 5.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The security settings of a table. The server enforces them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Security {
    /// Whether `SSESpecification` is enabled.
    pub is_encrypted: bool,
    /// The revision and text of each policy. The key is the label of the policy's stream, or
    /// [`Security::TABLE`] for the table's own policy.
    pub policies: BTreeMap<u64, (u64, String)>,
    /// The latest revision of any policy.
    pub revision: u64,
}

/// A change to a table's security settings. The order of the variants is part of the wire format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SecurityChange {
    /// Enable or disable `SSESpecification`.
    Encryption(bool),
    /// Put or delete a policy.
    Policy {
        /// The label of the policy's stream, or [`Security::TABLE`] for the table's own policy.
        label: u64,
        /// The new text of the policy, or `None` to delete it.
        text: Option<String>,
        /// The revision that the current policy must have, if any is required. 0 means that there
        /// must be no policy.
        expected: Option<u64>,
    },
}

impl Security {
    /// The label that denotes the table itself rather than one of its streams.
    pub const TABLE: u64 = 0;

    /// The error message for a change whose expected revision does not match.
    pub const OTHER_REVISION: &str =
        "Resource-based policy not found for the provided ExpectedRevisionId";

    /// Whether nothing was ever set.
    #[must_use]
    pub fn is_unset(&self) -> bool {
        *self == Self::default()
    }

    /// Applies a change. Putting a policy again with the same text keeps its revision.
    ///
    /// # Errors
    /// The message for the client.
    pub fn apply(&mut self, change: &SecurityChange, now_unix_ms: u64) -> Result<(), &'static str> {
        match change {
            SecurityChange::Encryption(is_encrypted) => self.is_encrypted = *is_encrypted,
            SecurityChange::Policy { label, text, expected } => {
                let old = self.policies.get(label);
                if expected.is_some_and(|it| it != old.map_or(0, |old| old.0)) {
                    return Err(Self::OTHER_REVISION);
                }
                if old.map(|old| &old.1) != text.as_ref() {
                    self.revision = now_unix_ms.max(self.revision + 1);
                    self.policies.remove(label);
                    self.policies.extend(text.clone().map(|text| (*label, (self.revision, text))));
                }
            }
        }
        Ok(())
    }
}
