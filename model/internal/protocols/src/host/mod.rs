//! The rules of a host: a node that holds replicas of many replication groups.
//!
//! The path of one Raft message, from a leader to a follower:
//!
//! 1. Raft addresses it to a *slot* of the group, a [`ReplicaId`](ringleader_core::ids::ReplicaId). The leader's
//!    [`PeerList`] says which node holds that slot.
//! 2. The packet names the group, the [`PeerId`] of both replicas, and the version of the sender's peer list.
//! 3. The receiving node looks the group up in its [`Registry`]. A message never creates a replica.
//! 4. [`Record::admit`] passes the message only if the receiver's peer list has both peer ids. If the versions
//!    differ, the two nodes exchange their lists.
//! 5. [`sleep::Sleep::on_message`] wakes the replica if it sleeps, and Raft gets the message.
//!
//! A replica starts either when its parent forks it ([`Registry::fork`]), or empty on the control
//! plane's order ([`Registry::assign`]). It is removed when it receives a peer list that does not
//! include it. The code in this module holds no items and does no I/O. The `Host` of
//! `ringleader-replica` drives it.

pub mod data_loss;
pub mod member_table;
mod peer_list;
mod registry;
pub mod replica_health;
pub mod sleep;

pub use peer_list::{GroupId, InitialConfig, Member, NodeId, PeerId, PeerList};
pub use registry::{Admission, AssignRefusal, Assigned, Origin, Record, Registered, Registry};
