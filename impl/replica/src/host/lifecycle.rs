//! Creates, forks and removes replicas, and changes their peer lists, as the core's [`Registry`] decides.
//!
//! Each decision is written to the store immediately, so that it is part of the same flush as the
//! data that it concerns. The decision takes effect when that flush is durable. A replica therefore
//! never votes before its state and its registry record are on disk.
//!
//! | key of the record | value |
//! |---|---|
//! | `g`, group id (8 bytes, big-endian) | the id of the replica's view, and its [`Registered`] entry |

use super::action::HostAction;
use super::start::Opener;
use super::{Host, Now};
use crate::limits::FIRST_CAMPAIGNS_MAX;
use crate::state::{Fork, ReplicatedState, StateError, unless_pending};
use ringleader_core::ids::RequestId;
use ringleader_protocols::host::{AssignRefusal, GroupId, NodeId, PeerList, Registered, Registry};
use ringleader_storage::engine::Engine as _;
use ringleader_storage::store::Store;
use ringleader_wire::{codec, full_recording};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

const PREFIX: u8 = b'g';
/// The size limit of an encoded registry record. It suffices because a peer list has at most 64
/// members.
const RECORD_LENGTH_MAX: usize = 1 << 16;

/// A step that is deferred until some version of the store is durable.
#[derive(Debug)]
enum Due {
    /// Start the replica with this view, or update its peer list if it is already running.
    Record(GroupId, u64, ringleader_protocols::host::Record),
    /// Allow the records of a removed replica's stream to be trimmed.
    Release(u64),
    Answer(RequestId),
}

pub(super) struct Lifecycle<S> {
    /// The registry, including the changes that are not durable yet.
    pub(super) registry: Registry,
    open: Option<Opener<S>>,
    /// The views of the replicas that have not started yet.
    unstarted: BTreeMap<GroupId, u64>,
    /// The unstarted replicas that were forked from a group that this node led. They campaign
    /// early.
    favoured: BTreeSet<GroupId>,
    /// The deferred steps, each with the store version that it waits for, oldest first.
    due: VecDeque<(u64, Due)>,
}

impl<S> Lifecycle<S> {
    pub(super) fn new(registry: Registry, open: Option<Opener<S>>) -> Self {
        let (unstarted, favoured, due) = Default::default();
        Self { registry, open, unstarted, favoured, due }
    }

    /// Returns how many times a replica that starts now may campaign without waiting for a timeout.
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

/// Writes a tombstone for a home group, so that a configured node with a new store does not start
/// its initial replica of that group (`REGISTRY-1`).
///
/// # Errors
/// When the tombstone cannot be encoded.
pub fn give_up_configured(store: &Store, home: GroupId) -> Result<(), StateError> {
    write_entry(store, home, home.0, &Registered::Tombstone(0))
}

/// Loads the registry from the store, and returns it with the view id of each replica.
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
    /// Gives this node a group's peer list. If `create` is set and the list includes a replica on
    /// this node that does not exist yet, the node creates it empty. An existing replica is removed
    /// if a newer peer list does not include it. The outcome arrives as a [`HostAction::Assigned`].
    ///
    /// # Errors
    /// When the store has failed.
    pub fn assign(
        &mut self,
        now: Now,
        id: RequestId,
        group: GroupId,
        peer_list: PeerList,
        create: bool,
    ) -> Result<(), StateError> {
        let result = self.take_peer_list(now, group, &{ peer_list }, create)?;
        // Reply only once all pending changes are durable. Even if this call changed nothing, an
        // earlier call may have made the same change.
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
        peer_list: &PeerList,
        create: bool,
    ) -> Result<Result<(), AssignRefusal>, StateError> {
        let Some(store) = self.store.clone() else { return Ok(Err(AssignRefusal::FixedGroups)) };
        let assigned = match self.lifecycle.registry.assign(group, peer_list, create) {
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

    /// Restarts a group with an empty state. See [`Registry::recreate`]. Does nothing if a replica
    /// of the group is already about to start.
    ///
    /// # Errors
    /// When the store or the state machine's storage fails.
    pub fn recreate(&mut self, now: Now, group: GroupId, version: u64) -> Result<(), StateError> {
        let Some(store) = self.store.clone() else { return Ok(()) };
        if self.lifecycle.unstarted.contains_key(&group)
            || !self.lifecycle.registry.recreate(group, version)
        {
            return Ok(());
        }
        let mut view = store.new_view();
        // Mark entry 1 as applied, as in a forked state.
        view.apply(1, &[]).map_err(StateError::new)?;
        self.replace_replica(now, &store, group, view.id())
    }

    /// Stores the registry's new record for a group whose state is in `view`. Deletes the node's
    /// previous replica of that group, if there is one.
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

    /// Returns whether a new replica or peer list is waiting to become durable.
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

    /// Creates the replica of a new group, whose first state is in the fork's view. The replica
    /// campaigns early if `leads` is set. The view is dropped if this node has held the group.
    ///
    /// # Errors
    /// When the store has failed.
    pub fn on_fork(&mut self, now: Now, fork: &Fork, leads: bool) -> Result<(), StateError> {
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

    /// Carries out the deferred steps whose store version has become durable.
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
