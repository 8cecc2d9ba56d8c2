//! Exit codes, number formatting and progress output, shared by all commands.

use ringleader_checker::search::Progress;
use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

/// A property fails; or a mutant survived.
pub(crate) const VIOLATED: u8 = 1;
/// The arguments or the input cannot be used.
pub(crate) const UNUSABLE: u8 = 2;
/// The time or the memory ran out.
pub(crate) const UNDECIDED: u8 = 3;
/// The program is broken, or did not build.
pub(crate) const BROKEN: u8 = 101;

/// Writes to standard output. A reader that has gone is no error: the exit code still speaks.
pub(crate) fn say(text: &str) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
            Err(anyhow::Error::new(error).context("cannot write to standard output"))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Writes to standard error. If it is closed, the work goes on.
pub(crate) fn remark(text: &str) {
    let _ = std::io::stderr().write_all(text.as_bytes());
}

/// The command by which the user started this program: the alias in a checkout, or the installed name.
pub(crate) fn invocation() -> &'static str {
    let is_ours = std::env::var_os("CARGO_PKG_NAME").is_some_and(|it| it == env!("CARGO_PKG_NAME"));
    if is_ours { "cargo model" } else { "model" }
}

/// `1234567` as `1,234,567`.
pub(crate) fn grouped(number: usize) -> String {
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

/// How often a line of progress is written where it cannot be overwritten.
const LINE_EVERY: Duration = Duration::from_secs(5);

/// Shows on standard error how far a search is.
pub(crate) struct Meter {
    name: &'static str,
    started: Instant,
    written: Instant,
    terminal: bool,
}

impl Meter {
    pub(crate) fn new(name: &'static str) -> Self {
        let terminal = std::io::stderr().is_terminal();
        Self { name, started: Instant::now(), written: Instant::now(), terminal }
    }

    pub(crate) fn show(&mut self, progress: Progress) {
        let Progress { states, depth } = progress;
        self.write(&format!("{} states, depth {depth}", grouped(states)));
    }

    /// Shows how far it is, in words.
    pub(crate) fn write(&mut self, how_far: &str) {
        let seconds = self.started.elapsed().as_secs_f64();
        let line = format!("{}: {how_far}, {seconds:.0} s", self.name);
        if self.terminal {
            remark(&format!("\r{line}\x1b[K"));
        } else if self.written.elapsed() > LINE_EVERY {
            self.written = Instant::now();
            remark(&format!("{line}\n"));
        }
    }

    pub(crate) fn finish(self) {
        if self.terminal {
            remark("\r\x1b[K");
        }
    }
}
