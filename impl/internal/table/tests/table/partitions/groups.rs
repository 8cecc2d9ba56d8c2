//! The groups of one table in one store with very little memory, so that many reads are pending.

use crate::shop::{name, shop};
use crate::versioned::Versioned;
use ringleader_core::ids::ReplicaId;
use ringleader_item::{Consumed, Item, Page, Scan, TableDescription};
use ringleader_protocols::host::{GroupId, InitialConfig, Member, NodeId, PeerList};
use ringleader_protocols::keyspace::range::Token;
use ringleader_storage::disk::{Disk, SimulatedDisk};
use ringleader_storage::engine::Snapshot;
use ringleader_storage::store::{Store, StoreError, StoreOptions, View};
use ringleader_table::partition::{self, PageProgress, PartitionInfo, Source, token_of};
use ringleader_table::wire::v1::Command;
use ringleader_table::wire::{v2, v3};
use ringleader_table::{TableError, Tables};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) const HOME: GroupId = GroupId(0);

/// The orders, with a local index and no global one.
pub(crate) fn orders() -> TableDescription {
    let mut table = shop();
    table.definition.global_indexes.clear();
    table
}

pub(crate) fn source() -> Source {
    Source::table(orders().id)
}

pub(crate) fn token(key: &Item) -> Token {
    let key = Item::from(["customer", "number"].map(|it| (it, key.get(it).unwrap().clone())));
    token_of(orders().definition.key_schema.key_of_attributes(&key).unwrap().as_bytes())
}

pub(crate) fn initial_config(group: GroupId) -> InitialConfig {
    let peer_list = PeerList::new(1, vec![Member::new(ReplicaId(0), NodeId(0), 1, 1)]);
    let expected = peer_list.membership();
    InitialConfig::new(group, peer_list, expected)
}

/// Repeats a call while it is pending.
fn patiently<T>(store: &Store, mut call: impl FnMut() -> Result<T, TableError<StoreError>>) -> T {
    for _ in 0..100_000 {
        match call() {
            Err(error) if Tables::<View>::is_pending(&error) => store.run_jobs().unwrap(),
            ended => return ended.unwrap(),
        }
    }
    panic!("a call stays pending")
}

pub(crate) struct Groups {
    disk: Arc<dyn Disk>,
    pub(crate) store: Store,
    pub(crate) all: BTreeMap<GroupId, Tables<View>>,
}

impl Groups {
    /// A home group with the table.
    pub(crate) fn new() -> Self {
        Self::with(orders())
    }

    pub(crate) fn with(table: TableDescription) -> Self {
        let disk: Arc<dyn Disk> = Arc::new(SimulatedDisk::new());
        let store = Store::open_on(&disk, StoreOptions::new(32 << 10, 1)).unwrap();
        let mut groups = Self { disk, store, all: BTreeMap::new() };
        groups.open(HOME, &groups.store.view(0));
        groups.run(HOME, Command::CreateTable(table));
        groups
    }

    pub(crate) fn open(&mut self, group: GroupId, view: &View) {
        let mut tables = patiently(&self.store, || Tables::open(view.clone()));
        tables.set_members(initial_config(group).expected);
        self.all.insert(group, tables);
    }

    /// Restarts the store, so that nothing is cached in memory.
    pub(crate) fn restart(&mut self) {
        self.store.flush().unwrap();
        let all = std::mem::take(&mut self.all);
        let views: Vec<_> = all.into_iter().map(|(group, it)| (group, it.engine().id())).collect();
        // The old store writes to its disk when it closes, so it must do so first.
        let spare: Arc<dyn Disk> = Arc::new(SimulatedDisk::new());
        for disk in [&spare, &self.disk] {
            self.store = Store::open_on(disk, StoreOptions::new(32 << 10, 1)).unwrap();
        }
        for (group, view) in views {
            self.open(group, &self.store.view(view));
        }
    }

    /// Replaces a group's state by its own snapshot, installed in an empty view.
    pub(crate) fn move_by_snapshot(&mut self, group: GroupId) {
        self.store.flush().unwrap();
        let (store, mut old) = (self.store.clone(), self.all.remove(&group).unwrap());
        let upto = patiently(&store, || old.checkpointed());
        assert_eq!(upto, old.applied());
        let snapshot = patiently(&store, || old.snapshot());
        self.open(group, &store.new_view());
        let (new, mut after) = (self.all.get_mut(&group).unwrap(), None);
        for number in 0.. {
            let part = || snapshot.part(after.as_deref(), 2_000).map_err(TableError::Engine);
            let part = patiently(&store, part);
            assert!(new.stage(number, &part.bytes).unwrap());
            after = part.last_key;
            if part.is_last {
                break;
            }
        }
        patiently(&store, || new.finish_staging(upto));
        patiently(&store, || new.install(upto));
        store.remove_view(old.engine().id());
    }

    pub(crate) fn apply(&mut self, group: GroupId, command: &v3::Command) -> v3::AnswerV3 {
        let tables = self.all.get_mut(&group).unwrap();
        let index = tables.applied().next();
        let answer = patiently(&self.store, || tables.apply_v3(index, command));
        if let Some((initial_config, view)) = tables.take_fork() {
            self.open(initial_config.group, &view);
        }
        answer
    }

    pub(crate) fn run(
        &mut self,
        group: GroupId,
        operation: impl Into<v3::Operation>,
    ) -> v3::AnswerV3 {
        self.apply(group, &v3::Command::new(operation, 0))
    }

    pub(crate) fn read(&self, group: GroupId, read: impl Into<v3::Read>) -> v3::Found {
        let read = read.into();
        patiently(&self.store, || self.all[&group].read_v3(&read))
    }

    pub(crate) fn info(&self, group: GroupId) -> PartitionInfo {
        self.all[&group].partitions().remove(0)
    }

    /// The one group that owns a token.
    pub(crate) fn owner(&self, token: Token) -> GroupId {
        let owns = |it: &GroupId| self.info(*it).placement.owned.is_some_and(|it| it.owns(token));
        let owners: Vec<_> = self.all.keys().copied().filter(owns).collect();
        assert_eq!(owners.len(), 1, "{token:?}: {owners:?}");
        owners[0]
    }

    /// Detaches the table, or splits the owner of the token `after` just after that token. Returns
    /// the new group.
    pub(crate) fn fork(&mut self, after: Token) -> GroupId {
        let (parent, child) = (self.owner(after), GroupId(127 + self.all.len() as u64));
        let (source, initial_config) = (source(), initial_config(child));
        let operation = if parent == HOME {
            partition::Operation::Detach { source, birth: initial_config }
        } else {
            let epoch = self.info(parent).placement.owned.unwrap().epoch;
            partition::Operation::Split { source, epoch, after, birth: initial_config }
        };
        self.run(parent, operation);
        child
    }

    /// Applies one step of a group's background work, with a small limit. False if none is due.
    pub(crate) fn maintain(&mut self, group: GroupId, now_unix_ms: u64) -> bool {
        let found = self.read(group, v2::Read::Maintenance { now_unix_ms });
        let v3::Found::Base(v2::Found::Maintenance(Some(mut operation))) = found else {
            return false;
        };
        if let v2::Operation::Advance { limit, .. } = &mut operation {
            *limit = 3;
        }
        self.apply(group, &v3::Command::new(operation, now_unix_ms));
        true
    }

    pub(crate) fn maintain_all(&mut self, now_unix_ms: u64) {
        for group in self.all.keys().copied().collect::<Vec<_>>() {
            let steps = (0..1_000).take_while(|_| self.maintain(group, now_unix_ms)).count();
            assert!(steps < 1_000, "the background work of {group:?} does not end");
        }
    }

    /// Sends the home group's unconfirmed schema down the tree of forks, and confirms it.
    pub(crate) fn propagate(&mut self) {
        let found = self.read(HOME, partition::Read::Unconfirmed(Some(name("orders"))));
        let v3::Found::Partition(partition::Found::Unconfirmed(changes)) = found else { panic!() };
        for (change, mut left) in changes {
            while let Some(child) = left.pop() {
                let set = partition::Operation::SetSchema(Box::new(change.clone()));
                match self.run(child.group, set) {
                    v3::AnswerV3::Partition(partition::PartitionAnswer::SchemaSet(more)) => {
                        left.extend(more);
                    }
                    other => panic!("{other:?}"),
                }
            }
            let (table, version) = (change.table, change.version);
            self.run(HOME, partition::Operation::ConfirmSchema { table, version });
        }
    }

    /// One page of a scan, put together as a router does.
    pub(crate) fn scan(&self, scan: &Scan) -> (Page, Option<Consumed>) {
        let first = scan.segment.map_or(0, |segment| *segment.tokens().start());
        let mut from = scan.start.as_ref().map_or(Token(first), token);
        let (mut whole, mut progress) = (Page::default(), PageProgress::default());
        loop {
            let read = partition::Read::Scan { scan: Box::new(scan.clone()), from, progress };
            let found = self.read(self.owner(from), read);
            let v3::Found::Partition(partition::Found::Page { page, consumed, next }) = found
            else {
                panic!("{found:?}")
            };
            whole.items.get_or_insert_default().extend(page.items.unwrap());
            whole = Page { items: whole.items, count: whole.count + page.count, ..page };
            let Some(next) = next else { return (whole, consumed) };
            (from, progress) = next;
        }
    }
}
