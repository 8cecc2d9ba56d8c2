//! The node operations that are needed to recover from the loss of a majority. None of them is part
//! of the stable interface.

use crate::input::Input;
use crate::node::Node;
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_protocols::recovery::Force;
use ringleader_replica::ReplicatedState;
use ringleader_replica::host::WriteFilter;
use std::collections::BTreeSet;

impl<S: ReplicatedState + 'static> Node<S> {
    /// Ignores these nodes from now on. If one of them sends anything, it is answered with an empty
    /// message to `service`.
    pub fn fence_nodes(&self, nodes: &BTreeSet<NodeId>, service: u8) {
        self.0.network.fence_nodes(nodes, service);
    }

    /// Begins a recovery with the given write filter, or ends the recovery if `filter` is `None`.
    pub fn set_recovering(&self, filter: Option<WriteFilter>) {
        self.0.local.change_host(|host| host.set_recovering(filter));
    }

    /// Makes the local replicas ignore their peers, or ends that.
    pub fn set_isolated(&self, is_isolated: bool) {
        self.0.local.change_host(|host| host.set_isolated(is_isolated));
    }

    /// Makes the local replica of a group append a forced configuration. Returns without waiting
    /// for the effect.
    pub async fn force(&self, group: GroupId, force: Force) {
        // A closed channel means that the node has stopped.
        let _ = self.0.inputs.send(Input::Force { group, force }).await;
    }

    /// Recreates a group with no data and with this node as its only member. Returns without
    /// waiting for the effect.
    pub async fn recreate(&self, group: GroupId, version: u64) {
        let _ = self.0.inputs.send(Input::Recreate { group, version }).await;
    }
}
