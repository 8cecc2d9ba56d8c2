//! Stands in for the retired simulation, which a checkout's `dev` build leaves out.

use crate::Arguments;
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::env;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

/// Builds this program with the retired simulation, and replaces this process with that program.
pub(crate) fn run(_: &Arguments) -> Result<u8> {
    let checkout = env!("CARGO_MANIFEST_DIR");
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // Remove the variables that Cargo set for this process. A change in them would rerun some build
    // scripts, and recompile everything that depends on those crates.
    for (name, _) in env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|it| name.to_string_lossy().starts_with(it))
        {
            cargo.env_remove(name);
        }
    }
    cargo.args([
        "build",
        "--workspace",
        "--bin",
        "simulate",
        "--features",
        "ringleader-sim/legacy",
    ]);
    cargo.arg("--message-format=json-render-diagnostics").current_dir(checkout);
    let cannot_build = || format!("cannot build the simulation of one Raft group in {checkout}");
    let built = cargo.stderr(Stdio::inherit()).output().with_context(cannot_build)?;
    ensure!(built.status.success(), cannot_build());
    let messages = serde_json::Deserializer::from_slice(&built.stdout).into_iter::<Value>();
    let program = messages.flatten().find_map(|it| it["executable"].as_str().map(str::to_owned));
    Err(Command::new(program.with_context(cannot_build)?)
        .args(env::args_os().skip(1))
        .exec()
        .into())
}
