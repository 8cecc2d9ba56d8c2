//! The last inputs of a replica's machine, as a file: any process of the same version can replay them.
//!
//! ```text
//! offset  0           8 ..                ..           ..
//! bytes   "RLFLIGHT"  version, line feed  crc32c u32   the encoded recording
//! ```
//!
//! The version is the program's. What a machine holds has no format of its own that outlives it: only the
//! version that wrote a file reads it, which is also the only one that behaves as that one did. Between two
//! versions it takes the same build: nothing here tells builds apart.

use crate::Command;
use crate::codec::{self, DecodeError, EncodeError};
use ringleader_core::group::{Group, invariant};
use ringleader_core::ids::Tick;
use ringleader_core::machine::Input;
use serde::{Deserialize, Serialize};

/// The first bytes of a file.
pub const MAGIC: [u8; 8] = *b"RLFLIGHT";

/// Longest encoded recording: 256 MiB. Two halves hold some 3 MB; what is long is a log with large
/// transactions that a replica cannot apply yet.
pub const RECORDING_LENGTH_MAX: usize = 256 << 20;

/// The program that writes files, and reads its own.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The machine of a replica.
pub type Replicated = Group<Command>;

/// Inputs in their order, and the machine that got them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stretch {
    /// The machine before the first input.
    pub start: Replicated,
    /// Each with the time at which it came.
    pub inputs: Vec<(Tick, Input<Replicated>)>,
}

/// The last inputs of a machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recording {
    /// Each begins where the one before it ends. The last one may have no input yet.
    pub stretches: Vec<Stretch>,
    /// The machine after the last input. None if that input broke an invariant: then nothing was
    /// recorded any more.
    pub end: Option<Replicated>,
}

/// Why bytes are no recording.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecordingError {
    /// The bytes are not in this format.
    #[error("this is not what a flight recorder wrote")]
    Magic,
    /// Another version wrote them.
    #[error(
        "version {found} of ringleader wrote this, and only that one can read it: this is {VERSION}"
    )]
    Version {
        /// That version.
        found: String,
    },
    /// Not the bytes that were written.
    #[error("the file is damaged: its checksum is another")]
    Checksum,
    /// The bytes hold something else.
    #[error("{0}")]
    Malformed(#[from] DecodeError),
    /// A machine that cannot be.
    #[error("a recorded machine contradicts itself: {0}")]
    Unsound(&'static str),
}

/// Encodes a recording.
///
/// # Errors
/// When it is longer than [`RECORDING_LENGTH_MAX`].
pub fn encode(recording: &Recording) -> Result<Vec<u8>, EncodeError> {
    let content = codec::encode(recording, RECORDING_LENGTH_MAX)?;
    let checksum = crc32c::crc32c(&content).to_le_bytes();
    Ok([&MAGIC[..], VERSION.as_bytes(), b"\n", &checksum, &content].concat())
}

/// Decodes a recording.
///
/// # Errors
/// When the bytes are anything but what this version wrote.
pub fn decode(bytes: &[u8]) -> Result<Recording, RecordingError> {
    let rest = bytes.strip_prefix(&MAGIC).ok_or(RecordingError::Magic)?;
    let end = rest.iter().position(|&byte| byte == b'\n').ok_or(RecordingError::Checksum)?;
    let (version, rest) = (&rest[..end], &rest[end + 1..]);
    if version != VERSION.as_bytes() {
        let found = String::from_utf8_lossy(version).into_owned();
        return Err(RecordingError::Version { found });
    }
    let (checksum, content) = rest.split_first_chunk().ok_or(RecordingError::Checksum)?;
    if u32::from_le_bytes(*checksum) != crc32c::crc32c(content) {
        return Err(RecordingError::Checksum);
    }
    let recording: Recording = codec::decode_long::<_, RECORDING_LENGTH_MAX>(content)?;
    let starts = recording.stretches.iter().map(|stretch| &stretch.start);
    for machine in starts.chain(&recording.end) {
        if !machine.log().is_sound() {
            return Err(RecordingError::Unsound("LOG: the parts of a log fit together"));
        }
        invariant::replica_is_sound(machine).map_err(RecordingError::Unsound)?;
    }
    Ok(recording)
}
