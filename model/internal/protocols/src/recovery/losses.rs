//! Finds the tokens of which no survivor has a copy, so that the operator can be asked for consent
//! before the recovery begins.

use super::fates::{Fate, fates};
use super::holding::{PartId, RangeReports, parts};
use crate::keyspace::range::KeyRange;
use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;

/// Returns the ranges that would be empty after a recovery, each with a part that identifies its
/// table or index.
///
/// A table that is about to be set aside is left out. Its losses need no consent, because a later
/// table has replaced it.
#[must_use]
pub fn lost_ranges(holdings: &RangeReports<'_>) -> Vec<(PartId, KeyRange)> {
    let fates = fates(holdings);
    let mut lost = BTreeMap::new();
    for (id, part) in parts(holdings).filter(|it| !it.1.is_deleted) {
        let fate = fates.get(&part.source.0);
        if fate == Some(&Fate::Stays) || fate == Some(&Fate::SetAside) && part.is_set_aside {
            lost.entry(part.source).or_insert((id, vec![KeyRange::EVERYTHING]));
        }
    }
    for ((group, _), part) in parts(holdings) {
        let Some(((_, ranges), owned)) = lost.get_mut(&part.source).zip(part.owned) else {
            continue;
        };
        // The range of a partition that has applied a deletion does not count as lost, provided
        // that some parent lists the partition as its child. Otherwise the partition may belong to
        // an earlier index of the same name.
        let is_child = || parts(holdings).flat_map(|it| &it.1.children).any(|it| it.0 == group);
        if !part.is_deleted || is_child() {
            let rest = ranges.iter().flat_map(|it| <[_; 2]>::from(it.without(owned.range)));
            *ranges = rest.flatten().collect();
        }
    }
    let with_part =
        |(id, ranges): (PartId, Vec<KeyRange>)| ranges.into_iter().map(move |it| (id, it));
    lost.into_values().flat_map(with_part).collect()
}

#[cfg(test)]
mod tests {
    use super::super::{Part, RangeReport};
    use super::*;
    use crate::host::GroupId;
    use crate::keyspace::Descriptor;

    #[test]
    fn a_partition_that_has_applied_the_deletion_of_its_index_is_not_lost() {
        let (home, child, whole) = (GroupId(0), GroupId(200), Some(Descriptor::WHOLE));
        let table = Part { is_defined: true, owned: whole, ..Part::default() };
        let index = Part { source: (0, Some("tags")), is_defined: true, ..Part::default() };
        let root = Part { children: vec![(child, Descriptor::WHOLE)], ..index.clone() };
        let holding = |parts| RangeReport { parts, ..RangeReport::default() };
        let mut holdings = RangeReports::from([(home, holding(vec![table, root]))]);
        assert_eq!(lost_ranges(&holdings), [((home, 1), KeyRange::EVERYTHING)]);
        holdings.insert(child, holding(vec![Part { owned: whole, is_deleted: true, ..index }]));
        assert_eq!(lost_ranges(&holdings), []);
    }
}
