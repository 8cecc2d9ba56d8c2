//! Superseded code, which [`engine`](crate::engine) exports at its old paths.
//!
//! `tree` is the engine of earlier releases. A node opens it only to import its files into the
//! [`store`](crate::store).

pub(crate) mod tree;
