//! Watches the free space of the node's disks, and knows which nodes of the cluster are short of it.
//!
//! A follower has to apply whatever its leader commits. So a node whose disk is full announces that to its
//! peers, and a leader refuses the commands that add data unless it has a quorum without the full disks.

use crate::limits::{FULL_ANNOUNCED_FOR, FULL_INTERVAL, SPACE_INTERVAL, SPACE_SERVICE};
use crate::node::Node;
use crate::system::{Work, blocking};
use bytes::Bytes;
use ringleader_core::host::NodeId;
use ringleader_core::quorum::Quorum;
use ringleader_replica::ReplicatedState;
use ringleader_replica::host::Host;
use ringleader_storage::disk::{DiskSpace, Volume};
use ringleader_storage::store::Store;
use ringleader_wire::frame::Incarnation;
use ringleader_wire::peer::Ticket;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep};

/// The space of the disk that is closest to its reserve.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct DiskReport {
    /// Its size and its free space.
    pub space: DiskSpace,
    /// The free space below which it counts as full.
    pub reserve_bytes: u64,
    /// Whether it is full. The room that pending flushes and compactions need counts as taken.
    pub is_full: bool,
    /// How much it can take before it is full. That is 0 exactly if it is full.
    pub spare_bytes: u64,
}

/// How short of space a disk is. The numbers are the wire form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Room {
    Enough = 0,
    Full = 1,
    /// Half of the reserve is used too.
    Exhausted = 2,
}

/// A message of [`SPACE_SERVICE`]. Releases that do not know it ignore it.
pub(crate) enum Notice {
    /// The state of the sender's disk.
    Room(Room),
    /// The sender refuses this request because the disk of that node is full. A plain refusal follows.
    Refused(Ticket, NodeId),
}

impl Notice {
    pub(crate) fn encode(&self) -> Bytes {
        match self {
            Self::Room(room) => vec![*room as u8].into(),
            Self::Refused(request_id, node) => {
                [request_id.incarnation.0, request_id.number, node.0]
                    .map(u64::to_be_bytes)
                    .concat()
                    .into()
            }
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes.as_chunks() {
            ([], [0]) => Some(Self::Room(Room::Enough)),
            ([], [1]) => Some(Self::Room(Room::Full)),
            ([], [_]) => Some(Self::Room(Room::Exhausted)),
            (&[incarnation, number, node], []) => {
                let [incarnation, number, node] =
                    [incarnation, number, node].map(u64::from_be_bytes);
                Some(Self::Refused(Ticket::new(Incarnation(incarnation), number), NodeId(node)))
            }
            _ => None,
        }
    }
}

/// The last measurement, and the nodes whose disks are full.
#[derive(Debug, Default)]
pub(crate) struct Space {
    report: Cell<Option<DiskReport>>,
    full: RefCell<BTreeMap<NodeId, FullDisk>>,
    /// Notified at each measurement that finds this node's disk full.
    pub(crate) found_full: Rc<Notify>,
}

/// What a node has announced.
#[derive(Clone, Copy, Debug)]
struct FullDisk {
    room: Room,
    expires: Instant,
}

impl Space {
    pub(crate) fn set(&self, node: NodeId, room: Room) {
        let (mut full, now) = (self.full.borrow_mut(), Instant::now());
        full.retain(|_, it| it.expires > now);
        if room == Room::Enough {
            full.remove(&node);
        } else {
            full.insert(node, FullDisk { room, expires: now + FULL_ANNOUNCED_FOR });
        }
    }

    /// One of the copies of some data whose disk stops writes, by being at least so short of space. The copies are not looked
    /// at while no disk is full.
    ///
    /// Full disks stop nothing while the other copies that can be reached are a commit quorum, because the data would do without
    /// those nodes if they were down. But the `own` node must store each write that it takes, so it stops once half of its reserve
    /// is used.
    pub(crate) fn first<I: IntoIterator<Item = NodeId>>(
        &self,
        own: NodeId,
        least: Room,
        copies: impl FnOnce() -> I,
        is_reachable: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let full = self.full.borrow();
        if full.is_empty() {
            return None;
        }
        let copies: Vec<_> = copies().into_iter().collect();
        let room_of = |node: NodeId| full.get(&node).map_or(Room::Enough, |it| it.room);
        if copies.contains(&own) && room_of(own) == Room::Exhausted {
            return Some(own);
        }
        let working = copies
            .iter()
            .filter(|&&it| room_of(it) < least && (it == own || is_reachable(it)))
            .count();
        let can_spare = Quorum::Commit.is_met_by_count(working, copies.len());
        copies.into_iter().find(|&it| !can_spare && room_of(it) >= least)
    }
}

/// Skips a disk that cannot be measured. If it has failed, the next write says so.
fn measure(volumes: &[(Volume, u64)]) -> Option<(DiskSpace, u64)> {
    let spaces =
        volumes.iter().filter_map(|(volume, reserve)| Some((volume.space().ok()?, *reserve)));
    spaces.min_by_key(|(space, reserve)| i128::from(space.free_bytes) - i128::from(*reserve))
}

impl<S: ReplicatedState + 'static> Node<S> {
    /// Watches the node's disks, each with its reserve in bytes. While one has less free space than that,
    /// the groups that have no quorum without this node refuse the commands that
    /// [add data](ReplicatedState::adds_data). The first measurement is made at once.
    pub fn watch_disks(&self, volumes: Vec<(Volume, u64)>) {
        let mut pause = self.take_measurement(measure(&volumes));
        let node = self.clone();
        spawn_local(async move {
            while !node.0.inputs.is_closed() {
                sleep(pause).await;
                let volumes = volumes.clone();
                let measured = blocking(Work::Compute, move || measure(&volumes)).await;
                pause = node.take_measurement(measured);
            }
        });
    }

    /// What [`Node::watch_disks`] has measured last.
    #[must_use]
    pub fn disk_report(&self) -> Option<DiskReport> {
        self.0.local.space.report.get()
    }

    /// The first of some nodes whose disk is known to be full, unless the others are a majority that can be reached. `nodes`
    /// is not called while no disk is full.
    pub fn first_full_node<I: IntoIterator<Item = NodeId>>(
        &self,
        nodes: impl FnOnce() -> I,
    ) -> Option<NodeId> {
        self.0.local.space.first(self.id(), Room::Full, nodes, |it| self.is_reachable(it))
    }

    /// Whether the disk of this node is full, or that of a node with which it shares a group. Work that can wait should then
    /// take no space. The disk of a node that holds nothing does not matter.
    #[doc(hidden)]
    #[must_use]
    pub fn shares_a_full_disk(&self) -> bool {
        let full = self.0.local.space.full.borrow();
        let has_full_voter = |host: &Host<S>| {
            host.groups().any(|group| {
                let voters = host.replica(group).map(|it| it.group().voters()).unwrap_or_default();
                voters
                    .iter()
                    .filter_map(|slot| host.node_of(group, slot))
                    .any(|it| full.contains_key(&it))
            })
        };
        !full.is_empty()
            && (full.contains_key(&self.id()) || self.with_host(has_full_voter) == Some(true))
    }

    /// Returns the time until the next one, which is shorter the less space is left.
    fn take_measurement(&self, measured: Option<(DiskSpace, u64)>) -> Duration {
        let Some((space, reserve_bytes)) = measured else { return *SPACE_INTERVAL.end() };
        let (known, stats) =
            (&self.0.local.space, self.store().map(Store::stats).unwrap_or_default());
        let was_full = known.report.get().is_some_and(|it| it.is_full);
        let promised = stats.delta_bytes as u64 + stats.level_0_bytes;
        // Some more is needed to leave the state, so that it does not change with every write.
        let margin = if was_full { reserve_bytes / 32 } else { 0 };
        let needed = reserve_bytes.saturating_add(promised + margin);
        // The log cannot use what is free inside the store, so half of the reserve must be outside.
        let reusable = if space.free_bytes >= reserve_bytes / 2 { stats.reusable_bytes } else { 0 };
        let usable = space.free_bytes.saturating_add(reusable);
        let is_full = reserve_bytes > 0 && (usable < needed || stats.lacks_room);
        let spare_bytes = if is_full { 0 } else { usable.saturating_sub(needed).max(1) };
        known.report.set(Some(DiskReport { space, reserve_bytes, is_full, spare_bytes }));
        let room = match (is_full, usable < reserve_bytes / 2) {
            (false, _) => Room::Enough,
            (true, false) => Room::Full,
            (true, true) => Room::Exhausted,
        };
        known.set(self.id(), room);
        if let Some(store) = self.store() {
            store.set_short_of_space(self.shares_a_full_disk());
        }
        if is_full || was_full {
            for peer in self.peers() {
                self.send(peer, SPACE_SERVICE, Notice::Room(room).encode());
            }
        }
        let free_bytes = space.free_bytes;
        if is_full && !was_full {
            tracing::warn!(
                free_bytes,
                reserve_bytes,
                pending_bytes = promised,
                "the disk is full: it gets no replica, and groups that need it refuse writes that add data"
            );
        } else if was_full && !is_full {
            tracing::info!(free_bytes, reserve_bytes, "the disk has room again");
        }
        // No disk fills faster than by one byte a nanosecond.
        let until_full = Duration::from_nanos(usable.saturating_sub(needed));
        if is_full {
            known.found_full.notify_one();
            FULL_INTERVAL
        } else {
            until_full.clamp(*SPACE_INTERVAL.start(), *SPACE_INTERVAL.end())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_announced_disk_is_full_before_it_is_exhausted() {
        let (space, node) = (Space::default(), NodeId(2));
        for (room, expected) in [
            (Room::Full, [true, false]),
            (Room::Exhausted, [true, true]),
            (Room::Enough, [false, false]),
        ] {
            let Some(Notice::Room(room)) = Notice::decode(&Notice::Room(room).encode()) else {
                panic!("{room:?} was not decoded");
            };
            space.set(node, room);
            let found = [Room::Full, Room::Exhausted]
                .map(|it| space.first(NodeId(0), it, || [node], |_| true).is_some());
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn full_disks_stop_writes_only_if_the_others_are_no_quorum() {
        let (space, [zero, one, two]) = (Space::default(), [0, 1, 2].map(NodeId));
        let stops =
            |own, down| space.first(own, Room::Full, || [zero, one, two], |it| Some(it) != down);
        space.set(two, Room::Full);
        assert_eq!(
            [stops(zero, None), stops(two, None), stops(zero, Some(one))],
            [None, None, Some(two)]
        );
        space.set(two, Room::Exhausted);
        assert_eq!([stops(zero, None), stops(two, None)], [None, Some(two)]);
        space.set(one, Room::Full);
        assert_eq!(stops(zero, None), Some(one));
    }
}
