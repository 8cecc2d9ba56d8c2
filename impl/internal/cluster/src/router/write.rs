//! Sends commands to groups, so that each takes effect at most once.
//!
//! The rules are in [`ringleader_protocols::resend`]. A command carries a session, unless it writes
//! a single item in a group that this node leads.
//!
//! After an unknown outcome, the router resends the same bytes to the same group until that group
//! answers. It chooses another group only after a definite redirect. A command therefore takes
//! effect only once, even across leader changes and splits.

use super::encoding::{self, Encoder};
use super::link::{Link, SessionGuard};
use super::retry::{Retries, Stopwatch, miss_of};
use super::size;
use super::{Router, Target};
use ringleader_api::ApiError;
use ringleader_item::{IndexName, KeyError, Refusal, Rejection, SourceKind, TableName};
use ringleader_node::{Handle, Outcome};
use ringleader_protocols::host::GroupId;
use ringleader_protocols::routing::{Attempts, Miss, Next, Request};
use ringleader_system::workers;
use ringleader_table::request::{Operation, Session, TableAnswer};
use ringleader_wire::Command;
use std::collections::BTreeSet;
use std::rc::Rc;

/// An encoded command, together with the session and the link through which it is sent.
pub struct Sent {
    guard: SessionGuard,
    pub entry: Command,
    has_session: bool,
}

impl Sent {
    pub fn handle(&self) -> Rc<Handle> {
        self.guard.link.handle()
    }
}

/// The interpretation of a command's first outcome.
pub enum Settled {
    Done(Result<TableAnswer, ApiError>),
    /// The outcome is not final, and must be passed to [`Router::finish_item`].
    Open(Outcome),
}

impl Router {
    /// Applies a put, an update or a delete in the group that owns its item.
    pub(crate) async fn write_item(&self, operation: Operation) -> Result<TableAnswer, ApiError> {
        self.await_clock().await?;
        let borrowed = self.borrow_for_item(self.group_of(&item_of(&operation)));
        self.send_item(encode(borrowed, operation).await?).await
    }

    /// Encodes a short put, update or delete without waiting.
    pub fn begin_item(&self, operation: Operation) -> Result<Sent, ApiError> {
        let (guard, encoder) = self.borrow_for_item(self.group_of(&item_of(&operation)));
        let entry = encoder.checked_command(operation)?;
        Ok(Sent { guard, has_session: encoder.has_session(), entry })
    }

    /// Sends an encoded write of one item, and waits for its answer.
    pub async fn send_item(&self, sent: Sent) -> Result<TableAnswer, ApiError> {
        let outcome = sent.guard.link.write(sent.entry.clone()).await;
        match self.settle(outcome) {
            Settled::Done(answer) => answer,
            Settled::Open(outcome) => Box::pin(self.finish_item(sent, outcome)).await,
        }
    }

    /// Turns an outcome into the final answer, if it is short and needs neither a retry nor further
    /// work.
    pub fn settle(&self, outcome: Outcome) -> Settled {
        if let Outcome::Done(bytes) = &outcome
            && bytes.len() <= ringleader_system::limits::INLINE_BYTES_MAX
            && let Ok(mut answer) = encoding::answer(bytes)
            && !matches!(answer, TableAnswer::Moved(_))
            && missing_table(&answer).is_none()
            && bad_index_key(&mut answer).is_none()
        {
            self.count_hit();
            return Settled::Done(unless_rejected(answer));
        }
        Settled::Open(outcome)
    }

    /// Follows redirects and retries until a write of one item has its answer.
    pub async fn finish_item(
        &self,
        mut sent: Sent,
        mut outcome: Outcome,
    ) -> Result<TableAnswer, ApiError> {
        let mut retries = Retries::default();
        loop {
            if let Some(answer) = self.conclude(&mut sent, outcome).await? {
                return Ok(answer);
            }
            retries.redirected(self).await?;
            let operation = operation_of(&sent).await?;
            sent = self.prepare(self.group_of(&item_of(&operation)), operation).await?;
            outcome = sent.guard.link.write(sent.entry.clone()).await;
        }
    }

    /// Applies an operation in the group that owns a target.
    pub async fn write_at(
        &self,
        target: &Target<'_>,
        operation: &Operation,
    ) -> Result<TableAnswer, ApiError> {
        let mut retries = Retries::default();
        loop {
            if let Some(answer) = self.write_in(self.group_of(target), operation.clone()).await? {
                return Ok(answer);
            }
            retries.redirected(self).await?;
        }
    }

    /// Applies an operation in one group. A rejection is returned as an error.
    ///
    /// Returns `None` if the operation had no effect because the map was stale. The caller must
    /// then wait with [`Retries::redirected`] and route the operation again.
    pub async fn write_in(
        &self,
        group: GroupId,
        operation: Operation,
    ) -> Result<Option<TableAnswer>, ApiError> {
        self.await_clock().await?;
        let mut sent = self.prepare(group, operation).await?;
        let outcome = sent.guard.link.write(sent.entry.clone()).await;
        self.conclude(&mut sent, outcome).await
    }

    fn borrow_in(&self, link: Rc<Link>) -> (SessionGuard, Encoder) {
        let (guard, encoder) = (link.borrow_session(), self.encoder());
        let now_us = encoder.now_unix_ms().saturating_mul(1_000);
        let sequence = now_us.max(self.0.sequence.get().saturating_add(1));
        self.0.sequence.set(sequence);
        let session = Session::new(guard.session, sequence);
        (guard, encoder.with_session(session))
    }

    async fn prepare(&self, group: GroupId, operation: Operation) -> Result<Sent, ApiError> {
        encode(self.borrow_in(self.link(group)), operation).await
    }

    /// Returns the session guard and the encoder for a single-item write.
    ///
    /// The write carries no session if this node leads its group. If that leader dies, this router
    /// dies with it, so nobody could resend the write. Omitting the session saves every replica
    /// from storing the answer.
    fn borrow_for_item(&self, group: GroupId) -> (SessionGuard, Encoder) {
        let (link, node) = (self.link(group), self.node());
        if node.leader(group) == Some(node.id()) {
            return (link.borrow_session(), self.encoder());
        }
        self.borrow_in(link)
    }

    /// Resends a command to its group until the group answers. The result has the same meaning as
    /// that of [`Router::write_in`].
    async fn conclude(
        &self,
        sent: &mut Sent,
        mut outcome: Outcome,
    ) -> Result<Option<TableAnswer>, ApiError> {
        let link = Rc::clone(&sent.guard.link);
        let request = if sent.has_session { Request::InSession } else { Request::Bare };
        let mut attempts = (Attempts::new(request), Stopwatch::default());
        loop {
            let miss = match outcome {
                Outcome::Done(bytes) => {
                    let mut answer =
                        workers::run(bytes.len(), move || encoding::answer(&bytes)).await?;
                    if let Some((attribute, index)) = bad_index_key(&mut answer)
                        && let Some(global) =
                            Box::pin(self.global_index_on(sent, attribute, index)).await
                    {
                        *index = global;
                    }
                    let TableAnswer::SessionExpired { floor: session_floor } = answer else {
                        return self.learn_from(link.group, answer);
                    };
                    self.0.sequence.set(self.0.sequence.get().max(session_floor));
                    (Miss::Expired, None)
                }
                Outcome::Unknown => {
                    self.0.counters.resends.update(|it| it + u64::from(sent.has_session));
                    (Miss::Unknown, None)
                }
                Outcome::Refused(because) => (miss_of(because), Some(because)),
            };
            match self.after_miss(&link, &mut attempts, miss).await? {
                Next::Reroute => return Ok(None),
                Next::Renumber(_) => {
                    *sent = self.prepare(link.group, operation_of(sent).await?).await?;
                }
                Next::Resend(_) | Next::Fail => {}
            }
            outcome = link.write(sent.entry.clone()).await;
        }
    }

    /// Returns a global index of the command's table that has `attribute` in its key, to be named
    /// in an error instead of `named`.
    ///
    /// When `DynamoDB` refuses the value of an index key, it names a global index in preference to
    /// a local one. Our tables prefer the local one, and cannot be changed because their answers
    /// are part of the log's history.
    async fn global_index_on(
        &self,
        sent: &Sent,
        attribute: &str,
        named: &IndexName,
    ) -> Option<IndexName> {
        for table in tables_written_by(&operation_of(sent).await.ok()?) {
            let Ok(schema) = self.schema_at_home(table).await else { continue };
            let indexes = schema.description.definition.index_layouts(&schema.options);
            let indexes: Vec<_> = indexes
                .filter(|(_, layout)| layout.attributes().any(|it| it.name == attribute))
                .collect();
            if indexes.iter().any(|(index, _)| *index == named) {
                let global = indexes.iter().find(|(_, it)| it.kind() == SourceKind::Global);
                return global.map(|(index, _)| (*index).clone());
            }
        }
        None
    }

    fn learn_from(
        &self,
        group: GroupId,
        answer: TableAnswer,
    ) -> Result<Option<TableAnswer>, ApiError> {
        if let TableAnswer::Moved(redirect) = answer {
            self.redirected(group, *redirect);
            return Ok(None);
        }
        if missing_table(&answer).is_some_and(|table| !self.believes_missing(group, table)) {
            return Ok(None);
        }
        self.count_hit();
        unless_rejected(answer).map(Some)
    }
}

async fn encode(
    (guard, encoder): (SessionGuard, Encoder),
    operation: Operation,
) -> Result<Sent, ApiError> {
    let bytes = size::of_operation(&operation);
    let entry = workers::run(bytes, move || encoder.checked_command(operation)).await?;
    Ok(Sent { guard, entry, has_session: encoder.has_session() })
}

/// Returns the tables that a single-item write or a batch writes to.
fn tables_written_by(operation: &Operation) -> BTreeSet<&TableName> {
    if let Operation::WriteBatch(batch) = operation {
        batch.tables.keys().collect()
    } else {
        Target::of_write(operation).map(|it| it.table).into_iter().collect()
    }
}

fn item_of(operation: &Operation) -> Target<'_> {
    Target::of_write(operation).expect("the caller passes a put, an update or a delete")
}

/// Decodes the operation of a command again. The fast path keeps only the encoded form.
async fn operation_of(sent: &Sent) -> Result<Operation, ApiError> {
    let entry = sent.entry.clone();
    workers::run(entry.len(), move || encoding::operation(&entry)).await
}

fn missing_table(answer: &TableAnswer) -> Option<&TableName> {
    if let TableAnswer::Rejected(Rejection::Refused(Refusal::TableNotFound(table))) = answer {
        Some(table)
    } else {
        None
    }
}

/// Returns the attribute and the index that an answer names, if the answer refuses the value of an
/// index key.
fn bad_index_key(answer: &mut TableAnswer) -> Option<(&str, &mut IndexName)> {
    let TableAnswer::Rejected(Rejection::Refused(Refusal::Key(
        KeyError::IndexMismatch { name, index, .. } | KeyError::IndexEmpty { name, index, .. },
    ))) = answer
    else {
        return None;
    };
    Some((name, index))
}

fn unless_rejected(answer: TableAnswer) -> Result<TableAnswer, ApiError> {
    if let TableAnswer::Rejected(rejection) = answer { Err(rejection.into()) } else { Ok(answer) }
}
