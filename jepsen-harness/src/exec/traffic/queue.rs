//! The requests of the workload `queue`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{Sequel, Traffic};
use crate::generator::{Keys, Operation, Random};
use crate::history::{Fields, Function};
use crate::recorder::Completion;

/// Enqueues distinct values, dequeues them, and drains every queue at the end.
pub(in crate::exec) struct Queues {
    random: Random,
    keys: Keys,
    last_value: i64,
    by_key: BTreeMap<String, Queue>,
    /// Whether a value that was taken by a dequeue of unknown outcome must be delivered again.
    redelivers: bool,
}

#[derive(Default)]
struct Queue {
    acknowledged: BTreeSet<i64>,
    delivered: BTreeSet<i64>,
    unknown_dequeues: usize,
    /// How many more values the drain may take. A queue that never runs empty must not stall the run.
    drains_left: usize,
}

impl Queues {
    pub(in crate::exec) const fn new(random: Random, keys: Keys, redelivers: bool) -> Self {
        Self { random, keys, last_value: 0, by_key: BTreeMap::new(), redelivers }
    }
}

impl Traffic for Queues {
    fn next(&mut self, _: usize, _: bool) -> Operation {
        let key = self.keys.pick();
        if self.random.below(2) == 0 {
            return Operation::on(Function::Dequeue, &key);
        }
        self.last_value += 1;
        self.by_key.entry(key.clone()).or_default().drains_left += 10;
        Operation::on(Function::Enqueue, &key).with("value", self.last_value)
    }

    fn observe(&mut self, _: usize, asked: &Operation, end: &Completion) -> Option<String> {
        let queue = self.by_key.entry(asked.key().to_owned()).or_default();
        match end {
            Completion::Done(reply) => {
                queue.acknowledged.extend(asked.value());
                queue.delivered.extend(reply.get("value").and_then(Value::as_i64));
            }
            Completion::Unknown(_) => {
                queue.unknown_dequeues += usize::from(asked.value().is_none());
                self.keys.count_unknown(asked.key());
            }
            Completion::NoEffect(_) => {}
        }
        None
    }

    fn last(&mut self) -> Vec<Operation> {
        self.by_key.keys().map(|key| Operation::on(Function::Dequeue, key)).collect()
    }

    fn sequel(&mut self, asked: &Operation, reply: &mut Fields, is_late: bool) -> Sequel {
        let queue = self.by_key.entry(asked.key().to_owned()).or_default();
        if !reply["value"].is_null() && queue.drains_left > 0 {
            queue.drains_left -= 1;
            return Sequel::Next(asked.clone());
        }
        let excused = if self.redelivers { 0 } else { queue.unknown_dequeues };
        let is_missing = queue.acknowledged.difference(&queue.delivered).count() > excused;
        if is_missing && !is_late { Sequel::Again } else { Sequel::Done }
    }
}
