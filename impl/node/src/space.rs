//! Monitors the free space on this node's disks, and tracks which nodes of the cluster are short of
//! space.
//!
//! A follower must apply whatever its leader commits, so it cannot refuse writes itself. Instead, a
//! node whose disk is full announces that to its peers, and a leader refuses commands that add data
//! unless it has a quorum without the full nodes.

use crate::limits::{FULL_ANNOUNCED_FOR, FULL_INTERVAL, SPACE_INTERVAL, SPACE_SERVICE};
use crate::node::Node;
use crate::system::{Work, blocking};
use bytes::Bytes;
use ringleader_core::quorum::Quorum;
use ringleader_protocols::host::NodeId;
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
    /// The disk's size and free space.
    pub space: DiskSpace,
    /// The free space below which the disk counts as full.
    pub reserve_bytes: u64,
    /// Whether the disk is full. The space that pending flushes and compactions need counts as
    /// used.
    pub is_full: bool,
    /// How many more bytes the disk can take before it is full. This is 0 if and only if the disk
    /// is full.
    pub spare_bytes: u64,
}

/// How short of space a disk is. The discriminants are used on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Room {
    Enough = 0,
    Full = 1,
    /// The disk is full, and half of its reserve has been used as well.
    Exhausted = 2,
}

/// A message of [`SPACE_SERVICE`]. Releases that do not know it ignore it.
pub(crate) enum Notice {
    /// The state of the sender's disk.
    Room(Room),
    /// The sender refuses the given request because the disk of the given node is full. An ordinary
    /// refusal follows this notice.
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

/// A node's announcement that its disk is full.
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

    /// Returns a node among `copies`, the holders of some data, whose lack of space blocks writes
    /// to that data. A disk counts as full if it is at least as short of space as `least`. `copies`
    /// is not called while no disk is full.
    ///
    /// Full disks block nothing while the other reachable copies form a commit quorum, because
    /// writes would also continue if the full nodes were down. The exception is the `own` node,
    /// which must store every write that it accepts, and so blocks writes once half of its reserve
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

/// Measures the disks, and returns the space and the reserve of the one that is closest to its
/// reserve. A disk that cannot be measured is skipped: if it has failed, the next write reports
/// that.
fn measure(volumes: &[(Volume, u64)]) -> Option<(DiskSpace, u64)> {
    let spaces =
        volumes.iter().filter_map(|(volume, reserve)| Some((volume.space().ok()?, *reserve)));
    spaces.min_by_key(|(space, reserve)| i128::from(space.free_bytes) - i128::from(*reserve))
}

impl<S: ReplicatedState + 'static> Node<S> {
    /// Starts monitoring the node's disks, each of which is given with its reserve in bytes. While
    /// any disk has less free space than its reserve, the groups that have no quorum without this
    /// node refuse commands that [add data](ReplicatedState::adds_data). The first measurement is
    /// made immediately.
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

    /// Returns the latest measurement made by [`Node::watch_disks`].
    #[must_use]
    pub fn disk_report(&self) -> Option<DiskReport> {
        self.0.local.space.report.get()
    }

    /// Returns the first of `nodes` whose disk is known to be full, unless the remaining reachable
    /// nodes form a majority. `nodes` is not called while no disk is full.
    pub fn first_full_node<I: IntoIterator<Item = NodeId>>(
        &self,
        nodes: impl FnOnce() -> I,
    ) -> Option<NodeId> {
        self.0.local.space.first(self.id(), Room::Full, nodes, |it| self.is_reachable(it))
    }

    /// Returns whether this node's disk is full, or the disk of any node with which it shares a
    /// group. If so, work that can be postponed should not use any space. The disk of a node that
    /// holds no replica is irrelevant.
    #[must_use]
    pub fn shares_a_full_disk(&self) -> bool {
        let full = self.0.local.space.full.borrow();
        let has_full_voter = |host: &Host<S>| {
            host.groups().any(|group| {
                let voters = host.replica(group).map_or_default(|it| it.group().voters());
                voters
                    .iter()
                    .filter_map(|slot| host.node_of(group, slot))
                    .any(|it| full.contains_key(&it))
            })
        };
        !full.is_empty()
            && (full.contains_key(&self.id()) || self.with_host(has_full_voter) == Some(true))
    }

    /// Acts on a measurement of the free space, and returns the time until the next measurement.
    /// That time shrinks as space runs out.
    fn take_measurement(&self, measured: Option<(DiskSpace, u64)>) -> Duration {
        let Some((space, reserve_bytes)) = measured else { return *SPACE_INTERVAL.end() };
        let (known, stats) = (&self.0.local.space, self.store().map_or_default(Store::stats));
        let was_full = known.report.get().is_some_and(|it| it.is_full);
        let promised = stats.delta_bytes as u64 + stats.level_0_bytes;
        // Require a margin before a full disk counts as having room again, so that the state does
        // not flip with every write.
        let margin = if was_full { reserve_bytes / 32 } else { 0 };
        let needed = reserve_bytes.saturating_add(promised + margin);
        // Count the free space inside the store only while at least half of the reserve is free
        // outside it, because the log cannot use space inside the store.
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
        // This is a lower bound, on the assumption that a disk fills by at most one byte per
        // nanosecond.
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
