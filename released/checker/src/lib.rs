//! The models of Ringleader's protocols.
//!
//! This package re-exports `ringleader-catalog`, and adds the retired models of an earlier design of partitions.

#![forbid(unsafe_code)]

#[doc(hidden)]
pub mod compat;

pub use ::catalog::*;
#[doc(hidden)]
pub use compat::keyspace::{self, catalog as keyspace_catalog};
#[doc(hidden)]
pub use compat::split::{self as store, catalog as store_catalog};

/// An adapter and a catalog of models for each of Ringleader's protocols.
pub mod protocols {
    #[doc(hidden)]
    pub use crate::compat::{keyspace, split};
    pub use ::catalog::protocols::*;
}
