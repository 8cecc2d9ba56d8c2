//! The types that all checks share: their options, their report, and the trait [`Listed`], through
//! which the command line runs any kind of model.

mod adjustable;
mod listed;
mod query;
mod reduction;
mod report;
pub mod specs;

pub use crate::search::limits::Resource;
pub use adjustable::Adjustable;
pub use listed::{Listed, ReplayError, Replayed, show};
#[doc(hidden)]
pub use query::{Answer, Query};
pub use reduction::Reduction;
pub use report::{CENTURY, Engine, Options, Progress, Report, Verdict, cpu_since, cpu_time};
