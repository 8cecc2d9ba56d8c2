//! Shows the progress of a long check on standard error.

use std::io::{self, IsTerminal as _, Write as _};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use crate::process::resident_bytes;
use crate::subject::Known;

/// The delay before the first progress message, so that short checks print nothing.
const QUIET: Duration = Duration::from_secs(2);

/// The interval between updates on a terminal, where each update overwrites the previous one.
/// Elsewhere, a new line is printed every `REPEAT`.
const REFRESH: Duration = Duration::from_millis(250);
const REPEAT: Duration = Duration::from_secs(10);

/// Runs `check`, and meanwhile displays the progress that it publishes in `known`.
pub(crate) fn during<T>(file: &str, known: &Known, check: impl FnOnce() -> T) -> T {
    let (running, ended) = mpsc::channel::<()>();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let (start, is_terminal) = (Instant::now(), io::stderr().is_terminal());
            let (before, after) = if is_terminal { ("\r\x1b[K", "") } else { ("", "\n") };
            let mut wait = QUIET;
            while ended.recv_timeout(wait) == Err(RecvTimeoutError::Timeout) {
                let _ = write!(io::stderr(), "{before}{}{after}", status(file, known, start));
                wait = if is_terminal { REFRESH } else { REPEAT };
            }
            if wait != QUIET {
                let _ = write!(io::stderr(), "{before}");
            }
        });
        let _running = running;
        check()
    })
}

/// Formats a status message that is short enough for one terminal line.
fn status(file: &str, known: &Known, start: Instant) -> String {
    let phase = match (known.operations.get(), known.progress.position()) {
        (None, _) => "reading".to_owned(),
        (Some((operations, _)), None) => format!("checking {operations} operations"),
        (Some(_), Some((done, total))) => format!("searching, at {done} of {total}"),
    };
    let tail = file.char_indices().nth_back(27).map_or(file, |(at, _)| &file[at..]);
    format!("{tail}: {phase}, {} s, {} MB", start.elapsed().as_secs(), resident_bytes() >> 20)
}
