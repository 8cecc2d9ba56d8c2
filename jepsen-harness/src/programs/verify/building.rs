//! Builds the other programs in a checkout, while `verify` checks the models.

use std::process::Stdio;

use crate::binaries::{Program, build_in_checkout};
use crate::output;
use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, setpriority_process};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

/// The nice value of the build. Checking the models has priority, because it gives a verdict
/// sooner.
const NICE: i32 = 15;

/// A cargo build that runs in the background. Dropping this value kills cargo.
pub(super) struct Building {
    cargo: Child,
    /// The names of the programs, for messages.
    pub(super) names: String,
}

impl Building {
    /// Starts building the programs. Returns `None` outside a checkout, where the programs are
    /// already installed.
    pub(super) fn start(programs: &[Program]) -> Result<Option<Self>> {
        let Some(command) = build_in_checkout(programs) else { return Ok(None) };
        let mut command = Command::from(command);
        // Leave cargo's messages in the pipe for now, so that they do not interleave with the model
        // checker's output.
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        let cargo = command.kill_on_drop(true).spawn().context("cannot start cargo")?;
        if let Some(pid) = cargo.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            // Ignore an error, which means that the priority is already lower.
            let _ = setpriority_process(Some(pid), NICE);
        }
        let names: Vec<_> = programs.iter().map(|program| program.name).collect();
        Ok(Some(Self { cargo, names: names.join(", ") }))
    }

    /// Returns whether cargo has built all programs already.
    pub(super) fn has_succeeded(&mut self) -> bool {
        self.cargo.try_wait().is_ok_and(|status| status.is_some_and(|it| it.success()))
    }

    /// Forwards cargo's messages, and waits for cargo to exit.
    pub(super) async fn finish(mut self) -> Result<()> {
        let messages = self.cargo.stderr.take().context("cargo has no standard error")?;
        let mut lines = BufReader::new(messages).split(b'\n');
        while let Some(line) = lines.next_segment().await? {
            output::tell(&String::from_utf8_lossy(&line));
        }
        ensure!(self.cargo.wait().await?.success(), "cargo could not build {}", self.names);
        Ok(())
    }
}
