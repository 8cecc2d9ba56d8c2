//! The rules of a host: a node that holds replicas of many replication groups.
//!
//! Raft names a replica by its *slot* in the group, a [`ReplicaId`](crate::ids::ReplicaId). A [`Roster`] says
//! which node holds which slot. The [`Registry`] of a node decides which replicas exist there, and which
//! messages reach them. Neither holds items.

mod registry;
mod roster;
pub mod sleep;

pub use registry::{Admission, AssignRefusal, Assigned, Origin, Record, Registered, Registry};
pub use roster::{Birth, GroupId, Member, NodeId, Roster, Seat};
