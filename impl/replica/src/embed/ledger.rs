//! The library's own part of the replicated state: the sessions and the members.
//!
//! They live in memory. A checkpoint encodes them as one image, together with some bytes of the adapter, and puts that
//! into the store in chunks. The store then flushes, sends, stages and installs those rows as it does the rows of a
//! table.

use super::encoding::{Reader, Request, Response, SECOND_VERSION, VERSION, Writer, later_version};
use super::members::Members;
use super::sessions::Sessions;
use crate::state::{ReplicatedState, SentState, Staging, StateError};
use ringleader_core::group::Group;
use ringleader_core::ids::LogIndex;
use ringleader_storage::engine::{Change, Engine, StageError};
use ringleader_storage::store::{StoreError, View, ViewSnapshot};
use ringleader_wire::Command;

/// The bounds of an embedded state. Those of sessions decide what a command does, so all members need
/// the same ones. Only a simulation changes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// Sessions in the table. Each start of a member takes one.
    pub sessions: usize,
    /// Bytes of the answers that all sessions keep for retries.
    pub answer_bytes: usize,
    /// Bytes of one row of an image, and of one part of a snapshot transfer.
    pub chunk_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { sessions: 1024, answer_bytes: 16 << 20, chunk_bytes: 256 << 10 }
    }
}

/// What a driver needs of either adapter.
pub trait EmbeddedState: ReplicatedState + 'static {
    /// Whether the application keeps the state in storage of its own.
    const IS_ON_DISK: bool = false;

    /// The members.
    fn members(&self) -> &Members;

    /// The last command that the application's state holds. A state on disk may be ahead of
    /// [`ReplicatedState::applied`], and after a snapshot even of the log.
    fn held(&self) -> LogIndex {
        self.applied()
    }

    /// Checks at a start that the application's state belongs to this replica's log.
    ///
    /// # Errors
    /// When the state has lost commands, or holds some that this member has never had.
    fn check_start(&self, _raft: &Group<Command>) -> Result<(), StateError> {
        Ok(())
    }
}

/// Where the application keeps its state. All members of a cluster have the same kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    InMemory = 0,
    OnDisk = 1,
}

pub(super) struct Ledger {
    kind: Kind,
    sessions: Sessions,
    pub(super) members: Members,
    pub(super) applied: LogIndex,
    pub(super) view: View,
    /// The rows of the image in the view.
    chunks: u64,
    pub(super) limits: Limits,
}

pub(super) const MALFORMED: Response<'static> = Response::Refused("the request is malformed");

pub(super) fn failed(error: StoreError) -> StateError {
    if View::is_pending(&error) { StateError::pending() } else { StateError::new(error) }
}

pub(super) fn damaged() -> StateError {
    StateError::new("the snapshot is damaged")
}

impl Ledger {
    /// The ledger before the first entry.
    pub(super) fn new(kind: Kind, view: View, limits: Limits) -> Self {
        let (sessions, members, applied, chunks) = Default::default();
        Self { kind, sessions, members, applied, view, chunks, limits }
    }

    /// Applies an entry. It calls `run` for a command of the application that is certainly new.
    pub(super) fn apply(
        &mut self,
        index: LogIndex,
        request: &Command,
        run: impl FnOnce(&[u8]) -> Result<Command, StateError>,
    ) -> Result<Command, StateError> {
        assert!(index > self.applied, "entry {} is applied again", index.0);
        let respond = |result: Result<(), &str>| {
            result.map_or_else(Response::Refused, |()| Response::Done(&[])).encode()
        };
        let response = match Request::decode(request.as_bytes())? {
            Some(Request::Apply(id, command)) => {
                let response = self.sessions.once(index.0, id, || run(command))?;
                let Limits { sessions, answer_bytes, .. } = self.limits;
                match self.kind {
                    Kind::InMemory => self.sessions.evict(sessions, answer_bytes),
                    Kind::OnDisk => self.sessions.evict_by_count(sessions, answer_bytes),
                }
                response
            }
            Some(Request::Register(id, address)) => respond(self.members.register(id, address)),
            Some(Request::Retire(id)) => respond(self.members.retire(id)),
            Some(Request::Edit(edit)) => respond(self.members.edit(index, edit)),
            Some(Request::Query(_) | Request::Members | Request::Table | Request::Applied)
            | None => MALFORMED.encode(),
        };
        self.applied = index;
        Ok(response)
    }

    /// Answers a read. It calls `run` for a query of the application, whose failure refuses only that query.
    pub(super) fn read(
        &self,
        request: &Command,
        run: impl FnOnce(&[u8]) -> Result<Vec<u8>, StateError>,
    ) -> Result<Command, StateError> {
        let answer = match Request::decode(request.as_bytes()) {
            Ok(Some(Request::Query(query))) => run(query),
            Ok(Some(Request::Members)) => Ok(self.members.encode()),
            Ok(Some(Request::Table)) => Ok(self.members.encode_with_table()),
            Ok(Some(Request::Applied)) => Ok(self.applied.0.to_le_bytes().to_vec()),
            Ok(_) => return Ok(MALFORMED.encode()),
            Err(error) => Err(error),
        };
        match answer {
            Ok(answer) => Ok(Response::of_answer(&answer).encode()),
            Err(error) if error.is_pending() => Err(error),
            Err(error) => Ok(Response::Refused(&error.to_string()).encode()),
        }
    }

    /// The version, a checksum of the rest, the members, the sessions and the adapter's bytes.
    pub(super) fn image(&self, rest: &[u8]) -> Vec<u8> {
        let is_first = self.kind == Kind::InMemory && self.members.table().is_none();
        let mut image = Writer(vec![if is_first { VERSION } else { SECOND_VERSION }, 0, 0, 0, 0]);
        if is_first {
            image.bytes(&self.members.encode());
        } else {
            image.u8(self.kind as u8).bytes(&self.members.encode_with_table());
        }
        self.sessions.encode(&mut image);
        image.rest(rest);
        let checksum = crc32c::crc32c(&image.0[5..]);
        image.0[1..5].copy_from_slice(&checksum.to_le_bytes());
        image.0
    }

    /// Takes the members and sessions of an image, and returns the adapter's bytes.
    pub(super) fn restore<'a>(&mut self, image: &'a [u8]) -> Result<&'a [u8], StateError> {
        let (&[version, checksum @ ..], body) =
            image.split_first_chunk::<5>().ok_or_else(damaged)?;
        if version != VERSION && version != SECOND_VERSION {
            return Err(later_version("snapshot", version));
        }
        if crc32c::crc32c(body) != u32::from_le_bytes(checksum) {
            return Err(damaged());
        }
        let mut body = Reader(body);
        let kind = if version == VERSION { Some(Kind::InMemory as u8) } else { body.u8() };
        if kind != Some(self.kind as u8) {
            return Err(StateError::new(match self.kind {
                Kind::InMemory => {
                    "this cluster keeps its state on disk, so it needs a `DiskStateMachine`"
                }
                Kind::OnDisk => {
                    "this cluster keeps its state in memory, so it needs a `StateMachine`"
                }
            }));
        }
        let decode = if version == VERSION { Members::decode } else { Members::decode_with_table };
        self.members = body.bytes().and_then(decode).ok_or_else(damaged)?;
        self.sessions = Sessions::decode(&mut body).ok_or_else(damaged)?;
        Ok(body.0)
    }

    /// Whether entries were applied since the image in the view.
    pub(super) fn has_changed(&self) -> bool {
        self.applied.0 > self.view.applied()
    }

    /// Replaces the image in the view by the current one.
    pub(super) fn save(&mut self, rest: Vec<u8>) -> Result<(), StateError> {
        let key = |number: u64| number.to_be_bytes().to_vec();
        let put =
            |(number, chunk): (u64, &[u8])| Change::Put { key: key(number), value: chunk.into() };
        let image = self.image(&{ rest });
        let mut changes: Vec<_> =
            (0..).zip(image.chunks(self.limits.chunk_bytes)).map(put).collect();
        drop(image);
        let before = std::mem::replace(&mut self.chunks, changes.len() as u64);
        changes.extend((self.chunks..before).map(|number| Change::Delete { key: key(number) }));
        self.view.apply(self.applied.0, &changes).map_err(failed)
    }

    /// Restores the image in the view, and passes the adapter's bytes to `take`. It waits for the disk, because
    /// nothing can be applied or read before it has ended.
    pub(super) fn load<T>(
        &mut self,
        take: impl FnOnce(&[u8]) -> Result<T, StateError>,
    ) -> Result<T, StateError> {
        let (mut image, mut chunks) = (Vec::new(), 0_u64);
        let read =
            |number: u64| self.view.store().blocking(|| self.view.get(&number.to_be_bytes()));
        while let Some(chunk) = read(chunks).map_err(failed)? {
            image.extend(chunk);
            chunks += 1;
        }
        (self.chunks, self.applied) = (chunks, LogIndex(self.view.applied()));
        take(self.restore(&image)?)
    }

    /// The last durable image, in parts.
    pub(super) fn snapshot(&self) -> Result<SentState<ViewSnapshot>, StateError> {
        let snapshot =
            SentState::new(self.view.snapshot().map_err(failed)?, self.limits.chunk_bytes);
        Ok(snapshot.pending_if(|error| error.downcast_ref().is_some_and(View::is_pending)))
    }

    /// Stages a part of another member's image.
    pub(super) fn stage(&mut self, part: u32, content: &[u8]) -> Result<Staging, StateError> {
        match self.view.stage(part, content) {
            Ok(()) => Ok(Staging::Done),
            Err(StageError::Part(_)) => Ok(Staging::Refused),
            Err(StageError::Engine(error)) => Err(failed(error)),
        }
    }
}
