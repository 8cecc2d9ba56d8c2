//! The planner's volatile information about nodes: whether they report, which replicas they hold,
//! and an index of the nodes by zone and load.

use super::disks::Room;
use super::state::{GroupRecord, NodeRecord, NodeState};
use super::{Policy, elapsed};
use crate::host::{GroupId, NodeId};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use ringleader_core::ids::{LogIndex, Tick};

/// A node's health, judged by how recently it has reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Health {
    /// The node has reported recently.
    Live,
    /// The node has not reported recently, but its replicas are not being replaced yet.
    #[default]
    Silent,
    /// The node has not reported for a long time, but neither has the rest of its zone, so its
    /// replicas are not being replaced yet.
    ZoneSilent,
    /// The node is considered dead, and its replicas are being replaced.
    Dead,
}

/// A replica that a node has reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Held {
    pub(super) peer_list: u64,
    pub(super) committed_members: Option<LogIndex>,
    pub(super) is_halted: bool,
}

/// The planner's volatile information about one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Watch {
    pub(super) health: Health,
    /// The time of the node's last report, or of the planner's start if there was none.
    pub(super) heard: Tick,
    /// The incarnation and sequence number of that report.
    pub(super) session: Option<(u64, u64)>,
    pub(super) replicas: BTreeMap<GroupId, Held>,
    /// The groups whose peer list includes the node.
    pub(super) groups: BTreeSet<GroupId>,
    /// The number of replicas that the node will hold once the running tasks are done.
    pub(super) planned: u32,
    pub(super) receiving: u32,
    pub(super) sending: u32,
    /// The number of groups that the node will lead once the running transfers are done.
    pub(super) leaders: u32,
    pub(super) weight: u32,
    pub(super) load_percent: u32,
    pub(super) room: Room,
    /// The requests per second of the groups that the node leads.
    pub(super) requests: u64,
    /// The earliest time at which the node may shed another partition because of its load.
    pub(super) sheds_after: Tick,
    /// The earliest time at which rebalancing may move a leader to the node.
    pub(super) leads_after: Tick,
    /// The number of forks and rebalancing transfers that the node's leaders were given since the
    /// last tick.
    pub(super) wakes: u32,
    /// The node's current key in the index of candidates: its zone and its share.
    ranked: Option<(String, u64)>,
}

impl Watch {
    /// `count` relative to the node's weight, for comparisons between nodes.
    pub(super) fn share(&self, count: u32) -> u64 {
        (u64::from(count) << 30).checked_div(u64::from(self.weight)).unwrap_or(u64::MAX)
    }
}

/// What the planner knows about each node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct NodeTable {
    watches: BTreeMap<NodeId, Watch>,
    /// The candidates for new replicas in each zone: the live, active nodes whose disks are not
    /// full. They are sorted by the share that they would have with one more replica.
    pub(super) candidates: BTreeMap<String, BTreeSet<(u64, NodeId)>>,
}

impl NodeTable {
    pub(super) fn get(&self, node: NodeId) -> Option<&Watch> {
        self.watches.get(&node)
    }

    /// Returns a node's entry, creating it if necessary. A new entry counts as last heard from at
    /// `now`.
    pub(super) fn watch(&mut self, node: NodeId, now: Tick) -> &mut Watch {
        self.watches.entry(node).or_insert_with(|| Watch { heard: now, ..Watch::default() })
    }

    pub(super) fn health(&self, node: NodeId) -> Health {
        self.get(node).map_or(Health::Silent, |it| it.health)
    }

    /// Returns whether any node is still too new for rebalancing to move leaders to it.
    pub(super) fn is_warming_up(&self, now: Tick) -> bool {
        self.watches.values().any(|it| now < it.leads_after)
    }

    pub(super) fn held(&self, node: NodeId, group: GroupId) -> Option<&Held> {
        self.get(node)?.replicas.get(&group)
    }

    /// Adds a group's members to the counts of their nodes, or subtracts them if `add` is false.
    pub(super) fn count(&mut self, id: GroupId, group: &GroupRecord, add: bool, now: Tick) {
        let adjust = |count: &mut u32| *count = if add { *count + 1 } else { *count - 1 };
        for member in group.members() {
            let watch = self.watch(member.node, now);
            if add {
                watch.groups.insert(id);
            } else {
                watch.groups.remove(&id);
            }
            if group.staying().any(|it| it == member) {
                adjust(&mut watch.planned);
            }
            if group.joining() == Some(member.slot) && !group.is_log(member) {
                adjust(&mut watch.receiving);
            }
        }
    }

    /// Brings the node's entry in the index of candidates up to date.
    pub(super) fn rank(&mut self, node: &NodeRecord) {
        let Some(watch) = self.watches.get_mut(&node.id) else { return };
        watch.weight = node.info.weight;
        if let Some((zone, share)) = watch.ranked.take() {
            self.candidates.entry(zone).or_default().remove(&(share, node.id));
        }
        if watch.health == Health::Live && node.state == NodeState::Active && !watch.room.is_full()
        {
            let share = watch.share(watch.planned + 1);
            self.candidates.entry(node.info.zone.clone()).or_default().insert((share, node.id));
            watch.ranked = Some((node.info.zone.clone(), share));
        }
    }

    /// Moves each node's last report time forward by `pause`, so that a time in which the planner
    /// itself did not run does not count as silence.
    pub(super) fn discount(&mut self, pause: Tick, now: Tick) {
        for watch in self.watches.values_mut() {
            watch.heard = Tick(watch.heard.0.saturating_add(pause.0)).min(now);
        }
    }

    /// Begins a tick: updates the health of silent nodes, and returns those for which it changed.
    pub(super) fn age(
        &mut self,
        nodes: &BTreeMap<NodeId, NodeRecord>,
        policy: &Policy,
        now: Tick,
    ) -> Vec<NodeId> {
        let outages = self.zone_outages(nodes, policy, now);
        let is_waited_for = |id: &NodeId| self.health(*id) != Health::Dead;
        let displaced: BTreeSet<NodeId> = nodes
            .keys()
            .copied()
            .filter(|it| is_waited_for(it) && self.is_displaced(nodes, *it))
            .collect();
        let mut changed = Vec::new();
        for (id, watch) in &mut self.watches {
            watch.wakes = 0;
            let silence = elapsed(watch.heard, now);
            let in_outage = nodes.get(id).is_some_and(|it| outages.contains(it.info.zone.as_str()));
            let health = match watch.health {
                health if silence < policy.silent_after => health,
                _ if displaced.contains(id) => Health::Dead,
                Health::Dead => Health::Dead,
                Health::Live | Health::Silent | Health::ZoneSilent => {
                    if silence < policy.heal_after {
                        Health::Silent
                    } else if in_outage && silence < policy.heal_zone_after {
                        Health::ZoneSilent
                    } else {
                        Health::Dead
                    }
                }
            };
            if core::mem::replace(&mut watch.health, health) != health {
                changed.push(*id);
            }
        }
        changed
    }

    /// Returns whether a node is silent and a live node has joined at its address. The planner does
    /// not wait for such a node to return, because this is how a machine that has lost its disk
    /// rejoins.
    pub(super) fn is_displaced(&self, nodes: &BTreeMap<NodeId, NodeRecord>, old: NodeId) -> bool {
        let is_taken = |address: &String| {
            let mut later = nodes.range(old.max(NodeId::FIRST_JOINED)..);
            later.any(|(&id, it)| {
                it.info.peer_address == *address && self.health(id) == Health::Live
            })
        };
        let address =
            || nodes.get(&old).map(|it| &it.info.peer_address).filter(|it| !it.is_empty());
        self.health(old) != Health::Live && address().is_some_and(is_taken)
    }

    /// Returns the zones with an outage: no node in the zone reports, and at least two of them are
    /// not dead yet. A single silent node counts as a node failure, even if it is the only node in
    /// its zone.
    fn zone_outages<'a>(
        &self,
        nodes: &'a BTreeMap<NodeId, NodeRecord>,
        policy: &Policy,
        now: Tick,
    ) -> BTreeSet<&'a str> {
        let mut zones: BTreeMap<&str, (u32, u32)> = BTreeMap::new();
        for node in nodes.values().filter(|it| it.state != NodeState::Removed) {
            let Some(watch) = self.get(node.id).filter(|it| it.health != Health::Dead) else {
                continue;
            };
            let (all, silent) = zones.entry(&node.info.zone).or_default();
            *all += 1;
            // Use half the usual timeout, because nodes that fail together have sent their last
            // reports at different times.
            *silent += u32::from(elapsed(watch.heard, now).0 * 2 >= policy.silent_after.0);
        }
        zones.retain(|zone, (all, silent)| !zone.is_empty() && all == silent && *silent > 1);
        zones.into_keys().collect()
    }
}
