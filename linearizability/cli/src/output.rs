//! Writes to files and standard streams.

use std::fs;
use std::io::{self, Write as _};

/// Writes a file; `-` is standard output.
pub(crate) fn write(file: &str, bytes: &[u8]) -> io::Result<()> {
    if file == "-" { say_bytes(bytes) } else { fs::write(file, bytes) }
}

/// Writes to standard output. A closed pipe is not an error.
pub(crate) fn say(text: &str) -> io::Result<()> {
    say_bytes(text.as_bytes())
}

fn say_bytes(bytes: &[u8]) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    match stdout.write_all(bytes).and_then(|()| stdout.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => written,
    }
}

/// Writes an error to standard error. A failure to write is ignored.
pub(crate) fn complain(error: &str) {
    let _ = writeln!(io::stderr(), "error: {error}");
}

/// Writes a progress message to standard error.
pub(crate) fn progress(text: &str) {
    let _ = writeln!(io::stderr(), "{text}");
}
