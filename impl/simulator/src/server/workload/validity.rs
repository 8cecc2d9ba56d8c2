//! Whether an answer fits its request: a valid request is never refused as invalid, and an invalid one always is.
//!
//! A request that overlaps a change of one of its tables may meet the schema from before or after it.

use super::Client;
use super::table::{Life, Table};
use crate::server::connection::{NO_ANSWER, Reply};
use crate::server::exemptions::Exemption;
use serde_json::Value;
use std::rc::Rc;

/// How a request has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::server) enum Outcome {
    Done,
    /// It had no effect.
    Refused,
    Unknown,
}

/// How a request depends on a table's global index.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IndexUse {
    None,
    Reads,
    /// It writes a number to the attribute that is the index's key, which is a string.
    Mistypes,
}

/// What was known about the tables of a request when it was sent.
#[derive(Default)]
pub(super) struct Premises {
    tables: Vec<Premise>,
    pub(super) has_condition: bool,
    /// A replica that lags may answer it from a table or an index that is gone.
    pub(super) is_eventual: bool,
}

struct Premise {
    table: Rc<Table>,
    index_use: IndexUse,
    life: Life,
    index: (Option<bool>, u32),
}

impl Premise {
    /// `None` if either is possible.
    fn is_valid(&self) -> Option<bool> {
        match (self.life, self.table.life.get()) {
            (Life::Gone, Life::Gone) => Some(false),
            (_, Life::Active) if self.index_use == IndexUse::None => Some(true),
            (_, Life::Active) => {
                let has_index = self.index.0.filter(|_| self.index == self.table.index.get())?;
                Some(has_index == (self.index_use == IndexUse::Reads))
            }
            _ => None,
        }
    }
}

impl Premises {
    pub(super) fn of(table: &Rc<Table>, index_use: IndexUse) -> Self {
        let mut premises = Self::default();
        premises.add(table, index_use);
        premises
    }

    pub(super) fn add(&mut self, table: &Rc<Table>, index_use: IndexUse) {
        let (life, index) = (table.life.get(), table.index.get());
        self.tables.push(Premise { table: Rc::clone(table), index_use, life, index });
    }

    /// Drops the tables of which an answer says nothing.
    pub(super) fn retain(&mut self, is_answered: impl Fn(&Table) -> bool) {
        self.tables.retain(|it| is_answered(&it.table));
    }
}

/// The name of an error, without its namespace and its suffix.
pub(super) fn plain_name(name: &Value) -> &str {
    let name = name.as_str().unwrap_or_default().rsplit('#').next().unwrap_or_default();
    name.trim_end_matches("Exception").trim_end_matches("Error")
}

impl Reply {
    pub(in crate::server) fn error(&self) -> &str {
        plain_name(&self.body["__type"])
    }

    pub(in crate::server) fn outcome(&self) -> Outcome {
        match self.status {
            200 => Outcome::Done,
            NO_ANSWER | 500 => Outcome::Unknown,
            _ if self.error() == "TransactionInProgress" => Outcome::Unknown,
            _ => Outcome::Refused,
        }
    }

    /// Whether it says nothing about the request but to try again.
    pub(in crate::server) fn is_unavailable(&self) -> bool {
        self.status == 503 || self.outcome() == Outcome::Unknown
    }
}

impl Client {
    /// Checks how a request has ended, and says how.
    pub(super) fn judge(&self, operation: &str, premises: &Premises, reply: &Reply) -> Outcome {
        let (record, outcome) = (&self.world.record, reply.outcome());
        let validity: Vec<_> = premises.tables.iter().map(Premise::is_valid).collect();
        if outcome == Outcome::Done
            && validity.contains(&Some(false))
            && !record.excuses(Exemption::OldSchema, premises.is_eventual)
        {
            record.fail("VALID-2", format!("an invalid {operation} succeeds"));
        }
        if outcome == Outcome::Done
            || record.excuses(Exemption::Unavailable, reply.is_unavailable())
        {
            record.add("answer: unknown outcome", (outcome == Outcome::Unknown).into());
            record.add("answer: unavailable", (reply.status == 503).into());
            return outcome;
        }
        let reasons = reply.body["CancellationReasons"].as_array().into_iter().flatten();
        let mut errors: Vec<_> =
            reasons.map(|it| plain_name(&it["Code"])).filter(|&it| it != "None").collect();
        errors.extend(errors.is_empty().then(|| reply.error()));
        for error in errors {
            let (is_allowed, name) = match error {
                "ConditionalCheckFailed" | "DuplicateItem" => {
                    (premises.has_condition, "answer: condition failed")
                }
                "TransactionConflict" => {
                    (record.excuses(Exemption::Conflict, true), "answer: conflict")
                }
                "ProvisionedThroughputExceeded" | "Throttling" => {
                    let has_admission = self.world.setup.admission.is_some();
                    (record.excuses(Exemption::Throttled, has_admission), "answer: throttled")
                }
                "Validation" | "ResourceNotFound" => {
                    let is_allowed = validity.contains(&Some(false))
                        || record.excuses(Exemption::ChangingTable, validity.contains(&None));
                    (is_allowed, "answer: invalid")
                }
                _ => (false, "answer: other"),
            };
            record.count(name);
            if !is_allowed {
                record.fail("VALID-1", format!("a valid {operation} is refused: {}", reply.body));
            }
        }
        outcome
    }
}
