//! Fences off the nodes that a recovery has excluded from the cluster. This node ignores everything
//! that they send, and sends them only a notice of their exclusion.

use super::network::Network;
use crate::input::Arrived;
use bytes::Bytes;
use ringleader_protocols::host::NodeId;
use ringleader_wire::peer::{Payload, PeerFrame};
use std::collections::BTreeSet;
use std::rc::Rc;

#[derive(Debug, Default)]
pub(super) struct Fence {
    nodes: BTreeSet<NodeId>,
    /// The service to which the notice is sent.
    service: u8,
    /// The fenced nodes that this process has heard from.
    returned: BTreeSet<NodeId>,
}

impl Network {
    pub(crate) fn fence_nodes(&self, nodes: &BTreeSet<NodeId>, service: u8) {
        let mut fence = self.fence.borrow_mut();
        fence.nodes.extend(nodes);
        fence.service = service;
        self.data_loss.fenced.borrow_mut().extend(nodes);
    }

    pub(crate) fn is_fenced(&self, node: NodeId) -> bool {
        self.fence.borrow().nodes.contains(&node)
    }

    /// Returns whether a node's address must be kept so that the notice can be sent to it. A
    /// configured node's address is always kept, because such a node does not announce it.
    pub(super) fn awaits_notice(&self, node: NodeId) -> bool {
        self.is_fenced(node)
            && (node.configured().is_some() || self.fence.borrow().returned.contains(&node))
    }

    /// Drops the frames of a fenced node, and sends it the notice.
    pub(crate) fn answer_fenced(self: &Rc<Self>, from: NodeId, frames: Vec<Arrived>) {
        if self.fence.borrow_mut().returned.insert(from) {
            tracing::warn!(node = from.0, "ignoring a node that a recovery has given up");
        }
        let service = self.fence.borrow().service;
        for frame in frames {
            match frame {
                Arrived::Peer(PeerFrame::Address(address)) => self.learn(from, address),
                // Do not answer a notice. Two nodes that have fenced each other would otherwise
                // exchange notices forever.
                Arrived::Peer(PeerFrame::Message(of, _)) if of == service => return,
                Arrived::Peer(_) | Arrived::Packet(_) | Arrived::Plain(..) => {}
            }
        }
        if let Some(link) = self.any_link(from) {
            link.push(&PeerFrame::Message(service, Payload(Bytes::new())));
        }
    }
}
