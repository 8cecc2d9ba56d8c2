//! A full flight recording: what the replicas of one process wrote, synced, sent and received, from its start to its
//! end. The recordings of all nodes can be joined and held against the rules of the models.
//!
//! ```text
//! file    "RLFLFULL"  version u8  a frame with the header, and then one with the events of each turn
//! frame   length u32  crc32c of the length u32  crc32c of the content u32  the encoded content
//! ```
//!
//! The first turn holds only the replicas that the process has recovered. A killed process may leave half a frame,
//! which is ignored: nothing in a turn is carried out before its frame is written.
//!
//! A [`Digest`] stands for each command, so a recording holds no data of clients. Unlike a
//! [`recording`](crate::recording) it holds no machine, so any release that knows its version can read it.

use crate::Command;
use crate::codec::{self, DecodeError, EncodeError};
use crate::recording::RECORDING_LENGTH_MAX;
use ringleader_core::group::{Durable, Group, Message, Write};
use ringleader_core::host::{GroupId, NodeId, PeerId};
use ringleader_core::ids::{IoNumber, LogEnd, LogIndex, ReplicaId, Term};
use ringleader_core::quorum::ReplicaSet;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io::{self, Read};

const MAGIC: [u8; 8] = *b"RLFLFULL";
const VERSION: u8 = 1;

/// The extension of a recording's file.
pub const EXTENSION: &str = "recording";

/// The checksum of a command.
pub type Digest = u32;

/// The digest of a command.
#[must_use]
pub fn digest(command: &Command) -> Digest {
    crc32c::crc32c(command.as_bytes())
}

/// Which process wrote a recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Header {
    /// Its node.
    pub node: NodeId,
    /// Counts the node's recorded processes, from 1.
    pub process: u64,
    /// The id of the node's store. A repair changes it.
    pub store: Option<u64>,
}

impl Header {
    /// The header with these fields.
    #[must_use]
    pub const fn new(node: NodeId, process: u64, store: Option<u64>) -> Self {
        Self { node, process, store }
    }
}

/// What happened to a replica. The order of the variants is the stored form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Event {
    /// It has started with this hard state and this log.
    Started(PeerId, Box<Durable<Digest>>),
    /// This write, as decoded from its record, goes to the write-ahead log.
    Logged(IoNumber, Write<Digest>),
    /// The write-ahead log has reported the writes up to this one as durable.
    Synced(IoNumber),
    /// This message goes to the network, for the replica in that slot.
    Sent(ReplicaId, Message<Digest>),
    /// This message has come from the replica in that slot.
    Received(ReplicaId, Message<Digest>),
    /// It is in this state at the end of a turn.
    Reached(State),
    /// It has stopped, because this invariant is broken.
    Halted(String),
    /// It was removed from its node.
    Removed,
}

/// The events of one turn of a node, each with the group of its replica.
pub type Turn = Vec<(GroupId, Event)>;

/// What Raft's invariants need to know of a replica's memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct State {
    /// Its term.
    pub term: Term,
    /// Its vote in that term.
    pub vote: Option<ReplicaId>,
    /// Whether it leads that term.
    pub is_leader: bool,
    /// The voters of its latest configuration.
    pub voters: ReplicaSet,
    /// The last entry of its log.
    pub end: LogEnd,
    /// The last entry that it regards as committed.
    pub commit: LogIndex,
    /// The last entry that its state machine has applied.
    pub applied: LogIndex,
}

impl State {
    /// The state of a replica that has applied its log up to `applied`.
    #[must_use]
    pub fn of(raft: &Group<Command>, applied: LogIndex) -> Self {
        Self {
            term: raft.term(),
            vote: raft.vote(),
            is_leader: raft.is_leader(),
            voters: raft.voters(),
            end: raft.log().end(),
            commit: raft.commit(),
            applied,
        }
    }
}

/// The bytes with which a recording begins.
///
/// # Errors
/// As for [`encode_turn`].
pub fn encode_start(header: &Header, recovered: &Turn) -> Result<Vec<u8>, EncodeError> {
    Ok([&MAGIC[..], &[VERSION], &frame(header)?, &frame(recovered)?].concat())
}

/// The bytes of a further turn.
///
/// # Errors
/// When they would be more than [`RECORDING_LENGTH_MAX`].
pub fn encode_turn(turn: &Turn) -> Result<Vec<u8>, EncodeError> {
    frame(turn)
}

fn frame(value: &impl Serialize) -> Result<Vec<u8>, EncodeError> {
    let content = codec::encode(value, RECORDING_LENGTH_MAX)?;
    let length = u32::try_from(content.len()).expect("the limit is below 4 GiB").to_le_bytes();
    let [of_length, of_content] =
        [&length[..], &content].map(|it| crc32c::crc32c(it).to_le_bytes());
    Ok([&length[..], &of_length, &of_content, &content].concat())
}

/// Why a recording cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// Its source has failed.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The bytes are not in this format.
    #[error("this is not a full flight recording, such as a node writes to its `flight_dir`")]
    Magic,
    /// A later release wrote them.
    #[error("the recording has format version {0}, and this release reads version {VERSION}")]
    Version(u8),
    /// They are not the bytes that were written.
    #[error("the recording is damaged: a checksum does not match, or its header is cut off")]
    Damaged,
    /// A frame holds something else.
    #[error("{0}")]
    Malformed(#[from] DecodeError),
}

/// Reads a recording turn by turn.
#[derive(Debug)]
pub struct Reader<R>(R);

impl<R: Read> Reader<R> {
    /// Reads the header.
    ///
    /// # Errors
    /// When the source does not begin with one.
    pub fn open(source: R) -> Result<(Header, Self), ReadError> {
        let mut reader = Self(source);
        let start = reader.take(MAGIC.len() as u64 + 1)?.unwrap_or_default();
        match start.strip_prefix(&MAGIC) {
            Some([VERSION]) => Ok((reader.frame()?.ok_or(ReadError::Damaged)?, reader)),
            Some([other]) => Err(ReadError::Version(*other)),
            _ => Err(ReadError::Magic),
        }
    }

    /// The next turn, or `None` after the last whole one.
    ///
    /// # Errors
    /// When the source fails, or the frame is damaged.
    pub fn turn(&mut self) -> Result<Option<Turn>, ReadError> {
        self.frame()
    }

    fn frame<T: DeserializeOwned>(&mut self) -> Result<Option<T>, ReadError> {
        let Some(head) = self.take(12)? else { return Ok(None) };
        let word = |at: usize| u32::from_le_bytes(std::array::from_fn(|byte| head[at + byte]));
        if word(4) != crc32c::crc32c(&head[..4]) {
            return Err(ReadError::Damaged);
        }
        let Some(content) = self.take(word(0).into())? else { return Ok(None) };
        if word(8) != crc32c::crc32c(&content) {
            return Err(ReadError::Damaged);
        }
        Ok(Some(codec::decode_long::<_, RECORDING_LENGTH_MAX>(&content)?))
    }

    /// The next bytes, unless fewer are left.
    fn take(&mut self, count: u64) -> io::Result<Option<Vec<u8>>> {
        let mut bytes = Vec::new();
        self.0.by_ref().take(count).read_to_end(&mut bytes)?;
        Ok((bytes.len() as u64 == count).then_some(bytes))
    }
}
