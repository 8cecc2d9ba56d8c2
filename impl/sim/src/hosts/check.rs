//! The checks of a run: one leader per term throughout; and once faults have ended, a healed cluster, equal
//! replicas, one owner for each token, bounded logs, no locks and no undelivered change records.

use super::audit::audit;
use super::node::storage_failed;
use super::setup::{CLIENTS, SEGMENT_BYTES};
use super::table::TABLE;
use super::tasks::Owner;
use super::world::World;
use crate::digest;
use crate::oracle::Violation;
use crate::plan::MS;
use ringleader_core::host::GroupId;
use ringleader_core::keyspace::range::KeyRange;
use ringleader_replica::Replica;
use ringleader_state::NodeState;
use ringleader_storage::engine::Engine;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// The cluster must heal within this time after the last fault.
const SETTLING_MAX: u64 = 90_000 * MS;
/// The log files of a node stay below this, whichever group is idle and whichever member is absent.
const LOG_BYTES_MAX: u64 = 5 * SEGMENT_BYTES;
const FINAL_READS: &str = "rounds of final reads";

impl World {
    /// The replicas of a group on running nodes, with the positions of those.
    fn replicas(&self, group: GroupId) -> impl Iterator<Item = (usize, &Replica<NodeState>)> {
        let nodes = self.nodes.iter().enumerate();
        nodes.filter_map(move |(at, node)| Some((at, node.process.as_ref()?.host.replica(group)?)))
    }

    /// The groups that run, and those that a fork has created: a host starts one only after its next flush.
    fn groups(&self) -> BTreeSet<GroupId> {
        let processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        let running: BTreeSet<_> = processes.flat_map(|process| process.host.groups()).collect();
        let replicas = running.iter().flat_map(|&group| self.replicas(group));
        let partitions = replicas.flat_map(|(_, replica)| replica.state().tables().partitions());
        let children = partitions.flat_map(|it| it.placement.children).map(|child| child.group);
        children.chain(running.iter().copied()).collect()
    }

    /// The position of the node that leads a group in the highest term.
    pub(super) fn leader_of(&self, group: GroupId) -> Option<usize> {
        let leaders = self.replicas(group).filter(|(_, replica)| replica.group().is_leader());
        leaders.max_by_key(|(_, replica)| replica.group().term()).map(|(at, _)| at)
    }

    pub(super) fn check_leader(&mut self, at: usize, group: GroupId) -> Result<(), Violation> {
        let (id, found) = (self.nodes[at].id, self.replicas(group).find(|it| it.0 == at));
        let Some(status) = found.map(|(_, replica)| replica.status()) else {
            self.log(|_| format!("node {id} removes its replica of group {group}"));
            self.count("replicas removed");
            return Ok(());
        };
        if status.role != ringleader_replica::Role::Leader {
            return Ok(());
        }
        self.log(|_| format!("node {id} leads group {group}: {status:?}"));
        if !self.leaders.keys().any(|&(led, _)| led == group) {
            self.on_first_leader(group);
        }
        let process = (id, self.nodes[at].incarnation);
        match self.leaders.insert((group, status.term), process) {
            Some(other) if other != process => {
                let detail =
                    format!("{other:?} and {process:?} lead {:?} of group {group}", status.term);
                Err(Violation::new("ELECTION-1", detail))
            }
            _ => Ok(()),
        }
    }

    /// Whether the run is over: the cluster has settled, and has passed the audit since.
    pub(super) fn has_settled(&mut self) -> Result<bool, Violation> {
        let groups = self.groups();
        let unhealed = groups.iter().find_map(|&group| self.unsettled(group));
        let client = self.tasks.has_task_of(Owner::Client).then(|| "a client waits".to_owned());
        let waits = unhealed.map(|why| ("LIVENESS", why));
        let waits = waits.or_else(|| groups.iter().find_map(|&group| self.unfinished(group)));
        match waits.or(client.map(|why| ("LIVENESS", why))) {
            Some((check, why)) if self.now - self.calm_since.unwrap_or(self.now) > SETTLING_MAX => {
                Err(Violation::new(check, format!("long after the last fault, {why}")))
            }
            Some(_) => Ok(false),
            None if self.counts.contains_key(FINAL_READS) => Ok(true),
            None => {
                self.count(FINAL_READS);
                self.spawn(Owner::Client, audit(self.client(CLIENTS))).map(|()| false)
            }
        }
    }

    /// The work that a replica of a group has left, and the property that requires its end.
    fn unfinished(&self, group: GroupId) -> Option<(&'static str, String)> {
        self.replicas(group).find_map(|(_, replica)| {
            let tables = replica.state().tables();
            if tables.has_unfinished_transactions() {
                let all = tables.unfinished_transactions();
                return Some(("TXN-3", format!("group {group} has not finished {all:?}")));
            }
            let why = || ("INDEX-4", format!("group {group} has undelivered change records"));
            tables.has_index_work().then(why)
        })
    }

    /// Why a group has not healed: it must have three storage replicas, equally far, and no others.
    fn unsettled(&self, group: GroupId) -> Option<String> {
        let all: Vec<_> =
            self.replicas(group).map(|(at, it)| (self.nodes[at].id, it.status())).collect();
        let is_healed = |(_, status): &(_, ringleader_replica::Status)| {
            let is_whole = status.voters.size() == 3 && status.log_replicas.size() == 0;
            is_whole && status.leader.is_some() && status.applied == all[0].1.last
        };
        let has_healed = all.len() == 3 && all.iter().all(is_healed);
        (!has_healed).then(|| format!("group {group} has not healed: {all:?}"))
    }

    pub(super) fn check_end(&mut self) -> Result<(), Violation> {
        let mut owned: BTreeMap<_, Vec<KeyRange>> = BTreeMap::from([(None, Vec::new())]);
        for group in self.groups() {
            self.check_replicas_agree(group)?;
            let Some((_, replica)) = self.replicas(group).next() else { continue };
            let partitions = replica.state().tables().partitions();
            let placements = partitions.into_iter().map(|it| it.placement);
            for it in placements.filter(|it| it.source.table == TABLE) {
                owned.entry(it.source.index).or_default().extend(it.owned.map(|it| it.range));
            }
        }
        for (index, mut owned) in owned {
            owned.sort_unstable();
            let ends = owned.first().zip(owned.last());
            let whole = ends.and_then(|(first, last)| KeyRange::new(first.first(), last.last()));
            let are_adjacent = owned.windows(2).all(|pair| pair[0].is_followed_by(pair[1]));
            if whole != Some(KeyRange::EVERYTHING) || !are_adjacent {
                return Err(Violation::new("OWNER-1", format!("the groups own {owned:?}")));
            }
            let name = if index.is_some() { "index partitions" } else { "partitions" };
            self.counts.insert(name, owned.len() as u64);
        }
        for node in &self.nodes {
            let bytes = node.log_bytes();
            if bytes > LOG_BYTES_MAX {
                let detail = format!("the log of node {} has {bytes} bytes", node.id);
                return Err(Violation::new("LOG-SPACE", detail));
            }
        }
        Ok(())
    }

    fn check_replicas_agree(&self, group: GroupId) -> Result<(), Violation> {
        let mut digests = BTreeMap::new();
        for (at, replica) in self.replicas(group) {
            let Some(process) = &self.nodes[at].process else { continue };
            let mut held = Vec::new();
            let keep = &mut |key: &[u8], value: &[u8]| {
                held.extend_from_slice(&[key, value].concat());
                true
            };
            let engine = replica.state().tables().engine();
            let scanned =
                process.store.blocking(|| engine.scan((Bound::Unbounded, Bound::Unbounded), keep));
            scanned.map_err(storage_failed)?;
            digests.insert(digest::of(&held), self.nodes[at].id);
        }
        if digests.len() > 1 {
            let detail = format!("the replicas of group {group} differ on {:?}", digests.values());
            return Err(Violation::new("TABLE-1", detail));
        }
        Ok(())
    }
}
