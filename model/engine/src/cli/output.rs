//! Exit codes, number formatting and progress output, shared by all commands.

use crate::check::Progress;
use std::io::{IsTerminal, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// A property was violated, or a mutant survived.
pub const VIOLATED: u8 = 1;
/// The arguments or the input cannot be used.
pub(crate) const UNUSABLE: u8 = 2;
/// The search ran out of time or memory, or left something unchecked.
pub const UNDECIDED: u8 = 3;
/// Every property holds, but a model's state count differs from the pinned one, or no model runs some changed code.
pub const CHANGED: u8 = 4;
/// The program is broken, or did not build.
pub const BROKEN: u8 = 101;

/// Writes to standard output. Ignores a broken pipe, so that the exit code still reports the
/// verdict.
///
/// # Errors
///
/// If the write fails for another reason.
pub fn say(text: &str) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
            Err(anyhow::Error::new(error).context("cannot write to standard output"))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Writes to standard error, and ignores any failure to do so.
pub fn remark(text: &str) {
    let _ = std::io::stderr().write_all(text.as_bytes());
}

/// Returns the file name of this program.
pub(super) fn program() -> String {
    let path = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    path.file_name().unwrap_or("model".as_ref()).to_string_lossy().into_owned()
}

/// Converts the result of a command into an exit code, and prints the error if there is one.
pub fn exit_code(result: anyhow::Result<ExitCode>) -> ExitCode {
    result.unwrap_or_else(|error| {
        remark(&format!("{}: {error:#}\n", program()));
        ExitCode::from(UNUSABLE)
    })
}

/// Prints a shell completion script.
///
/// # Errors
///
/// If standard output cannot be written.
pub fn completions(
    shell: clap_complete::Shell,
    mut command: clap::Command,
) -> anyhow::Result<ExitCode> {
    // Write to a buffer first, because `generate` panics on a write error.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, program(), &mut script);
    say(&String::from_utf8_lossy(&script))?;
    Ok(ExitCode::SUCCESS)
}

/// Formats a number with thousands separators, as in `1,234,567`.
#[must_use]
pub fn grouped(number: usize) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (position, digit) in digits.chars().enumerate() {
        if position > 0 && (digits.len() - position).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats a number followed by `noun`, with a plural `s` unless the number is 1.
pub(super) fn counted(number: usize, noun: &str) -> String {
    format!("{} {noun}{}", grouped(number), if number == 1 { "" } else { "s" })
}

/// The interval between progress lines when standard error is not a terminal.
const LINE_EVERY: Duration = Duration::from_secs(5);

/// Shows the progress of a search on standard error.
pub(super) struct Meter {
    name: String,
    started: Instant,
    written: Instant,
    terminal: bool,
}

impl Meter {
    pub(super) fn new(name: &str) -> Self {
        let terminal = std::io::stderr().is_terminal();
        Self { name: name.to_owned(), started: Instant::now(), written: Instant::now(), terminal }
    }

    pub(super) fn show(&mut self, progress: Progress) {
        let Progress { states, depth } = progress;
        self.write(&format!("{}, depth {depth}", counted(states, "state")));
    }

    /// Shows a progress message with the elapsed time.
    pub(super) fn write(&mut self, how_far: &str) {
        let seconds = self.started.elapsed().as_secs_f64();
        let line = format!("{}: {how_far}, {seconds:.0} s", self.name);
        if self.terminal {
            remark(&format!("\r{line}\x1b[K"));
        } else if self.written.elapsed() > LINE_EVERY {
            self.written = Instant::now();
            remark(&format!("{line}\n"));
        }
    }

    pub(super) fn finish(self) {
        if self.terminal {
            remark("\r\x1b[K");
        }
    }
}
