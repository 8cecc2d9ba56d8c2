//! Spreads small tables over the nodes that have been added to a cluster. The control plane can
//! move only partitions, so a home group keeps its share of the tables and detaches the others into
//! partitions.

use ringleader_protocols::control::{Cut, Extent, LeaderReport};
use std::collections::BTreeSet;

/// Marks the surplus tables of a home group, with their global indexes, to be detached. The group
/// keeps `1 / nodes` of its tables. Does nothing unless some of the `nodes` storage nodes hold no
/// copy of the group.
pub(super) fn detach_surplus(
    home: &mut LeaderReport,
    nodes: usize,
    can_fork: impl Fn(&Extent) -> bool,
) {
    if nodes <= home.members.storage_voters().iter().count().max(super::thresholds::REPLICAS) {
        return;
    }
    let share = home.defined.iter().filter(|it| it.1.is_none()).count().div_ceil(nodes);
    let tables = home.holdings.iter().filter(|it| it.extent.index.is_none());
    let kept: BTreeSet<u128> = tables.map(|it| it.extent.table).take(share).collect();
    for holding in &mut home.holdings {
        if !kept.contains(&holding.extent.table) && can_fork(&holding.extent) {
            holding.cut = Some(Cut::Detach);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringleader_core::group::Membership;
    use ringleader_core::ids::Term;
    use ringleader_core::quorum::ReplicaSet;
    use ringleader_protocols::control::RangeReport;
    use ringleader_protocols::keyspace::Descriptor;

    fn detached(defined: u128, held: u128, nodes: usize) -> usize {
        let members = Membership { voters: ReplicaSet::first(3), ..Membership::default() };
        let mut home = LeaderReport::new(Term(1), members);
        home.defined = (0..defined).map(|it| (it, None, it.to_string())).collect();
        let holding = |table| RangeReport::new(Extent::new(table, None, Descriptor::WHOLE), 0, 0);
        home.holdings = (0..held).map(holding).collect();
        detach_surplus(&mut home, nodes, |_| true);
        home.holdings.iter().filter(|it| it.cut.is_some()).count()
    }

    #[test]
    fn a_home_group_keeps_its_share_of_the_tables() {
        assert_eq!([detached(30, 30, 5), detached(30, 7, 5), detached(30, 6, 5)], [24, 1, 0]);
        assert_eq!([detached(30, 30, 3), detached(1, 1, 9)], [0, 0]);
    }
}
