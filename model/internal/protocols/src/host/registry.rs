//! The registry of a node: which replicas it holds, and which it has held.
//!
//! The driver stores each change, and acts on a new or changed [`Record`] only once that is durable. It may
//! stop a removed replica at once.
//!
//! Invariants:
//! * `REGISTRY-1` a replica starts at most once: it is never reset, and after its removal a
//!   tombstone keeps it from coming back. A second start would lose its votes.
//! * `REGISTRY-2` a replica starts only in the store that its peer list names. Another store of the
//!   same node has no record of the replica's votes.
//! * `REGISTRY-3` a replica that is created empty is not in its own initial configuration, so it
//!   does not campaign before it has the group's state.
//! * `REGISTRY-4` a message reaches a replica only if the replica's peer list has the peer ids of
//!   both the sender and the receiver. So two holders of a reused slot are never confused.
//! * `REGISTRY-5` a node follows the latest peer list that it has received, also when a group returns to it.
//!
//! Source: the replica tombstones of `CockroachDB` (`docs/RFCS/20150729_replica_tombstone.md`).

use super::peer_list::{GroupId, InitialConfig, Member, NodeId, PeerId, PeerList};
use crate::history::Era;
use alloc::collections::BTreeMap;
use core::fmt;
use ringleader_core::group::{Config, Durable, Membership, SnapshotMark};
use ringleader_core::ids::{LogEnd, LogIndex, ReplicaId, Term};
use ringleader_core::quorum::ReplicaSet;

/// How a replica was created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Origin {
    /// The replica belongs to a home group, and is described by the node's configuration.
    Configured,
    /// The replica got its state from its parent's replica on this node. The value is its initial
    /// configuration.
    Forked(Membership),
    /// The replica was created without any state. The value is its initial configuration, which
    /// does not include the replica itself.
    Empty(Membership),
}

/// A replica of this node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Record {
    /// The replica's peer id, its address within its group.
    pub seat: PeerId,
    /// How the replica was created.
    pub origin: Origin,
    /// The latest peer list that the replica has received.
    pub roster: PeerList,
}

/// What a replica does with a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Admission {
    /// Whether the message is passed to Raft.
    pub delivers: bool,
    /// Whether the receiver answers with its own peer list, because the two versions differ. A node
    /// that receives an older peer list answers with its newer one.
    pub sends_roster: bool,
}

impl Record {
    /// Decides what to do with a message from peer id `from` on `node` to peer id `to`. `version`
    /// is the version of the sender's peer list.
    #[must_use]
    pub fn admit(&self, node: NodeId, from: PeerId, to: PeerId, version: u64) -> Admission {
        let holder = self.roster.in_slot(from.slot);
        let is_listed = holder.is_some_and(|it| it.node == node && it.serial == from.serial);
        let is_for_us = to == self.seat;
        Admission { delivers: is_listed && is_for_us, sends_roster: version != self.roster.version }
    }

    /// Builds the replica's Raft configuration, based on `home`, the configuration of the node's
    /// home groups.
    #[must_use]
    pub fn config(&self, home: &Config) -> Config {
        let id = self.seat.slot;
        match self.origin {
            Origin::Configured => Config { id, ..home.clone() },
            Origin::Forked(first) | Origin::Empty(first) => {
                let logs = first.log_replicas;
                let log_replicas = if id >= Member::FIRST_LOG_SLOT { logs.with(id) } else { logs };
                Config { id, voters: first.voters, log_replicas, ..home.clone() }
            }
        }
    }

    /// Returns the replica's log for its first start. A forked replica's log begins after entry 1,
    /// as if it had installed a snapshot. Otherwise an empty member would catch up by replaying the
    /// log, and would lack the state inherited from the parent.
    #[must_use]
    pub fn first_log<C: Clone>(&self) -> Durable<C> {
        let mut durable = Durable::default();
        if let Origin::Forked(members) = self.origin {
            let end = LogEnd { term: Term(1), index: LogIndex(1) };
            durable.term = end.term;
            durable.log.install(SnapshotMark { end, members_index: LogIndex::ZERO, members });
        }
        durable
    }
}

/// A node's registry entry for one group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Registered {
    /// The node holds a replica of the group.
    Replica(Record),
    /// The node used to hold the replica with this serial number.
    Tombstone(u64),
}

impl Registered {
    const fn serial(&self) -> u64 {
        match self {
            Self::Replica(record) => record.seat.serial,
            Self::Tombstone(serial) => *serial,
        }
    }
}

/// The effect of a peer list on a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Assigned {
    /// Whether the replica that the node held is removed, together with its data.
    pub removes: bool,
    /// Whether a new, empty replica is created.
    pub creates: bool,
    /// Whether the group's entry in the registry has changed.
    pub changes: bool,
}

/// The reason why a node refuses to accept a peer list or to create a replica. The registry is left
/// unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum AssignRefusal {
    /// See [`PeerList::is_well_formed`].
    Malformed,
    /// The peer list does not name this node.
    NotListed,
    /// The peer list names another store of this node.
    OtherStore,
    /// This node has held that replica, or holds a later one.
    Superseded,
    /// The new replica would be a member of its own initial configuration, or would have no initial
    /// configuration.
    NoInitialConfiguration,
    /// This node has a fixed set of groups.
    FixedGroups,
}

impl fmt::Display for AssignRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Malformed => "the peer list has no version, or lists a slot or a node twice",
            Self::NotListed => "the peer list does not name this node",
            Self::OtherStore => "the peer list names a store that this node no longer has",
            Self::Superseded => "this node has held that replica already, or holds a later one",
            Self::NoInitialConfiguration => {
                "the peer list lacks the founders or other members, or reuses a founder's slot"
            }
            Self::FixedGroups => "this node has a fixed set of groups",
        })
    }
}

impl core::error::Error for AssignRefusal {}

/// The replicas and tombstones of one node. See the module's documentation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Registry {
    node: NodeId,
    store: u64,
    groups: BTreeMap<GroupId, Registered>,
}

impl Registry {
    /// Builds the registry from the stored entries. A configured node also gets a replica of each
    /// of the first `home_groups` groups that has no stored entry.
    #[must_use]
    pub fn recover(
        node: NodeId,
        store: u64,
        home_groups: u32,
        stored: impl IntoIterator<Item = (GroupId, Registered)>,
    ) -> Self {
        let mut groups: BTreeMap<_, _> = stored.into_iter().collect();
        if let Some(slot) = node.configured() {
            let (peer_id, origin) = (PeerId::new(slot, 0), Origin::Configured);
            for group in (0..u64::from(home_groups)).map(GroupId) {
                let record = Record { seat: peer_id, origin, roster: PeerList::default() };
                groups.entry(group).or_insert(Registered::Replica(record));
            }
        }
        Self { node, store, groups }
    }

    /// The entry of a group.
    #[must_use]
    pub fn entry(&self, group: GroupId) -> Option<&Registered> {
        self.groups.get(&group)
    }

    /// This node's replica of a group.
    #[must_use]
    pub fn record(&self, group: GroupId) -> Option<&Record> {
        match self.groups.get(&group)? {
            Registered::Replica(record) => Some(record),
            Registered::Tombstone(_) => None,
        }
    }

    /// All replicas of this node.
    pub fn records(&self) -> impl Iterator<Item = (GroupId, &Record)> {
        self.groups.keys().filter_map(|&group| Some((group, self.record(group)?)))
    }

    /// Registers the child of a fork that a replica on this node has applied. Returns whether the
    /// child starts here with the state that the fork gave it. If not, the driver deletes that
    /// state.
    ///
    /// A node that has held the group before does not start the child, unless a recovery has given the new replica a
    /// serial number of a later [`Era`]. That replica replaces the earlier one, which the driver then deletes.
    pub fn fork(&mut self, initial_config: &InitialConfig) -> bool {
        let Ok(member) = self.own_member(&initial_config.roster) else { return false };
        let is_superseded = |held: &Registered| Era::of(member.serial) <= Era::of(held.serial());
        if self.groups.get(&initial_config.group).is_some_and(is_superseded)
            || member.is_log_replica()
        {
            return false;
        }
        let origin = Origin::Forked(initial_config.roster.membership());
        let record =
            Record { seat: member.peer_id(), origin, roster: initial_config.roster.clone() };
        self.set(initial_config.group, Registered::Replica(record));
        true
    }

    /// Recreates a group whose state is lost, with this node as its only member. The new replica
    /// replaces any existing one, and uses `version` as both its peer list version and its serial
    /// number. Returns false if this was already done.
    pub fn recreate(&mut self, group: GroupId, version: u64) -> bool {
        if self.groups.get(&group).is_some_and(|it| it.serial() >= version) {
            return false;
        }
        let member = Member::new(ReplicaId(0), self.node, self.store, version);
        let mut peer_list = PeerList::new(version, [member].into());
        if group.is_home() {
            peer_list.founders = peer_list.membership();
        }
        let origin = Origin::Forked(peer_list.membership());
        self.set(
            group,
            Registered::Replica(Record { seat: member.peer_id(), origin, roster: peer_list }),
        );
        true
    }

    /// Applies a peer list from the control plane or from a peer. If `create` is set and the node
    /// lacks the replica that the list names, creates that replica empty. Only the control plane
    /// sets `create`. Repeating a call changes nothing.
    ///
    /// # Errors
    /// If the peer list is malformed, or the replica must not be created.
    pub fn assign(
        &mut self,
        group: GroupId,
        peer_list: &PeerList,
        create: bool,
    ) -> Result<Assigned, AssignRefusal> {
        if !peer_list.is_well_formed() {
            return Err(AssignRefusal::Malformed);
        }
        let listed = peer_list.on_node(self.node).map(Member::peer_id);
        let held = self.record(group);
        let is_held = held.is_some_and(|record| Some(record.seat) == listed);
        let is_newer = held.is_some_and(|record| record.roster.version < peer_list.version);
        let entry = match held {
            _ if create && !is_held => Registered::Replica(self.empty_replica(group, peer_list)?),
            Some(record) if is_newer && is_held => {
                Registered::Replica(Record { roster: peer_list.clone(), ..record.clone() })
            }
            Some(record) if is_newer => Registered::Tombstone(record.seat.serial),
            Some(_) | None => return Ok(Assigned::default()),
        };
        let removes = held.is_some() && !is_held;
        self.set(group, entry);
        Ok(Assigned { removes, creates: create && !is_held, changes: true })
    }

    /// Stores a group's entry and asserts the invariants. Every change to the registry goes through
    /// this function.
    fn set(&mut self, group: GroupId, entry: Registered) {
        let last_serial = self.groups.get(&group).map(Registered::serial);
        match (self.record(group), &entry) {
            (Some(old), Registered::Replica(new)) if old.seat == new.seat => {
                debug_assert_eq!(
                    old.origin, new.origin,
                    "REGISTRY-1: a replica of {group} is reset"
                );
                debug_assert!(
                    old.roster.version < new.roster.version,
                    "an old peer list of {group}"
                );
            }
            (_, Registered::Replica(new)) => {
                debug_assert!(
                    last_serial < Some(new.seat.serial),
                    "REGISTRY-1: {new:?} starts again"
                );
                debug_assert!(
                    new.roster.on_node(self.node).is_some_and(|it| it.store == self.store),
                    "REGISTRY-2: {new:?} belongs in another store"
                );
                debug_assert!(
                    !matches!(new.origin, Origin::Empty(first) if first.voters.contains(new.seat.slot)),
                    "REGISTRY-3: {new:?} may campaign without a state"
                );
            }
            (_, Registered::Tombstone(serial)) => {
                debug_assert_eq!(
                    last_serial,
                    Some(*serial),
                    "REGISTRY-1: a wrong tombstone in {group}"
                );
            }
        }
        self.groups.insert(group, entry);
    }

    /// The member that the peer list places in this node's store (`REGISTRY-2`).
    fn own_member(&self, peer_list: &PeerList) -> Result<Member, AssignRefusal> {
        let member = peer_list.on_node(self.node).ok_or(AssignRefusal::NotListed)?;
        if member.store == self.store { Ok(member) } else { Err(AssignRefusal::OtherStore) }
    }

    fn empty_replica(&self, group: GroupId, peer_list: &PeerList) -> Result<Record, AssignRefusal> {
        let member = self.own_member(peer_list)?;
        let last_serial = self.groups.get(&group).map(Registered::serial);
        if last_serial.is_some_and(|last| member.serial <= last) {
            return Err(AssignRefusal::Superseded);
        }
        let others = peer_list.membership().voters.without(member.slot);
        let first = if group.is_home() {
            peer_list.founders
        } else {
            Membership { voters: others, log_replicas: ReplicaSet::default() }
        };
        if first.voters.size() == 0 || first.voters.contains(member.slot) {
            return Err(AssignRefusal::NoInitialConfiguration);
        }
        Ok(Record {
            seat: member.peer_id(),
            origin: Origin::Empty(first),
            roster: peer_list.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    const GROUP: GroupId = GroupId::FIRST_PARTITION;
    const STORE: u64 = 7;

    fn member(slot: u8, node: u64, serial: u64) -> Member {
        Member::new(ReplicaId(slot), NodeId(node), STORE, serial)
    }

    fn registry() -> Registry {
        Registry::recover(NodeId(1), STORE, 1, [])
    }

    fn initial_config() -> InitialConfig {
        let peer_list = PeerList::new(1, vec![member(0, 0, 1), member(1, 1, 2)]);
        InitialConfig::new(GROUP, peer_list, Membership::default())
    }

    #[test]
    fn a_replica_starts_once() {
        let mut node = registry();
        assert!(node.fork(&initial_config()) && !node.fork(&initial_config()));
        assert_eq!(node.assign(GROUP, &initial_config().roster, true), Ok(Assigned::default()));
        let without = PeerList::new(2, vec![member(0, 0, 1)]);
        assert!(node.assign(GROUP, &without, false).unwrap().removes);
        assert!(!node.fork(&initial_config()));
        assert_eq!(
            node.assign(GROUP, &initial_config().roster, true),
            Err(AssignRefusal::Superseded)
        );
        let again = PeerList::new(3, vec![member(0, 0, 1), member(2, 1, 3)]);
        assert!(!node.assign(GROUP, &again, false).unwrap().changes, "a peer creates nothing");
        assert!(node.assign(GROUP, &again, true).unwrap().creates);
        assert!(!node.assign(GROUP, &without, false).unwrap().changes, "an old roster is ignored");
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic = "REGISTRY-1"]
    fn a_second_start_fails_an_assertion() {
        let mut node = registry();
        node.fork(&initial_config());
        let replica = node.entry(GROUP).unwrap().clone();
        node.set(GROUP, Registered::Tombstone(replica.serial()));
        node.set(GROUP, replica);
    }

    #[test]
    fn another_store_starts_nothing() {
        let mut wiped = Registry::recover(NodeId(1), STORE + 1, 1, []);
        assert!(!wiped.fork(&initial_config()));
        assert_eq!(
            wiped.assign(GROUP, &initial_config().roster, true),
            Err(AssignRefusal::OtherStore)
        );
    }

    #[test]
    fn an_empty_replica_of_a_home_group_needs_the_founders() {
        let (mut node, home) = (registry(), GroupId(0));
        let peer_list = PeerList::new(1, vec![member(0, 0, 0), member(5, 1, 1)]);
        assert_eq!(node.assign(home, &peer_list, true), Err(AssignRefusal::NoInitialConfiguration));
        let founders = Membership { voters: ReplicaSet::first(1), ..Membership::default() };
        let assigned = node.assign(home, &peer_list.with_founders(founders), true).unwrap();
        assert!(assigned.removes && assigned.creates);
        assert_eq!(node.record(home).unwrap().origin, Origin::Empty(founders));
    }

    #[test]
    fn only_the_listed_holder_of_a_slot_is_heard() {
        let mut node = registry();
        node.fork(&initial_config());
        let record = node.record(GROUP).unwrap();
        let admit = |from: Member, to: Member, version| {
            let admission = record.admit(from.node, from.peer_id(), to.peer_id(), version);
            (admission.delivers, admission.sends_roster)
        };
        assert_eq!(admit(member(0, 0, 1), member(1, 1, 2), 1), (true, false));
        assert_eq!(admit(member(0, 0, 9), member(1, 1, 2), 5), (false, true));
        assert_eq!(admit(member(0, 3, 1), member(1, 1, 2), 1), (false, false));
        assert_eq!(admit(member(0, 0, 1), member(1, 1, 9), 1), (false, false));
    }
}
