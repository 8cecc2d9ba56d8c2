//! The integration tests of the retired simulation, in one program.

mod command;
mod runs;
