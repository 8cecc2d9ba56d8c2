//! The backup file format, and the first snapshot of a cluster that is created from a backup.
//!
//! A backup holds the application's state and no Raft state, so restoring it can never bring back
//! an old vote or member. The file consists of the magic bytes `RLBACKUP`, the format version and a
//! sequence of blocks. The first block is the [`Header`], and each further block is a record. A
//! block with the length 2^64 - 1 marks the end. Each block ends with a running checksum of all
//! blocks so far.

use super::bookkeeping::{Bookkeeping, Kind, Limits, Timeline, failed};
use super::bridge::Bridge;
use super::encoding::{FOURTH_VERSION, Reader, THIRD_VERSION, Writer, later_version};
use super::machine::{DiskStateMachine, Records, attempted};
use super::members::Members;
use super::on_disk::{restore_all, sync};
use crate::action::LogRecord;
use crate::state::StateError;
use ringleader_core::group::{Membership, SnapshotMark};
use ringleader_core::ids::{LogEnd, LogIndex, Term};
use ringleader_core::quorum::ReplicaSet;
use ringleader_storage::engine::Engine;
use ringleader_storage::store::View;
use std::io::{self, Read, Write};
use std::rc::Rc;

const MAGIC: &[u8; 8] = b"RLBACKUP";
const END: u64 = u64::MAX;

/// The description of the state that a backup holds.
#[derive(Clone, Debug, Default)]
pub struct Header {
    /// Whether the state comes from a [`DiskStateMachine`]. If not, the state is a single record.
    pub is_on_disk: bool,
    /// The index of the last command that the state includes.
    pub index: u64,
    /// The highest application version that any command up to `index` required.
    pub required: u64,
    /// The time, the timers and the version of the state.
    pub timeline: Timeline,
}

impl Header {
    /// Writes the first state of a group into an empty view, as the result of entry 1. `rest` is the
    /// snapshot of a machine in memory.
    ///
    /// # Errors
    /// When the store has failed.
    pub fn save(self, view: View, members: Members, rest: Vec<u8>) -> Result<(), StateError> {
        let kind = if self.is_on_disk { Kind::OnDisk } else { Kind::InMemory };
        let mut first = Bookkeeping::new(kind, view, Limits::default(), Rc::<Bridge>::default());
        first.members = members;
        first.begin_after(self.index, self.required, self.timeline);
        first.save(first.head().rows(rest))
    }
}

/// Writes a backup.
///
/// # Errors
/// When writing to `out` fails, or the machine fails to produce a record.
pub fn write(mut out: impl Write, header: &Header, mut records: Records) -> io::Result<()> {
    out.write_all(MAGIC)?;
    out.write_all(&[if header.timeline.is_unused() { THIRD_VERSION } else { FOURTH_VERSION }])?;
    let mut checksum = 0;
    let mut block = |length: u64, content: &[u8]| {
        for part in [&length.to_le_bytes()[..], content] {
            checksum = crc32c::crc32c_append(checksum, part);
            out.write_all(part)?;
        }
        out.write_all(&checksum.to_le_bytes())
    };
    let mut first = Writer::default();
    first.u8(header.is_on_disk.into()).u64(header.index).u64(header.required);
    if !header.timeline.is_unused() {
        header.timeline.encode(&mut first);
    }
    block(first.0.len() as u64, &first.0)?;
    while let Some(record) =
        attempted("snapshot", || records.next().transpose()).map_err(io::Error::other)?
    {
        block(record.len() as u64, &record)?;
    }
    block(END, &[])?;
    out.flush()
}

/// A backup that is being read.
pub struct Backup<R> {
    input: R,
    checksum: u32,
    header: Header,
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "it is damaged or cut off")
}

impl<R: Read> Backup<R> {
    /// Reads the header.
    ///
    /// # Errors
    /// When the input fails, is damaged, or is not a backup that this release can read.
    pub fn open(input: R) -> io::Result<Self> {
        let mut backup = Self { input, checksum: 0, header: Header::default() };
        let has_timeline = match backup.take(MAGIC.len() as u64 + 1)?.strip_prefix(MAGIC) {
            Some([THIRD_VERSION]) => false,
            Some([FOURTH_VERSION]) => true,
            Some(&[version]) => return Err(io::Error::other(later_version("backup", version))),
            _ => return Err(io::Error::other("it is no file that `Member::backup` has written")),
        };
        let first = backup.next_record()?.ok_or_else(damaged)?;
        let header = |mut it: Reader<'_>| {
            let (is_on_disk, index, required) = (it.u8()? == 1, it.u64()?, it.u64()?);
            let timeline =
                if has_timeline { Timeline::decode(&mut it)? } else { Timeline::default() };
            Some(Header { is_on_disk, index, required, timeline })
        };
        backup.header = header(Reader(&first)).ok_or_else(damaged)?;
        Ok(backup)
    }

    /// Returns the backup's header.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// Reads the backup to its end, and checks every block.
    ///
    /// # Errors
    /// When the input fails or is damaged.
    pub fn verify(mut self) -> io::Result<()> {
        while self.next_record()?.is_some() {}
        Ok(())
    }

    /// Reads `length` bytes. A damaged length allocates no more than the input holds.
    fn take(&mut self, length: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.input.by_ref().take(length).read_to_end(&mut bytes)?;
        if bytes.len() as u64 == length { Ok(bytes) } else { Err(damaged()) }
    }

    /// Returns the next record, or `None` at the end of the backup.
    ///
    /// # Errors
    /// When the input fails or is damaged.
    pub fn next_record(&mut self) -> io::Result<Option<Vec<u8>>> {
        let prefix = self.take(8)?;
        let length = Reader(&prefix).u64().filter(|&it| it != END);
        let content = length.map(|it| self.take(it)).transpose()?;
        for part in [&prefix[..], content.as_deref().unwrap_or_default()] {
            self.checksum = crc32c::crc32c_append(self.checksum, part);
        }
        if self.take(4)? == self.checksum.to_le_bytes() { Ok(content) } else { Err(damaged()) }
    }

    /// Verifies the whole backup and stores it as the checkpoint in `view`, the empty store view of
    /// a founding member. Returns the backup's checksum, and the records of a log that is trimmed
    /// at that checkpoint. Because the log starts out trimmed, every member that joins later needs
    /// a snapshot.
    ///
    /// For a machine on disk, also call [`Backup::restore`] before its first start.
    ///
    /// # Errors
    /// When the backup is damaged, or the store fails.
    pub fn seed(
        mut self,
        mut view: View,
        founders: ReplicaSet,
    ) -> Result<(u32, [LogRecord; 2]), StateError> {
        let (mut last, header) = (Vec::new(), std::mem::take(&mut self.header));
        while let Some(record) = self.next_record().map_err(StateError::new)? {
            last = record;
        }
        let rest = if header.is_on_disk { header.index.to_le_bytes().to_vec() } else { last };
        let mut members = Members::default();
        members.voters = founders;
        header.save(view.clone(), members, rest)?;
        view.store().clone().blocking(|| view.checkpoint()).map_err(failed)?;
        let mark = SnapshotMark {
            end: LogEnd { term: Term(1), index: LogIndex(1) },
            members_index: LogIndex::ZERO,
            members: Membership { voters: founders, ..Membership::default() },
        };
        Ok((self.checksum, crate::repair::restore_log(mark)))
    }
}

impl<R: Read + Send + 'static> Backup<R> {
    /// Replaces the state of a machine on disk with the backup's state, and syncs the machine.
    ///
    /// # Errors
    /// When the backup is damaged, or the machine fails.
    pub fn restore(mut self, machine: &mut dyn DiskStateMachine) -> Result<(), StateError> {
        let unreadable = |error: &dyn std::fmt::Display| {
            StateError::new(format!("cannot read the backup: {error}"))
        };
        restore_all(machine, self.header.index, move || self.next_record(), unreadable)?;
        sync(machine).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(file: &[u8]) -> io::Result<(Header, Vec<Vec<u8>>)> {
        let mut backup = Backup::open(file)?;
        let records = std::iter::from_fn(|| backup.next_record().transpose());
        let records = records.collect::<Result<_, _>>()?;
        Ok((backup.header, records))
    }

    #[test]
    fn a_backup_keeps_its_bytes_and_shows_any_damage() {
        let fixtures: [(&[u8], _); 2] = [
            (include_bytes!("fixture-v3.backup"), (0, 0, vec![])),
            (include_bytes!("fixture-v4.backup"), (5, 2, vec![9])),
        ];
        for (fixture, timeline) in fixtures {
            let ((header, records), mut file) = (read(fixture).unwrap(), Vec::new());
            let Header { is_on_disk, index, required, timeline: found } = &header;
            assert_eq!((*is_on_disk, *index, *required), (true, 7, 2));
            assert_eq!((found.time(), found.version(), found.timers().collect()), timeline);
            assert_eq!(records, [b"ab".to_vec(), Vec::new()]);
            write(&mut file, &header, Box::new(records.into_iter().map(Ok))).unwrap();
            assert_eq!(file, fixture);
            for at in 0..file.len() {
                let mut damaged = file.clone();
                damaged[at] ^= 4;
                assert!(read(&damaged).is_err() && read(&file[..at]).is_err(), "at byte {at}");
            }
        }
    }
}
