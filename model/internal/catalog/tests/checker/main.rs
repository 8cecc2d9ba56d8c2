//! The checker's integration tests. They share one binary, so the generic code is compiled once.

mod bisimulation;
mod command_line;
mod engine;
mod mutants;
mod quick;
mod quorum;
mod reductions;
mod second_machine;
mod time;
mod tutorial;

// The tutorial's files import this module from the root of their program.
use tutorial::lock;
