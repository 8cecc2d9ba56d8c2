//! Checks that [`Group`](ringleader_core::group::Group) refines `protocols/raft.proof`.
//!
//! | Module | Holds |
//! |---|---|
//! | `logs` | The concrete logs and sets of replicas that the protocol's sorts stand for |
//! | `mapping` | The abstract actions that account for a replica's writes, syncs and changes of state |
//! | `quorums` | The check that the core's quorums satisfy the protocol's axioms |
//! | `edges`, `walks`, `recordings` | The three sources of real steps |

pub(crate) mod edges;
mod logs;
mod mapping;
mod node;
pub(crate) mod quorums;
pub(crate) mod recordings;
pub(crate) mod walks;

pub(crate) use mapping::SITUATIONS;

use ringleader_proof::Protocol;
use std::sync::LazyLock;

pub(crate) static PROTOCOL: LazyLock<Protocol> = LazyLock::new(|| {
    Protocol::parse(include_str!("../../protocols/raft.proof"))
        .expect("the tests parse this source")
});
