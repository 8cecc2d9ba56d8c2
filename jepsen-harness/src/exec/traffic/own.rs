//! A workload that a system's file defines: templates of its requests, and a program as its model.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;
use serde_json::Value;

use super::{Sequel, Traffic};
use crate::generator::{Keys, Operation, Random};
use crate::history::{Fields, Function};
use crate::recorder::Completion;

/// The members that the protocol, the history or the requests to a model use themselves.
const RESERVED: [&str; 14] = [
    "id",
    "type",
    "key",
    "process",
    "time",
    "index",
    "node",
    "error",
    "state",
    "result",
    "failed",
    "unknown",
    "completion",
    "final?",
];

/// A table `[workload.NAME]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::exec) struct OwnWorkload {
    /// The command that runs the model.
    pub(in crate::exec) model: String,
    /// The state in which the model starts for each key.
    #[serde(default)]
    pub(in crate::exec) initial: Value,
    writes: Vec<Template>,
    #[serde(default)]
    reads: Vec<Template>,
    /// The request that is repeated on each key at the end, until it returns no value.
    drain: Option<Template>,
    pub(in crate::exec) keys: Option<usize>,
    pub(in crate::exec) operations_per_key: Option<u64>,
}

#[derive(Debug, Deserialize)]
struct Template {
    f: String,
    #[serde(flatten)]
    members: Fields,
}

/// A string in a template that stands for a value.
enum Placeholder {
    Unique,
    Client,
    Seen,
    Written,
    Range(u32, u32),
}

/// Copies a value, and replaces each placeholder in it by what `fill` returns.
fn expand(value: &Value, fill: &mut impl FnMut(Placeholder) -> Value) -> Result<Value> {
    Ok(match value {
        Value::String(text) => match text.strip_prefix('$') {
            None => value.clone(),
            Some(escaped) if escaped.starts_with('$') => escaped.into(),
            Some("unique") => fill(Placeholder::Unique),
            Some("client") => fill(Placeholder::Client),
            Some("seen") => fill(Placeholder::Seen),
            Some("written") => fill(Placeholder::Written),
            Some(range) => {
                let ends = range.split_once("..");
                let ends = ends.and_then(|(low, high)| low.parse().ok().zip(high.parse().ok()));
                let Some((low, high)) = ends.filter(|(low, high)| low <= high) else {
                    bail!(
                        "{text:?} is no placeholder; there are $unique, $client, $seen, $written and \
                         ranges such as $1..5, and $$ stands for a $"
                    );
                };
                fill(Placeholder::Range(low, high))
            }
        },
        Value::Array(all) => all.iter().map(|it| expand(it, fill)).collect::<Result<_>>()?,
        Value::Object(all) => {
            let member = |(name, it): (&String, _)| Ok((name.clone(), expand(it, fill)?));
            Value::Object(all.iter().map(member).collect::<Result<_>>()?)
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
    })
}

impl OwnWorkload {
    pub(in crate::exec) fn validate(&self) -> Result<()> {
        ensure!(!self.model.trim().is_empty(), "model is empty");
        ensure!(!self.writes.is_empty(), "writes is empty");
        ensure!(self.keys != Some(0), "keys is 0");
        ensure!(self.operations_per_key != Some(0), "operations_per_key is 0");
        for Template { f, members } in self.writes.iter().chain(&self.reads).chain(&self.drain) {
            if let Some(name) = RESERVED.iter().find(|it| members.contains_key(**it)) {
                bail!("the request {f} has the member {name}, which the harness uses itself");
            }
            expand(&members.clone().into(), &mut |_| Value::Null)
                .with_context(|| format!("the request {f}"))?;
        }
        Ok(())
    }

    /// Returns whether the workload has requests that only read.
    pub(in crate::exec) const fn has_reads(&self) -> bool {
        !self.reads.is_empty()
    }
}

/// The requests of an [`OwnWorkload`].
pub(in crate::exec) struct OwnRequests {
    workload: &'static OwnWorkload,
    random: Random,
    keys: Keys,
    last_unique: i64,
    memories: BTreeMap<String, Memory>,
}

/// What has happened on one key.
#[derive(Clone, Default)]
struct Memory {
    /// The latest value of a reply, other than `null`.
    seen: Value,
    /// The latest unique number in a request.
    written: Value,
    /// How many more values the drain may take. An object that never runs empty must not stall the
    /// run.
    drains_left: u64,
}

impl OwnRequests {
    pub(in crate::exec) const fn new(
        workload: &'static OwnWorkload,
        random: Random,
        keys: Keys,
    ) -> Self {
        Self { workload, random, keys, last_unique: 0, memories: BTreeMap::new() }
    }

    fn request(&mut self, f: Function, template: &Template, key: &str, client: usize) -> Operation {
        let memory = self.memories.entry(key.to_owned()).or_default();
        let written = memory.written.clone();
        let mut fill = |placeholder| match placeholder {
            Placeholder::Unique => {
                self.last_unique += 1;
                memory.written = self.last_unique.into();
                memory.written.clone()
            }
            Placeholder::Client => client.into(),
            Placeholder::Seen => memory.seen.clone(),
            Placeholder::Written => written.clone(),
            Placeholder::Range(low, high) => {
                (u64::from(low) + self.random.below(u64::from(high - low) + 1)).into()
            }
        };
        let member = |(name, value): (&String, _)| {
            (name.clone(), expand(value, &mut fill).expect("the placeholders were validated"))
        };
        Operation { fields: template.members.iter().map(member).collect(), ..Operation::on(f, key) }
    }

    fn drain(&mut self, key: &str) -> Option<Operation> {
        let template = self.workload.drain.as_ref()?;
        Some(self.request(Function::OwnWrite(&template.f), template, key, 0))
    }
}

impl Traffic for OwnRequests {
    fn next(&mut self, client: usize, only_reads: bool) -> Operation {
        let OwnWorkload { writes, reads, .. } = self.workload;
        let writes = if only_reads && !reads.is_empty() { &[] } else { &writes[..] };
        let (at, key) = (self.random.index(writes.len() + reads.len()), self.keys.pick());
        self.memories.entry(key.clone()).or_default().drains_left += 10;
        if let Some(write) = writes.get(at) {
            return self.request(Function::OwnWrite(&write.f), write, &key, client);
        }
        let read = &reads[at - writes.len()];
        self.request(Function::OwnRead(&read.f), read, &key, client)
    }

    fn observe(&mut self, _: usize, asked: &Operation, end: &Completion) -> Option<String> {
        if let Completion::Unknown(_) = end {
            self.keys.count_unknown(asked.key());
        } else if let Completion::Done(reply) = end
            && !reply["value"].is_null()
        {
            self.memories.entry(asked.key().to_owned()).or_default().seen = reply["value"].clone();
        }
        None
    }

    fn last(&mut self) -> Vec<Operation> {
        let (workload, mut requests) = (self.workload, Vec::new());
        for key in self.keys.all() {
            for read in &workload.reads {
                requests.push(self.request(Function::OwnRead(&read.f), read, &key, 0));
            }
            requests.extend(self.drain(&key));
        }
        requests
    }

    fn sequel(&mut self, asked: &Operation, reply: &mut Fields, _: bool) -> Sequel {
        let memory = self.memories.entry(asked.key().to_owned()).or_default();
        if asked.f.only_reads() || reply["value"].is_null() || memory.drains_left == 0 {
            return Sequel::Done;
        }
        memory.drains_left -= 1;
        self.drain(asked.key()).map_or(Sequel::Done, Sequel::Next)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn workload(writes: &str) -> OwnWorkload {
        toml::from_str(&format!("model = 'm'\nwrites = [{writes}]")).unwrap()
    }

    #[test]
    fn placeholders_are_filled_at_any_depth() {
        let members =
            "a = ['$written', '$unique'], b = { c = '$seen', d = '$client' }, e = '$7..7'";
        let workload =
            Box::leak(Box::new(workload(&format!("{{ f = 'x', {members}, g = '$$5' }}"))));
        let keys = Keys::new(Random::new(1), 1, 10);
        let mut requests = OwnRequests::new(workload, Random::new(1), keys);
        let first = requests.next(3, false);
        requests.observe(3, &first, &Completion::read("found"));
        assert_eq!(
            Value::from(requests.next(4, false).fields),
            json!({"a": [1, 2], "b": {"c": "found", "d": 4}, "e": 7, "g": "$5"})
        );
    }

    #[test]
    fn a_template_that_would_be_misread_is_refused() {
        for (template, complaint) in [
            ("{ f = 'x', value = ['$uniqe'] }", "\"$uniqe\" is no placeholder"),
            ("{ f = 'x', value = '$5..1' }", "is no placeholder"),
            ("{ f = 'x', time = 5 }", "has the member time"),
            ("", "writes is empty"),
        ] {
            let error = format!("{:#}", workload(template).validate().unwrap_err());
            assert!(error.contains(complaint), "{error}");
        }
    }
}
