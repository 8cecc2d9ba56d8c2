//! Files and standard streams.

use std::fs;
use std::io::{self, Read as _, Write as _};

/// Reads a whole file, or standard input if `file` is `-`.
pub(crate) fn read(file: &str) -> io::Result<Vec<u8>> {
    if file == "-" {
        let mut bytes = Vec::new();
        io::stdin().lock().read_to_end(&mut bytes)?;
        Ok(bytes)
    } else {
        fs::read(file)
    }
}

/// The number of bytes that are read from the start of a file to detect what it contains.
const START_BYTES: u64 = 1 << 18;

/// Reads the first lines of a file, up to `START_BYTES`.
pub(crate) fn read_start(file: &str) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    fs::File::open(file)?.take(START_BYTES).read_to_end(&mut bytes)?;
    if bytes.len() as u64 == START_BYTES
        && let Some(last) = bytes.iter().rposition(|byte| *byte == b'\n')
    {
        bytes.truncate(last + 1);
    }
    Ok(bytes)
}

/// Returns the size of a regular file in bytes, or `None` for standard input, a pipe or the like.
pub(crate) fn size(file: &str) -> Option<u64> {
    let metadata = fs::metadata(file).ok().filter(|it| file != "-" && it.is_file())?;
    Some(metadata.len())
}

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
