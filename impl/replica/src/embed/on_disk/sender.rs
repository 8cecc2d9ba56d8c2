//! Cuts the snapshot of a state on disk into parts.
//!
//! A part is the id of its transfer, its kind and its content. The parts of the ledger's image come first. The others
//! together hold a stream: the machine's applied index, each record after its length, and [`END`].

use super::workers::{Running, Workers};
use crate::embed::application::{Application, Place};
use crate::embed::bridge::Bridge;
use crate::embed::encoding::Writer;
use crate::embed::machine::{DiskStateMachine, Records, attempted};
use crate::state::{SentState, StateError, StateSnapshot};
use ringleader_storage::store::ViewSnapshot;
use ringleader_wire::Command;
use std::rc::Rc;

pub(super) const LEDGER_PART: u8 = 0;
pub(super) const RECORDS_PART: u8 = 1;

/// Stands in place of a length after the last record.
pub(super) const END: u64 = u64::MAX;

/// The stream of records, as far as it has not been sent.
struct Stream {
    /// `None` after the last record.
    records: Option<Records>,
    unsent: Writer,
}

impl Stream {
    /// Reads records until `bytes` are ready or none is left.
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
    /// `None` after its last part.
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
        // The records are opened only now, so that a receiver which never answers holds no read transaction.
        let Some(filling) = &self.filling else {
            let (applied, records) = self.machine.with(|it| it.records())?;
            let unsent = Writer(applied.unwrap_or_default().to_le_bytes().to_vec());
            self.fill(Stream { records: Some(records), unsent });
            return Err(StateError::pending());
        };
        let mut stream = filling.poll()?.ok_or_else(StateError::pending)?;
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
            return Ok((self.part(LEDGER_PART, content.as_bytes()), false));
        }
        // Reading has changed nothing, so its failure is no reason to stop a member that the others may need.
        self.next_records().map_err(|error| {
            if error.is_pending() {
                return error;
            }
            self.bridge.note_snapshot_failure(&error);
            StateError::abandoned_transfer()
        })
    }
}
