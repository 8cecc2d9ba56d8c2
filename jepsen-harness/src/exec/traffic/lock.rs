//! The requests of the workload `lock`.

use std::collections::{BTreeMap, BTreeSet};

use super::Traffic;
use crate::generator::{Keys, Operation, Random};
use crate::history::Function;
use crate::recorder::Completion;

/// One in this many locks that are acquired is never released. A release during a fault often has
/// an unknown outcome, which would excuse a lock that the fault has lost.
const KEPT_EACH: u64 = 16;

/// Lets each client acquire a lock with a fresh token, and release it with its next request.
pub(in crate::exec) struct Locks {
    random: Random,
    keys: Keys,
    last_token: i64,
    claims: BTreeMap<usize, Claim>,
    /// The locks that are never released. At the end, nobody must be able to acquire them.
    kept: BTreeSet<String>,
}

/// A lock that a client holds, or may hold.
struct Claim {
    release: Operation,
    is_certain: bool,
}

impl Locks {
    /// The reason that is recorded for a release which found that the client did not hold the lock.
    pub(in crate::exec) const NOT_HELD: &str = "the client did not hold the lock";

    pub(in crate::exec) const fn new(random: Random, keys: Keys) -> Self {
        Self { random, keys, last_token: 0, claims: BTreeMap::new(), kept: BTreeSet::new() }
    }
}

fn acquire(key: &str, token: i64) -> Operation {
    Operation::on(Function::Acquire, key).with("value", token)
}

impl Traffic for Locks {
    fn next(&mut self, client: usize, _: bool) -> Operation {
        if let Some(claim) = self.claims.get(&client) {
            return claim.release.clone();
        }
        self.last_token += 1;
        acquire(&self.keys.pick(), self.last_token)
    }

    fn observe(&mut self, client: usize, asked: &Operation, end: &Completion) -> Option<String> {
        let release = Operation { f: Function::Release, ..asked.clone() };
        match (asked.f == Function::Acquire, end) {
            (true, Completion::Done(reply)) if reply.contains_key("failed") => {}
            (true, Completion::Done(_)) if self.random.below(KEPT_EACH) == 0 => {
                self.kept.insert(asked.key().to_owned());
            }
            (true, Completion::Done(_)) => {
                self.claims.insert(client, Claim { release, is_certain: true });
            }
            (_, Completion::Unknown(_)) => {
                self.claims.insert(client, Claim { release, is_certain: false });
            }
            (false, Completion::Done(_)) => drop(self.claims.remove(&client)),
            (false, Completion::NoEffect(reason)) if reason == Self::NOT_HELD => {
                let (key, token) = (asked.key(), asked.value()?);
                return self.claims.remove(&client)?.is_certain.then(|| {
                    format!(
                        "the token {token} had acquired lock-{key}, and lost it without a release"
                    )
                });
            }
            (_, Completion::NoEffect(_)) => {}
        }
        None
    }

    fn last(&mut self) -> Vec<Operation> {
        self.kept
            .iter()
            .zip(self.last_token + 1..)
            .map(|(key, token)| acquire(key, token))
            .collect()
    }
}
