//! Work that takes requests to several groups: transactions, their recovery, and feeding global indexes.
//!
//! These are futures without a runtime, a clock or randomness. They reach groups through [`Routing`], so the
//! server runs them on tokio and the simulator in virtual time. Any of them may be dropped at any point.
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

#[doc(hidden)]
pub use crate::compat::Router;

use routing::Routing;

/// Why work has failed, if no group has refused it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Failure {
    /// A group's answer does not fit the request.
    #[error("an answer does not fit its request")]
    NotUnderstood,
    /// The transaction may or may not take effect.
    #[error("the outcome is unknown")]
    OutcomeUnknown,
    /// The cached map of a table or an index was that of an earlier one with its name.
    #[error("no partition of {0} took the request")]
    StaleMap(String),
}
