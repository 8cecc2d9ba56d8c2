//! The hot-partition story: one load through all five generations of admission control.
//!
//! Three routers lease tokens from three admission servers over a network with delays. Leases, budgets,
//! node budgets and failover are the core's machines; storage is not simulated. Every write costs one unit.
//!
//! ```
//! use ringleader_core::admission::Mode;
//! use ringleader_sim::admission::{Scenario, run};
//!
//! let outcome = run(&Scenario::crashes(7), Mode::Global, 7);
//! assert!(outcome.is_within_bound());
//! ```

mod page;
mod scenario;
mod world;

pub use page::Story;
pub use scenario::Scenario;
pub use world::{Outcome, Second, run};
