//! Finds replicas that share a group's id, but hold another partition.
//!
//! A majority that starts from old disks gives out group ids again. A node that has kept its disk may then have a replica
//! of the earlier group with such an id, and Raft takes the two for one group.

use super::messages::Replica;
use super::survey::Group;
use ringleader_core::host::GroupId;
use ringleader_core::keyspace::range::Token;
use ringleader_table::partition::Source;
use std::collections::{BTreeMap, BTreeSet};

/// A partition's group, its source and its first token. No split changes them.
type Identity = (GroupId, Source, Token);

/// Counts a replica as halted if no parent has forked what it holds, while another replica of its group holds what a parent
/// has forked. A recovery then continues the group without that replica.
pub(super) fn exclude(groups: &mut BTreeMap<GroupId, Group>) {
    let forked: BTreeSet<Identity> =
        groups.values().flat_map(Group::storage).flat_map(children).collect();
    let is_forked = |replica: &Replica| identity(replica).map(|it| forked.contains(&it));
    for group in groups.values_mut() {
        if group.storage().into_iter().any(|it| is_forked(it) == Some(true)) {
            for replica in &mut group.0 {
                replica.raft.is_halted |= is_forked(replica) == Some(false);
            }
        }
    }
}

fn identity(replica: &Replica) -> Option<Identity> {
    let placement = &replica.parts.first()?.info.placement;
    Some((replica.group, placement.source.clone(), placement.owned?.range.first()))
}

fn children(replica: &Replica) -> impl Iterator<Item = Identity> {
    replica.parts.iter().map(|it| &it.info.placement).flat_map(|parent| {
        let children = parent.children.iter();
        children.map(|it| (it.group, parent.source.clone(), it.descriptor.range.first()))
    })
}
