//! Finds replicas that have the id of a group but hold a different partition.
//!
//! A majority that starts from old disks assigns the same group ids again. A node that has kept its
//! disk may then have a replica of the earlier group with such an id, and Raft would treat the two
//! groups as one.

use super::holding::Part;
use crate::host::GroupId;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

/// Returns, for each replica, whether a recovery must continue its group without it. A replica is
/// excluded if its range does not match any parent's record of the fork, while another replica of
/// its group does match.
#[must_use]
pub fn strangers(replicas: &[(GroupId, Vec<Part<'_>>)]) -> Vec<bool> {
    // A partition is identified by its group, its source and its first token, because no split
    // changes any of them.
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
