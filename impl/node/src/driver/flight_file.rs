//! The file of this process's [full flight recording](ringleader_wire::full_recording).
//!
//! Each turn is written before its actions are carried out, so the file contains everything that
//! the process did, even if it is killed. The file is never synced, so it survives a process crash
//! but not a power failure.

use ringleader_protocols::host::NodeId;
use ringleader_wire::full_recording::{self, EXTENSION, Header, Turn};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

pub(crate) struct FlightFile(File);

impl FlightFile {
    /// Creates `node-N-P.recording`, where `N` is the node's id and `P` is a process number higher
    /// than in any of the node's existing files in the directory.
    pub(crate) fn create(
        directory: &Path,
        (node, store): (NodeId, Option<u64>),
        recovered: &Turn,
    ) -> io::Result<Self> {
        let (prefix, suffix) = (format!("node-{node}-"), format!(".{EXTENSION}"));
        let number_in = |name: &str| name.strip_circumfix(&prefix, &suffix)?.parse().ok();
        let mut last: u64 = 0;
        for entry in fs::read_dir(directory)? {
            last = last.max(entry?.file_name().to_str().and_then(number_in).unwrap_or(0));
        }
        let header = Header::new(node, last.saturating_add(1), store);
        let start = full_recording::encode_start(&header, recovered).map_err(io::Error::other)?;
        // Give the file its final name only once its header is complete.
        let path = directory.join(format!("{prefix}{}{suffix}", header.process));
        let unfinished = path.with_extension("unfinished");
        let mut file = File::create(&unfinished)?;
        file.write_all(&start)?;
        fs::rename(unfinished, path)?;
        Ok(Self(file))
    }

    pub(super) fn append(&mut self, turn: &Turn) -> io::Result<()> {
        if turn.is_empty() {
            return Ok(());
        }
        self.0.write_all(&full_recording::encode_turn(turn).map_err(io::Error::other)?)
    }
}
