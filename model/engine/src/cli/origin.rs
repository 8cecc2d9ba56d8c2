//! The options that begin a command at a step of a saved trace, and the reading of traces.

use anyhow::{Context, Result, ensure};
use clap::Args;
use ringleader_trace::Trace;
use std::io::Read;
use std::path::{Path, PathBuf};

/// The maximum size of a trace file. Even a trace with the maximum number of steps is far smaller.
const BYTES_MAX: u64 = 64 << 20;

#[derive(Args)]
pub(super) struct Origin {
    /// Begin at the end of this trace. Unless a model is named, it is the trace's.
    #[arg(long, value_name = "TRACE")]
    pub(super) from: Option<PathBuf>,
    /// Begin after this step of the trace instead.
    #[arg(long, value_name = "N", requires = "from")]
    step: Option<usize>,
}

impl Origin {
    /// Returns the trace, and the number of its steps to take.
    pub(super) fn read(&self) -> Result<Option<(Trace, usize)>> {
        let Some(path) = &self.from else { return Ok(None) };
        let trace = read_trace(path)?;
        let length = super::verdicts::length(&trace);
        let step = self.step.unwrap_or(length);
        ensure!(
            step <= length,
            "{}: there is no step {step}; the last is {length}",
            path.display()
        );
        Ok(Some((trace, step)))
    }
}

pub(super) fn read_trace(file: &Path) -> Result<Trace> {
    let (path, mut text) = (file.display(), String::new());
    // Limit the read instead of checking the file size, because a pipe or a device has no size.
    let bytes =
        std::fs::File::open(file).and_then(|it| it.take(BYTES_MAX + 1).read_to_string(&mut text));
    let bytes = bytes.with_context(|| format!("cannot read {path}"))?;
    ensure!(bytes as u64 <= BYTES_MAX, "{path}: longer than the {BYTES_MAX} bytes that are read");
    Trace::from_json(&text).with_context(|| path.to_string())
}
