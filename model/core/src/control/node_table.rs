//! What the planner knows about nodes beyond their records: whether they report, which replicas they
//! hold, and an index of them by zone and load.

use super::disks::Room;
use super::state::{GroupRecord, NodeRecord, NodeState};
use super::{Policy, elapsed};
use crate::host::{GroupId, NodeId};
use crate::ids::{LogIndex, Tick};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

/// Whether a node reports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Health {
    /// It has reported recently.
    Live,
    /// It has not, but its replicas are not replaced yet.
    #[default]
    Silent,
    /// It has been silent for long, but so has its whole zone.
    ZoneSilent,
    /// Its replicas are replaced.
    Dead,
}

/// A replica that a node has reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Held {
    pub(super) roster: u64,
    pub(super) committed_members: Option<LogIndex>,
    pub(super) is_halted: bool,
}

/// One node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Watch {
    pub(super) health: Health,
    /// When it last reported, or when the planner started.
    pub(super) heard: Tick,
    /// The incarnation and sequence number of that report.
    pub(super) session: Option<(u64, u64)>,
    pub(super) replicas: BTreeMap<GroupId, Held>,
    /// The groups whose peer list names it.
    pub(super) groups: BTreeSet<GroupId>,
    /// How many replicas it holds when the running tasks are done.
    pub(super) planned: u32,
    pub(super) receiving: u32,
    pub(super) sending: u32,
    /// How many groups it leads when the running transfers are done.
    pub(super) leaders: u32,
    pub(super) weight: u32,
    pub(super) load_percent: u32,
    pub(super) room: Room,
    /// The requests per second of the groups that it leads.
    pub(super) requests: u64,
    /// It gives away no further partition for its load before this.
    pub(super) sheds_after: Tick,
    /// It gets no leader for the sake of balance before this.
    pub(super) leads_after: Tick,
    /// How many forks and transfers for balance its leaders were given since the last tick.
    pub(super) wakes: u32,
    /// Its entry in the index of candidates.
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
    /// The live, active nodes of each zone whose disks are not full, by their share with one more replica.
    pub(super) candidates: BTreeMap<String, BTreeSet<(u64, NodeId)>>,
}

impl NodeTable {
    pub(super) fn get(&self, node: NodeId) -> Option<&Watch> {
        self.watches.get(&node)
    }

    /// The watch of a node. One that is new counts as last heard at `now`.
    pub(super) fn watch(&mut self, node: NodeId, now: Tick) -> &mut Watch {
        self.watches.entry(node).or_insert_with(|| Watch { heard: now, ..Watch::default() })
    }

    pub(super) fn health(&self, node: NodeId) -> Health {
        self.get(node).map_or(Health::Silent, |it| it.health)
    }

    /// Whether some node may not get leaders yet.
    pub(super) fn is_warming_up(&self, now: Tick) -> bool {
        self.watches.values().any(|it| now < it.leads_after)
    }

    pub(super) fn held(&self, node: NodeId, group: GroupId) -> Option<&Held> {
        self.get(node)?.replicas.get(&group)
    }

    /// Adds a group's members to the counts of their nodes, or takes them off.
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

    /// Does not count a time during which the planner itself did not run.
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

    /// Whether a node is silent, and a live node has joined at its address. It is not waited for, because that is how a
    /// machine comes back that has lost its disk.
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

    /// The zones in which no node reports and several are not dead yet. One silent node is a failed
    /// node, even if it is alone in its zone.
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
            // Nodes that fail together have sent their last reports at different times.
            *silent += u32::from(elapsed(watch.heard, now).0 * 2 >= policy.silent_after.0);
        }
        zones.retain(|zone, (all, silent)| !zone.is_empty() && all == silent && *silent > 1);
        zones.into_keys().collect()
    }
}
