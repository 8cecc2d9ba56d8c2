//! Work that takes requests to several groups: transactions, their recovery, and feeding global indexes.
//!
//! The work is written as futures that use no runtime, clock or randomness. They reach groups
//! through [`Routing`], so the server can run them on tokio and the simulator in virtual time. Any
//! of these futures may be dropped at any point.
//!
//! | module | holds |
//! |---|---|
//! | [`routing`] | the trait of a router |
//! | `commit` | sending the steps of a coordinator |
//! | `write` | one attempt of a write transaction |
//! | `recovery` | finishing the transactions of dead coordinators |
//! | `read` | reading and validating the items of a read transaction |
//! | `feed` | delivering change records to global indexes |
//! | `join` | waiting for several futures |

mod commit;
mod feed;
mod join;
mod read;
mod recovery;
pub mod routing;
mod write;

pub use commit::Transaction;
pub use feed::{Leader, feed_indexes};
pub use read::read_in_two_rounds;
pub use recovery::{Watch, recover};
pub use write::Ended;

use routing::Routing;

/// A failure of routed work, other than a refusal by a group.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Failure {
    /// A group's answer does not fit the request.
    #[error("an answer does not fit its request")]
    NotUnderstood,
    /// The transaction may or may not take effect.
    #[error("the outcome is unknown")]
    OutcomeUnknown,
    /// The cached partition map belonged to an earlier table or index with the same name.
    #[error("no partition of {0} took the request")]
    StaleMap(String),
}
