//! Checks that an answer fits its request. A valid request must never be refused as invalid, and an
//! invalid request must always be refused.
//!
//! A request that overlaps a change of one of its tables may see the schema from either before or
//! after that change.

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
    /// The request had no effect.
    Refused,
    Unknown,
}

/// How a request depends on a table's global index.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IndexUse {
    None,
    Reads,
    /// The request writes a number to the index's key attribute, whose type is string.
    Mistypes,
}

/// The known state of a request's tables at the time when the request was sent.
#[derive(Default)]
pub(super) struct Premises {
    tables: Vec<Premise>,
    pub(super) has_condition: bool,
    /// Whether the request is an eventual read, which a lagging replica may answer from a table or
    /// an index that has been deleted.
    pub(super) is_eventual: bool,
}

struct Premise {
    table: Rc<Table>,
    index_use: IndexUse,
    life: Life,
    index: (Option<bool>, u32),
}

impl Premise {
    /// Returns whether the request is valid for this table, or `None` if it could be either valid
    /// or invalid.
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

    /// Keeps only the tables about which the answer contains information.
    pub(super) fn retain(&mut self, is_answered: impl Fn(&Table) -> bool) {
        self.tables.retain(|it| is_answered(&it.table));
    }
}

/// Returns the name of an error, without its namespace and its suffix.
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

    /// Returns whether the reply only tells the client to retry, which is so for a 503 or an
    /// unknown outcome.
    pub(in crate::server) fn is_unavailable(&self) -> bool {
        self.status == 503 || self.outcome() == Outcome::Unknown
    }
}

impl Client {
    /// Checks that a reply is allowed for its request, and returns the request's outcome.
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
