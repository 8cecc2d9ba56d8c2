//! Splits the snapshot of a state on disk into parts.
//!
//! Each part consists of its transfer's id, its kind and its content. The parts that hold the image
//! of the `Bookkeeping` come first. The contents of the remaining parts form one stream: the machine's
//! applied index, then each record prefixed with its length, then [`END`].

use crate::embed::application::Application;
use crate::embed::bridge::Bridge;
use crate::embed::encoding::Writer;
use crate::embed::keeper::Place;
use crate::embed::machine::{DiskStateMachine, Records, attempted};
use crate::embed::workers::{Running, Workers};
use crate::state::{SentState, StateError, StateSnapshot};
use ringleader_storage::store::ViewSnapshot;
use ringleader_wire::Command;
use std::rc::Rc;

pub(super) const BOOKKEEPING_PART: u8 = 0;
pub(super) const RECORDS_PART: u8 = 1;

/// The marker that follows the last record, in place of a length.
pub(super) const END: u64 = u64::MAX;

/// The part of the record stream that has not been sent yet.
struct Stream {
    /// The records still to be read, or `None` after the last one.
    records: Option<Records>,
    unsent: Writer,
}

impl Stream {
    /// Reads records until `bytes` bytes are buffered or no record is left.
    fn fill(mut self, bytes: usize) -> Result<Self, StateError> {
        while self.unsent.0.len() < bytes
            && let Some(records) = &mut self.records
        {
            if let Some(record) = attempted("snapshot", || records.next().transpose())? {
                self.unsent.bytes(&record);
            } else {
                self.unsent.u64(END);
                self.records = None;
            }
        }
        Ok(self)
    }
}

/// A snapshot that is being sent. It reads one part ahead.
pub struct Sender {
    transfer: u64,
    /// The image of the `Bookkeeping`, or `None` once its last part has been sent.
    image: Option<SentState<ViewSnapshot>>,
    machine: Place<dyn DiskStateMachine>,
    bridge: Rc<Bridge>,
    filling: Option<Running<Stream>>,
    part_bytes: usize,
    workers: Workers,
}

impl Sender {
    pub(super) fn new(
        transfer: u64,
        (image, machine, bridge): (
            SentState<ViewSnapshot>,
            Place<dyn DiskStateMachine>,
            Rc<Bridge>,
        ),
        part_bytes: usize,
        workers: Workers,
    ) -> Self {
        Self { transfer, image: Some(image), machine, bridge, filling: None, part_bytes, workers }
    }

    fn part(&self, kind: u8, content: &[u8]) -> Command {
        let mut part = Writer::default();
        part.u64(self.transfer).u8(kind).rest(content);
        part.0.into()
    }

    fn fill(&mut self, stream: Stream) {
        let bytes = self.part_bytes;
        self.filling = Some(self.workers.spawn(move || stream.fill(bytes)));
    }

    fn next_records(&mut self) -> Result<(Command, bool), StateError> {
        // Open the records only after the image is sent, so that a receiver that never answers does
        // not keep a read transaction open.
        let Some(filling) = &self.filling else {
            let opening = self.machine.visit(&self.workers, |machine| {
                let (applied, records) = machine.records()?;
                let unsent = Writer(applied.unwrap_or_default().to_le_bytes().to_vec());
                Ok(Stream { records: Some(records), unsent })
            });
            self.filling = Some(opening);
            return Err(StateError::pending());
        };
        let mut stream = filling.poll()?.ok_or_else(StateError::pending)?;
        if stream.unsent.0.len() < self.part_bytes && stream.records.is_some() {
            self.fill(stream);
            return Err(StateError::pending());
        }
        let length = stream.unsent.0.len().min(self.part_bytes);
        let part = self.part(RECORDS_PART, &stream.unsent.0[..length]);
        stream.unsent.0.drain(..length);
        let is_last = stream.records.is_none() && stream.unsent.0.is_empty();
        if !is_last {
            self.fill(stream);
        }
        Ok((part, is_last))
    }
}

impl StateSnapshot for Sender {
    fn next_part(&mut self) -> Result<(Command, bool), StateError> {
        if let Some(image) = &mut self.image {
            let (content, is_last) = image.next_part()?;
            self.image.take_if(|_| is_last);
            return Ok((self.part(BOOKKEEPING_PART, content.as_bytes()), false));
        }
        // A failed read has changed nothing, so abandon only the transfer. Stopping the member
        // could deprive the others of a replica that they need.
        self.next_records().map_err(|error| {
            if error.is_pending() {
                return error;
            }
            self.bridge.note_snapshot_failure(&error);
            StateError::abandoned_transfer()
        })
    }
}
