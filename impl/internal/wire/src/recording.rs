//! The file format of a flight recording: the latest inputs of a replica's machine, which any
//! process of the same version can replay.
//!
//! ```text
//! offset  0           8 ..                ..           ..
//! bytes   "RLFLIGHT"  version, line feed  crc32c u32   the encoded recording
//! ```
//!
//! The version in the file is the program's version. A machine's state has no stable format, so
//! only the version that wrote a file can read it, and only that version would behave the same way
//! in a replay. For a development build between two releases, the very same build is needed, but
//! the file cannot tell such builds apart.

use crate::Command;
use crate::codec::{self, DecodeError, EncodeError};
use ringleader_core::group::{Group, invariant};
use ringleader_core::ids::Tick;
use ringleader_core::machine::Input;
use serde::{Deserialize, Serialize};

/// The first bytes of a file.
pub const MAGIC: [u8; 8] = *b"RLFLIGHT";

/// The maximum length of an encoded recording: 256 MiB. The recorder's two halves hold only about 3
/// MB of inputs. A recording gets long when the machine's log holds large transactions that the
/// replica cannot apply yet.
pub const RECORDING_LENGTH_MAX: usize = 256 << 20;

/// The version of this program, which is written to each file and must match when a file is read.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The machine of a replica.
pub type Replicated = Group<Command>;

/// A sequence of inputs, and the state of the machine before it received them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stretch {
    /// The machine before the first input.
    pub start: Replicated,
    /// The inputs in order, each with the time at which it arrived.
    pub inputs: Vec<(Tick, Input<Replicated>)>,
}

/// The last inputs of a machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recording {
    /// The recorded stretches, each of which begins where the previous one ends. The last stretch
    /// may have no inputs yet.
    pub stretches: Vec<Stretch>,
    /// The machine after the last input, or `None` if that input broke an invariant, which ends the
    /// recording.
    pub end: Option<Replicated>,
}

/// The reason that bytes cannot be decoded as a recording.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecordingError {
    /// The bytes do not start with the magic of a recording.
    #[error("this is not what a flight recorder wrote")]
    Magic,
    /// A different version of the program wrote the recording.
    #[error(
        "version {found} of ringleader wrote this, and only that one can read it: this is {VERSION}"
    )]
    Version {
        /// The version that wrote the recording.
        found: String,
    },
    /// The checksum does not match, or the file is cut off.
    #[error("the file is damaged: its checksum is another")]
    Checksum,
    /// The content cannot be decoded.
    #[error("{0}")]
    Malformed(#[from] DecodeError),
    /// A recorded machine is in a state that violates an invariant.
    #[error("a recorded machine contradicts itself: {0}")]
    Unsound(&'static str),
}

/// Encodes a recording.
///
/// # Errors
/// Fails if the encoding is longer than [`RECORDING_LENGTH_MAX`].
pub fn encode(recording: &Recording) -> Result<Vec<u8>, EncodeError> {
    let content = codec::encode(recording, RECORDING_LENGTH_MAX)?;
    let checksum = crc32c::crc32c(&content).to_le_bytes();
    Ok([&MAGIC[..], VERSION.as_bytes(), b"\n", &checksum, &content].concat())
}

/// Decodes a recording.
///
/// # Errors
/// Fails unless the bytes are an intact recording that this version has written.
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
