//! The spool file, in which a member collects the records of a snapshot from another member until
//! it has restored them.
//!
//! The file is a sequence of blocks, each with its length and its checksum. Once the file is
//! complete and durable, it is renamed to include the snapshot's index.

use super::sender::END;
use crate::embed::machine::{BoxError, DiskStateMachine, attempted};
use crate::embed::workers::{Running, Workers};
use crate::state::StateError;
use ringleader_core::ids::LogIndex;
use ringleader_storage::disk::{Disk, DiskFile};
use std::io::{self, Cursor, Read};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

const PREFIX: &str = "snapshot.";
const UNFINISHED: &str = "snapshot.unfinished";
const HEADER_LENGTH: usize = 8;

/// The maximum number of steps, mostly writes of parts, that may be queued for the disk.
const STEPS_MAX: usize = 16;

/// The file is synced each time it has grown by this many bytes. A single sync of gigabytes would
/// stall the log on the same disk.
const SYNC_BYTES: u64 = 8 << 20;

fn name_of(upto: LogIndex) -> String {
    format!("{PREFIX}{}", upto.0)
}

enum Step {
    Begin,
    Write(Vec<u8>),
    Finish(LogIndex),
    /// Removes the complete snapshots up to this entry, and the unfinished file unless a transfer
    /// is writing it.
    Discard(LogIndex),
}

/// The file handles that a background job needs to carry out steps.
struct Files {
    disk: Arc<dyn Disk>,
    /// The unfinished file and its length.
    open: Option<(Arc<dyn DiskFile>, u64)>,
}

impl Files {
    fn take(&mut self, step: Step) -> io::Result<()> {
        match (step, &mut self.open) {
            (Step::Begin, open) => {
                *open = None;
                self.take(Step::Discard(LogIndex(u64::MAX)))?;
                self.open = Some((self.disk.create(UNFINISHED)?, 0));
            }
            (Step::Write(bytes), Some((file, length))) => {
                let size = u32::try_from(bytes.len()).map_err(io::Error::other)?;
                let block =
                    [&size.to_le_bytes()[..], &crc32c::crc32c(&bytes).to_le_bytes(), &bytes]
                        .concat();
                file.write_at(*length, &block)?;
                let before = std::mem::replace(length, *length + block.len() as u64);
                if before / SYNC_BYTES < *length / SYNC_BYTES {
                    file.sync()?;
                }
            }
            (Step::Finish(upto), Some((file, _))) => {
                file.sync()?;
                self.disk.rename(UNFINISHED, &name_of(upto))?;
                self.disk.sync_directory()?;
                self.open = None;
            }
            (Step::Write(_) | Step::Finish(_), None) => unreachable!("part 0 begins the file"),
            (Step::Discard(upto), open) => {
                for name in self.disk.list()? {
                    let index = name.strip_prefix(PREFIX).and_then(|it| it.parse::<u64>().ok());
                    if index.is_some_and(|it| it <= upto.0)
                        || (name == UNFINISHED && open.is_none())
                    {
                        self.disk.remove(&name)?;
                    }
                }
            }
        }
        Ok(())
    }
}

/// Queues file operations (steps) and carries them out in order, in one background job at a time.
pub(super) struct Spool {
    disk: Arc<dyn Disk>,
    workers: Workers,
    steps: Vec<Step>,
    /// The file handles, or `None` while the job in `running` has them.
    files: Option<Files>,
    running: Option<Running<Files>>,
    /// Whether the transfer's last step has been queued, whether or not it has run.
    is_finishing: bool,
    /// A flag that is set when the member stops, so that a running restore ends early.
    is_closed: Arc<AtomicBool>,
}

impl Spool {
    pub(super) fn new(disk: Arc<dyn Disk>, workers: Workers) -> Self {
        let files = Some(Files { disk: Arc::clone(&disk), open: None });
        let (steps, running, is_finishing, is_closed) = Default::default();
        Self { disk, workers, steps, files, running, is_finishing, is_closed }
    }

    pub(super) fn has_room(&self) -> bool {
        self.steps.len() < STEPS_MAX
    }

    pub(super) fn begin(&mut self) {
        (self.steps, self.is_finishing) = (vec![Step::Begin], false);
    }

    pub(super) fn write(&mut self, bytes: Vec<u8>) {
        self.steps.push(Step::Write(bytes));
    }

    pub(super) fn discard(&mut self, upto: LogIndex) {
        self.steps.retain(|it| !matches!(it, Step::Discard(_)));
        self.steps.push(Step::Discard(upto));
    }

    /// Finishes the file. Returns a pending error until the file is complete and durable.
    pub(super) fn finish(&mut self, upto: LogIndex) -> Result<(), StateError> {
        if !std::mem::replace(&mut self.is_finishing, true) {
            self.steps.push(Step::Finish(upto));
        }
        self.advance()?;
        if self.running.is_some() { Err(StateError::pending()) } else { Ok(()) }
    }

    /// Takes the result of the last job, and starts the next one.
    pub(super) fn advance(&mut self) -> Result<(), StateError> {
        if let Some(files) = self.running.as_ref().map(Running::poll).transpose()?.flatten() {
            (self.files, self.running) = (Some(files), None);
        }
        if let Some(mut files) = self.files.take_if(|_| !self.steps.is_empty()) {
            let steps = std::mem::take(&mut self.steps);
            self.running = Some(self.workers.spawn(move || {
                let taken = steps.into_iter().try_for_each(|step| files.take(step));
                taken
                    .map(|()| files)
                    .map_err(|it| StateError::new(format!("cannot store a snapshot: {it}")))
            }));
        }
        Ok(())
    }

    /// Returns a handle to the complete snapshot that ends at the entry `upto`.
    pub(super) fn finished(&self, upto: LogIndex) -> Finished {
        Finished {
            disk: Arc::clone(&self.disk),
            name: name_of(upto),
            is_closed: Arc::clone(&self.is_closed),
        }
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        self.is_closed.store(true, Relaxed);
    }
}

/// A complete snapshot.
pub(super) struct Finished {
    disk: Arc<dyn Disk>,
    name: String,
    is_closed: Arc<AtomicBool>,
}

impl Finished {
    /// Restores the machine from the snapshot's records.
    pub(super) fn restore(self, machine: &mut dyn DiskStateMachine) -> Result<(), StateError> {
        let Self { disk, name, is_closed } = self;
        let unreadable = |error: &dyn std::fmt::Display| {
            StateError::new(format!("cannot read the received snapshot `{name}`: {error}"))
        };
        let file = disk.open(&name).map_err(|it| unreadable(&it))?;
        let mut blocks = Blocks { file, offset: 0, block: Cursor::default(), is_closed };
        let index = blocks.number().map_err(|it| unreadable(&it))?;
        restore_all(machine, index, move || blocks.record(), unreadable)
    }
}

/// Restores a machine from the records that `next_record` returns. Checks that the machine has read
/// all records and has stored `index` as its applied index.
pub(in crate::embed) fn restore_all(
    machine: &mut dyn DiskStateMachine,
    index: u64,
    mut next_record: impl FnMut() -> io::Result<Option<Vec<u8>>> + Send + 'static,
    unreadable: impl FnOnce(&dyn std::fmt::Display) -> StateError,
) -> Result<(), StateError> {
    // The machine might swallow a read error, so record here how the stream of records ended.
    let end = Arc::new(OnceLock::new());
    let noted = Arc::clone(&end);
    let records = std::iter::from_fn(move || {
        let next = noted.get().is_none().then(&mut next_record)?;
        if !matches!(next, Ok(Some(_))) {
            noted.get_or_init(|| next.as_ref().map(drop).map_err(ToString::to_string));
        }
        next.map_err(BoxError::from).transpose()
    });
    let restored = attempted("restore", || machine.restore(index, Box::new(records)));
    if let Some(Err(error)) = end.get() {
        return Err(unreadable(error));
    }
    restored?;
    match attempted("applied", || machine.applied())? {
        _ if end.get().is_none() => Err(StateError::new(
            "the state machine's `restore` has not read to the end of its records",
        )),
        applied if applied == index => Ok(()),
        applied => Err(StateError::new(format!(
            "the state machine's `restore` was given the index {index}, and `applied` then returned {applied}"
        ))),
    }
}

/// Reads the verified content of a file's blocks.
struct Blocks {
    file: Arc<dyn DiskFile>,
    offset: u64,
    block: Cursor<Vec<u8>>,
    is_closed: Arc<AtomicBool>,
}

impl Blocks {
    fn number(&mut self) -> io::Result<u64> {
        let mut bytes = [0; 8];
        self.read_exact(&mut bytes).map(|()| u64::from_le_bytes(bytes))
    }

    fn record(&mut self) -> io::Result<Option<Vec<u8>>> {
        let length = self.number()?;
        if length == END {
            return Ok(None);
        }
        let mut record = vec![0; usize::try_from(length).map_err(io::Error::other)?];
        self.read_exact(&mut record).map(|()| Some(record))
    }

    fn next_block(&mut self) -> io::Result<()> {
        if self.is_closed.load(Relaxed) {
            return Err(io::Error::other("the member is stopping"));
        }
        let damaged = || io::Error::new(io::ErrorKind::InvalidData, "it is damaged");
        let mut header = [[0; 4]; 2];
        self.file.read_at(self.offset, header.as_flattened_mut())?;
        let [length, checksum] = header.map(u32::from_le_bytes);
        let length =
            usize::try_from(length).ok().filter(|it| (1..=crate::embed::BYTES_MAX).contains(it));
        let mut block = vec![0; length.ok_or_else(damaged)?];
        self.file.read_at(self.offset + HEADER_LENGTH as u64, &mut block)?;
        if crc32c::crc32c(&block) != checksum {
            return Err(damaged());
        }
        self.offset += (HEADER_LENGTH + block.len()) as u64;
        self.block = Cursor::new(block);
        Ok(())
    }
}

impl Read for Blocks {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.block.position() == self.block.get_ref().len() as u64 {
            self.next_block()?;
        }
        self.block.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::embed::Records;
    use ringleader_storage::disk::SimulatedDisk;

    /// A spool file that holds the index 7 and the record `ab`, in two blocks.
    const FIXTURE: &[u8] = include_bytes!("fixture-v2.snapshot");

    /// A machine whose `restore` reads at most `reads` records and ignores errors.
    struct Careless {
        reads: usize,
        restored: (u64, Vec<Vec<u8>>),
    }

    impl DiskStateMachine for Careless {
        fn applied(&self) -> Result<u64, BoxError> {
            Ok(self.restored.0)
        }

        fn apply(&mut self, _: crate::embed::Batch<'_>) -> Result<(), BoxError> {
            unreachable!()
        }

        fn query(&self, _: &[u8]) -> Result<Vec<u8>, BoxError> {
            unreachable!()
        }

        fn sync(&mut self) -> Result<(), BoxError> {
            unreachable!()
        }

        fn snapshot(&self) -> Result<Records, BoxError> {
            unreachable!()
        }

        fn restore(&mut self, index: u64, records: Records) -> Result<(), BoxError> {
            self.restored = (index, records.take(self.reads).flatten().collect());
            Ok(())
        }
    }

    fn spool_on(disk: &SimulatedDisk) -> Spool {
        Spool::new(Arc::new(disk.clone()), Workers::new(|job| job()))
    }

    fn restore(file: &[u8], reads: usize) -> Result<(u64, Vec<Vec<u8>>), String> {
        let (disk, mut machine) =
            (SimulatedDisk::new(), Careless { reads, restored: Default::default() });
        disk.create("snapshot.9").unwrap().write_at(0, file).unwrap();
        let restored = spool_on(&disk).finished(LogIndex(9)).restore(&mut machine);
        restored.map(|()| machine.restored).map_err(|it| it.to_string())
    }

    #[test]
    fn the_file_keeps_its_bytes() {
        let disk = SimulatedDisk::new();
        let mut spool = spool_on(&disk);
        spool.begin();
        spool.write([&7_u64.to_le_bytes()[..], &2_u64.to_le_bytes(), b"a"].concat());
        spool.write([&b"b"[..], &END.to_le_bytes()].concat());
        while spool.finish(LogIndex(9)).is_err() {}
        assert_eq!(disk.cached_image().files_mut()["snapshot.9"], FIXTURE);
        assert_eq!(restore(FIXTURE, 9), Ok((7, vec![b"ab".to_vec()])));
    }

    #[test]
    fn damage_and_unread_records_fail_a_restore_whatever_the_machine_says() {
        for at in 0..FIXTURE.len() {
            let mut damaged = FIXTURE.to_vec();
            damaged[at] ^= 4;
            for file in [&damaged[..], &FIXTURE[..at]] {
                assert!(
                    restore(file, 9).unwrap_err().contains("cannot read the received snapshot")
                );
            }
        }
        assert!(restore(FIXTURE, 0).unwrap_err().contains("has not read to the end"));
    }
}
