//! A shell command with all the processes that it starts.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, ChildStdin, Command};
use tokio::time::Instant;

/// The maximum number of lines from the end of a log that an error message shows. `TAIL_BYTES`
/// limits how much of the log is read.
const TAIL_LINES: usize = 8;
const TAIL_BYTES: u64 = 64 << 10;
/// How many of the first lines of a longer output are shown too, and how much of each line.
const HEAD_LINES: usize = 3;
const LINE_CHARACTERS: usize = 250;

/// A running command in its own process group. Dropping it kills all of its processes.
pub(super) struct Process {
    pub(super) child: Child,
    /// The pipe to the standard input. It is kept apart, because waiting for the child would close it.
    pub(super) input: Option<ChildStdin>,
    group: i32,
    /// The ids and start times of the processes found so far, so that they can still be found if
    /// they lose their parent.
    known: BTreeSet<(i32, u64)>,
    /// A helper process that kills the group when its own standard input closes, which also happens
    /// if the harness is killed.
    watchdog: Option<Child>,
    /// Whether the processes may outlive this value.
    is_released: bool,
}

/// The fields of `/proc/PID/stat` for a live process.
struct Status {
    id: i32,
    parent: i32,
    group: i32,
    started: u64,
    is_stopped: bool,
}

impl Status {
    fn of(id: i32) -> Option<Self> {
        let text = fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
        let fields: Vec<&str> = text.rsplit_once(") ")?.1.split(' ').collect();
        let (parent, group) = (fields.get(1)?.parse().ok()?, fields.get(2)?.parse().ok()?);
        let (started, is_stopped) = (fields.get(19)?.parse().ok()?, fields[0] == "T");
        // A zombie counts as gone only once it has a single thread. The main thread can be a zombie
        // while other threads are still exiting and holding the sockets.
        let is_gone = fields[0] == "Z" && fields[17] == "1";
        (!is_gone).then_some(Self { id, parent, group, started, is_stopped })
    }
}

impl Process {
    /// Starts a short-lived command, without a watchdog.
    pub(super) fn spawn(command: &mut Command) -> io::Result<Self> {
        let mut child = command.process_group(0).kill_on_drop(true).spawn()?;
        let group = child.id().and_then(|id| i32::try_from(id).ok());
        let group = group.ok_or_else(|| io::Error::other("the process has no id"))?;
        let input = child.stdin.take();
        Ok(Self { child, input, group, known: BTreeSet::new(), watchdog: None, is_released: false })
    }

    /// Starts a long-running command, with a watchdog that kills it if the harness dies.
    pub(super) fn spawn_watched(command: &mut Command) -> io::Result<Self> {
        let mut process = Self::spawn(command)?;
        let mut watchdog = Command::new("sh");
        watchdog.args(["-c", "read _; kill -s KILL -- \"-$0\"", &process.group.to_string()]);
        watchdog.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        process.watchdog = Some(watchdog.process_group(0).kill_on_drop(true).spawn()?);
        Ok(process)
    }

    /// Leaves the processes running that the command has started.
    pub(super) fn release(mut self) {
        self.is_released = true;
    }

    pub(super) fn id(&self) -> u32 {
        self.group.unsigned_abs()
    }

    /// Returns the command's exit status, if it has exited.
    pub(super) fn exit(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Returns the live processes of the group and their descendants, some of which may have left
    /// the group.
    fn members(&mut self) -> Vec<Status> {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let all = entries.filter_map(|entry| Status::of(entry.file_name().to_str()?.parse().ok()?));
        let is_root =
            |it: &Status| it.group == self.group || self.known.contains(&(it.id, it.started));
        let (mut members, mut others): (Vec<Status>, Vec<Status>) = all.partition(is_root);
        let mut next = 0;
        while let Some(parent) = members.get(next).map(|it| it.id) {
            members.extend(others.extract_if(.., |it| it.parent == parent));
            next += 1;
        }
        self.known = members.iter().map(|it| (it.id, it.started)).collect();
        members
    }

    /// Signals every process, and returns how many there were.
    pub(super) fn signal_all(&mut self, signal: Signal) -> usize {
        self.members().iter().filter(|it| send(it.id, signal)).count()
    }

    /// Signals the process group, as a terminal does.
    pub(super) fn signal_group(&mut self, signal: Signal) {
        let group = self.group;
        for member in self.members().iter().filter(|it| it.group == group) {
            send(member.id, signal);
        }
    }

    /// Sends `SIGKILL` to every process, and returns how many there were. They are stopped first, so
    /// that none reacts to the death of another.
    pub(super) fn kill(&mut self) -> usize {
        if self.signal_all(Signal::STOP) == 0 { 0 } else { self.signal_all(Signal::KILL) }
    }

    /// Returns how many of the processes are stopped by a signal.
    pub(super) fn stopped(&mut self) -> usize {
        self.members().iter().filter(|it| it.is_stopped).count()
    }

    /// Waits until no process is left. Returns false if that takes longer than `time_limit`.
    pub(super) async fn ended(&mut self, time_limit: Duration) -> bool {
        let deadline = Instant::now() + time_limit;
        while self.exit().is_none() || !self.members().is_empty() {
            if Instant::now() >= deadline {
                return false;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        true
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if !self.is_released {
            self.kill();
        }
    }
}

/// Sends a signal to a process. Returns false if the process no longer exists.
fn send(id: i32, signal: Signal) -> bool {
    Pid::from_raw(id).is_some_and(|id| kill_process(id, signal).is_ok())
}

/// Formats the last lines of a log for an error message, indented and without control characters.
/// The latest command's first lines are included, because a server names a wrong flag before its usage.
pub(super) fn tail(log: &Path) -> String {
    let mut bytes = Vec::new();
    let read = fs::File::open(log).and_then(|mut file| {
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(TAIL_BYTES)))?;
        file.take(TAIL_BYTES).read_to_end(&mut bytes)
    });
    let text =
        String::from_utf8_lossy(&bytes).replace(|it: char| it.is_control() && it != '\n', " ");
    let cut = |line: &str| line.chars().take(LINE_CHARACTERS).collect();
    let mut lines: Vec<String> = text.lines().map(cut).collect();
    if read.is_err() || lines.is_empty() {
        return format!("{} is empty", log.display());
    }
    let end = lines.len().saturating_sub(TAIL_LINES);
    match lines[..end].iter().rposition(|it| it.starts_with("--- ")) {
        Some(heading) if !lines[end..].iter().any(|it| it.starts_with("--- ")) => {
            if heading + 1 + HEAD_LINES < end {
                lines.splice(heading + 1 + HEAD_LINES..end, ["...".to_owned()]);
            }
            lines.drain(..heading);
        }
        Some(_) | None => drop(lines.drain(..end)),
    }
    let last = lines.join("\n    ");
    format!("{} ends with:\n    {last}", log.display())
}
