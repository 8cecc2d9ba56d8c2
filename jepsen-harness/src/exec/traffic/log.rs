//! The requests of the workload `log`.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{Sequel, Traffic};
use crate::generator::{Keys, Operation, Random};
use crate::history::{Fields, Function};
use crate::recorder::Completion;

/// Sends distinct records, and lets every client follow every log. At the end, each log is read
/// once more from its beginning.
pub(in crate::exec) struct Logs {
    random: Random,
    keys: Keys,
    last_value: i64,
    /// The offset from which each client polls each log next.
    positions: BTreeMap<(usize, String), u64>,
    /// The offset after the last one that any reply has shown in each log.
    ends: BTreeMap<String, u64>,
}

impl Logs {
    pub(in crate::exec) const fn new(random: Random, keys: Keys) -> Self {
        Self { random, keys, last_value: 0, positions: BTreeMap::new(), ends: BTreeMap::new() }
    }
}

fn poll(key: &str, offset: u64) -> Operation {
    Operation::on(Function::Poll, key).with("value", offset)
}

/// Returns the offset after the last one in the reply to a send or a poll.
fn end_of(reply: &Fields) -> Option<u64> {
    let records = reply.get("value").and_then(Value::as_array).into_iter().flatten();
    let offsets = records.map(|it| &it[0]).chain(reply.get("offset"));
    Some(offsets.filter_map(Value::as_u64).max()?.saturating_add(1))
}

impl Traffic for Logs {
    fn next(&mut self, client: usize, only_reads: bool) -> Operation {
        let key = self.keys.pick();
        if only_reads || self.random.below(2) == 0 {
            return poll(&key, *self.positions.entry((client, key.clone())).or_default());
        }
        self.last_value += 1;
        Operation::on(Function::Send, &key).with("value", self.last_value)
    }

    fn observe(&mut self, client: usize, asked: &Operation, end: &Completion) -> Option<String> {
        let Completion::Done(reply) = end else { return None };
        let (key, end) = (asked.key().to_owned(), end_of(reply)?);
        if asked.f == Function::Poll {
            self.positions.insert((client, key.clone()), end);
        }
        let known = self.ends.entry(key).or_default();
        *known = end.max(*known);
        None
    }

    fn last(&mut self) -> Vec<Operation> {
        self.keys.all().iter().map(|key| poll(key, 0)).collect()
    }

    fn sequel(&mut self, asked: &Operation, reply: &mut Fields, is_late: bool) -> Sequel {
        let from = asked.fields["value"].as_u64().unwrap_or_default();
        if let Some(end) = end_of(reply).filter(|end| *end > from) {
            return Sequel::Next(poll(asked.key(), end));
        }
        if !is_late && self.ends.get(asked.key()).is_some_and(|end| *end > from) {
            return Sequel::Again;
        }
        // This mark tells the checker that an acknowledged record beyond this poll is lost.
        reply.insert("final?".to_owned(), true.into());
        Sequel::Done
    }
}
