//! A journal of what the nodes do within one step of a model, in order. The refinement check needs
//! it because one step may deliver a whole cascade of packets.

use super::client::Operation;
use super::content::{Applied, Command, Content};
use super::node::{Envelope, Output, Store, View};
use super::world::{Nodes, STORE};
use crate::cluster::Shared;
use ringleader_core::group::Message;
use ringleader_core::ids::RequestId;
use ringleader_protocols::host::{GroupId, Member, NodeId};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// A node and the id of its store. A node that loses its disk gets a new store id.
pub type Holder = (NodeId, u64);

/// An event that has happened on a node.
#[derive(Clone, Debug)]
pub enum Fact {
    /// A replica has applied an entry.
    Applied {
        /// The replica's group.
        group: GroupId,
        /// The replica's state after the entry.
        view: View,
        /// The entry's command, unless it is a no-op or a configuration.
        command: Option<Command>,
        /// The entry's effect.
        effect: Applied,
        /// The voters at that entry.
        voters: Vec<Member>,
    },
    /// A replica has sent its durable state as a snapshot.
    SentSnapshot(GroupId),
    /// A replica has installed a snapshot.
    Installed(GroupId, View),
    /// The node has created an empty replica, which its peers know as this member.
    Created(GroupId, Member),
    /// The node has removed a replica.
    Removed(GroupId),
    /// The node has made its store durable.
    Flushed,
    /// The node has crashed and restarted.
    Restarted,
    /// A replica has halted.
    Halted(GroupId),
    /// A client's request has reached a replica.
    Asked {
        /// The replica's group.
        group: GroupId,
        /// The id that the answer will have.
        request: RequestId,
        /// The requested operation.
        operation: Operation,
        /// Whether the replica holds a lease.
        has_lease: bool,
    },
    /// A replica has answered a request from this state. The flag is false if it refused a write.
    Answered(GroupId, RequestId, Arc<Content>, bool),
    /// The node has finished handling one input, and now has this store in memory.
    Rests(Kept),
}

/// A node's store at one moment.
#[derive(Clone, Debug)]
pub struct Kept(Shared<Store>);

impl AsRef<Store> for Kept {
    fn as_ref(&self) -> &Store {
        &self.0
    }
}

/// The facts recorded since the journal was last read. By default it records nothing, so that it
/// adds no cost to model checking.
#[derive(Clone, Debug, Default)]
pub(super) struct Journal(Option<Vec<(Holder, Fact)>>);

impl Journal {
    pub(super) const KEPT: Self = Self(Some(Vec::new()));

    pub(super) fn take(&mut self) -> Vec<(Holder, Fact)> {
        self.0.as_mut().map_or_default(std::mem::take)
    }
}

/// The journal is not part of a model's state, so it adds nothing to the hash.
impl Hash for Journal {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl PartialEq for Journal {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Journal {}

impl Nodes {
    pub(super) fn note(&mut self, id: u8, fact: Fact) {
        let holder = (NodeId(id.into()), STORE + u64::from(self.wiped == Some(id)));
        if let Some(facts) = &mut self.journal.0 {
            facts.push((holder, fact));
        }
    }

    pub(super) fn note_store(&mut self, id: u8) {
        if self.journal.0.is_some() {
            self.note(id, Fact::Rests(Kept(self.all[usize::from(id)].live.clone())));
        }
    }

    pub(super) fn note_output(&mut self, id: u8, output: &Output) {
        if let Some(fact) = self.journal.0.as_ref().and_then(|_| self.fact_of(output)) {
            self.note(id, fact);
        }
    }

    fn fact_of(&self, output: &Output) -> Option<Fact> {
        Some(match *output {
            Output::Applied(group, ref view, ref command, (ref effect, members)) => {
                let listed = self.control.peer_lists[&group].members.iter().copied();
                let voters = listed.filter(|it| members.voters.contains(it.slot)).collect();
                let (view, command, effect) = (view.clone(), command.clone(), effect.clone());
                Fact::Applied { group, view, command, effect, voters }
            }
            // The snapshot for a log replica has no content.
            Output::Send(_, Envelope(group, ..), Message::SnapshotPart { ref content, .. })
                if !content.is_empty() =>
            {
                Fact::SentSnapshot(group)
            }
            Output::Installed(group, ref view) => Fact::Installed(group, view.clone()),
            Output::Created(group, member) => Fact::Created(group, member),
            Output::Removed(group) => Fact::Removed(group),
            Output::Flushed => Fact::Flushed,
            Output::Restarted => Fact::Restarted,
            Output::Halted(group) => Fact::Halted(group),
            Output::Answered(group, request, ref content, is_written) => {
                Fact::Answered(group, request, Arc::clone(content), is_written)
            }
            Output::Send(..) | Output::Started(..) | Output::Failed(..) => return None,
        })
    }
}
