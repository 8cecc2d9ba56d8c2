//! Saves and loads the *image* of a state: the [`Bookkeeping`], followed by bytes that the adapter
//! supplies. The store holds an image in chunks, one per row, and flushes, sends, stages and
//! installs those rows like the rows of a table.

use super::facts::Facts;
use super::{Bookkeeping, Kind, Timeline, damaged, failed};
use crate::embed::encoding::{
    FOURTH_VERSION, Reader, SECOND_VERSION, THIRD_VERSION, VERSION, Writer, later_version,
};
use crate::embed::members::Members;
use crate::embed::sessions::Sessions;
use crate::state::{SentState, Staging, StateError};
use ringleader_core::ids::LogIndex;
use ringleader_storage::engine::{Engine, StageError};
use ringleader_storage::store::{Prepared, View, ViewSnapshot};

/// The number of checkpoints for which a `Bookkeeping` remembers the application index.
const CHECKPOINTS_MAX: usize = 64;

/// An image without the adapter's bytes. Those may be large, so another thread can add them.
pub(in crate::embed) struct Head {
    bytes: Vec<u8>,
    chunk_bytes: usize,
    /// The last entry and the last application index of the image.
    end: (LogIndex, u64),
    rows: Prepared,
}

/// An image as rows for the store.
pub(in crate::embed) struct Image {
    end: (LogIndex, u64),
    chunks: u64,
    rows: Prepared,
}

impl Head {
    /// Completes the image with the adapter's bytes and the checksum.
    pub(in crate::embed) fn image(&self, mut rest: Vec<u8>) -> Vec<u8> {
        rest.splice(..0, self.bytes.iter().copied());
        let checksum = crc32c::crc32c(&rest[5..]);
        rest[1..5].copy_from_slice(&checksum.to_le_bytes());
        rest
    }

    /// Completes the image, and cuts it into rows.
    pub(in crate::embed) fn rows(mut self, rest: Vec<u8>) -> Image {
        let mut chunks = 0_u64;
        for chunk in self.image(rest).chunks(self.chunk_bytes) {
            self.rows.set(&chunks.to_be_bytes(), Some(chunk));
            chunks += 1;
        }
        Image { end: self.end, chunks, rows: self.rows }
    }
}

impl Bookkeeping {
    /// Begins an image: the format version, room for a checksum, the members, the `Facts`, the
    /// `Timeline` and the sessions.
    pub(in crate::embed) fn head(&self) -> Head {
        assert!(!self.is_within_batch(), "an image holds whole entries");
        let version = if !self.timeline.is_unused() {
            FOURTH_VERSION
        } else if self.facts != Facts::default() {
            THIRD_VERSION
        } else if self.kind == Kind::OnDisk || self.members.table().is_some() {
            SECOND_VERSION
        } else {
            VERSION
        };
        let mut image = Writer(vec![version, 0, 0, 0, 0]);
        if version == VERSION {
            image.bytes(&self.members.encode());
        } else {
            image.u8(self.kind as u8).bytes(&self.members.encode_with_table());
        }
        if version >= THIRD_VERSION {
            self.facts.encode(&mut image);
        }
        if version >= FOURTH_VERSION {
            self.timeline.encode(&mut image);
        }
        self.sessions.encode(&mut image);
        let chunk_bytes = self.limits.chunk_bytes;
        Head { bytes: image.0, chunk_bytes, end: self.end(), rows: self.view.prepare() }
    }

    /// Loads the members, the `Facts` and the sessions from an image, and returns the adapter's
    /// bytes.
    pub(in crate::embed) fn restore<'a>(
        &mut self,
        image: &'a [u8],
    ) -> Result<&'a [u8], StateError> {
        let (&[version, checksum @ ..], body) =
            image.split_first_chunk::<5>().ok_or_else(damaged)?;
        if !(VERSION..=FOURTH_VERSION).contains(&version) {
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
        self.facts = if version >= THIRD_VERSION {
            Facts::decode(&mut body).ok_or_else(damaged)?
        } else {
            Facts::default()
        };
        self.timeline = if version >= FOURTH_VERSION {
            Timeline::decode(&mut body).ok_or_else(damaged)?
        } else {
            Timeline::default()
        };
        self.require_version(self.facts.required)?;
        self.sessions = Sessions::decode(&mut body).ok_or_else(damaged)?;
        self.progress = None;
        Ok(body.0)
    }

    fn end(&self) -> (LogIndex, u64) {
        (self.applied, self.applied.0 + self.facts.extra_indexes)
    }

    fn note_checkpoint(&mut self, end: (LogIndex, u64)) {
        if self.checkpoints.len() == CHECKPOINTS_MAX {
            // Keep the oldest checkpoint, because the log may still begin there if trimming is held
            // up.
            self.checkpoints.remove(1);
        }
        self.checkpoints.push_back(end);
    }

    /// Returns whether entries have been applied since the image in the view was saved.
    pub(in crate::embed) fn has_changed(&self) -> bool {
        self.applied.0 > self.view.applied()
    }

    /// Replaces the image in the view.
    pub(in crate::embed) fn save(&mut self, mut image: Image) -> Result<(), StateError> {
        self.note_checkpoint(image.end);
        for number in image.chunks..std::mem::replace(&mut self.chunks, image.chunks) {
            image.rows.set(&number.to_be_bytes(), None);
        }
        self.view.apply_prepared(image.end.0.0, image.rows).map_err(failed)
    }

    /// Restores the state from the image in the view. Returns the image, and the offset of the
    /// adapter's bytes in it. A call that is pending keeps what it has read for the next one.
    pub(in crate::embed) fn load(&mut self) -> Result<(Vec<u8>, usize), StateError> {
        let (image, chunks) = &mut self.loaded;
        let mut add = |chunk: Option<&[u8]>| chunk.map(|it| image.extend_from_slice(it));
        while self.view.look(&chunks.to_be_bytes(), &mut add).map_err(failed)?.is_some() {
            *chunks += 1;
        }
        let image;
        (image, self.chunks) = std::mem::take(&mut self.loaded);
        self.applied = LogIndex(self.view.applied());
        let start = image.len() - self.restore(&image)?.len();
        self.note_checkpoint(self.end());
        self.bridge.note_restore(self.held());
        Ok((image, start))
    }

    /// Like [`Bookkeeping::load`], but waits for the disk.
    pub(in crate::embed) fn load_now(&mut self) -> Result<(Vec<u8>, usize), StateError> {
        self.view.store().clone().blocking(|| self.load())
    }

    /// Returns the last durable image as a snapshot that can be sent in parts.
    pub(in crate::embed) fn snapshot(&self) -> Result<SentState<ViewSnapshot>, StateError> {
        let snapshot =
            SentState::new(self.view.snapshot().map_err(failed)?, self.limits.chunk_bytes);
        Ok(snapshot.pending_if(|error| error.downcast_ref().is_some_and(View::is_pending)))
    }

    /// Stages a part of another member's image.
    pub(in crate::embed) fn stage(
        &mut self,
        part: u32,
        content: &[u8],
    ) -> Result<Staging, StateError> {
        match self.view.stage(part, content) {
            Ok(()) => Ok(Staging::Done),
            Err(StageError::Part(_)) => Ok(Staging::Refused),
            Err(StageError::Engine(error)) => Err(failed(error)),
        }
    }
}
