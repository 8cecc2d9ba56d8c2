//! Writes to standard output and standard error without panicking.
//!
//! A closed pipe is not an error. Any other failure to write to standard output is an error,
//! because the verdict would be lost.

use std::io::{self, ErrorKind, Write};

/// Writes to standard output, and flushes it.
///
/// # Errors
///
/// If it cannot be written, unless the reader closed the pipe.
pub(crate) fn print(text: &str) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    match stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        written => written,
    }
}

/// Writes a line to standard error. A failure to write is ignored.
pub(crate) fn tell(line: &str) {
    let _ = writeln!(io::stderr(), "{line}");
}
