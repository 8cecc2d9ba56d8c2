//! Selects the synchronization primitives for the whole crate: the standard ones, or loom's under
//! `--cfg loom`. Loom runs a test once for every possible order in which the threads can use them.

#[cfg(loom)]
pub(crate) use loom::sync::{Arc, Condvar, Mutex, MutexGuard};
#[cfg(not(loom))]
pub(crate) use std::sync::{Arc, Condvar, Mutex, MutexGuard};
