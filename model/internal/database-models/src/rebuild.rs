//! The model of [`Rebuild`]. The control plane admits nodes and creates partitions, loses its
//! majority, and is rebuilt from a survivor's older state and a node's cache. Such a recovery may
//! happen twice.
//!
//! A recovery's survey finds every node, but not the partitions that have lost all their replicas.
//! In this model, a rebuild keeps group 0 and the first partition, and fits in one update.

use ringleader_core::group::Membership;
use ringleader_core::ids::{LogEnd, LogIndex, ReplicaId, Term};
use ringleader_core::quorum::ReplicaSet;
use ringleader_engine::Spec;
use ringleader_protocols::control::{
    self, Counters, GroupRecord, NodeInfo, NodeRecord, NodeState, Overview, Record, Update,
};
use ringleader_protocols::host::{GroupId, Member, NodeId, PeerList};
use ringleader_protocols::recovery::{Rebuild, Recovery, Survivor};
use stateright::Model;
use std::collections::BTreeSet;

const NODES_MAX: usize = 3;
/// One partition is kept, a second is forgotten, and only a third could get the second's id.
const PARTITIONS_MAX: usize = 3;
const RECOVERIES_MAX: u64 = 2;

pub(crate) fn spec() -> Spec {
    let question = "whether the control plane's ids and revisions stay unique through recoveries";
    let bounds = format!(
        "{NODES_MAX} nodes join, {PARTITIONS_MAX} partitions, {RECOVERIES_MAX} recoveries that each lose 1 node, 1 cache"
    );
    Spec::new("rebuild", question, Rebuilding)
        .subject("partitions")
        .bounds(bounds)
        .always("RECOVER-4", |_, state| {
            let (nodes, partitions) =
                (BTreeSet::from_iter(&state.nodes), BTreeSet::from_iter(&state.partitions));
            nodes.len() == state.nodes.len() && partitions.len() == state.partitions.len()
        })
        .trigger("RECOVER-4", |_, state| state.recoveries > 0)
        .always("RECOVER-5", |_, state| {
            let cache = state.refreshed_cache();
            let is_removed =
                |id| state.current.nodes.get(id).is_some_and(|it| it.state == NodeState::Removed);
            let mut kept = state.current.groups.values().filter(|it| !it.roster.members.is_empty());
            state.fenced.iter().all(is_removed)
                && kept.all(|it| it.roster.members.len() == 1 && it.shape.storage == 2)
                && state.current.nodes.iter().all(|(id, node)| cache.nodes.get(id) == Some(node))
        })
        .trigger("RECOVER-5", |_, state| state.recoveries > 0)
        .sometimes("a recovery forgets a partition", |_, state| {
            state.partitions.iter().any(|it| !state.current.groups.contains_key(it))
        })
        .build()
}

struct Rebuilding;

#[derive(Clone, Debug, Default, Hash)]
struct State {
    current: control::State,
    /// The state of the replica that will survive the next loss.
    survivor: control::State,
    cache: Overview,
    /// Every id that was given out, in order.
    nodes: Vec<NodeId>,
    partitions: Vec<GroupId>,
    recoveries: u64,
    fenced: BTreeSet<NodeId>,
}

#[derive(Clone, Copy, Debug)]
enum Action {
    Join,
    CreatePartition,
    Replicate,
    RefreshCache,
    /// The control plane is rebuilt. `has_cache` says whether the cache's node answers the survey,
    /// so that the rebuild can use the cache.
    Recover {
        lost: NodeId,
        has_cache: bool,
    },
}

/// Returns the replica on node 0 of a group that had its second replica on the lost node, and has been forced to go on
/// without it. Group 0 has no peer list yet.
fn survivor(group: GroupId, lost: NodeId) -> Survivor {
    let member = Member::new(ReplicaId(0), NodeId(0), 0, 0);
    let voters = |count| Membership { voters: ReplicaSet::first(count), ..Membership::default() };
    let both = PeerList::new(1, vec![member, Member::new(ReplicaId(1), lost, 0, 1)]);
    Survivor {
        member,
        is_log: false,
        is_halted: false,
        peers: if group.is_home() { PeerList::default() } else { both },
        members: voters(1),
        founders: voters(2),
        term: Term(1),
        start: LogIndex::ZERO,
        end: LogEnd::default(),
    }
}

impl State {
    /// Returns the cache as it would be after fetching the changes since its revision.
    fn refreshed_cache(&self) -> Overview {
        let (mut cache, mut whole) = (self.cache.clone(), Overview::default());
        (whole.revision, whole.nodes) =
            (self.current.counters.revision, self.current.nodes.clone());
        if let Some(changes) = whole.since(cache.revision) {
            cache.merge(changes);
        }
        cache
    }

    fn recover(&mut self, lost: NodeId, has_cache: bool) -> Vec<Update> {
        self.recoveries += 1;
        self.fenced.insert(lost);
        let recovery = Recovery { number: self.recoveries, fenced: self.fenced.clone() };
        let cache = if has_cache { self.cache.clone() } else { Overview::default() };
        let mut rebuild = Rebuild::new(&recovery, self.survivor.clone(), cache);
        self.nodes.iter().for_each(|node| rebuild.note_node(*node));
        for &group in [GroupId(0)].iter().chain(self.partitions.first()) {
            let survivor = survivor(group, lost);
            rebuild.keep_group(group, &survivor, std::slice::from_ref(&survivor), None);
        }
        rebuild.finish()
    }
}

impl Model for Rebuilding {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend([Action::Replicate, Action::RefreshCache]);
        actions.extend((state.nodes.len() < NODES_MAX).then_some(Action::Join));
        actions
            .extend((state.partitions.len() < PARTITIONS_MAX).then_some(Action::CreatePartition));
        let latest = state.nodes.last().filter(|it| !state.fenced.contains(it));
        if let Some(&lost) = latest.filter(|_| state.recoveries < RECOVERIES_MAX) {
            actions.extend([false, true].map(|has_cache| Action::Recover { lost, has_cache }));
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        let Counters { revision, next_node, next_group, .. } = state.current.counters;
        match action {
            Action::Join => {
                let mut node = NodeRecord::new(NodeId(next_node), NodeInfo::new(0, ""));
                node.changed = revision + 1;
                next.nodes.push(node.id);
                next.current.insert(Record::Node(node));
                (next.current.counters.revision, next.current.counters.next_node) =
                    (revision + 1, next_node + 1);
            }
            Action::CreatePartition => {
                let id = GroupId(next_group);
                next.partitions.push(id);
                next.current
                    .insert(Record::Group(id, Some(GroupRecord::new(PeerList::default(), None))));
                (next.current.counters.revision, next.current.counters.next_group) =
                    (revision + 1, next_group + 1);
            }
            Action::Replicate => next.survivor = state.current.clone(),
            Action::RefreshCache => next.cache = state.refreshed_cache(),
            Action::Recover { lost, has_cache } => {
                for update in next.recover(lost, has_cache) {
                    next.survivor.apply(&update);
                }
                next.current = next.survivor.clone();
            }
        }
        Some(next)
    }
}
