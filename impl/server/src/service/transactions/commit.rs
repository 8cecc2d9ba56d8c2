//! Drives a [`Coordinator`]: sends each of its steps to the groups that own the parts.

use crate::service::encoding::not_understood;
use crate::service::router::{Key, Retries, Router, Target, concurrently};
use ringleader_api::ApiError;
use ringleader_core::host::GroupId;
use ringleader_core::transaction::{Coordinator, Parts, Step, TransactionId};
use ringleader_table::partition::token_of;
use ringleader_table::two_phase::{Answer, Location, Operation, RequestToken};
use ringleader_table::v3;
use std::collections::BTreeMap;

/// One transaction, as its coordinator or its recovery sees it.
pub(super) struct Transaction {
    pub(super) router: Router,
    pub(super) id: TransactionId,
    /// The primary comes first.
    pub(super) items: Vec<Location>,
    pub(super) token: Option<RequestToken>,
    pub(super) coordinator: Coordinator,
    /// The time of the commit, once it is decided.
    pub(super) unix_ms: u64,
}

/// The primary's table was deleted, and its decision with it.
#[derive(Clone, Copy, Debug)]
pub(super) struct PrimaryGone;

fn target(item: &Location) -> Target<'_> {
    Target::new(&item.table, Key::Token(token_of(&item.key)))
}

fn own_answer(answer: v3::Answer) -> Result<Answer, ApiError> {
    if let v3::Answer::TwoPhase(answer) = answer { Ok(answer) } else { Err(not_understood()) }
}

impl Transaction {
    pub(super) fn items_of(&self, parts: Parts) -> Vec<Location> {
        parts.iter().map(|part| self.items[part].clone()).collect()
    }

    /// Sends each group the operation for its parts, all at once, and follows redirects. Returns the answer for
    /// each part.
    pub(super) async fn send(
        &self,
        mut waiting: Parts,
        operation: impl Fn(Parts) -> Operation,
    ) -> Vec<(Parts, Result<Answer, ApiError>)> {
        let (mut answers, mut retries) = (Vec::new(), Retries::default());
        loop {
            let mut groups: BTreeMap<GroupId, Vec<usize>> = BTreeMap::new();
            for part in waiting.iter() {
                groups
                    .entry(self.router.group_of(&target(&self.items[part])))
                    .or_default()
                    .push(part);
            }
            let writes = groups.into_iter().map(|(group, parts)| {
                let (router, parts) = (self.router.clone(), Parts::from_iter(parts));
                let operation = v3::Operation::TwoPhase(operation(parts));
                async move { (parts, router.write_in(group, operation).await) }
            });
            let mut moved = Vec::new();
            for (parts, answer) in concurrently(writes.collect()).await {
                match answer.transpose() {
                    Some(answer) => answers.push((parts, answer.and_then(own_answer))),
                    None => moved.extend(parts.iter()),
                }
            }
            waiting = moved.into_iter().collect();
            if waiting == Parts::default() {
                return answers;
            }
            if let Err(error) = retries.redirected(&self.router).await {
                answers.push((waiting, Err(error)));
                return answers;
            }
        }
    }

    /// Takes the steps that follow the prepares, up to the deletion of the commit record. `holder` is the group
    /// of that record, if the caller has found it there.
    pub(super) async fn decide_and_finish(
        &mut self,
        holder: Option<GroupId>,
    ) -> Result<Result<(), PrimaryGone>, ApiError> {
        if let Step::Decide(proposal) = self.coordinator.step() {
            let (transaction, items, token) = (self.id, self.items.clone(), self.token.clone());
            let decide = Operation::Decide { transaction, proposal, items, token };
            match self.ask_primary(holder, decide).await {
                Ok(Answer::Decided(decision, finished, unix_ms)) => {
                    self.unix_ms = unix_ms;
                    self.coordinator.decided(decision, finished);
                }
                Err(error) if error.kind() != ringleader_api::ErrorKind::ResourceNotFound => {
                    return Err(error);
                }
                Ok(_) | Err(_) => return Ok(Err(PrimaryGone)),
            }
        }
        if let Step::Finish(parts, decision) = self.coordinator.step() {
            let (transaction, unix_ms) = (self.id, self.unix_ms);
            let finish = |parts| Operation::Finish {
                transaction,
                decision,
                unix_ms,
                items: self.items_of(parts),
            };
            for (parts, answer) in self.send(parts, finish).await {
                answer?;
                self.coordinator.finished(parts);
            }
        }
        Ok(Ok(()))
    }

    /// Deletes the commit record, if that is the next step. After a failure, recovery deletes it.
    pub(super) async fn forget(&self, holder: Option<GroupId>) {
        if self.coordinator.step() == Step::Forget {
            let forget = Operation::Forget { transaction: self.id, primary: self.items[0].clone() };
            let _ = self.ask_primary(holder, forget).await;
        }
    }

    async fn ask_primary(
        &self,
        holder: Option<GroupId>,
        operation: Operation,
    ) -> Result<Answer, ApiError> {
        let operation = v3::Operation::TwoPhase(operation);
        if let Some(holder) = holder
            && let Some(answer) = self.router.write_in(holder, operation.clone()).await?
        {
            return own_answer(answer);
        }
        own_answer(self.router.write_at(&target(&self.items[0]), &operation).await?)
    }
}
