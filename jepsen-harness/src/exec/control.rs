//! Starts, kills, stops and pauses nodes. A node is a local process, a process on another host, or a
//! service that the file's own commands control.

use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use rustix::process::Signal;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use super::Unusable;
use super::commands::Call;
use super::nodes::{Nodes, POLL, QUESTION_MAX};
use super::process::Process;
use crate::command::quoted;
use crate::nemesis::Effect;

/// How long a node that is down or paused gets to show that it still answers.
pub(super) const SILENCE: Duration = Duration::from_secs(1);

impl Nodes<'_> {
    /// Returns whether the file's own commands control the nodes.
    fn are_services(&self) -> bool {
        self.config.node.kill.is_some()
    }

    /// Returns whether the harness controls processes on other hosts.
    fn are_remote(&self) -> bool {
        self.config.node.shell.is_some() && !self.are_services()
    }

    /// Returns a call of `script` that can use the functions of `remote.sh` on a node's processes.
    fn remote(&self, id: usize, script: &str) -> Call {
        let file = format!("{}.{}", self.all[id].data.display(), self.all[id].starts);
        let functions = include_str!("remote.sh");
        Call::new("node.shell", &format!("pid_file={}\n{functions}{script}", quoted(&file)), id)
    }

    pub(super) async fn spawn(&mut self, id: usize) -> Result<()> {
        let call = Call::new("node.start", &self.config.node.start, id);
        self.all[id].starts += 1;
        self.all[id].is_up = true;
        if self.are_services() {
            return self.run(&call).await;
        }
        let mut command = self.command(&call)?;
        self.all[id].preload.iter().for_each(|preload| preload.apply(&mut command));
        let mut process = Process::spawn_watched(&mut command)
            .with_context(|| format!("cannot start node {id}"))?;
        if self.are_remote() {
            // The shell's input ends when the harness dies, and the background job then kills the node.
            let script = format!(
                "exec 3<&0\n{{ read -r _ <&3; kill_all; }} >/dev/null 2>&1 &\n\
                 setsid sh -c 'echo $$ >\"$0\" && exec sh -c \"$1\"' \"$pid_file\" {} </dev/null 3<&-\n\
                 status=$?; kill $!; exit $status",
                quoted(&call.script)
            );
            self.send(&mut process, &call, &self.remote(id, &script).script).await;
        }
        self.dialers[id].store(process.id(), Ordering::Relaxed);
        self.all[id].process = Some(process);
        Ok(())
    }

    /// Returns a call with the variable `NODE_PID`, if the node has a process.
    pub(super) fn with_process_id(&self, call: Call) -> Call {
        match &self.all[call.node].process {
            None => call,
            Some(_) if self.are_remote() => {
                let script = format!("export NODE_PID=$(cat \"$pid_file\")\n{}", call.script);
                Call { script: self.remote(call.node, &script).script, ..call }
            }
            Some(process) => call.with("NODE_PID", process.id().to_string()),
        }
    }

    /// Kills those of these nodes that are up, together, and says what has happened to them.
    pub(super) async fn kill(&mut self, victims: &[usize]) -> Result<Effect> {
        let victims: Vec<usize> =
            victims.iter().copied().filter(|id| self.all[*id].is_up).collect();
        let call = |id: &usize| match &self.config.node.kill {
            Some(script) => Some(Call::new("node.kill", script, *id)),
            None => self.are_remote().then(|| self.remote(*id, "kill_all; await_end")),
        };
        // The command may fail because the node has died by itself. Only the result counts.
        let calls: Vec<Call> = victims.iter().filter_map(call).collect();
        self.ask_all(&calls, self.config.start_time()).await?;
        let mut dying: Vec<Process> =
            victims.iter().filter_map(|id| self.all[*id].process.take()).collect();
        let count: usize = dying.iter_mut().map(Process::kill).sum();
        for process in &mut dying {
            if !process.ended(self.config.start_time()).await {
                bail!("a node outlived SIGKILL by {} s", self.config.start_time().as_secs());
            }
        }
        for id in &victims {
            self.ensure_down(*id).await?;
        }
        Ok(if calls.is_empty() {
            Effect::of(count > 0, format!("{count} processes died of signal 9"))
        } else {
            Effect::Measured(format!("{} nodes were killed and stopped listening", calls.len()))
        })
    }

    /// Checks that a node has stopped listening after it was killed or stopped. Otherwise faults do
    /// not reach its server.
    async fn ensure_down(&mut self, id: usize) -> Result<()> {
        let (address, has_hosts) = (self.all[id].address, self.config.node.hosts.is_some());
        let wait = if self.are_services() { self.config.start_time() } else { Duration::ZERO };
        let deadline = Instant::now() + wait;
        // A container that is gone does not even refuse a connection.
        let time_limit = if has_hosts { SILENCE } else { QUESTION_MAX };
        while timeout(time_limit, TcpStream::connect(address))
            .await
            .map_or(!has_hosts, |it| it.is_ok())
        {
            if Instant::now() >= deadline {
                let cause = if self.are_services() {
                    "node.kill or node.stop"
                } else {
                    "its processes ended; if a daemon such as Docker or systemd runs the server, \
                     give node.kill"
                };
                return Err(Unusable(format!(
                    "node {id} still listens at {address} after {cause}"
                ))
                .into());
            }
            sleep(POLL).await;
        }
        self.all[id].is_up = false;
        Ok(())
    }

    /// Asks a node to stop, and waits until it has.
    pub(super) async fn terminate(&mut self, id: usize) -> Result<()> {
        self.request_stop(id).await?;
        let limit = self.config.start_time();
        let has_ended = if self.are_remote() {
            self.ask(self.remote(id, "await_end"), limit).await?
        } else if let Some(process) = &mut self.all[id].process {
            process.ended(limit).await
        } else {
            true
        };
        if !has_ended {
            bail!("node {id} did not stop within {} s of node.stop_signal", limit.as_secs());
        }
        self.all[id].process = None;
        self.ensure_down(id).await
    }

    async fn request_stop(&mut self, id: usize) -> Result<()> {
        let (node, signal) = (&self.config.node, self.config.node.stop_signal);
        if let Some(script) = node.stop.as_ref().or(node.kill.as_ref()) {
            return self.run(&Call::new("node.stop", script, id)).await;
        }
        if self.are_remote() {
            let name = format!("{signal:?}").to_uppercase();
            let script = format!("kill -{name} -$(cat \"$pid_file\")");
            return self.run(&self.remote(id, &script)).await;
        }
        self.all[id].process.iter_mut().for_each(|it| it.signal_group(signal.into()));
        Ok(())
    }

    /// Pauses these nodes. Returns the effect, if it can be measured at once.
    pub(super) async fn pause(&mut self, victims: &[usize]) -> Result<Option<Effect>> {
        let node = &self.config.node;
        for &id in victims {
            let calls = match node.pause.as_ref().zip(node.resume.as_ref()) {
                Some((pause, resume)) => {
                    Some((Call::new("node.pause", pause, id), Call::new("node.resume", resume, id)))
                }
                None => self.are_remote().then(|| {
                    let wait =
                        "signal_all STOP; until find_members && [ $stopped -gt 0 ]; do :; done";
                    (self.remote(id, wait), self.remote(id, "signal_all CONT"))
                }),
            };
            match (calls, &mut self.all[id].process) {
                (Some((pause, resume)), _) => self.change(&pause, Some(resume)).await?,
                (None, Some(process)) => drop(process.signal_all(Signal::STOP)),
                (None, None) => {}
            }
        }
        let Some(ready) = node.ready.as_ref().filter(|_| node.pause.is_some()) else {
            let text = format!("the processes of {} nodes were stopped", victims.len());
            return Ok(self.are_remote().then_some(Effect::Measured(text)));
        };
        let calls: Vec<Call> =
            victims.iter().map(|id| Call::new("node.ready", ready, *id).quiet()).collect();
        let count = self.ask_all(&calls, SILENCE).await?.iter().filter(|it| **it).count();
        Ok(Some(Effect::of(count == 0, format!("node.ready succeeded on {count} paused nodes"))))
    }

    /// Resumes the local processes of these nodes, and says how many had been stopped.
    pub(super) fn resume_processes(&mut self, victims: &[usize]) -> Effect {
        let mut stopped = 0;
        for id in victims {
            if let Some(process) = &mut self.all[*id].process {
                stopped += process.stopped();
                process.signal_all(Signal::CONT);
            }
        }
        Effect::of(stopped > 0, format!("{stopped} processes were stopped"))
    }

    /// Takes back every change to a host, and stops every node. Kills those that do not stop in time.
    /// Errors are ignored, because the verdict is settled by now, and the rest must still be cleaned up.
    pub(super) async fn stop(mut self) {
        let _ = self.undo_to(0).await;
        let up: Vec<usize> = (0..self.all.len()).filter(|id| self.all[*id].is_up).collect();
        for id in &up {
            let _ = self.request_stop(*id).await;
        }
        let deadline = Instant::now() + QUESTION_MAX;
        for id in up {
            // On another host, processes may be left after the shell has ended.
            let is_remote = self.are_remote();
            if let Some(process) = &mut self.all[id].process
                && (!process.ended(deadline.saturating_duration_since(Instant::now())).await
                    || is_remote)
            {
                let _ = self.kill(&[id]).await;
            }
        }
        for id in 0..self.all.len() {
            if let Some(device) = self.all[id].device.take() {
                let _ = device.detach();
            }
            if let Some(home) = &self.all[id].remote_home {
                let script = format!("rm -rf -- {}", quoted(home));
                let _ = self.run(&Call::new("node.shell", &script, id)).await;
            }
        }
    }
}
