//! The replies of `/ringleader/access`. The command in the request determines the type of the reply.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The reply to any command.
#[derive(Serialize)]
#[serde(untagged)]
pub enum Reply {
    /// The reply to a change that has no result. The braces make the variant an empty JSON object.
    Done {},
    Listing(Listing),
    Explanation(Explanation),
    Policy(PolicyText),
    User(CreatedUser),
    Key(CreatedKey),
    Warnings(Warnings),
}

/// The reply to `list`. The stored directory has the same members, but a type of its own, because
/// that type must refuse unknown members.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Listing {
    pub users: BTreeMap<String, ListedUser>,
    /// The text of each policy, by name.
    pub policies: BTreeMap<String, String>,
    pub audited: BTreeSet<String>,
    /// The names of the deleted tables whose denials are kept.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub deleted_tables: BTreeSet<String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ListedUser {
    pub(crate) name: String,
    pub(crate) id: String,
    pub tags: BTreeMap<String, String>,
    pub policies: BTreeSet<String>,
    pub keys: BTreeSet<String>,
}

/// The reply to `explain`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Explanation {
    pub allowed: bool,
    pub reason: String,
    pub(crate) action: String,
    pub(crate) resource: String,
    pub statements: Vec<ExplainedStatement>,
}

/// A statement of a policy, and the reason why the statement does or does not apply to the request.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ExplainedStatement {
    pub policy: String,
    pub statement: String,
    pub effect: String,
    pub(crate) applies: bool,
    pub reason: String,
}

/// The reply to `get-policy`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PolicyText {
    pub document: String,
}

/// The reply to `create-user`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CreatedUser {
    pub(crate) id: String,
    pub arn: String,
}

/// The reply to `create-key`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CreatedKey {
    pub access_key_id: String,
    pub secret_access_key: String,
}

/// The reply to `put-policy`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Warnings {
    pub warnings: Vec<String>,
}
