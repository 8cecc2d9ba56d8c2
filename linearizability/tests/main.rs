//! All integration tests in one binary, which is built much faster than one for each file. Only
//! `memory.rs` stands alone, because it replaces the allocator.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

mod generator;
mod hard;
mod second_opinions;
mod snapshot_store;
mod store;

mod budgets;
mod causal_oracle;
mod command_line;
mod commands;
mod convergence_oracle;
mod explanations;
mod formats;
mod gate;
mod generated_histories;
mod initial_values;
mod intermediate_oracle;
mod isolation_oracle;
mod jepsen_detection;
mod jepsen_files;
mod key_value_oracle;
mod levels;
mod mutants;
mod objects_oracle;
mod oracle;
mod own_models;
mod pairs;
mod quick;
mod real_histories;
mod steps;
mod streams;
mod transactions_oracle;
mod workloads_oracle;
mod zones;

/// Returns the number of random histories that a test should try: `LINCHECK_FUZZ_CASES` if it is
/// set, and otherwise `usual`.
fn cases(usual: u64) -> u64 {
    std::env::var("LINCHECK_FUZZ_CASES").ok().and_then(|it| it.parse().ok()).unwrap_or(usual)
}
