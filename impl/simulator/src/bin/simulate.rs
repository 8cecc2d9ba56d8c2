//! The program `simulate`, as a checkout builds it.

use anyhow::{Context, Result, ensure};
use ringleader_sim::command::{self, Arguments};
use std::env;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    command::simulate(run_released_program)
}

/// Replaces this process with the program of the package `ringleader-sim`, which cargo builds first. Only that package
/// has the retired simulation of one Raft group, which released command lines such as `simulate --seeds 100` ask for.
fn run_released_program(_: &Arguments) -> Result<u8> {
    let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let manifest = checkout.join("released/sim/Cargo.toml");
    // An installed program must not build anything, although its sources may still be in cargo's cache. Only a program
    // in a target directory has the folder `deps` beside it.
    let is_installed = !env::current_exe()?.with_file_name("deps").is_dir();
    ensure!(
        !is_installed && manifest.exists(),
        "the simulation of one Raft group is in the package ringleader-sim: install that package, or run `simulate server`"
    );
    eprintln!(
        "the simulation of one Raft group is retired; `{} server` simulates whole servers",
        command::program()
    );
    let target = env::var_os("CARGO_TARGET_DIR")
        .map_or_else(|| checkout.join("target"), Into::into)
        .join("released");
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["build", "--no-default-features", "--bin", "simulate"]);
    cargo.arg("--manifest-path").arg(&manifest).arg("--target-dir").arg(&target);
    let status = cargo.status().context("cannot run cargo")?;
    ensure!(status.success(), "cannot build {}", manifest.display());
    Err(Command::new(target.join("debug/simulate")).args(env::args_os().skip(1)).exec().into())
}
