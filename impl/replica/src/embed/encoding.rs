//! The bytes of requests and responses. Logs and snapshots store them, so they never change within a
//! version: see `docs/reference/storage-format.md`.

use super::members::TableEdit;
use crate::state::StateError;
use ringleader_core::ids::ReplicaId;
use ringleader_core::quorum::ReplicaSet;
use ringleader_wire::Command;
use ringleader_wire::limits::{ANSWER_LENGTH_MAX, COMMAND_LENGTH_MAX};

/// The longest command, query or answer of an embedded state machine.
pub const BYTES_MAX: usize = 4 << 20;
const _: () = assert!(BYTES_MAX + 64 <= COMMAND_LENGTH_MAX && BYTES_MAX < ANSWER_LENGTH_MAX);

/// The first byte of a request. It tells an embedded cluster's requests from those of the database.
const MAGIC: u8 = b'E';
/// The first version of requests and snapshots. It is still written for all that it can express, so that an earlier
/// release can share a cluster with this one.
pub(super) const VERSION: u8 = 1;
/// The version that adds the member table and states on disk.
pub(super) const SECOND_VERSION: u8 = 2;

/// Names a command, so that a retry is recognized.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommandId {
    pub(super) session: SessionId,
    pub(super) number: u64,
    /// The caller no longer waits for any command with a lower number.
    pub(super) first_open: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SessionId {
    /// Random for each caller.
    pub(super) caller: u64,
    /// A log index that precedes every command of the session.
    pub(super) since: u64,
}

/// A write or a read of an [`Embedded`](super::Embedded) state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Request<'a> {
    /// Writes: applies a command once.
    Apply(CommandId, &'a [u8]),
    /// Writes: reserves an unused id for the member at this address. Repeating it changes nothing.
    Register(ReplicaId, &'a str),
    /// Writes: marks a founder's or a registered id as used up.
    Retire(ReplicaId),
    /// Reads the state machine.
    Query(&'a [u8]),
    /// Reads the [`Members`](super::Members) in the encoding of the first version.
    Members,
    /// Reads the same in the encoding of the second version.
    Table,
    /// Reads the index of the last applied command.
    Applied,
    /// Writes: changes the member table.
    Edit(TableEdit<'a>),
}

impl<'a> Request<'a> {
    /// The request as a command of the host.
    #[must_use]
    pub fn encode(&self) -> Command {
        let version = if matches!(self, Self::Edit(_)) { SECOND_VERSION } else { VERSION };
        let mut out = Writer(Vec::with_capacity(self.length_hint()));
        out.u8(MAGIC).u8(version);
        match *self {
            Self::Apply(CommandId { session, number, first_open }, command) => {
                out.u8(0).u64(session.caller).u64(session.since).u64(number).u64(first_open);
                out.rest(command)
            }
            Self::Register(id, address) => out.u8(1).u8(id.0).rest(address.as_bytes()),
            Self::Retire(id) => out.u8(2).u8(id.0),
            Self::Query(query) => out.u8(3).rest(query),
            Self::Members => out.u8(4),
            Self::Table => out.u8(5),
            Self::Applied => out.u8(6),
            Self::Edit(edit) => edit.encode(out.u8(7)),
        };
        out.0.into()
    }

    fn length_hint(&self) -> usize {
        if let Self::Apply(_, bytes) | Self::Query(bytes) = self { 35 + bytes.len() } else { 0 }
    }

    /// `None` for bytes that are no request. A later version is an error: the members that understand it
    /// apply it, so this one must not skip it.
    pub(super) fn decode(bytes: &'a [u8]) -> Result<Option<Self>, StateError> {
        match bytes {
            [MAGIC, VERSION, body @ ..] => Ok(Self::decode_body(Reader(body))),
            [MAGIC, SECOND_VERSION, 7, body @ ..] => {
                Ok(TableEdit::decode(Reader(body)).map(Self::Edit))
            }
            [MAGIC, version, ..] if *version > SECOND_VERSION => {
                Err(later_version("request", *version))
            }
            _ => Ok(None),
        }
    }

    fn decode_body(mut body: Reader<'a>) -> Option<Self> {
        Some(match body.u8()? {
            0 => {
                let session = SessionId { caller: body.u64()?, since: body.u64()? };
                let id = CommandId { session, number: body.u64()?, first_open: body.u64()? };
                Self::Apply(id, body.0)
            }
            1 => Self::Register(body.id()?, str::from_utf8(body.0).ok()?),
            2 => Self::Retire(body.id()?),
            3 => Self::Query(body.0),
            4 => Self::Members,
            5 => Self::Table,
            6 => Self::Applied,
            _ => return None,
        })
    }
}

pub(super) fn later_version(of: &str, found: u8) -> StateError {
    StateError::new(format!(
        "a {of} has format version {found}; this program reads {SECOND_VERSION}"
    ))
}

/// The result of a [`Request`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Response<'a> {
    /// The answer.
    Done(&'a [u8]),
    /// The state machine has run, and its answer of this length exceeds [`BYTES_MAX`].
    TooLong(u64),
    /// At this log index the session table no longer knew whether the command was applied. This attempt
    /// has had no effect.
    Expired(u64),
    /// The request has had no effect, for this reason.
    Refused(&'a str),
    /// The command was applied before, and this member no longer has its answer.
    Lost,
}

impl<'a> Response<'a> {
    pub(super) fn of_answer(answer: &'a [u8]) -> Self {
        if answer.len() > BYTES_MAX {
            Self::TooLong(answer.len() as u64)
        } else {
            Self::Done(answer)
        }
    }

    pub(super) fn encode(&self) -> Command {
        let mut out = Writer::default();
        match *self {
            Self::Done(answer) => out.u8(0).rest(answer),
            Self::TooLong(length) => out.u8(1).u64(length),
            Self::Expired(index) => out.u8(2).u64(index),
            Self::Refused(reason) => out.u8(3).rest(reason.as_bytes()),
            Self::Lost => out.u8(4),
        };
        out.0.into()
    }

    /// The response in a host's answer, or `None` if it holds none.
    #[must_use]
    pub fn decode(answer: &'a Command) -> Option<Self> {
        let mut answer = Reader(answer.as_bytes());
        match answer.u8()? {
            0 => Some(Self::Done(answer.0)),
            1 => answer.u64().map(Self::TooLong),
            2 => answer.u64().map(Self::Expired),
            3 => str::from_utf8(answer.0).ok().map(Self::Refused),
            4 => Some(Self::Lost),
            _ => None,
        }
    }
}

/// Appends little-endian integers and byte strings.
#[derive(Default)]
pub(super) struct Writer(pub(super) Vec<u8>);

impl Writer {
    pub(super) fn u8(&mut self, value: u8) -> &mut Self {
        self.rest(&[value])
    }

    pub(super) fn u64(&mut self, value: u64) -> &mut Self {
        self.rest(&value.to_le_bytes())
    }

    /// A byte string after its length.
    pub(super) fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        self.u64(bytes.len() as u64).rest(bytes)
    }

    /// A byte string that reaches to the end.
    pub(super) fn rest(&mut self, bytes: &[u8]) -> &mut Self {
        self.0.extend_from_slice(bytes);
        self
    }
}

/// Takes what a [`Writer`] has appended.
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl<'a> Reader<'a> {
    pub(super) fn u8(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    pub(super) fn id(&mut self) -> Option<ReplicaId> {
        self.u8().filter(|&id| id < ReplicaSet::IDS).map(ReplicaId)
    }

    pub(super) fn u64(&mut self) -> Option<u64> {
        Some(u64::from_le_bytes(self.0.split_off(..8)?.try_into().ok()?))
    }

    pub(super) fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.u64()?).ok()?;
        self.0.split_off(..length)
    }
}
