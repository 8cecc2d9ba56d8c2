//! Rebuilds the control plane's state after a recovery, so that it matches the groups. The stored
//! state may be older or newer than the groups, or empty. No planner may run during the rebuild.

use super::{Recovery, Survivor, newest_peers};
use crate::control::{
    Counters, Extent, GroupRecord, NodeInfo, NodeRecord, NodeState, Overview, Phase, Record, Shape,
    State, TableRecord, Update, Value,
};
use crate::history::Era;
use crate::host::{GroupId, Member, NodeId, PeerList};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

/// The most records in one update.
const RECORDS_PER_UPDATE: usize = 2048;

/// The maximum number of replicas that a group gets if no survivor knows how many it had.
const PRESUMED_COPIES_MAX: usize = 3;

/// A builder for the control plane's state after a recovery.
#[derive(Debug)]
pub struct Rebuild<'r> {
    recovery: &'r Recovery,
    /// The revision of the stored state.
    stored: u64,
    state: State,
    /// The groups that are kept. All other groups are deleted.
    kept: BTreeMap<GroupId, GroupRecord>,
}

impl<'r> Rebuild<'r> {
    /// Starts from the stored state. `cache` is the newest cached overview of any node, and is
    /// merged in if it is ahead of the stored state.
    #[must_use]
    pub fn new(recovery: &'r Recovery, mut state: State, cache: Overview) -> Self {
        let stored = state.counters.revision;
        if cache.revision > stored {
            state.counters.revision = cache.revision;
            state.nodes.extend(cache.nodes);
            state.groups.extend(cache.groups);
            state.values.extend(cache.values);
        }
        Self { recovery, stored, state, kept: BTreeMap::new() }
    }

    /// Replaces a value.
    pub fn set_value(&mut self, key: &str, bytes: Vec<u8>) {
        self.state.values.insert(key.into(), Value { version: 0, bytes: Some(bytes) });
    }

    /// Enters a table into the catalog.
    pub fn keep_table(&mut self, table: u128, name: String, home: GroupId) {
        self.state.tables.insert(table, TableRecord { name, home });
    }

    /// Notes a node that has existed, so that its id is not given out again.
    pub fn note_node(&mut self, id: NodeId) {
        self.state.counters.next_node = self.state.counters.next_node.max(id.0 + 1);
        if self.recovery.fenced.contains(&id) {
            self.state.nodes.entry(id).or_insert_with(|| NodeRecord::new(id, NodeInfo::new(0, "")));
        }
    }

    /// Notes a group of which a replica exists, so that it is deleted unless it is kept.
    pub fn note_group(&mut self, id: GroupId) {
        self.state.groups.entry(id).or_insert_with(|| GroupRecord::new(PeerList::default(), None));
    }

    /// Records a group as its leader reports it. The group keeps its intended number of replicas,
    /// and is managed by the control plane from now on. Group 0 must be recorded first.
    pub fn keep_group(
        &mut self,
        id: GroupId,
        leader: &Survivor,
        survivors: &[Survivor],
        extent: Option<Extent>,
    ) {
        let mut peers = newest_peers(survivors).unwrap_or(&leader.peers).clone();
        let voters = leader.members.voters;
        if peers.version == 0 {
            let member = |slot| {
                let survivor = survivors.iter().map(|it| it.member).find(|it| it.slot == slot);
                survivor.unwrap_or(Member::new(slot, slot.into(), 0, 0))
            };
            peers = PeerList::new(0, voters.iter().map(member).collect())
                .with_founders(leader.founders);
        }
        let old = self.state.groups.get(&id);
        let former = peers.membership().voters.iter().chain(
            old.into_iter()
                .flat_map(|it| it.retired.iter().chain(it.roster.membership().voters.iter())),
        );
        peers
            .members
            .retain(|it| voters.contains(it.slot) || !self.recovery.fenced.contains(&it.node));
        peers.version = peers.version.max(self.recovery.floor()) + 1;
        let is_log = |it: &&Member| {
            leader.members.log_replicas.contains(it.slot) || it.serial > 0 && it.is_log_replica()
        };
        let record = GroupRecord {
            logs: peers.members.iter().filter(is_log).map(|it| it.slot).collect(),
            retired: former.filter(|&slot| peers.in_slot(slot).is_none()).collect(),
            shape: self.shape(id, leader),
            next_serial: peers.version,
            ..GroupRecord::new(peers, extent)
        };
        self.kept.insert(id, record);
    }

    /// The recorded shape of a group, or else that of group 0, or else its initial one.
    fn shape(&self, id: GroupId, leader: &Survivor) -> Shape {
        let recorded = self.state.groups.get(&id).filter(|it| it.shape.storage > 0);
        recorded
            .or(self.kept.get(&GroupId(0)))
            .map_or_else(|| self.initial_shape(leader), |it| it.shape)
    }

    /// Returns the shape with which a group was founded. A group without a survivor was recreated
    /// with a single replica, so its former size can only be estimated from the number of lost
    /// nodes.
    fn initial_shape(&self, leader: &Survivor) -> Shape {
        let founders = leader.founders;
        if founders.voters.iter().count() == 1 {
            let lost = self.state.nodes.keys().filter(|it| self.recovery.fenced.contains(it));
            return Shape { storage: lost.count().clamp(1, PRESUMED_COPIES_MAX), logs: 0 };
        }
        Shape {
            storage: founders.storage_voters().iter().count(),
            logs: founders.log_replicas.iter().count(),
        }
    }

    /// Returns the updates to commit, in order. They rewrite every record with a revision that is
    /// higher than any revision that a node has cached or uses as a fence.
    #[must_use]
    pub fn finish(self) -> Vec<Update> {
        let Self { recovery, stored, mut state, kept } = self;
        let changed = Era::of(state.counters.revision).next().floor().max(recovery.floor()) + 1;
        for group in state.groups.values_mut() {
            let peers = PeerList::new(recovery.floor() + 1, Vec::new());
            *group = GroupRecord { phase: Phase::Deleted, ..GroupRecord::new(peers, None) };
        }
        state.groups.extend(kept);
        let State { counters, nodes, groups, tables, values } = state;
        let node_ids = nodes.keys().chain(&recovery.fenced).map(|it| it.0 + 1);
        let next_node = node_ids.fold(counters.next_node, u64::max);
        let group_ids = groups.keys().map(|it| it.0 + 1).chain([recovery.group_floor()]);
        let next_group = group_ids.fold(counters.next_group, u64::max);

        let nodes = nodes.into_values().map(|node| {
            let state =
                if recovery.fenced.contains(&node.id) { NodeState::Removed } else { node.state };
            Record::Node(NodeRecord { state, changed, ..node })
        });
        let values = values
            .into_iter()
            .map(|(key, it)| Record::Value(key, Value { version: changed, ..it }));
        let groups = groups
            .into_iter()
            .map(|(id, it)| Record::Group(id, Some(GroupRecord { changed, ..it })));
        let tables = tables.into_iter().map(|(id, it)| Record::Table(id, Some(it)));
        // Write the kinds of records that may come from a cache first. After the first update, the
        // caches count as older than the stored state and would be ignored.
        let records: Vec<_> = nodes.chain(values).chain(groups).chain(tables).collect();
        let update = |(records, revision): (&[Record], u64)| Update {
            expected: if revision == changed { stored } else { revision - 1 },
            records: [&[Record::Counters(Counters { revision, next_node, next_group })], records]
                .concat(),
        };
        records.chunks(RECORDS_PER_UPDATE).zip(changed..).map(update).collect()
    }
}
