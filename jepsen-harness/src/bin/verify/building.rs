//! Builds the other programs in a checkout, while `verify` checks the models.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use jepsen_harness::binaries::{Program, build_in_checkout};
use jepsen_harness::output;
use rustix::process::{Pid, setpriority_process};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

/// The nice value of the build. The models get the processors first, because their verdict is ready sooner.
const NICE: i32 = 15;

/// A run of cargo in the background. Dropping it ends cargo.
pub(crate) struct Building {
    cargo: Child,
    /// The names of the programs, for messages.
    pub(crate) names: String,
}

impl Building {
    /// Starts to build the programs. Returns `None` outside a checkout, where the programs are installed.
    pub(crate) fn start(programs: &[Program]) -> Result<Option<Self>> {
        let Some(command) = build_in_checkout(programs) else { return Ok(None) };
        let mut command = Command::from(command);
        // Cargo's messages wait in the pipe, so that they do not break up those of the models.
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        let cargo = command.kill_on_drop(true).spawn().context("cannot start cargo")?;
        if let Some(pid) = cargo.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            // A refusal means that the priority is lower already.
            let _ = setpriority_process(Some(pid), NICE);
        }
        let names: Vec<_> = programs.iter().map(|program| program.name).collect();
        Ok(Some(Self { cargo, names: names.join(", ") }))
    }

    /// Returns whether cargo has built all programs already.
    pub(crate) fn has_succeeded(&mut self) -> bool {
        self.cargo.try_wait().is_ok_and(|status| status.is_some_and(|it| it.success()))
    }

    /// Passes cargo's messages on, and waits until cargo has ended.
    pub(crate) async fn finish(mut self) -> Result<()> {
        let messages = self.cargo.stderr.take().context("cargo has no standard error")?;
        let mut lines = BufReader::new(messages).split(b'\n');
        while let Some(line) = lines.next_segment().await? {
            output::tell(&String::from_utf8_lossy(&line));
        }
        ensure!(self.cargo.wait().await?.success(), "cargo could not build {}", self.names);
        Ok(())
    }
}
