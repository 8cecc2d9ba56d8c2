//! Parses the JSON documents that nodes send into the types of their replies.

use ringleader_cluster::reply::Refused;
use ringleader_system::exit::Failure;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::ops::Deref;

/// A reply, together with the document from which it was parsed.
pub(super) struct Received<T> {
    pub(super) reply: T,
    /// The document as the node sent it. `--json` prints the document rather than the reply, to pass
    /// on the members that this release does not know.
    pub(super) json: Value,
}

impl<T: DeserializeOwned> Received<T> {
    pub(super) fn new(json: Value) -> Result<Self, Failure> {
        Ok(Self { reply: parsed(&json)?, json })
    }
}

impl<T> Deref for Received<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.reply
    }
}

pub(super) fn parsed<T: DeserializeOwned>(document: &Value) -> Result<T, Failure> {
    T::deserialize(document)
        .map_err(|error| Failure::NoAnswer(format!("the node's answer: {error}")))
}

/// Returns the reason of a refusal, or `None` if the document has no reason.
pub(super) fn reason(document: &Value) -> Option<String> {
    Refused::deserialize(document).ok()?.reason
}

/// Writes the members of `changes` into a document, and keeps the document's other members.
pub(super) fn overlay(document: &mut Value, changes: &impl Serialize) {
    if let (Value::Object(document), Value::Object(changes)) = (document, json!(changes)) {
        document.extend(changes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringleader_backup::reply::{JobProgress, JobState};
    use ringleader_frontend::reply::status::{ReplicaRole, StatusDocument};

    #[test]
    fn the_status_of_another_release_is_readable_and_is_passed_on() {
        let sent = json!({ "id": u64::MAX, "role": "observer", "later": [1] });
        let status = Received::<StatusDocument>::new(sent.clone()).unwrap();
        assert_eq!(status.role, Some(ReplicaRole::Other("observer".to_owned())));
        assert_eq!((status.id, status.log_start), (Some(u64::MAX), None));
        assert_eq!(status.json, sent);
    }

    #[test]
    fn an_overlay_keeps_unknown_members() {
        let mut document = json!({ "state": "running", "later": 1 });
        let done: JobProgress = parsed(&json!({ "state": JobState::Done, "items": 2 })).unwrap();
        overlay(&mut document, &done);
        let expected = json!({ "state": "done", "percent": 0, "items": 2, "bytes": 0, "error": null, "later": 1 });
        assert_eq!(document, expected);
    }
}
