//! Runs the commands of a system's file for a node: on this machine, in the node's network
//! namespace, or through the shell of another host.

use std::ffi::OsString;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;
use tokio::time::timeout;

use super::Unusable;
use super::nodes::{Nodes, Variables};
use super::process::{Process, tail};
use crate::command::quoted;

/// One of the file's commands, with what it needs to run for one node.
#[derive(Clone)]
pub(super) struct Call {
    /// The setting that holds the command, such as `node.setup`.
    pub(super) setting: String,
    pub(super) script: String,
    pub(super) node: usize,
    /// Variables besides those of the node.
    pub(super) variables: Variables,
    /// Whether the command runs as `node.user`.
    pub(super) is_owners: bool,
    /// Whether the command's output is appended to the node's log.
    pub(super) is_logged: bool,
}

impl Call {
    pub(super) fn new(setting: &str, script: &str, node: usize) -> Self {
        let (setting, script) = (setting.to_owned(), script.to_owned());
        Self { setting, script, node, variables: Vec::new(), is_owners: true, is_logged: true }
    }

    pub(super) fn with(mut self, name: &str, value: impl Into<OsString>) -> Self {
        self.variables.push((name.to_owned(), value.into()));
        self
    }

    pub(super) fn quiet(self) -> Self {
        Self { is_logged: false, ..self }
    }

    /// Lets the command keep the privileges of the harness.
    pub(super) fn privileged(self) -> Self {
        Self { is_owners: false, ..self }
    }
}

impl Nodes<'_> {
    /// Builds a command that runs `script` on this machine. `runner` is the program, with its
    /// arguments, that runs the shell.
    pub(super) fn shell(&self, runner: &[String], script: &str, variables: &Variables) -> Command {
        let mut words = runner.iter().map(String::as_str).chain(["sh", "-c", script]);
        let mut command = Command::new(words.next().unwrap_or_default());
        command.args(words).current_dir(&self.config.directory).stdin(Stdio::null());
        command.envs(&self.config.env).envs(variables.iter().cloned());
        command
    }

    /// Builds the local command of a call.
    pub(super) fn command(&self, call: &Call) -> Result<Command> {
        let node = &self.all[call.node];
        let (remote, owner) = (&self.config.node.shell, self.owner.filter(|_| call.is_owners));
        // `nsenter` must enter the namespace as root, so it changes the user itself.
        let runner = self.namespaces.as_ref().map_or_default(|it| it.entry(call.node, owner));
        let script = remote.as_ref().unwrap_or(&call.script);
        let mut command = self.shell(&runner, script, &node.variables);
        command.envs(call.variables.iter().cloned());
        if let Some((user, group)) = owner.filter(|_| runner.is_empty()) {
            command.uid(user).gid(group);
        }
        if remote.is_some() {
            command.stdin(Stdio::piped());
        }
        if call.is_logged {
            let log = OpenOptions::new().append(true).open(&node.log);
            let mut log = log.with_context(|| format!("cannot write {}", node.log.display()))?;
            writeln!(log, "--- {} of node {}", call.setting, call.node)?;
            command.stdout(log.try_clone()?).stderr(log);
        } else {
            command.stdout(Stdio::null()).stderr(Stdio::null());
        }
        Ok(command)
    }

    /// Sends `script`, after the variables of a call, to the shell that `process` has opened on
    /// another host. A script on standard input needs no quoting for `ssh`, which joins its
    /// arguments, or for a container command, which does not.
    pub(super) async fn send(&self, process: &mut Process, call: &Call, script: &str) {
        let Some(input) = &mut process.input else { return };
        let own = self.all[call.node].variables.iter().chain(&call.variables);
        let own = own.map(|(name, value)| (name, value.to_string_lossy()));
        let all = self.config.env.iter().map(|(name, value)| (name, value.into())).chain(own);
        let exports: Vec<String> =
            all.map(|(name, value)| format!("export {name}={}\n", quoted(&value))).collect();
        // The braces make the shell read all of the script before it runs any.
        let text = format!("{{\n{}{script}\n}}; exit\n", exports.concat());
        // If the shell has not opened, its exit status reports that.
        let _ = timeout(self.config.start_time(), input.write_all(text.as_bytes())).await;
    }

    /// Starts a call.
    pub(super) async fn launch(&self, call: &Call) -> Result<Process> {
        let mut process = Process::spawn(&mut self.command(call)?).context("cannot start sh")?;
        self.send(&mut process, call, &format!("sh -c {} </dev/null", quoted(&call.script))).await;
        Ok(process)
    }

    /// Runs a call. Returns an error if it fails or times out.
    pub(super) async fn run(&self, call: &Call) -> Result<()> {
        let mut process = self.launch(call).await?;
        let outcome = match timeout(self.config.start_time(), process.child.wait()).await {
            Ok(Ok(status)) if status.success() => {
                // The command of a service may leave the server behind as its own descendant.
                if self.config.node.kill.is_some() {
                    process.release();
                }
                return Ok(());
            }
            Ok(status) => format!("failed ({})", status?),
            Err(_) => format!("did not finish within {} s", self.config.start_time().as_secs()),
        };
        let (Call { setting, node, .. }, log) = (call, tail(&self.all[call.node].log));
        Err(Unusable(format!("{setting} {outcome} for node {node}; {log}")).into())
    }

    /// Runs the command `node.{name}` for a node, if the file has it.
    pub(super) async fn hook(
        &self,
        name: &str,
        script: Option<&str>,
        id: usize,
        fault: &str,
    ) -> Result<()> {
        let Some(script) = script else { return Ok(()) };
        self.run(&Call::new(&format!("node.{name}"), script, id).with("FAULT", fault)).await
    }

    /// Runs calls at the same time, and returns for each whether it succeeded within `time_limit`.
    pub(super) async fn ask_all(&self, calls: &[Call], time_limit: Duration) -> Result<Vec<bool>> {
        let (mut processes, mut answers) = (Vec::new(), Vec::new());
        for call in calls {
            processes.push(self.launch(call).await?);
        }
        let deadline = tokio::time::Instant::now() + time_limit;
        for process in &mut processes {
            let status = tokio::time::timeout_at(deadline, process.child.wait()).await;
            answers.push(status.ok().transpose()?.is_some_and(|status| status.success()));
        }
        Ok(answers)
    }

    /// Runs a call, and returns whether it succeeded within `time_limit`.
    pub(super) async fn ask(&self, call: Call, time_limit: Duration) -> Result<bool> {
        Ok(self.ask_all(&[call], time_limit).await? == [true])
    }

    /// Runs a call that changes a host, and remembers the call that takes the change back.
    pub(super) async fn change(&mut self, call: &Call, undo: Option<Call>) -> Result<()> {
        self.undos.extend(undo);
        self.run(call).await
    }

    /// Takes back the changes that were made since there were `count` of them, latest first.
    pub(super) async fn undo_to(&mut self, count: usize) -> Result<()> {
        let mut result = Ok(());
        while self.undos.len() > count
            && let Some(call) = self.undos.pop()
        {
            result = result.and(self.run(&call).await);
        }
        result
    }
}
