//! Finds replicas that share a group's id, but hold another partition.
//!
//! A majority that starts from old disks gives out group ids again. A node that has kept its disk may then have a replica
//! of the earlier group with such an id, and Raft takes the two for one group.

use super::holding::Part;
use crate::host::GroupId;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

/// Says for each replica whether a recovery must continue its group without it. That is so if no parent has forked what
/// the replica holds, while another replica of its group holds what a parent has forked.
#[must_use]
pub fn strangers(replicas: &[(GroupId, Vec<Part<'_>>)]) -> Vec<bool> {
    // No split changes a partition's group, its source or its first token.
    let parents = replicas.iter().flat_map(|it| &it.1);
    let forked: BTreeSet<_> = parents
        .flat_map(|parent| {
            parent
                .children
                .iter()
                .map(|(group, given)| (*group, parent.source, given.range.first()))
        })
        .collect();
    let is_forked = |(group, parts): &(GroupId, Vec<Part<'_>>)| {
        let part = parts.first()?;
        Some(forked.contains(&(*group, part.source, part.owned?.range.first())))
    };
    let expected: BTreeSet<_> =
        replicas.iter().filter(|it| is_forked(it) == Some(true)).map(|it| it.0).collect();
    replicas.iter().map(|it| expected.contains(&it.0) && is_forked(it) == Some(false)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::Descriptor;
    use alloc::vec;

    #[test]
    fn a_replica_is_left_out_only_in_favour_of_the_partition_that_its_parent_has_forked() {
        let (home, group) = (GroupId(0), GroupId(200));
        let root = Part {
            source: (1, None),
            children: vec![(group, Descriptor::WHOLE)],
            ..Part::default()
        };
        let replica_of = |table| {
            (
                group,
                vec![Part {
                    source: (table, None),
                    owned: Some(Descriptor::WHOLE),
                    ..Part::default()
                }],
            )
        };
        let mut replicas = vec![(home, vec![root]), replica_of(2), (group, Vec::new())];
        assert_eq!(strangers(&replicas), [false; 3]);
        replicas.push(replica_of(1));
        assert_eq!(strangers(&replicas), [false, true, false, false]);
    }
}
