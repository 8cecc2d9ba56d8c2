//! Data directories under real server processes: those that earlier releases wrote, and damaged ones.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod cluster;
mod damage;
#[path = "../port/mod.rs"]
mod port;
mod rebuild;
mod released;
