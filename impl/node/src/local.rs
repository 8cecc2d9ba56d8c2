//! This node's host, which the driver shares with the handles and readers on the same thread.
//!
//! The driver never holds a borrow of the host across an await, or while it calls other code. A
//! reader can therefore access a replica directly, without sending a message.

use crate::driver::OpenCommit;
use crate::space::{Room, Space};
use crate::stopwatch::Stopwatch;
use ringleader_core::ids::{LogIndex, ReplicaId};
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_replica::host::Host;
use ringleader_replica::{Replica, ReplicatedState, Status};
use ringleader_wire::Command;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

/// A callback for when a local replica starts, is removed, or changes its role or leader.
pub(crate) type Observer = Rc<dyn Fn(GroupId)>;

/// A check of each request before it reaches a local replica. It gets the group, the sender and
/// whether the request is a write, and returns the request to pass on, or `None` to refuse it.
pub(crate) type Gate = Rc<dyn Fn(GroupId, NodeId, bool, Command) -> Option<Command>>;

/// The host, together with the state and notifications that the driver shares with other tasks.
pub(crate) struct Local<S: ReplicatedState> {
    /// The host. It is `None` on a client, and once the node has stopped.
    host: RefCell<Option<Host<S>>>,
    /// The groups below this one are home groups. A node with fixed states may have any number of them.
    homes_end: GroupId,
    /// For each local replica whose removal a peer has reported, the log index of the configuration
    /// that removed it.
    removed: RefCell<BTreeMap<GroupId, LogIndex>>,
    observers: RefCell<Vec<Observer>>,
    pub(crate) gate: RefCell<Option<Gate>>,
    /// Wakes the driver, because the store may have jobs that the driver has not seen.
    woken: Notify,
    /// Notified whenever a job of the store has completed.
    progress: Notify,
    /// The notification for the end of a driver turn, and a flag that is set while any task waits
    /// for it.
    turn: (Notify, Cell<bool>),
    /// Whether a short request was answered, or a log record written, since the last long read.
    pub(crate) has_short_work: Cell<bool>,
    pub(crate) space: Space,
    pub(crate) open_commit: OpenCommit,
    pub(crate) stopwatch: Rc<Stopwatch>,
    /// The disk and link problems that the driver found at its last tick.
    pub(crate) impairments: RefCell<crate::Impairments>,
}

/// Provides the status of local replicas to a [`crate::Handle`], which is not generic over their
/// state's type.
pub(crate) trait Statuses {
    /// Returns the slot and the status of the local replica of a group.
    fn status(&self, group: GroupId) -> Option<(ReplicaId, Status)>;
}

impl<S: ReplicatedState> Statuses for Local<S> {
    fn status(&self, group: GroupId) -> Option<(ReplicaId, Status)> {
        self.with_replica(group, |replica| (replica.group().id(), replica.status()))
    }
}

impl<S: ReplicatedState> Local<S> {
    pub(crate) fn new(host: Option<Host<S>>, home_groups: u32) -> Self {
        let homes_end = GroupId(home_groups.into()).max(GroupId::CONTROL);
        let (removed, observers, woken, progress, space) = Default::default();
        Self {
            host: RefCell::new(host),
            homes_end,
            removed,
            observers,
            gate: RefCell::default(),
            woken,
            progress,
            turn: Default::default(),
            has_short_work: Cell::default(),
            space,
            open_commit: OpenCommit::default(),
            stopwatch: Rc::default(),
            impairments: RefCell::default(),
        }
    }

    pub(crate) fn with_host<T>(&self, look: impl FnOnce(&Host<S>) -> T) -> Option<T> {
        self.host.borrow().as_ref().map(look)
    }

    pub(crate) fn change_host<T>(&self, change: impl FnOnce(&mut Host<S>) -> T) -> Option<T> {
        self.host.borrow_mut().as_mut().map(change)
    }

    pub(crate) fn with_replica<T>(
        &self,
        group: GroupId,
        look: impl FnOnce(&Replica<S>) -> T,
    ) -> Option<T> {
        self.with_host(|host| host.replica(group).map(look))?
    }

    /// Returns whether the local replica is a member of its group, as far as this node knows.
    pub(crate) fn is_member(&self, group: GroupId, replica: &Replica<S>) -> bool {
        let raft = replica.group();
        let is_superseded = |&index: &LogIndex| raft.members_index() < index;
        raft.voters().contains(raft.id())
            && !self.removed.borrow().get(&group).is_some_and(is_superseded)
    }

    /// Returns the state of a replica if it may answer eventual reads. A replica that is not a
    /// member may not, because it is either new and still empty, or was removed and will never
    /// catch up.
    pub(crate) fn readable_eventually<'r>(
        &self,
        group: GroupId,
        replica: &'r Replica<S>,
    ) -> Option<&'r S> {
        replica.readable_eventually().filter(|_| self.is_member(group, replica))
    }

    /// Returns a member whose full disk prevents this write, if there is one. The check applies
    /// only if the local replica leads the group and the command adds data.
    pub(crate) fn lacks_room(
        &self,
        own: NodeId,
        group: GroupId,
        command: &Command,
        is_reachable: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let members = || {
            let of_host = |host: &Host<S>| {
                let raft = host.replica(group)?.group();
                let slots = raft.voters().iter().filter(|_| raft.is_leader());
                Some(slots.filter_map(|slot| host.node_of(group, slot)).collect::<Vec<_>>())
            };
            self.with_host(of_host).flatten().unwrap_or_default()
        };
        let full = self
            .space
            .first(own, Room::Full, members, &is_reachable)
            .filter(|_| S::adds_data(command))?;
        if S::may_use_reserve(command) {
            self.space.first(own, Room::Exhausted, members, is_reachable)
        } else {
            Some(full)
        }
    }

    /// Records a peer's report that the configuration at `index` excludes the local replica. Clears
    /// the record if `index` is `None` or the replica no longer exists.
    pub(crate) fn set_removed(&self, group: GroupId, index: Option<LogIndex>) {
        let mut removed = self.removed.borrow_mut();
        let known = removed.get(&group).copied().unwrap_or_default();
        match index.filter(|_| self.with_replica(group, |_| ()).is_some()) {
            Some(index) => removed.insert(group, index.max(known)),
            None => removed.remove(&group),
        };
    }

    pub(crate) fn is_home(&self, group: GroupId) -> bool {
        group < self.homes_end
    }

    /// Drops the host with its states. Also drops the observers and the gate, because they may hold
    /// references to the node.
    pub(crate) fn close(&self) {
        drop(self.host.take());
        drop((self.observers.take(), self.gate.take()));
    }

    /// Passes a request through the gate, if there is one.
    pub(crate) fn pass(
        &self,
        group: GroupId,
        from: NodeId,
        is_write: bool,
        request: Command,
    ) -> Option<Command> {
        match &*self.gate.borrow() {
            Some(gate) => gate(group, from, is_write, request),
            None => Some(request),
        }
    }

    pub(crate) fn observe(&self, observer: Observer) {
        self.observers.borrow_mut().push(observer);
    }

    pub(crate) fn report_change(&self, group: GroupId) {
        let observers = self.observers.borrow().clone();
        for observer in observers {
            observer(group);
        }
    }

    pub(crate) fn wake_driver(&self) {
        self.woken.notify_one();
    }

    pub(crate) fn woken(&self) -> Notified<'_> {
        self.woken.notified()
    }

    /// Wakes the driver, and waits until the next job of the store has completed.
    pub(crate) fn store_progress(&self) -> Notified<'_> {
        self.wake_driver();
        self.progress.notified()
    }

    /// Waits until the driver has ended its next turn, in which it may have applied entries.
    pub(crate) fn next_turn(&self) -> Notified<'_> {
        self.turn.1.set(true);
        self.turn.0.notified()
    }

    pub(crate) fn end_turn(&self) {
        if self.turn.1.take() {
            self.turn.0.notify_waiters();
        }
    }

    pub(crate) fn report_progress(&self) {
        self.progress.notify_waiters();
    }
}
