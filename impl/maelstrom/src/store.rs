//! The state machine: the key-value store of Maelstrom's `lin-kv` workload.

use ringleader_core::ids::LogIndex;
use ringleader_core::machine::StateMachine;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A write. Keys and values are serialized JSON and are compared as text.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum Command {
    Write { key: String, value: String },
    Swap { key: String, from: String, to: String, create: bool },
}

/// The result of a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum WriteResult {
    Done,
    /// The key has no value.
    Missing,
    /// The key has this value instead of the expected one.
    Differs(String),
}

/// The key-value store.
#[derive(Debug, Default)]
pub(crate) struct Store {
    values: BTreeMap<String, String>,
}

impl Store {
    pub(crate) fn get(&self, key: &str) -> Option<&String> {
        self.values.get(key)
    }
}

impl StateMachine for Store {
    type Command = Command;
    type Answer = WriteResult;

    fn apply(&mut self, _: LogIndex, command: &Command) -> WriteResult {
        let (key, value) = match command {
            Command::Write { key, value } => (key, value),
            Command::Swap { key, from, to, create } => match self.values.get(key) {
                None if !create => return WriteResult::Missing,
                Some(found) if found != from => return WriteResult::Differs(found.clone()),
                None | Some(_) => (key, to),
            },
        };
        self.values.insert(key.clone(), value.clone());
        WriteResult::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_swap_needs_what_it_expects() {
        let swap = |from: &str, create| {
            let text = |text: &str| text.to_owned();
            Command::Swap { key: text("k"), from: text(from), to: text("2"), create }
        };
        let write = Command::Write { key: "k".into(), value: "1".into() };
        let mut store = Store::default();
        let mut apply = |command: &Command| store.apply(LogIndex(1), command);
        assert_eq!(apply(&swap("1", false)), WriteResult::Missing);
        assert_eq!(apply(&write), WriteResult::Done);
        assert_eq!(apply(&swap("3", true)), WriteResult::Differs("1".into()));
        assert_eq!(apply(&swap("1", false)), WriteResult::Done);
        assert_eq!(store.get("k"), Some(&"2".to_owned()));
    }
}
