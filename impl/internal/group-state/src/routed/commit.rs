//! Drives a [`Coordinator`]: sends each of its steps to the groups that own the parts.

use super::join::join_all;
use super::{Failure, Routing};
use ringleader_item::{TableId, TableName};
use ringleader_protocols::host::GroupId;
use ringleader_protocols::transaction::{Coordinator, Decision, Parts, Step, TransactionId};
use ringleader_table::partition::token_of;
use ringleader_table::request;
use ringleader_table::two_phase::{Location, Operation, RequestToken, TwoPhaseAnswer};
use std::collections::BTreeMap;

/// One attempt of a write transaction, as its coordinator or its recovery sees it.
#[derive(Debug)]
pub struct Transaction {
    pub(super) id: TransactionId,
    /// The locations of the transaction's items, with the primary first.
    pub(super) items: Vec<Location>,
    pub(super) token: Option<RequestToken>,
    pub(super) coordinator: Coordinator,
    /// The group in which recovery has found the commit record.
    pub(super) holder: Option<GroupId>,
    /// The earliest allowed commit time, if a part is in a table that is archived.
    pub(super) earliest_ms: Option<u64>,
}

fn own_answer<R: Routing>(answer: request::TableAnswer) -> Result<TwoPhaseAnswer, R::Error> {
    let request::TableAnswer::TwoPhase(answer) = answer else {
        return Err(R::error(Failure::NotUnderstood));
    };
    Ok(answer)
}

/// The group to which a step for some of a transaction's parts is sent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Destination<'t> {
    /// A home group, or a partition of the parts' own table.
    Owner(GroupId),
    /// The table's home group. Used if the router's cached map belongs to another table with the
    /// same name, whose partitions know nothing about this table.
    Home(&'t TableName, TableId),
}

impl<'t> Destination<'t> {
    fn of(router: &impl Routing, Location { table, id, key, .. }: &'t Location) -> Self {
        if router.cached_table(table).is_some_and(|cached| cached != *id) {
            return Self::Home(table, *id);
        }
        Self::Owner(router.owner(table, None, token_of(key)))
    }

    /// Sends the operation, with the same result as [`Routing::write`]. If the table no longer
    /// exists, returns [`TwoPhaseAnswer::OtherTable`], because its locks were deleted with it.
    async fn write<R: Routing>(
        self,
        router: &R,
        operation: Operation,
    ) -> Result<Option<request::TableAnswer>, R::Error> {
        let group = match self {
            Self::Owner(group) => group,
            Self::Home(name, id) if table_id(router, name).await? == Some(id) => {
                router.check_map(name).await;
                router.home(name)
            }
            Self::Home(..) => {
                return Ok(Some(request::TableAnswer::TwoPhase(TwoPhaseAnswer::OtherTable)));
            }
        };
        router.write(group, request::Operation::TwoPhase(operation)).await
    }
}

/// Returns the id of the table that currently has this name, if there is one.
async fn table_id<R: Routing>(router: &R, name: &TableName) -> Result<Option<TableId>, R::Error> {
    match router.read(router.home(name), &request::Read::Table(name.clone())).await {
        Ok(Some(request::Found::Table(table))) => Ok(Some(table.description().id)),
        Ok(_) => Err(R::error(Failure::NotUnderstood)),
        Err(error) if R::is_table_missing(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

impl Transaction {
    pub(super) fn items_of(&self, parts: Parts) -> Vec<Location> {
        parts.iter().map(|part| self.items[part].clone()).collect()
    }

    /// Sends each group the operation for its parts, all at once, and follows redirects. Returns the answer for
    /// each part.
    pub(super) async fn send<R: Routing>(
        &self,
        router: &R,
        mut waiting: Parts,
        operation: impl Fn(Parts) -> Operation,
    ) -> Vec<(Parts, Result<TwoPhaseAnswer, R::Error>)> {
        let (mut answers, mut retries) = (Vec::new(), R::Retries::default());
        loop {
            let mut shares: BTreeMap<Destination<'_>, Vec<usize>> = BTreeMap::new();
            for part in waiting.iter() {
                shares.entry(Destination::of(router, &self.items[part])).or_default().push(part);
            }
            let writes = shares.into_iter().map(|(destination, parts)| {
                let parts = Parts::from_iter(parts);
                let operation = operation(parts);
                async move { (parts, destination.write(router, operation).await) }
            });
            let mut moved = Vec::new();
            for (parts, answer) in join_all(writes).await {
                match answer.transpose() {
                    Some(answer) => answers.push((parts, answer.and_then(own_answer::<R>))),
                    None => moved.extend(parts.iter()),
                }
            }
            waiting = moved.into_iter().collect();
            if waiting == Parts::default() {
                return answers;
            }
            if let Err(error) = router.back_off(&mut retries).await {
                answers.push((waiting, Err(error)));
                return answers;
            }
        }
    }

    /// Takes the steps that follow the prepares, up to the deletion of the commit record.
    pub(super) async fn decide_and_finish<R: Routing>(
        &mut self,
        router: &R,
    ) -> Result<(), R::Error> {
        let mut unix_ms = 0;
        if let Step::Decide(proposal) = self.coordinator.step() {
            let (decision, finished);
            (decision, finished, unix_ms) = self.decide(router, proposal).await?;
            debug_assert!(
                finished.iter().all(|part| part < self.items.len()),
                "TXN-1: an unknown part is finished"
            );
            self.coordinator.decided(decision, finished);
        }
        if let Step::Finish(parts, decision) = self.coordinator.step() {
            let finish = |parts| Operation::Finish {
                transaction: self.id,
                decision,
                unix_ms,
                items: self.items_of(parts),
            };
            for (parts, answer) in self.send(router, parts, finish).await {
                answer?;
                self.coordinator.finished(parts);
            }
        }
        let step = self.coordinator.step();
        assert!(
            !matches!(step, Step::Decide(_) | Step::Finish(..)),
            "TXN-1: a part is left at {step:?}"
        );
        Ok(())
    }

    /// Has the primary's group decide the transaction. Returns the decision, the parts that are
    /// already finished, and the commit time.
    ///
    /// While the primary's table is being deleted, this fails with a missing-table error, because a
    /// partition that can no longer be routed to may hold a commit record.
    async fn decide<R: Routing>(
        &self,
        router: &R,
        proposal: Decision,
    ) -> Result<(Decision, Parts, u64), R::Error> {
        let (transaction, items, token) = (self.id, self.items.clone(), self.token.clone());
        let decide = match self.earliest_ms.filter(|_| proposal == Decision::Commit) {
            Some(earliest_ms) => Operation::CommitAt { transaction, items, token, earliest_ms },
            None => Operation::Decide { transaction, proposal, items, token },
        };
        let mut answer = self.ask_primary(router, decide.clone()).await?;
        if answer == TwoPhaseAnswer::OtherTable {
            // The answer may have come from a later table with the same name. Only the home group
            // knows what became of the primary's table.
            let table = &self.items[0].table;
            let of_home =
                router.write(router.home(table), request::Operation::TwoPhase(decide)).await?;
            let stale = || R::error(Failure::StaleMap(format!("the table {table}")));
            answer = own_answer::<R>(of_home.ok_or_else(stale)?)?;
        }
        if let TwoPhaseAnswer::Decided(decision, finished, unix_ms) = answer {
            Ok((decision, finished, unix_ms))
        } else if answer == TwoPhaseAnswer::OtherTable {
            Ok((Decision::Abort, Parts::from_iter([0]), 0))
        } else {
            Err(R::error(Failure::NotUnderstood))
        }
    }

    /// Deletes the commit record, if that is the next step. If this fails, recovery deletes the
    /// record later.
    pub async fn forget(&self, router: &impl Routing) {
        if self.coordinator.step() == Step::Forget {
            let decision = self.coordinator.decision();
            debug_assert_eq!(decision, Some(Decision::Commit), "TXN-1: only a commit has a record");
            let forget = Operation::Forget { transaction: self.id, primary: self.items[0].clone() };
            let _ = self.ask_primary(router, forget).await;
        }
    }

    async fn ask_primary<R: Routing>(
        &self,
        router: &R,
        operation: Operation,
    ) -> Result<TwoPhaseAnswer, R::Error> {
        let operation = request::Operation::TwoPhase(operation);
        if let Some(holder) = self.holder
            && let Some(answer) = router.write(holder, operation.clone()).await?
        {
            return own_answer::<R>(answer);
        }
        let Location { table, key, .. } = &self.items[0];
        own_answer::<R>(router.write_at((table, None, token_of(key)), &operation).await?)
    }
}
