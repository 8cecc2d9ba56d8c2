//! Writing and reading items.
//!
//! | module | holds |
//! |---|---|
//! | `hooks` | what every access to an item passes |
//! | `write`, `batch` | writing one item with its derived records, and several |
//! | `read`, `page` | reading items by key, and pages of queries and scans |
//! | `validate` | checks of a read that need its table |
//! | `prefetch` | reading the engine ahead of a request |

pub(crate) mod batch;
mod hooks;
mod page;
mod prefetch;
pub(crate) mod read;
mod validate;
pub(crate) mod write;
