//! Creates, forks and removes replicas, and changes their peer lists, as the core's [`Registry`] decides.
//!
//! Each decision is written to the store at once, in the same flush as the data that it concerns. It takes
//! effect when that flush is durable. So a replica never votes before its state and its record are safe.
//!
//! | key of the record | value |
//! |---|---|
//! | `g`, group id (8 bytes, big-endian) | the id of the replica's view, and its [`Registered`] entry |

use super::action::HostAction;
use super::start::Opener;
use super::{Host, Now};
use crate::limits::FIRST_CAMPAIGNS_MAX;
use crate::state::{Fork, ReplicatedState, StateError, unless_pending};
use ringleader_core::host::{AssignRefusal, GroupId, NodeId, PeerList, Registered, Registry};
use ringleader_core::ids::RequestId;
use ringleader_storage::engine::Engine as _;
use ringleader_storage::store::Store;
use ringleader_wire::{codec, full_recording};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

const PREFIX: u8 = b'g';
/// A peer list has at most 64 members.
const RECORD_LENGTH_MAX: usize = 1 << 16;

/// What happens when a version of the store is durable.
#[derive(Debug)]
enum Due {
    /// The replica with this view starts, or gets this peer list if it runs.
    Record(GroupId, u64, ringleader_core::host::Record),
    /// The records of a removed replica's stream may be trimmed.
    Release(u64),
    Answer(RequestId),
}

pub(super) struct Lifecycle<S> {
    /// It includes the changes that are not durable yet.
    pub(super) registry: Registry,
    open: Option<Opener<S>>,
    /// The views of the replicas that have not started yet.
    unstarted: BTreeMap<GroupId, u64>,
    /// Those of them whose parent this node led.
    favoured: BTreeSet<GroupId>,
    /// By the store's version, oldest first.
    due: VecDeque<(u64, Due)>,
}

impl<S> Lifecycle<S> {
    pub(super) fn new(registry: Registry, open: Option<Opener<S>>) -> Self {
        let (unstarted, favoured, due) = Default::default();
        Self { registry, open, unstarted, favoured, due }
    }

    /// How often a replica that starts now may campaign without waiting for a timeout.
    pub(super) fn first_campaigns(&mut self, group: GroupId) -> u8 {
        if self.favoured.remove(&group) { FIRST_CAMPAIGNS_MAX } else { 0 }
    }

    /// Writes a group's entry to the store.
    fn store(&mut self, store: &Store, group: GroupId, view: u64) -> Result<(), StateError> {
        let Some(entry) = self.registry.entry(group) else { return Ok(()) };
        write_entry(store, group, view, entry)?;
        if let Some(record) = self.registry.record(group) {
            self.due.push_back((store.version(), Due::Record(group, view, record.clone())));
        }
        Ok(())
    }
}

fn write_entry(
    store: &Store,
    group: GroupId,
    view: u64,
    entry: &Registered,
) -> Result<(), StateError> {
    let value = codec::encode(&(view, entry), RECORD_LENGTH_MAX).map_err(StateError::new)?;
    store.set_record(&[&[PREFIX][..], &group.0.to_be_bytes()].concat(), Some(&value));
    store.request_flush();
    Ok(())
}

/// Keeps a configured node from starting its first replica of a home group in a new store (`REGISTRY-1`).
#[doc(hidden)]
pub fn give_up_configured(store: &Store, home: GroupId) -> Result<(), StateError> {
    write_entry(store, home, home.0, &Registered::Tombstone(0))
}

/// The stored registry, and the view of each replica in it.
pub(super) fn load(
    store: &Store,
    node: NodeId,
    home_groups: u32,
) -> Result<(Registry, Vec<(GroupId, u64)>), StateError> {
    let (mut entries, mut views) = (Vec::new(), BTreeMap::new());
    for (key, value) in store.records() {
        let [PREFIX, id @ ..] = &key[..] else { continue };
        let group = GroupId(u64::from_be_bytes(id.try_into().map_err(StateError::new)?));
        let (view, entry): (u64, Registered) =
            codec::decode(&value, RECORD_LENGTH_MAX).map_err(StateError::new)?;
        views.insert(group, view);
        entries.push((group, entry));
    }
    let registry = Registry::recover(node, store.id(), home_groups, entries);
    let with_view = |(group, _)| (group, views.get(&group).copied().unwrap_or(group.0));
    let views = registry.records().map(with_view).collect();
    Ok((registry, views))
}

impl<S: ReplicatedState> Host<S> {
    /// Gives this node a group's peer list. With `create`, the node also makes an empty replica if it lacks the
    /// one that the peer list lists. A replica that a newer peer list does not list is removed. A
    /// [`HostAction::Assigned`] follows.
    ///
    /// # Errors
    /// When the store has failed.
    pub fn assign(
        &mut self,
        now: Now,
        id: RequestId,
        group: GroupId,
        roster: PeerList,
        create: bool,
    ) -> Result<(), StateError> {
        let result = self.take_peer_list(now, group, &{ roster }, create)?;
        // An earlier call may have made the same change, and it may not be durable yet.
        match (result, self.lifecycle.due.back()) {
            (Ok(()), Some(&(version, _))) => {
                self.lifecycle.due.push_back((version, Due::Answer(id)));
            }
            _ => self.actions.push(HostAction::Assigned { id, result }),
        }
        Ok(())
    }

    pub(super) fn take_peer_list(
        &mut self,
        now: Now,
        group: GroupId,
        roster: &PeerList,
        create: bool,
    ) -> Result<Result<(), AssignRefusal>, StateError> {
        let Some(store) = self.store.clone() else { return Ok(Err(AssignRefusal::FixedGroups)) };
        let assigned = match self.lifecycle.registry.assign(group, roster, create) {
            Ok(assigned) if assigned.changes => assigned,
            unchanged => return Ok(unchanged.map(drop)),
        };
        let running = self.replicas.get(&group).map(|hosted| hosted.stream);
        let held = running.or(self.lifecycle.unstarted.get(&group).copied());
        let removed = held.filter(|_| assigned.removes);
        if let Some(view) = removed {
            self.stop(now, group)?;
            store.remove_view(view);
        }
        let view = if assigned.creates {
            let view = store.new_view().id();
            self.expect_replica(group, view);
            view
        } else {
            held.unwrap_or_default()
        };
        self.lifecycle.store(&store, group, view)?;
        self.lifecycle.due.extend(removed.map(|view| (store.version(), Due::Release(view))));
        Ok(Ok(()))
    }

    /// Starts a group again without its state: see [`Registry::recreate`]. A replica that is about to start stays.
    #[doc(hidden)]
    pub fn recreate(&mut self, now: Now, group: GroupId, version: u64) -> Result<(), StateError> {
        let Some(store) = self.store.clone() else { return Ok(()) };
        if self.lifecycle.unstarted.contains_key(&group)
            || !self.lifecycle.registry.recreate(group, version)
        {
            return Ok(());
        }
        let mut view = store.new_view();
        // Like a forked state, it stands for the first entry.
        view.apply(1, &[]).map_err(StateError::new)?;
        self.replace_replica(now, &store, group, view.id())
    }

    /// Stores the registry's new record of a group, whose state is in `view`. Deletes the replica that the node has held
    /// of that group, if there is one.
    fn replace_replica(
        &mut self,
        now: Now,
        store: &Store,
        group: GroupId,
        view: u64,
    ) -> Result<(), StateError> {
        let running = self.replicas.get(&group).map(|hosted| hosted.stream);
        let replaced = running.or(self.lifecycle.unstarted.get(&group).copied());
        if let Some(old) = replaced {
            self.stop(now, group)?;
            store.remove_view(old);
        }
        self.expect_replica(group, view);
        self.lifecycle.store(store, group, view)?;
        self.lifecycle.due.extend(replaced.map(|old| (store.version(), Due::Release(old))));
        Ok(())
    }

    /// Whether a new replica or peer list waits for the disk.
    #[doc(hidden)]
    #[must_use]
    pub fn is_registry_changing(&self) -> bool {
        !self.lifecycle.due.is_empty()
    }

    /// Notes a replica that starts once its record is durable.
    fn expect_replica(&mut self, group: GroupId, view: u64) {
        let before = self.lifecycle.unstarted.insert(group, view);
        assert!(
            before.is_none() && !self.replicas.contains_key(&group),
            "REGISTRY-1: this node gets a second replica of group {group}"
        );
    }

    /// Drops a replica, and ends its open requests.
    fn stop(&mut self, now: Now, group: GroupId) -> Result<(), StateError> {
        self.lifecycle.unstarted.remove(&group);
        self.lifecycle.favoured.remove(&group);
        let Some(hosted) = self.replicas.get_mut(&group) else { return Ok(()) };
        hosted.replica.halt("it was removed from its group");
        self.collect_from(now, group)?;
        self.actions
            .retain(|it| !matches!(it, HostAction::Halted { group: of, .. } if *of == group));
        if let Some(hosted) = self.replicas.remove(&group) {
            self.streams.remove(&hosted.stream);
            self.sleeping.neighbors = None;
            hosted.queued_at.inspect(|&at| _ = self.timers.remove(&(at, group)));
        }
        self.ready.retain(|&ready| ready != group);
        self.record(group, || full_recording::Event::Removed);
        self.actions.push(HostAction::Changed { group });
        Ok(())
    }

    /// A replica has applied a fork. `leads` says whether it leads the parent.
    pub(super) fn on_fork(&mut self, now: Now, fork: &Fork, leads: bool) -> Result<(), StateError> {
        let Some(store) = &self.store.clone() else { return Ok(()) };
        if !self.lifecycle.registry.fork(&fork.birth) {
            store.remove_view(fork.view);
            return Ok(());
        }
        let group = fork.birth.group;
        self.replace_replica(now, store, group, fork.view)?;
        self.lifecycle.favoured.extend(leads.then_some(group));
        Ok(())
    }

    /// Carries out the changes that are durable by now.
    pub(super) fn carry_out_durable_changes(&mut self, now: Now) -> Result<(), StateError> {
        let Some(store) = self.store.clone() else { return Ok(()) };
        let durable = store.durable_version();
        while let Some((version, due)) = self.lifecycle.due.pop_front_if(|it| it.0 <= durable) {
            match due {
                Due::Answer(id) => self.actions.push(HostAction::Assigned { id, result: Ok(()) }),
                Due::Release(stream) => self.log_space.forget(stream),
                Due::Record(group, view, record)
                    if self.lifecycle.unstarted.get(&group) == Some(&view) =>
                {
                    let Some(open) = &self.lifecycle.open else { continue };
                    let Some(state) = unless_pending(open(group, store.view(view)))? else {
                        self.lifecycle.due.push_front((version, Due::Record(group, view, record)));
                        break;
                    };
                    self.lifecycle.unstarted.remove(&group);
                    self.start_new(now, (group, view), record, state)?;
                }
                Due::Record(group, view, record) => {
                    // The replica may have been removed since.
                    if let Some(hosted) = self.touch(group).filter(|it| it.stream == view) {
                        let (old, new) = (&hosted.record, &record);
                        assert!(
                            old.seat == new.seat && old.roster.version <= new.roster.version,
                            "HOST-3: group {group} goes from {old:?} to {new:?}"
                        );
                        hosted.record = record;
                        self.sleeping.neighbors = None;
                    }
                }
            }
        }
        Ok(())
    }
}
