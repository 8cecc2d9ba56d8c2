//! Demonstrates admission control by running the same hot-partition load under each of its five
//! generations.
//!
//! Three routers lease tokens from three admission servers over a network with delays. Leases,
//! budgets, node budgets and failover use the real state machines of the core crate. Storage is not
//! simulated. Every write costs one unit.
//!
//! ```
//! use ringleader_protocols::admission::Mode;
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
