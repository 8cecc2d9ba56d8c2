//! Checks that [`Group`](ringleader_core::group::Group) refines `protocols/leases.proof`, and
//! therefore also the files that it imports: `reads.proof` and `raft.proof`.
//!
//! | Module | Contents |
//! |---|---|
//! | `logs` | The concrete logs and sets of replicas that the protocol's sorts stand for |
//! | `mapping` | The abstract actions that account for a replica's writes, syncs, messages, answers and changes of state |
//! | `quorums` | The check that the core's quorums satisfy the protocol's axioms |
//! | `stories`, `edges`, `production`, `walks`, `recordings` | The sources of real steps |
//! | `node`, `turns` | The conversion of those steps into turns of the mapping |

pub(crate) mod edges;
mod logs;
mod mapping;
mod node;
mod production;
pub(crate) mod quorums;
pub(crate) mod recordings;
pub(crate) mod stories;
mod turns;
pub(crate) mod walks;

pub(crate) use mapping::SITUATIONS;

use ringleader_proof::Protocol;
use std::sync::LazyLock;

/// The names and the sources of the protocols. Each file imports the previous one.
const FILES: [(&str, &str); 3] = [
    ("raft", include_str!("../../protocols/raft.proof")),
    ("reads", include_str!("../../protocols/reads.proof")),
    ("leases", include_str!("../../protocols/leases.proof")),
];

pub(crate) static PROTOCOL: LazyLock<Protocol> = LazyLock::new(|| parse(0));
pub(crate) static READS: LazyLock<Protocol> = LazyLock::new(|| parse(1));
/// The protocol that the mapping executes. It has the actions of all three files.
pub(crate) static LEASES: LazyLock<Protocol> = LazyLock::new(|| parse(2));

fn parse(file: usize) -> Protocol {
    Protocol::parse_with(FILES[file].1, &FILES[..file]).expect("the tests parse this source")
}
