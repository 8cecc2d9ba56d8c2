//! The models of the split on an unrestricted network, by name.

use super::SplitProtocol;
use crate::protocols::Entry;
use crate::protocols::group::catalog::bounds;
use ringleader_world::node::Fsync;

fn entry(
    title: (&'static str, &'static str),
    protocol: SplitProtocol,
    crashes: u8,
) -> Entry<SplitProtocol> {
    // Campaigns are background actions in these models, so no timer fires.
    Entry::new(title, protocol, bounds(crashes, Fsync::Immediate), &["timer"]).reduced()
}

/// The models of the `quick` tier.
pub(crate) fn quick() -> Vec<Entry<SplitProtocol>> {
    // The child starts on only two nodes, which leaves far fewer states.
    let protocol = |elections, clients| SplitProtocol {
        elections,
        orders: 1,
        starters: 2,
        clients,
        clients_overlap: false,
    };
    let parent = "whether a write survives a split and a new leader, in every order of packets";
    let child =
        "whether a read sees a write although the child's leader is replaced, in every order";
    vec![
        entry(("split-any-order-deposed", parent), protocol([1, 1], 1), 0),
        entry(("split-any-order-child", child), protocol([0, 2], 2), 0),
    ]
}

/// The models of the `standard` tier.
pub(crate) fn standard() -> Vec<Entry<SplitProtocol>> {
    let question =
        "whether a write and a read survive a split and a crash, in every order of packets";
    vec![entry(
        ("split-any-order", question),
        SplitProtocol {
            elections: [0, 1],
            orders: 1,
            starters: 3,
            clients: 2,
            clients_overlap: false,
        },
        1,
    )]
}
