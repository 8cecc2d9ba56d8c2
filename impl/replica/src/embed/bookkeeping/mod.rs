//! The library's own part of the replicated state: the session table, the member list, the
//! cluster metadata in `facts`, and the time and timers in `timeline`.
//!
//! This state lives in memory, and a checkpoint saves it as an [`Image`].
//!
//! There are two ways to number the log. Raft and this crate count *entries*, as [`LogIndex`]. An
//! application sees *indexes*, which count as if each command of a batch had its own log entry.
//! Every command thus has a distinct index, which depends only on the contents of the log.

mod batch;
mod facts;
mod image;
mod run;
mod timeline;

pub(super) use image::{Head, Image};
pub(super) use run::Ran;
pub use timeline::Timeline;

use super::bridge::Bridge;
use super::encoding::{Request, Response};
use super::members::Members;
use super::sessions::Sessions;
use crate::state::StateError;
use batch::Progress;
use facts::Facts;
use ringleader_core::group::{Group, Payload};
use ringleader_core::ids::LogIndex;
use ringleader_protocols::host::NodeId;
use ringleader_storage::engine::Engine;
use ringleader_storage::store::{StoreError, View};
use ringleader_wire::Command;
use std::collections::VecDeque;
use std::rc::Rc;

/// The size limits of an embedded state. The session limits affect the outcome of commands, so all
/// members must use the same values. Only simulations change the limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// The maximum number of sessions in the table. A member opens a session each time it starts.
    pub sessions: usize,
    /// The maximum total size of the answers that sessions keep for retries, in bytes.
    pub answer_bytes: usize,
    /// The size of one row of an image, and of one part of a snapshot transfer, in bytes.
    pub chunk_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { sessions: 1024, answer_bytes: 16 << 20, chunk_bytes: 256 << 10 }
    }
}

/// Where the application keeps its state. All members of a cluster have the same kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    InMemory = 0,
    OnDisk = 1,
}

/// The library's own part of the replicated state: the session table, the member list and the
/// cluster metadata.
pub struct Bookkeeping {
    kind: Kind,
    sessions: Sessions,
    facts: Facts,
    timeline: Timeline,
    pub(super) members: Members,
    pub(super) applied: LogIndex,
    pub(super) view: View,
    /// The number of rows that the image occupies in the view.
    chunks: u64,
    /// The part of an image that has been read so far, and its number of rows.
    loaded: (Vec<u8>, u64),
    pub(super) limits: Limits,
    pub(super) bridge: Rc<Bridge>,
    /// The applied index that a machine on disk reported at startup or after its last restore. The
    /// machine already holds the commands up to this index, so they are not applied to it again.
    pub(super) held: u64,
    /// The progress of a partly applied batch. No image may be saved while this is set.
    progress: Option<Progress>,
    /// The last entry and the last application index of each recent image.
    checkpoints: VecDeque<(LogIndex, u64)>,
}

pub(super) const MALFORMED: Response<'static> = Response::Refused("the request is malformed");

pub(super) fn failed(error: StoreError) -> StateError {
    if View::is_pending(&error) { StateError::pending() } else { StateError::new(error) }
}

pub(super) fn damaged() -> StateError {
    StateError::new("the snapshot is damaged")
}

impl Bookkeeping {
    /// Creates the initial state, with no entry applied.
    pub(super) fn new(kind: Kind, view: View, limits: Limits, bridge: Rc<Bridge>) -> Self {
        bridge.note_new_state();
        let (sessions, facts, members, applied, chunks) = Default::default();
        let (timeline, held, progress, checkpoints, loaded) = Default::default();
        Self {
            kind,
            sessions,
            facts,
            timeline,
            members,
            applied,
            view,
            chunks,
            loaded,
            limits,
            bridge,
            held,
            progress,
            checkpoints,
        }
    }

    /// Treats the state of a backup as the result of the first entry, so that the indexes of new
    /// commands continue after the backup's `index`.
    pub(super) fn begin_after(&mut self, index: u64, required: u64, timeline: Timeline) {
        self.timeline = timeline;
        (self.applied, self.facts.extra_indexes, self.facts.required) =
            (LogIndex(1), index, required);
    }

    /// Returns the cluster's final id, once an entry has set it.
    #[must_use]
    pub fn cluster(&self) -> Option<[u8; 16]> {
        self.facts.cluster
    }

    /// Returns the application version that a member last announced, or 0 if it has announced none.
    #[must_use]
    pub fn version_of(&self, node: NodeId) -> u64 {
        self.facts.version_of(node)
    }

    /// Returns the highest application version that an applied command has required.
    #[must_use]
    pub fn required_version(&self) -> u64 {
        self.facts.required
    }

    /// Returns the replicated time, timers and version.
    #[must_use]
    pub fn timeline(&self) -> &Timeline {
        &self.timeline
    }

    /// Returns an upper bound on the index of the last command that the machine holds. A machine on
    /// disk may be ahead of this `Bookkeeping`, and after a snapshot even ahead of the log.
    #[must_use]
    pub fn held(&self) -> u64 {
        let partly = self.progress.as_ref().map_or(0, Progress::last_index);
        (self.applied.0 + self.facts.extra_indexes).max(partly).max(self.held)
    }

    /// Returns the application index of the last command in `entry`. The result is exact for the
    /// last applied entry, for later entries, and for this process's checkpoints. For any other
    /// entry it is a lower bound.
    #[must_use]
    pub fn index_of(&self, raft: &Group<Command>, entry: LogIndex) -> u64 {
        if entry < self.applied {
            let before = self.checkpoints.iter().rev().find(|(saved, _)| *saved <= entry);
            return before.map_or(entry.0, |(saved, index)| index + (entry.0 - saved.0));
        }
        let unapplied = self.applied.max(raft.log().released()).0 + 1..=entry.0;
        let add = |extra, at| match raft.log().payload(at) {
            Some(Payload::Command(request)) => {
                Request::extra_indexes(request.as_bytes(), at, extra)
            }
            Some(Payload::NoOp | Payload::Members(_)) | None => extra,
        };
        entry.0 + unapplied.map(LogIndex).fold(self.facts.extra_indexes, add)
    }

    /// Ends an entry for which [`Bookkeeping::next_run`] has returned `None`, and returns its
    /// response.
    pub(super) fn apply(
        &mut self,
        entry: LogIndex,
        request: &Command,
    ) -> Result<Command, StateError> {
        assert!(entry > self.applied, "entry {} is applied again", entry.0);
        let respond = |result: Result<(), &str>| {
            result.map_or_else(Response::Refused, |()| Response::Done(&[])).encode()
        };
        let response = match Request::decode(request.as_bytes())? {
            Some(
                Request::Apply(..)
                | Request::Batch(..)
                | Request::Fire(_)
                | Request::Migrate(_)
                | Request::Compare,
            ) => self.finish(),
            Some(Request::Leap(index)) => {
                // The commands that a lost history had at lower indexes may be undone.
                self.bridge.feed.skip_to(index.max(self.held() + 1));
                respond(Ok(()))
            }
            Some(Request::Register(id, address)) => respond(self.members.register(id, address)),
            Some(Request::Retire(id)) => respond(self.members.retire(id)),
            Some(Request::Edit(edit)) => respond(self.members.edit(entry, edit)),
            Some(Request::Amend(founders, node, amendment)) => {
                respond(self.members.amend((entry, founders), node, amendment))
            }
            Some(Request::Found(cluster)) => {
                self.facts.cluster.get_or_insert(cluster);
                respond(Ok(()))
            }
            Some(Request::Announce(node, version)) => {
                self.facts.announce(&self.members, node, version);
                respond(Ok(()))
            }
            Some(Request::Vouch(node, version, summary)) => {
                self.bridge.check((node, version), summary)?;
                self.facts.announce(&self.members, node, version);
                respond(Ok(()))
            }
            Some(
                Request::Query(_)
                | Request::Members
                | Request::Table
                | Request::Applied
                | Request::ReadIndex,
            )
            | None => MALFORMED.encode(),
        };
        self.facts.extra_indexes =
            Request::extra_indexes(request.as_bytes(), entry, self.facts.extra_indexes);
        self.applied = entry;
        Ok(response)
    }

    fn evict(&mut self) {
        let Limits { sessions, answer_bytes, .. } = self.limits;
        match self.kind {
            Kind::InMemory => self.sessions.evict(sessions, answer_bytes),
            Kind::OnDisk => self.sessions.evict_by_count(sessions, answer_bytes),
        }
    }

    /// Answers a read, calling `run` if it is an application query. If `run` fails, only that query
    /// is refused.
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

    /// Returns an error, which stops the member, if its application version is below `required`.
    fn require_version(&self, required: u64) -> Result<(), StateError> {
        let own = self.bridge.version;
        if own < required {
            return Err(StateError::new(format!(
                "the cluster has moved on, and needs version {required} of the application, but this member \
                 runs version {own}; upgrade it"
            )));
        }
        Ok(())
    }

    /// Returns whether a batch is partly applied.
    pub(super) fn is_within_batch(&self) -> bool {
        self.progress.is_some()
    }
}
