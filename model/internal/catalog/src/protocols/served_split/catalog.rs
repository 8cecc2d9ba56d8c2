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

/// The models of the `standard` tier.
pub(crate) fn standard() -> Vec<Entry<SplitProtocol>> {
    let question =
        "whether a write and a read survive a split and a crash, in every order of packets";
    vec![entry(
        ("split-any-order", question),
        SplitProtocol { elections: [0, 1], orders: 1, clients_overlap: false },
        1,
    )]
}
