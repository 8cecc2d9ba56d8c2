//! Data directories under real server processes: those that earlier releases wrote, and damaged ones.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod cluster;
mod damage;
mod identity;
mod members;
#[path = "../port/mod.rs"]
mod port;
mod process;
mod rebuild;
mod released;
