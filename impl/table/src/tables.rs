//! The state machine: all tables of a replication group.

use crate::advice::Samplers;
use crate::catalogue::Table;
use crate::changes::Changes;
use crate::counts::{Count, Counted};
use crate::draft::{Context, Draft};
use crate::floors::Floors;
use crate::layout::{self, Range};
use crate::load::Loading;
use crate::maintenance::Turns;
use crate::ownership::Partitioning;
use crate::session::Sessions;
use crate::stop::Stop;
use crate::task::{Task, TaskKind};
use crate::write::ItemWrite;
use crate::{Answer, Command, v2, v3};
use ringleader_core::group::Membership;
use ringleader_core::host::{Birth, GroupId};
use ringleader_core::ids::LogIndex;
use ringleader_core::machine::StateMachine;
use ringleader_item::{
    IndexName, PackedItem, Refusal, Semantics, TableDescription, TableId, TableName, TableOptions,
};
use ringleader_storage::engine::{Change, Engine, StageError};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::mem::take;

/// What [`TableError::Damaged`] names while a snapshot is installed but not loaded. The enum cannot get
/// a variant for this.
const NOT_LOADED: &str = "state that is still being loaded";

/// Keys and values.
pub type Records = Vec<(Vec<u8>, Vec<u8>)>;

/// The tables in an engine.
pub struct Tables<E> {
    engine: E,
    /// The catalogue records of the engine, decoded.
    catalogue: BTreeMap<TableName, Table>,
    /// The same tables by their ids.
    names: BTreeMap<TableId, TableName>,
    /// Background tasks that are not done, and their cursors: as in the engine.
    pub(crate) tasks: BTreeMap<Task, Vec<u8>>,
    /// How many entries the outbox of the global indexes has.
    pub(crate) outbox_length: u64,
    pub(crate) floors: Floors,
    pub(crate) turns: Turns,
    pub(crate) changes: Changes,
    /// How much each table and each index holds: as in the engine.
    counts: BTreeMap<Counted, Count>,
    /// The records of tables of which anything was detached: as in the engine.
    pub(crate) partitionings: BTreeMap<TableId, Partitioning>,
    pub(crate) sessions: Sessions,
    /// The locks and commit records of transactions: as in the engine.
    pub(crate) open: crate::two_phase::Open,
    pub(crate) samplers: Samplers,
    /// The group's members at the entry that is applied next.
    pub(crate) members: Option<Membership>,
    /// False once the engine has declined a fork.
    pub(crate) can_fork: bool,
    /// The group that the last entry created.
    forked: Option<(Birth, E)>,
    pub(crate) last_child: Option<GroupId>,
    /// See [`Tables::take_due`].
    pub(crate) due_unix_ms: Option<u64>,
    /// Present while memory does not reflect the engine yet.
    pub(crate) loading: Option<Loading>,
}

/// Why a call did not complete. Never a client's fault. Unless [`Tables::is_pending`], the replica must stop.
#[derive(Debug, thiserror::Error)]
pub enum TableError<E> {
    /// The engine failed.
    #[error(transparent)]
    Engine(E),
    /// The engine returned bytes that this state machine never stored.
    #[error("damaged {what} under the engine key {}", hex(.key))]
    Damaged {
        /// Catalogue record, item, or what else is stored.
        what: &'static str,
        /// The key in the engine.
        key: Vec<u8>,
    },
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("a String takes every text");
        text
    })
}

impl<E: Engine> Tables<E> {
    /// Opens what the engine holds.
    ///
    /// # Errors
    /// When the engine fails or a record of the catalogue or of a task is damaged.
    pub fn open(engine: E) -> Result<Self, TableError<E::Error>> {
        let mut tables = Self {
            engine,
            catalogue: BTreeMap::new(),
            names: BTreeMap::new(),
            tasks: BTreeMap::new(),
            outbox_length: 0,
            floors: Floors::default(),
            turns: Turns::default(),
            changes: Changes::default(),
            counts: BTreeMap::new(),
            partitionings: BTreeMap::new(),
            sessions: Sessions::default(),
            open: crate::two_phase::Open::default(),
            samplers: Samplers::default(),
            members: None,
            can_fork: true,
            forked: None,
            last_child: None,
            due_unix_ms: None,
            loading: Some(Loading::default()),
        };
        tables.load_all()?;
        Ok(tables)
    }

    /// Forgets everything that memory holds of the engine.
    pub(crate) fn clear(&mut self) {
        self.catalogue.clear();
        self.names.clear();
        self.tasks.clear();
        self.floors = Floors::default();
        self.counts.clear();
        self.partitionings.clear();
        self.sessions = Sessions::default();
        self.samplers = Samplers::default();
        self.due_unix_ms = Some(0);
    }

    /// Whether a call failed only because the engine has yet to fetch or sync something. The call had no
    /// effect, and succeeds when it is repeated after the engine's jobs.
    #[must_use]
    pub fn is_pending(error: &TableError<E::Error>) -> bool {
        match error {
            TableError::Engine(error) => E::is_pending(error),
            TableError::Damaged { what, .. } => *what == NOT_LOADED,
        }
    }

    /// Fails as pending between the calls of an [`Tables::install`] that is pending itself.
    pub(crate) fn check_loaded(&self) -> Result<(), TableError<E::Error>> {
        match self.loading {
            Some(_) => Err(TableError::Damaged { what: NOT_LOADED, key: Vec::new() }),
            None => Ok(()),
        }
    }

    /// Sets the members that the group has at the entries that are applied next.
    pub fn set_members(&mut self, members: Membership) {
        self.members = Some(members);
    }

    /// The group that the last entry created, and the engine that holds its state.
    pub fn take_fork(&mut self) -> Option<(Birth, E)> {
        self.forked.take()
    }

    /// Applies the version 1 command at `index` of the log.
    ///
    /// # Errors
    /// When a read is pending: the call had no effect and must be repeated. When the engine fails or
    /// returns damaged bytes: the replica must stop. Going on with the next entry would leave this one out.
    pub fn apply(
        &mut self,
        index: LogIndex,
        command: &Command,
    ) -> Result<Answer, TableError<E::Error>> {
        let context =
            Context { log_index: index.0, semantics: Semantics::V1, ..Context::default() };
        let answer = self.apply_with(context, |tables, draft| {
            let answer = tables.evaluate(draft, command);
            answer.or_else(|stop| undo(draft, stop).refusal().map(Answer::Refused))
        });
        Ok(answer?.unwrap_or(Answer::Repeated))
    }

    /// Applies the version 2 command at `index` of the log.
    ///
    /// # Errors
    /// As [`Tables::apply`].
    pub fn apply_v2(
        &mut self,
        index: LogIndex,
        command: &v2::Command,
    ) -> Result<v2::Answer, TableError<E::Error>> {
        let v2::Command { now_unix_ms, index_lag_ms, ref operation } = *command;
        let context =
            Context { log_index: index.0, semantics: Semantics::V2, now_unix_ms, index_lag_ms };
        let answer = self.apply_with(context, |tables, draft| {
            tables.evaluate_v2(draft, operation).or_else(|stop| undo(draft, stop).answer())
        });
        Ok(answer?.unwrap_or(v2::Answer::Base(Answer::Repeated)))
    }

    /// Applies the version 3 command at `index` of the log.
    ///
    /// # Errors
    /// As [`Tables::apply`].
    pub fn apply_v3(
        &mut self,
        index: LogIndex,
        command: &v3::Command,
    ) -> Result<v3::Answer, TableError<E::Error>> {
        let v3::Command { now_unix_ms, index_lag_ms, session, ref operation } = *command;
        let context =
            Context { log_index: index.0, semantics: Semantics::V2, now_unix_ms, index_lag_ms };
        let answer = self.apply_with(context, |tables, draft| {
            if let Some(session) = session
                && let Some(answer) = tables.repeated_answer(session)?
            {
                return Ok(answer);
            }
            let answer = tables.evaluate_v3(draft, operation);
            let answer = answer.or_else(|stop| undo(draft, stop).answer().map(v3::Answer::Base))?;
            if let Some(session) = session {
                tables.sessions.remember(draft, session, &answer);
            }
            Ok(answer)
        });
        Ok(answer?.unwrap_or(v3::Answer::Base(v2::Answer::Base(Answer::Repeated))))
    }

    /// Applies what `evaluate` adds to a draft. `None` if the entry was applied before.
    fn apply_with<A>(
        &mut self,
        context: Context,
        evaluate: impl Fn(&Self, &mut Draft) -> Result<A, TableError<E::Error>>,
    ) -> Result<Option<A>, TableError<E::Error>> {
        self.check_loaded()?;
        let index = LogIndex(context.log_index);
        if index.0 <= self.engine.applied() {
            return Ok(None);
        }
        let mut draft = Draft::new(context);
        let answer = evaluate(self, &mut draft)
            .and_then(|answer| self.follow_definitions(&mut draft).map(|()| answer));
        self.samplers.settle(answer.is_ok());
        if answer.as_ref().is_err_and(Self::is_pending) {
            self.engine.note_pending_entry();
        }
        let answer = answer?;
        draft.finish(|counted| self.count(counted));
        if let Some(mut fork) = draft.fork.take() {
            fork.initial.finish(|_| Count::default());
            let child =
                self.engine.fork(index.0, &draft.changes, &fork.moved, &fork.initial.changes);
            let Some(child) = child.map_err(TableError::Engine)? else {
                self.can_fork = false;
                return self.apply_with(context, evaluate);
            };
            self.last_child = Some(fork.birth.group);
            self.open.hand_over(&fork.moved);
            self.forked = Some((fork.birth, child));
        } else {
            self.engine.apply(index.0, &draft.changes).map_err(TableError::Engine)?;
        }
        self.take_over(&mut draft);
        Ok(Some(answer))
    }

    /// The record that the host keeps about its cluster, beside the tables.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn cluster_record(&self) -> Result<Option<Vec<u8>>, TableError<E::Error>> {
        self.engine.get(&layout::cluster()).map_err(TableError::Engine)
    }

    /// Applies an entry at `index` of the log that replaces [`Tables::cluster_record`].
    ///
    /// # Errors
    /// As for [`Tables::apply`].
    pub fn apply_cluster_record(
        &mut self,
        index: LogIndex,
        record: Vec<u8>,
    ) -> Result<(), TableError<E::Error>> {
        self.apply_changes(index, &[Change::Put { key: layout::cluster(), value: record }])
    }

    /// One of the records that the control plane keeps in its group.
    ///
    /// # Errors
    /// When the engine fails, or a read is pending.
    pub fn control_record(&self, key: &[u8]) -> Result<Option<Vec<u8>>, TableError<E::Error>> {
        self.engine.get(&layout::control(key)).map_err(TableError::Engine)
    }

    /// All records of the control plane, in the order of their keys.
    ///
    /// # Errors
    /// When the engine fails, or a read is pending.
    pub fn control_records(&self) -> Result<Records, TableError<E::Error>> {
        let records = self.records(&layout::under(&layout::control(&[])))?;
        Ok(records.into_iter().map(|(key, value)| (key[1..].to_vec(), value)).collect())
    }

    /// Applies an entry at `index` of the log that sets or, with `None`, deletes records of the control
    /// plane.
    ///
    /// # Errors
    /// As for [`Tables::apply`].
    pub fn apply_control_records(
        &mut self,
        index: LogIndex,
        records: impl IntoIterator<Item = (Vec<u8>, Option<Vec<u8>>)>,
    ) -> Result<(), TableError<E::Error>> {
        let change = |(key, value): (Vec<u8>, _)| match value {
            Some(value) => Change::Put { key: layout::control(&key), value },
            None => Change::Delete { key: layout::control(&key) },
        };
        self.apply_changes(index, &records.into_iter().map(change).collect::<Vec<_>>())
    }

    /// Applies changes to records that memory holds nothing of, unless the entry was applied before.
    fn apply_changes(
        &mut self,
        index: LogIndex,
        changes: &[Change],
    ) -> Result<(), TableError<E::Error>> {
        self.check_loaded()?;
        if index <= self.applied() {
            return Ok(());
        }
        self.engine.apply(index.0, changes).map_err(TableError::Engine)
    }

    fn evaluate_v3(
        &self,
        draft: &mut Draft,
        operation: &v3::Operation,
    ) -> Result<v3::Answer, Stop<E::Error>> {
        match operation {
            v3::Operation::Base(v2::Operation::Base(Command::Transact {
                write,
                fingerprint,
                now_unix_ms,
            })) => Ok(v3::Answer::Base(
                self.transact_v3(draft, write, *fingerprint, *now_unix_ms)?.into(),
            )),
            v3::Operation::TwoPhase(it) => {
                self.evaluate_two_phase(draft, it).map(v3::Answer::TwoPhase)
            }
            v3::Operation::Base(it) => self.evaluate_v2(draft, it).map(v3::Answer::Base),
            v3::Operation::Changes(it) => self.evaluate_changes(draft, it).map(v3::Answer::Changes),
            v3::Operation::Partition(it) => {
                self.evaluate_partition(draft, it).map(v3::Answer::Partition)
            }
        }
    }

    /// What a command changes, and its answer.
    fn evaluate(&self, draft: &mut Draft, command: &Command) -> Result<Answer, Stop<E::Error>> {
        let done = |()| Answer::Done;
        let changed =
            |table: ringleader_item::TableDetails| Answer::Changed(Box::new(table.report));
        match command {
            Command::CreateTable(table) => {
                self.create_table(draft, table, &TableOptions::default())?;
                Ok(Answer::Created(table.clone()))
            }
            Command::Put(put) => self.write(draft, &ItemWrite::of_put(put)).map(Answer::Written),
            Command::Delete(delete) => {
                self.write(draft, &ItemWrite::of_delete(delete)).map(Answer::Written)
            }
            Command::Update(update) => {
                self.write(draft, &ItemWrite::of_update(update)).map(Answer::Written)
            }
            Command::WriteBatch(batch) => self.write_batch(draft, batch),
            Command::Transact { write, fingerprint, now_unix_ms } => {
                self.transact(draft, write, *fingerprint, *now_unix_ms)
            }
            Command::UpdateTable(update) => {
                self.update_table(draft, &update.clone().into()).map(changed)
            }
            Command::DeleteTable(name) => self.delete_table(draft, name).map(changed),
            Command::Tag(tag) => self.tag(draft, tag),
            Command::Untag(untag) => self.untag(draft, untag),
            Command::UpdateTimeToLive(update) => self.update_time_to_live(draft, update),
            Command::Follow { limit } => self.propagate(draft, *limit).map(done),
            Command::Task { limit } => {
                self.advance(draft, self.tasks.keys().next(), *limit).map(done)
            }
            Command::Expire { table, items } => self.expire(draft, *table, items).map(done),
        }
    }

    fn evaluate_v2(
        &self,
        draft: &mut Draft,
        operation: &v2::Operation,
    ) -> Result<v2::Answer, Stop<E::Error>> {
        let table = match operation {
            v2::Operation::Base(Command::DeleteTable(name)) => self.delete_table(draft, name)?,
            v2::Operation::Base(command) => return self.evaluate(draft, command).map(Into::into),
            v2::Operation::CreateTable(table) => self.create_table(draft, &table.0, &table.1)?,
            v2::Operation::UpdateTable(change) => self.update_table(draft, change)?,
            v2::Operation::Advance { task, limit } => {
                self.advance(draft, Task::decode(task).as_ref(), *limit)?;
                return Ok(v2::Answer::Base(Answer::Done));
            }
        };
        Ok(v2::Answer::Table(Box::new(table)))
    }

    /// Keeps in memory what the engine now holds.
    fn take_over(&mut self, draft: &mut Draft) {
        self.floors.update(take(&mut draft.floors), &draft.changes);
        self.open.update(draft.context.log_index, &draft.changes);
        if let Some(work) = draft.background.take() {
            self.turns.record(work);
        }
        if let Some(change) = draft.session.take() {
            self.sessions.update(change);
        }
        while let Some((name, table)) = draft.catalogue.pop_first() {
            if let Some(table) = table {
                self.insert_table(table);
            } else if let Some(old) = self.catalogue.remove(&name) {
                self.names.remove(&old.id);
                self.samplers.forget(old.id);
            }
        }
        self.changes.take_over(&mut draft.log_changes);
        let begins_work =
            !draft.partitionings.is_empty() || !draft.tasks.is_empty() || draft.enqueued > 0;
        let due = if begins_work { Some(0) } else { draft.due_unix_ms };
        self.due_unix_ms = self.due_unix_ms.into_iter().chain(due).min();
        for (table, partitioning) in take(&mut draft.partitionings) {
            self.samplers.restart(table);
            match partitioning {
                Some(partitioning) => drop(self.partitionings.insert(table, partitioning)),
                None => drop(self.partitionings.remove(&table)),
            }
        }
        while let Some((task, cursor)) = draft.tasks.pop_first() {
            if let Some(cursor) = cursor {
                self.tasks.insert(task, cursor);
            } else {
                self.floors.forget(task.table);
                self.tasks.remove(&task);
            }
        }
        let outbox_length = self.outbox_length + u64::from(draft.enqueued);
        debug_assert!(draft.propagated <= outbox_length, "more propagated than was enqueued");
        self.outbox_length = outbox_length.saturating_sub(draft.propagated);
        for (counted, count) in take(&mut draft.counts) {
            self.set_count(counted, count);
        }
    }

    pub(crate) fn insert_table(&mut self, table: Table) {
        let name = table.definition.name.clone();
        if self.names.insert(table.id, name.clone()).is_none() {
            self.floors.forget(table.id);
        }
        self.catalogue.insert(name, table);
    }

    /// Makes everything applied so far durable, and returns its index.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn checkpoint(&mut self) -> Result<LogIndex, TableError<E::Error>> {
        self.engine.checkpoint().map(LogIndex).map_err(TableError::Engine)
    }

    /// Begins to make everything applied so far durable, beside what goes on.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn begin_checkpoint(&mut self) -> Result<(), TableError<E::Error>> {
        self.engine.begin_checkpoint().map_err(TableError::Engine)
    }

    /// The index whose state a crash now would leave, or a later one.
    ///
    /// # Errors
    /// When the engine has failed.
    pub fn checkpointed(&mut self) -> Result<LogIndex, TableError<E::Error>> {
        self.engine.checkpointed().map(LogIndex).map_err(TableError::Engine)
    }

    /// The state of the last checkpoint, to be sent to another replica.
    ///
    /// # Errors
    /// When the engine has failed.
    pub fn snapshot(&self) -> Result<E::Snapshot, TableError<E::Error>> {
        self.engine.snapshot().map_err(TableError::Engine)
    }

    /// Sets a part of another replica's state aside. False if the bytes are no such part.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn stage(&mut self, part: u32, bytes: &[u8]) -> Result<bool, TableError<E::Error>> {
        match self.engine.stage(part, bytes) {
            Ok(()) => Ok(true),
            Err(StageError::Part(_)) => Ok(false),
            Err(StageError::Engine(error)) => Err(TableError::Engine(error)),
        }
    }

    /// What is set aside is the whole state up to an entry: makes it durable.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn finish_staging(&mut self, upto: LogIndex) -> Result<(), TableError<E::Error>> {
        self.engine.finish_staging(upto.0).map_err(TableError::Engine)
    }

    /// Lets what is set aside be the state.
    ///
    /// # Errors
    /// When it is not there, the engine fails, or its records are damaged. If it is pending, it must be
    /// repeated, and commands and reads may be pending until it has succeeded.
    pub fn install(&mut self, upto: LogIndex) -> Result<(), TableError<E::Error>> {
        if self.loading.is_none() || self.applied() != upto {
            self.engine.install(upto.0).map_err(TableError::Engine)?;
            self.loading = Some(Loading::default());
        }
        self.load_all()
    }

    /// The index of the last applied entry.
    #[must_use]
    pub fn applied(&self) -> LogIndex {
        LogIndex(self.engine.applied())
    }

    /// The engine below.
    #[must_use]
    pub fn engine(&self) -> &E {
        &self.engine
    }

    pub(crate) fn find(&self, table: &TableName) -> Result<&Table, Refusal> {
        self.catalogue.get(table).ok_or_else(|| Refusal::TableNotFound(table.clone()))
    }

    pub(crate) fn by_id(&self, id: TableId) -> Option<&Table> {
        self.catalogue.get(self.names.get(&id)?)
    }

    /// How much a table or an index holds.
    pub(crate) fn count(&self, counted: &Counted) -> Count {
        self.counts.get(counted).copied().unwrap_or_default()
    }

    pub(crate) fn is_counted(&self, counted: &Counted) -> bool {
        self.counts.contains_key(counted)
    }

    pub(crate) fn set_count(&mut self, counted: Counted, count: Option<Count>) {
        match count {
            Some(count) => drop(self.counts.insert(counted, count)),
            None => drop(self.counts.remove(&counted)),
        }
    }

    /// All tables in the order of their names.
    pub(crate) fn descriptions(&self) -> impl Iterator<Item = &TableDescription> {
        self.catalogue.values().map(|table| &table.description)
    }

    pub(crate) fn tasks_of(&self, table: TableId) -> impl Iterator<Item = Task> {
        self.tasks.keys().filter(move |task| task.table == table).cloned()
    }

    pub(crate) fn has_task(&self, task: &Task) -> bool {
        self.tasks.contains_key(task)
    }

    /// Whether an index does not show all items yet.
    pub(crate) fn is_filling(&self, table: TableId, index: &IndexName) -> bool {
        self.has_task(&Task { table, kind: TaskKind::FillIndex(index.clone()) })
            || self.by_id(table).is_some_and(|table| table.is_backfilling(index))
    }

    pub(crate) fn stored(&self, key: &[u8]) -> Result<Option<PackedItem>, TableError<E::Error>> {
        let Some(bytes) = self.engine.get(key).map_err(TableError::Engine)? else {
            return Ok(None);
        };
        let damaged = |_| TableError::Damaged { what: "item", key: key.to_vec() };
        PackedItem::from_bytes(bytes).map(Some).map_err(damaged)
    }

    /// Everything in a range.
    pub(crate) fn records(&self, range: &Range) -> Result<Records, TableError<E::Error>> {
        let mut records = Vec::new();
        let mut keep = |key: &[u8], record: &[u8]| {
            records.push((key.to_vec(), record.to_vec()));
            true
        };
        self.engine.scan(layout::borrowed(range), &mut keep).map_err(TableError::Engine)?;
        Ok(records)
    }

    /// The size of a stored item.
    pub(crate) fn stored_size(&self, key: &[u8]) -> Result<Option<usize>, TableError<E::Error>> {
        let size = self.engine.look(key, |bytes| bytes.map(PackedItem::size_of).transpose());
        let damaged = |_| TableError::Damaged { what: "item", key: key.to_vec() };
        size.map_err(TableError::Engine)?.map_err(damaged)
    }

    /// A number in the engine; 0 if there is none.
    pub(crate) fn number(&self, key: &[u8]) -> Result<u64, TableError<E::Error>> {
        let Some(bytes) = self.engine.get(key).map_err(TableError::Engine)? else {
            return Ok(0);
        };
        let bytes = bytes.as_slice().try_into();
        let damaged = |_| TableError::Damaged { what: "number", key: key.to_vec() };
        bytes.map(u64::from_be_bytes).map_err(damaged)
    }
}

/// Discards what a command that stopped has changed so far.
fn undo<E>(draft: &mut Draft, stop: Stop<E>) -> Stop<E> {
    *draft = Draft::new(draft.context);
    stop
}

impl<E: Engine> StateMachine for Tables<E> {
    type Command = Command;
    type Answer = Result<Answer, TableError<E::Error>>;

    fn apply(&mut self, index: LogIndex, command: &Command) -> Self::Answer {
        Self::apply(self, index, command)
    }
}
