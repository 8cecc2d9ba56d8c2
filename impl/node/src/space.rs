//! Watches the free space of the node's disks, and knows which nodes of the cluster are short of it.
//!
//! A follower has to apply whatever its leader commits. So a node whose disk is full announces that to its
//! peers, and every leader of a group with a replica there refuses the commands that add data.

use crate::limits::{FULL_ANNOUNCED_FOR, FULL_INTERVAL, SPACE_INTERVAL, SPACE_SERVICE};
use crate::node::Node;
use bytes::Bytes;
use ringleader_core::host::NodeId;
use ringleader_replica::ReplicatedState;
use ringleader_storage::disk::{DiskSpace, Volume};
use ringleader_storage::store::Store;
use ringleader_wire::frame::Incarnation;
use ringleader_wire::peer::Ticket;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::{spawn_blocking, spawn_local};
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
}

/// A message of [`SPACE_SERVICE`]. Releases that do not know it ignore it.
pub(crate) enum Notice {
    /// Whether the sender's disk is full.
    Full(bool),
    /// The sender refuses this request because the disk of that node is full. A plain refusal follows.
    Refused(Ticket, NodeId),
}

impl Notice {
    pub(crate) fn encode(&self) -> Bytes {
        match self {
            Self::Full(is_full) => vec![u8::from(*is_full)].into(),
            Self::Refused(ticket, node) => {
                [ticket.incarnation.0, ticket.number, node.0].map(u64::to_be_bytes).concat().into()
            }
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes.as_chunks() {
            ([], &[is_full]) => Some(Self::Full(is_full != 0)),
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
    /// Each with the time at which its announcement expires.
    full: RefCell<BTreeMap<NodeId, Instant>>,
}

impl Space {
    pub(crate) fn set_full(&self, node: NodeId, is_full: bool) {
        let (mut full, now) = (self.full.borrow_mut(), Instant::now());
        full.retain(|&other, until| other != node && *until > now);
        if is_full {
            full.insert(node, now + FULL_ANNOUNCED_FOR);
        }
    }

    /// The first of some nodes whose disk is full. They are not looked at while no disk is.
    pub(crate) fn first_full<I: IntoIterator<Item = NodeId>>(
        &self,
        nodes: impl FnOnce() -> I,
    ) -> Option<NodeId> {
        let full = self.full.borrow();
        if full.is_empty() {
            return None;
        }
        nodes().into_iter().find(|node| full.contains_key(node))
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
    /// the groups with a replica on this node refuse the commands that
    /// [add data](ReplicatedState::adds_data). The first measurement is made at once.
    pub fn watch_disks(&self, volumes: Vec<(Volume, u64)>) {
        let mut pause = self.take_measurement(measure(&volumes));
        let node = self.clone();
        spawn_local(async move {
            while !node.0.inputs.is_closed() {
                sleep(pause).await;
                let volumes = volumes.clone();
                let measured = spawn_blocking(move || measure(&volumes)).await;
                pause = node.take_measurement(measured.ok().flatten());
            }
        });
    }

    /// What [`Node::watch_disks`] has measured last.
    #[must_use]
    pub fn disk_report(&self) -> Option<DiskReport> {
        self.0.local.space.report.get()
    }

    /// The first of some nodes whose disk is known to be full. `nodes` is not called while none is.
    pub fn first_full_node<I: IntoIterator<Item = NodeId>>(
        &self,
        nodes: impl FnOnce() -> I,
    ) -> Option<NodeId> {
        self.0.local.space.first_full(nodes)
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
        known.report.set(Some(DiskReport { space, reserve_bytes, is_full }));
        known.set_full(self.id(), is_full);
        if let Some(store) = self.store() {
            store.set_short_of_space(!known.full.borrow().is_empty());
        }
        if is_full || was_full {
            for peer in self.peers() {
                self.send(peer, SPACE_SERVICE, Notice::Full(is_full).encode());
            }
        }
        let free_bytes = space.free_bytes;
        if is_full && !was_full {
            tracing::warn!(
                free_bytes,
                reserve_bytes,
                "the disk is full: writes that add data are refused"
            );
        } else if was_full && !is_full {
            tracing::info!(free_bytes, reserve_bytes, "the disk has room again");
        }
        // No disk fills faster than by one byte a nanosecond.
        let until_full = Duration::from_nanos(usable.saturating_sub(needed));
        if is_full {
            FULL_INTERVAL
        } else {
            until_full.clamp(*SPACE_INTERVAL.start(), *SPACE_INTERVAL.end())
        }
    }
}
