//! The requests that operators and new nodes make to the planner. Each function returns whether the
//! answers were right, as `CONTROL-15` demands.

use super::{Node, World};
use ringleader_protocols::control::{
    Health, NodeState, NodeView, Policy, Refusal, VALUE_BYTES_MAX,
};
use ringleader_protocols::host::NodeId;

fn hold(node: NodeId) -> String {
    format!("hold/{}/test", node.0)
}

impl World {
    /// Lets a new node join, at the address of the node `replaces` if there is one.
    pub(in crate::control) fn join(&mut self, replaces: Option<NodeId>, policy: Policy) -> bool {
        let store = 1_000 + self.nodes.len() as u64;
        let mut info = Node::info(replaces.unwrap_or(NodeId(store)), store, "");
        let has_address = |it: &NodeView| {
            it.record.info.peer_address == info.peer_address
                && it.health == Health::Live
                && it.record.state != NodeState::Removed
        };
        let is_taken = self.planner.nodes().find(has_address).map(|it| it.record.id);
        let answer = self.planner.join(info.clone());
        let Ok(id) = answer else { return answer.err() == is_taken.map(Refusal::AddressInUse) };
        let is_new = id >= NodeId::FIRST_JOINED && !self.nodes.contains_key(&id);
        self.nodes.insert(id, Node::with(id, info.clone(), "", 0));
        info.peer_address.push('x');
        let is_repeatable = self.planner.join(info) == Ok(id);
        // The node gets its answer only once the update is committed.
        self.round(policy, false);
        self.is_idle = false;
        is_new && is_repeatable && is_taken.is_none()
    }

    /// Writes or deletes the value that holds up the drain of a node.
    pub(in crate::control) fn set_hold(&mut self, node: NodeId, policy: Policy) -> bool {
        let old = self.planner.state().values.get(&hold(node)).filter(|it| it.bytes.is_some());
        let (version, bytes) = old.map_or((0, Some(vec![1])), |it| (it.version, None));
        let mut put = |version, bytes| self.planner.put(hold(node), version, bytes);
        let refuses = put(version + 1, None) == Err(Refusal::Conflict)
            && put(version, Some(vec![0; VALUE_BYTES_MAX])) == Err(Refusal::TooLarge);
        let Ok(new) = put(version, bytes.clone()) else { return false };
        let is_once = put(new, None).is_err() && put(0, None).is_err() && self.planner.has_work();
        self.planner.advance();
        self.round(policy, false);
        self.is_idle = false;
        let stored = self.stored.values.get(&hold(node)).map(|it| (it.version, &it.bytes));
        refuses && is_once && new > version && stored == Some((new, &bytes))
    }

    pub(in crate::control) fn holds(&self) -> Vec<NodeId> {
        let is_held =
            |it: &NodeId| self.stored.values.get(&hold(*it)).is_some_and(|it| it.bytes.is_some());
        self.nodes.keys().copied().filter(is_held).collect()
    }

    pub(in crate::control) fn is_in(&self, node: NodeId, state: NodeState) -> bool {
        self.planner.state().nodes.get(&node).is_some_and(|it| it.state == state)
    }

    pub(in crate::control) fn cancel_drain(&mut self, node: NodeId) -> bool {
        self.is_idle = false;
        let unknown = NodeId(u64::MAX);
        self.planner.drain(unknown, false) == Err(Refusal::UnknownNode(unknown))
            && self.planner.drain(node, true).is_ok()
            && self.is_in(node, NodeState::Active)
    }
}
