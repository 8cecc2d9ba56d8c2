//! A Jepsen-style test harness: starts a cluster, runs workloads against it, injects faults, and checks
//! the recorded client histories for consistency violations.
//!
//! ```text
//!   schedule --> nemesis --kill, pause, partition--> cluster (three processes, linked by proxies)
//!                   |                                   ^
//!                   v                                   | one connection per client
//!                recorder <------- workload (generator)
//!                   |
//!                   v
//!              history.jsonl --> judge (lincheck) --> verdict table, report.html
//! ```
//!
//! The harness sees the cluster only from outside, through processes, signals and sockets. It shares
//! no code with the node under test.
//!
//! The modules are declared in reading order.

mod flight;
mod generator;
mod history;

mod recorder;

pub mod binaries;
pub mod cluster;
pub mod proxy;

pub mod nemesis;
pub mod workload;

mod encryption;
mod judge;
mod validation;
pub mod verdict;

mod exec;
mod kv;
pub mod outcome;
pub mod run;
mod scenario;
mod shrink;

mod cross_check;
mod models;

mod output;
mod progress;
mod report;

mod archive;
mod summary;

pub mod command;
pub mod programs;
