//! Snapshots of a view. Background jobs read a snapshot's parts, staying one part ahead of the
//! caller and bypassing the cache.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, ControlFlow};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use super::Store;
use super::backend::{Checkpoint, WASTED_BYTES_MAX};
use super::catalog::Position;
use super::error::{Result, StoreError, guarded};
use super::layout::Layout;
use super::span::{Direction, Span};
use crate::engine::snapshot::PartWriter;
use crate::engine::{Part, Snapshot};

/// The number of parts that a snapshot buffers: the part that was requested last, the part before
/// it and the part after it.
const PARTS_KEPT: usize = 3;

/// The arguments of [`Snapshot::part`].
#[derive(Clone, Debug, PartialEq, Eq)]
struct Request {
    after: Option<Vec<u8>>,
    bytes_max: usize,
}

/// The state of reading one part.
#[derive(Debug)]
pub(super) struct PartRead {
    checkpoint: Arc<dyn Checkpoint>,
    layout: Arc<Layout>,
    /// The last key that the read has passed.
    after: Option<Vec<u8>>,
    part: PartWriter,
}

/// The result of one job: either the finished part, or the unfinished read if skipping deleted keys
/// took too long for one job.
pub(super) type PartStep = ControlFlow<Part, PartRead>;

impl PartRead {
    pub(super) fn run(mut self) -> Result<PartStep> {
        let after = self.after.take();
        let start = after.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let (mut has_room, mut wasted_bytes) = (true, 0);
        for (space, span) in self.layout.pieces(&Span::of((start, Bound::Unbounded))) {
            self.checkpoint.scan(space, &span, Direction::Ascending, &mut |it| {
                has_room = it.value.is_none_or(|value| self.part.push(it.key, value));
                wasted_bytes += it.wasted_bytes();
                self.after =
                    (has_room && wasted_bytes >= WASTED_BYTES_MAX).then(|| it.key.to_vec());
                has_room && self.after.is_none()
            })?;
            if !has_room || self.after.is_some() {
                break;
            }
        }
        Ok(match self.after {
            Some(_) => ControlFlow::Continue(self),
            None => ControlFlow::Break(self.part.finish()),
        })
    }

    fn run_to_end(mut self) -> Result<Part> {
        loop {
            match self.run()? {
                ControlFlow::Continue(rest) => self = rest,
                ControlFlow::Break(part) => return Ok(part),
            }
        }
    }
}

#[derive(Debug, Default)]
struct Buffer {
    parts: VecDeque<(Request, Part)>,
    /// The request for the part that is being read. Only one part is read at a time.
    reading: Option<Request>,
}

/// The part reads that any snapshot of the store is waiting for.
#[derive(Debug, Default)]
pub(super) struct PartReads {
    queue: VecDeque<(u64, PartRead)>,
    buffers: BTreeMap<u64, Weak<RefCell<Buffer>>>,
    next_id: u64,
}

impl PartReads {
    pub(super) fn take(&mut self) -> Option<(u64, PartRead)> {
        self.queue.pop_front()
    }

    pub(super) fn complete(&mut self, id: u64, step: PartStep) {
        let part = match step {
            ControlFlow::Continue(rest) => return self.queue.push_back((id, rest)),
            ControlFlow::Break(part) => part,
        };
        let Some(buffer) = self.buffers.remove(&id).and_then(|it| it.upgrade()) else { return };
        let mut buffer = buffer.borrow_mut();
        let request = buffer.reading.take().expect("the part was requested");
        if buffer.parts.len() == PARTS_KEPT {
            buffer.parts.pop_front();
        }
        buffer.parts.push_back((request, part));
    }
}

/// The state of a [`View`](super::View) at its last checkpoint.
#[derive(Debug)]
pub struct ViewSnapshot {
    store: Store,
    checkpoint: Arc<dyn Checkpoint>,
    position: Position,
    buffer: Rc<RefCell<Buffer>>,
}

impl ViewSnapshot {
    pub(super) fn new(store: Store, checkpoint: Arc<dyn Checkpoint>, position: Position) -> Self {
        Self { store, checkpoint, position, buffer: Rc::default() }
    }

    fn read_of(&self, request: Request) -> PartRead {
        let layout = Arc::clone(&self.position.layout);
        let (after, part) = (request.after, PartWriter::new(request.bytes_max));
        PartRead { checkpoint: Arc::clone(&self.checkpoint), layout, after, part }
    }

    /// Returns a part if it is buffered. Otherwise queues a read for it, unless another read is in
    /// progress.
    fn buffered_or_queued(&self, request: Request) -> Option<Part> {
        let mut buffer = self.buffer.borrow_mut();
        if let Some((_, part)) = buffer.parts.iter().find(|it| it.0 == request) {
            return Some(part.clone());
        }
        if buffer.reading.is_none() {
            buffer.reading = Some(request.clone());
            let reads = &mut self.store.0.queues.borrow_mut().parts;
            reads.next_id += 1;
            reads.buffers.insert(reads.next_id, Rc::downgrade(&self.buffer));
            reads.queue.push_back((reads.next_id, self.read_of(request)));
        }
        None
    }
}

impl Snapshot for ViewSnapshot {
    type Error = StoreError;

    fn index(&self) -> u64 {
        self.position.applied
    }

    fn part(&self, after: Option<&[u8]>, bytes_max: usize) -> Result<Part> {
        self.store.check()?;
        let request = Request { after: after.map(<[u8]>::to_vec), bytes_max };
        if self.store.is_blocking() {
            return self.store.noting_failure(guarded(|| self.read_of(request).run_to_end()));
        }
        let part = self.buffered_or_queued(request).ok_or(StoreError::Pending)?;
        if !part.is_last {
            self.buffered_or_queued(Request { after: part.last_key.clone(), bytes_max });
        }
        Ok(part)
    }
}

impl Drop for ViewSnapshot {
    fn drop(&mut self) {
        self.store.retire(Arc::clone(&self.checkpoint));
    }
}
