//! Runs a host's groups on its thread, as the [`GroupTable`] says.
//!
//! Every host has a [`Service`] for every group, so it can forward calls, and can be added to the
//! group. It has a replica only of the groups that it is a member of.
//!
//! A founder creates its replica whenever it first sees the group, which may be long after the
//! others have. That is safe, because all founders start from the same state, and the registry
//! starts a replica at most once (`REGISTRY-1`).

use super::agreement::Agreement;
use super::config::Config;
use super::directory::owner_of;
use super::error::Error;
use super::group_table::{Entry, GroupTable};
use super::lanes::{Door, Ending};
use super::machines::{Erased, MachineKind};
use super::service::Service;
use super::thread::{Made, Seat, Surroundings};
use super::typed::{Encoded, decode, encode};
use super::upkeep::Failure;
use super::watcher::Watcher;
use ringleader_core::ids::LogIndex;
use ringleader_protocols::host::member_table::MemberTable;
use ringleader_protocols::host::{GroupId, InitialConfig, NodeId, PeerList};
use ringleader_replica::embed::backup::Header;
use ringleader_replica::embed::{
    Application, Embedded, EmbeddedState, Errand, GROUP, Limits, Members, StateMachine, guarded,
};
use ringleader_replica::host::States;
use ringleader_replica::{Fork, StateError};
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinSet, yield_now};
use tokio::time::sleep;
use tracing::Instrument;

type Root = Rc<Service<Embedded<Erased>>>;

/// The start of the key of the store record that holds a group's [`Entry`]. The group's id follows.
/// A host needs these to open its replicas, before it has applied its log.
const ENTRY: &[u8] = b"eg";

/// How often the host looks for replicas that have woken.
const ROUSE_INTERVAL: Duration = Duration::from_millis(100);

/// The first state of a group.
pub(super) type Seed = (Header, Vec<u8>);

/// What a host's handle shares with its thread.
#[derive(Default)]
pub(super) struct Exchange {
    pub(super) runtime: OnceLock<Handle>,
    /// The open groups, by their ids.
    pub(super) doors: watch::Sender<BTreeMap<u64, Door>>,
    /// The backups from which groups are about to be created.
    pub(super) seeds: Mutex<BTreeMap<u64, Seed>>,
}

/// A group that this host has opened.
struct Group {
    seat: Seat,
    kind: MachineKind,
    tasks: JoinSet<()>,
    ending: Ending,
}

/// The groups of a host.
pub(super) struct Hosting {
    config: Config,
    exchange: Arc<Exchange>,
    surroundings: OnceCell<Surroundings>,
    /// For each kind, the snapshot of its first state, and whether it gives digests.
    firsts: BTreeMap<String, (Vec<u8>, bool)>,
    groups: RefCell<BTreeMap<GroupId, Group>>,
}

fn key_of(group: GroupId) -> Vec<u8> {
    [ENTRY, &group.0.to_be_bytes()].concat()
}

impl Hosting {
    pub(super) fn new(config: &Config, exchange: Arc<Exchange>) -> Result<Rc<Self>, Error> {
        let first = |kind: &MachineKind| {
            let machine = kind.machine();
            let first = guarded("snapshot", || (machine.snapshot(), machine.digest().is_some()));
            let failed = |error| Error::Config(format!("the kind {:?}: {error}", kind.name));
            Ok((kind.name.clone(), first.map_err(failed)?))
        };
        let firsts = config.kinds.iter().map(first).collect::<Result<_, Error>>()?;
        let (surroundings, groups) = Default::default();
        Ok(Rc::new(Self { config: config.clone(), exchange, surroundings, firsts, groups }))
    }

    fn surroundings(&self) -> &Surroundings {
        self.surroundings.get().expect("the directory is open")
    }

    /// Returns the states of the table and of the groups that the store holds.
    pub(super) fn states(
        self: &Rc<Self>,
        found: Surroundings,
        seat: &Seat,
    ) -> Made<Embedded<Erased>> {
        let store = self.surroundings.get_or_init(|| found).store.clone();
        self.exchange.runtime.get_or_init(Handle::current);
        for (key, entry) in store.records() {
            let Some(Ok(id)) = key.strip_prefix(ENTRY).map(TryInto::try_into) else { continue };
            let entry: Entry = decode(&entry).map_err(Error::failed)?;
            if !self.add(GroupId(u64::from_be_bytes(id)), &entry) {
                let Entry { name, kind, .. } = entry;
                return Err(Error::Config(format!("the group {name:?} needs the kind {kind:?}")));
            }
        }
        let settings = |seat: &Seat| (Limits::default(), Rc::clone(&seat.bridge));
        let table = Erased::of(Encoded(GroupTable::default()));
        let table = Embedded::opener(table, settings(seat), seat.workers.clone());
        let hosting = Rc::clone(self);
        let open = move |id, view| match hosting.groups.borrow().get(&id) {
            None if id == GROUP => table(id, view),
            None => Err(StateError::new(format!("the store has no entry for group {id}"))),
            Some(Group { seat, kind, .. }) => {
                Embedded::opener(kind.machine(), settings(seat), seat.workers.clone())(id, view)
                    .map_err(|error| StateError::new(format!("{}: {error}", seat.label)))
            }
        };
        Ok((States::Stored { store, home_groups: 1, open: Box::new(open) }, 0, true))
    }

    /// Prepares a group for its replica and its service. Returns `false` if its kind is unknown.
    fn add(&self, id: GroupId, entry: &Entry) -> bool {
        let Some(kind) = self.config.kinds.iter().find(|it| it.name == entry.kind).cloned() else {
            return false;
        };
        let ending = Ending::default();
        let seat = self.surroundings().seat(id, &ending, format!("group {:?}", entry.name));
        let group = Group { seat, kind, tasks: JoinSet::new(), ending };
        self.groups.borrow_mut().insert(id, group);
        true
    }

    /// Runs the groups until one of them fails.
    pub(super) async fn run(&self, root: &Root) -> Failure {
        let (fail, mut failed) = mpsc::unbounded_channel();
        let stored: Vec<_> = self.groups.borrow().keys().copied().collect();
        for id in stored {
            self.serve(root, id, &fail);
        }
        tokio::select! {
            Some(failure) = failed.recv() => failure,
            Err(error) = self.follow_table(root, &fail) => Failure::Other(error),
            never = rouse_groups(root) => match never {},
        }
    }

    /// Starts the service of a group that has been added.
    fn serve(&self, root: &Root, id: GroupId, fail: &mpsc::UnboundedSender<Failure>) {
        let mut groups = self.groups.borrow_mut();
        let Group { seat, kind, tasks, ending } = groups.get_mut(&id).expect("it has been added");
        let (Surroundings { lineage, random, .. }, (_, gives_digests)) =
            (self.surroundings(), &self.firsts[&kind.name]);
        let agreement = Agreement::new(&self.config, *lineage, *random, *gives_digests);
        let mut service = Service::new(root.node.clone(), &self.config, seat, agreement);
        (service.root, service.dialect) = (Rc::downgrade(root), Some(kind.dialect));
        let (service, fail, label) = (Rc::new(service), fail.clone(), seat.label.clone());
        root.hosted.borrow_mut().insert(id, Rc::clone(&service));
        service.publish();
        let span = tracing::error_span!("hosted", of = label);
        tasks.spawn_local(Rc::clone(&service).serve_lanes(*random).instrument(span.clone()));
        let upkeep = async move { drop(fail.send(service.keep_all_up().await.of(&label))) };
        tasks.spawn_local(upkeep.instrument(span));
        self.exchange.doors.send_modify(|doors| drop(doors.insert(id.0, ending.door())));
    }

    /// Opens and deletes groups whenever the table changes.
    async fn follow_table(
        &self,
        root: &Root,
        fail: &mpsc::UnboundedSender<Failure>,
    ) -> Result<(), Error> {
        root.node.cleared().await;
        let (mut next_id, mut deletions) = (0, 0);
        loop {
            let seen = root.with_replica(|it| it.state().bookkeeping().held()).unwrap_or_default();
            let Ok(loan) = root.borrow_machine(LogIndex::ZERO, Errand::Survey).await else {
                sleep(ROUSE_INTERVAL).await;
                continue;
            };
            let news = loan.run(move |machine| {
                let table = Erased::unwrapped(machine.as_any()).downcast_ref();
                let Encoded::<GroupTable>(table) = table.expect("the root holds the table");
                let created = table.groups.range(next_id..).map(|(id, it)| (*id, it.clone()));
                (created.collect::<Vec<_>>(), table.deleted[deletions..].to_vec())
            });
            let (created, deleted) = news.await;
            for (id, entry) in created {
                next_id = id + 1;
                if self.create(root, GroupId(id), &entry)? {
                    self.serve(root, GroupId(id), fail);
                    yield_now().await;
                }
            }
            deletions += deleted.len();
            self.delete(root, &deleted).await;
            Watcher::new(Arc::clone(&root.lanes.feed), seen, Ok).recv().await?;
        }
    }

    /// Adds and stores a group, with its first replica if this host is a founder. Returns `false`
    /// if the group is open already, or cannot be opened.
    fn create(&self, root: &Root, id: GroupId, entry: &Entry) -> Result<bool, Error> {
        if self.groups.borrow().contains_key(&id) {
            return Ok(false);
        }
        if !self.add(id, entry) {
            let Entry { name, kind, .. } = entry;
            tracing::warn!(name, kind, "this host takes no part in a group of an unknown kind");
            return Ok(false);
        }
        // One flush stores the entry and the replica, so a stored group needs no founding.
        let store = &self.surroundings().store;
        store.set_record(&key_of(id), Some(&encode(entry).map_err(Error::failed)?));
        let Some(place) = entry.founders.iter().position(|&it| it == self.config.id) else {
            return Ok(true);
        };
        let seed = match entry.seed {
            Some(key) => {
                self.exchange.seeds.lock().unwrap_or_else(PoisonError::into_inner).remove(&key)
            }
            None => Some((Header::default(), self.firsts[&entry.kind].0.clone())),
        };
        let Some((header, snapshot)) = seed else {
            tracing::error!(entry.name, "a restore has been interrupted; delete the group");
            return Ok(true);
        };
        let founders = entry.founders.iter().map(|&it| (NodeId(it), owner_of(root.cluster, it)));
        let (table, view) = (MemberTable::of_founders(founders), store.new_view());
        let peers = table.peer_list();
        let fork = Fork::new(InitialConfig::new(id, peers.clone(), peers.membership()), view.id());
        header.save(view, Members::of(table), snapshot).map_err(Error::failed)?;
        // The founders take turns to campaign first, which spreads the leaders.
        let leads = self.groups.borrow().len() % entry.founders.len() == place;
        root.node.found(&fork, leads).map_err(Error::failed)?;
        Ok(true)
    }

    async fn delete(&self, root: &Root, ids: &[u64]) {
        let mut removals = JoinSet::new();
        for id in ids.iter().copied().map(GroupId) {
            let mut groups = self.groups.borrow_mut();
            let Some(group) = groups.get_mut(&id) else { continue };
            group.tasks.abort_all();
            root.hosted.borrow_mut().remove(&id);
            let (node, nobody) = (root.node.clone(), PeerList::new(u64::MAX, Vec::new()));
            removals.spawn_local(async move { node.assign(id, nobody, false).await.map(|()| id) });
        }
        // The entry outlives the replica, which could not be opened without it.
        for id in removals.join_all().await.into_iter().flatten() {
            self.surroundings().store.set_record(&key_of(id), None);
            self.groups.borrow_mut().remove(&id);
            self.exchange.doors.send_modify(|doors| drop(doors.remove(&id.0)));
        }
    }

    /// Ends the calls of all groups, and closes their doors.
    pub(super) fn close(&self) {
        drop(self.groups.take());
        self.exchange.doors.send_replace(BTreeMap::new());
    }
}

/// Rouses each group whose replica is awake. When a connection opens or breaks, refreshes the
/// reports of the others too.
async fn rouse_groups(root: &Root) -> std::convert::Infallible {
    let mut connected = Vec::new();
    loop {
        sleep(ROUSE_INTERVAL).await;
        let awake = root.node.0.local.change_host(ringleader_replica::host::Host::take_awake);
        awake.into_iter().flatten().filter_map(|it| root.find(it)).for_each(|it| it.rouse());
        if connected != root.reports.borrow().connected {
            connected.clone_from(&root.reports.borrow().connected);
            let all: Vec<_> = root.hosted.borrow().values().cloned().collect();
            for service in all {
                service.publish();
                tokio::task::coop::consume_budget().await;
            }
        }
    }
}
