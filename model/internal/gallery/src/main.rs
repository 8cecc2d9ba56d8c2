//! The command line for the gallery's models.

use ringleader_gallery::{chord, lease, paxos, two_phase};

ringleader_engine::main!(
    two_phase::safe(),
    two_phase::symmetric(),
    two_phase::terminates(),
    two_phase::blocks(),
    paxos::safe(),
    paxos::made_simple(),
    chord::converges(),
    chord::splits(),
    lease::fenced(),
    lease::unfenced(),
);
