//! Drives a [`Coordinator`]: sends each of its steps to the groups that own the parts.

use super::join::join_all;
use super::{Failure, Routing};
use ringleader_core::host::GroupId;
use ringleader_core::transaction::{Coordinator, Decision, Parts, Step, TransactionId};
use ringleader_item::{TableId, TableName};
use ringleader_table::partition::token_of;
use ringleader_table::request;
use ringleader_table::two_phase::{Answer, Location, Operation, RequestToken};
use std::collections::BTreeMap;

/// One attempt of a write transaction, as its coordinator or its recovery sees it.
#[derive(Debug)]
pub struct Transaction {
    pub(super) id: TransactionId,
    /// The primary comes first.
    pub(super) items: Vec<Location>,
    pub(super) token: Option<RequestToken>,
    pub(super) coordinator: Coordinator,
    /// The group in which recovery has found the commit record.
    pub(super) holder: Option<GroupId>,
    /// The earliest time of the commit, if a part is in a table that is archived.
    pub(super) earliest_ms: Option<u64>,
}

fn own_answer<R: Routing>(answer: request::Answer) -> Result<Answer, R::Error> {
    let request::Answer::TwoPhase(answer) = answer else {
        return Err(R::error(Failure::NotUnderstood));
    };
    Ok(answer)
}

/// Where a step for some parts goes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Destination<'t> {
    /// A home group, or a partition of the parts' own table.
    Owner(GroupId),
    /// The home group of a table whose name the router has cached for another table. A partition of that other
    /// table knows nothing about this one.
    Home(&'t TableName, TableId),
}

impl<'t> Destination<'t> {
    fn of(router: &impl Routing, Location { table, id, key, .. }: &'t Location) -> Self {
        if router.cached_table(table).is_some_and(|cached| cached != *id) {
            return Self::Home(table, *id);
        }
        Self::Owner(router.owner(table, None, token_of(key)))
    }

    /// Returns as [`Routing::write`]. A table that is gone answers [`Answer::OtherTable`]: its locks went with it.
    async fn write<R: Routing>(
        self,
        router: &R,
        operation: Operation,
    ) -> Result<Option<request::Answer>, R::Error> {
        let group = match self {
            Self::Owner(group) => group,
            Self::Home(name, id) if table_id(router, name).await? == Some(id) => {
                router.check_map(name).await;
                router.home(name)
            }
            Self::Home(..) => return Ok(Some(request::Answer::TwoPhase(Answer::OtherTable))),
        };
        router.write(group, request::Operation::TwoPhase(operation)).await
    }
}

/// The table that has a name now.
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
    ) -> Vec<(Parts, Result<Answer, R::Error>)> {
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

    /// The outcome, the parts that are finished, and the time of a commit. While the primary's table is being
    /// deleted the error is that it is missing, and a partition that cannot be routed to may hold a commit record.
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
        if answer == Answer::OtherTable {
            // A later table of that name may have answered. Only the home group knows about the primary's.
            let table = &self.items[0].table;
            let of_home =
                router.write(router.home(table), request::Operation::TwoPhase(decide)).await?;
            let stale = || R::error(Failure::StaleMap(format!("the table {table}")));
            answer = own_answer::<R>(of_home.ok_or_else(stale)?)?;
        }
        if let Answer::Decided(decision, finished, unix_ms) = answer {
            Ok((decision, finished, unix_ms))
        } else if answer == Answer::OtherTable {
            Ok((Decision::Abort, Parts::from_iter([0]), 0))
        } else {
            Err(R::error(Failure::NotUnderstood))
        }
    }

    /// Deletes the commit record, if that is the next step. After a failure, recovery deletes it.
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
    ) -> Result<Answer, R::Error> {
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
