//! Controls the preloaded library, `preload.c`, that injects clock and disk faults into a node.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::{self, File, Metadata, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, chown};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result};
use rustix::time::{ClockId, clock_gettime};
use tokio::process::Command;

use super::Unusable;
use super::damage::files;
use crate::nemesis::Effect;
use crate::nemesis::catalog::Order;

/// The indexes of the 64-bit words of `struct control` in `preload.c`.
#[derive(Clone, Copy)]
enum Word {
    SyncDelayMs,
    IsFull,
    SyncFails,
    LogsSyncs,
    ClockReads,
    SyncsDelayed,
    WritesRefused,
    SyncsFailed,
    DiskCalls,
    Current,
}

/// The index at which the two skews begin. They follow the `Word` fields, and have four words each.
const SKEWS: u64 = Word::Current as u64 + 1;
const WORDS: u64 = SKEWS + 8;

const MILLISECOND: i64 = 1_000_000;

/// The counterpart of `struct skew` in `preload.c`.
#[derive(Clone, Copy, Default)]
struct Skew {
    since: i64,
    offset: i64,
    ppm: i64,
    wall: i64,
}

/// The library's settings for one node.
pub(super) struct Preload {
    library: PathBuf,
    path: PathBuf,
    control: File,
    sync_log: PathBuf,
    data: PathBuf,
    skew: Skew,
    /// The size of each file, by its id, at the start of a power-loss fault.
    durable: HashMap<u64, u64>,
}

impl Preload {
    /// Builds the library in a run's directory.
    pub(super) fn compile(directory: &Path) -> Result<PathBuf> {
        let (source, library) = (directory.join("preload.c"), directory.join("preload.so"));
        if library.to_string_lossy().contains([' ', ':']) {
            let text =
                "LD_PRELOAD cannot name a path with a space or a colon; choose another --out";
            return Err(Unusable(text.to_owned()).into());
        }
        fs::write(&source, include_str!("preload.c"))
            .with_context(|| format!("cannot write {}", source.display()))?;
        let mut compiler = std::process::Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-O1", "-o"]).arg(&library).arg(&source).arg("-ldl");
        let problem = match compiler.output() {
            Ok(output) if output.status.success() => return Ok(library),
            Ok(output) => String::from_utf8_lossy(&output.stderr).into_owned(),
            Err(error) => format!("cannot start cc: {error}"),
        };
        Err(Unusable(format!("clock and disk faults need a C compiler and glibc; {problem}"))
            .into())
    }

    pub(super) fn new(
        library: &Path,
        id: usize,
        data: &Path,
        owner: Option<(u32, u32)>,
    ) -> Result<Self> {
        let path = library.with_file_name(format!("node-{id}.faults"));
        let sync_log = path.with_extension("faults.syncs");
        let create = |path: &Path| {
            let file =
                OpenOptions::new().read(true).write(true).create(true).truncate(true).open(path)?;
            chown(path, owner.map(|it| it.0), owner.map(|it| it.1)).map(|()| file)
        };
        let control = create(&sync_log).and_then(|_| create(&path));
        let control = control.with_context(|| format!("cannot write {}", path.display()))?;
        control.set_len(8 * WORDS)?;
        let (library, data) = (library.to_owned(), data.to_owned());
        Ok(Self {
            library,
            path,
            control,
            sync_log,
            data,
            skew: Skew::default(),
            durable: HashMap::new(),
        })
    }

    /// Makes a command load the library.
    pub(super) fn apply(&self, command: &mut Command) {
        let mut libraries = OsString::from(&self.library);
        if let Some(others) = std::env::var_os("LD_PRELOAD") {
            libraries.push(":");
            libraries.push(others);
        }
        command
            .env("LD_PRELOAD", libraries)
            .env("JEPSEN_CONTROL", &self.path)
            .env("JEPSEN_DATA", &self.data);
    }

    fn get(&self, word: Word) -> io::Result<i64> {
        let mut bytes = [0; 8];
        self.control.read_exact_at(&mut bytes, 8 * word as u64)?;
        Ok(i64::from_ne_bytes(bytes))
    }

    fn set(&self, word: Word, value: i64) -> io::Result<()> {
        self.control.write_all_at(&value.to_ne_bytes(), 8 * word as u64)
    }

    /// Changes the clock's skew from now on, and keeps the offset that it has accumulated so far.
    fn change_skew(&mut self, change: impl FnOnce(&mut Skew)) -> io::Result<()> {
        let now = clock_gettime(ClockId::Monotonic);
        let (now, skew) = (now.tv_sec * 1_000 * MILLISECOND + now.tv_nsec, &mut self.skew);
        skew.offset += (now - skew.since) / 1_000 * skew.ppm / 1_000;
        skew.since = now;
        change(skew);
        let bytes = [skew.since, skew.offset, skew.ppm, skew.wall].map(i64::to_ne_bytes).concat();
        let next = 1 - self.get(Word::Current)?;
        self.control.write_all_at(&bytes, 8 * (SKEWS + 4 * next.unsigned_abs()))?;
        self.set(Word::Current, next)
    }

    /// Puts a fault into effect. Returns the current value of the counter of calls that the fault
    /// affects.
    pub(super) fn begin(&mut self, order: Order) -> io::Result<i64> {
        let before = self.get(counter(order).0)?;
        match order {
            Order::ClockRate(ppm) => self.change_skew(|it| it.ppm = ppm.into())?,
            Order::ClockJump(ms) => {
                self.change_skew(|it| it.offset += ms.cast_signed() * MILLISECOND)?;
            }
            Order::WallOffset(ms) => self.change_skew(|it| it.wall = ms * MILLISECOND)?,
            Order::SlowDisk(ms) => self.set(Word::SyncDelayMs, ms.cast_signed())?,
            Order::FullDisk => self.set(Word::IsFull, 1)?,
            Order::FailingSync => self.set(Word::SyncFails, 1)?,
            Order::PowerLoss => {
                File::create(&self.sync_log)?;
                // Start logging syncs before reading the sizes, so that no sync is missed in
                // between.
                self.set(Word::LogsSyncs, 1)?;
                self.durable =
                    files(&self.data).iter().map(|(_, it)| (id_of(it), it.len())).collect();
            }
        }
        Ok(before)
    }

    /// Ends a fault, and reports what it affected. For a power loss, the node must already be dead.
    pub(super) fn end(&mut self, order: Order, before: i64) -> io::Result<Effect> {
        let (counter, name) = counter(order);
        let count = self.get(counter)? - before;
        let mut text = format!("{count} {name}");
        match order {
            Order::ClockRate(_) => self.change_skew(|it| it.ppm = 0)?,
            Order::ClockJump(_) => {}
            Order::WallOffset(_) => self.change_skew(|it| it.wall = 0)?,
            Order::SlowDisk(_) => self.set(Word::SyncDelayMs, 0)?,
            Order::FullDisk => self.set(Word::IsFull, 0)?,
            Order::FailingSync => self.set(Word::SyncFails, 0)?,
            Order::PowerLoss => {
                if self.get(Word::LogsSyncs)? == 0 {
                    return Ok(Effect::None("the node could not record its syncs".to_owned()));
                }
                self.set(Word::LogsSyncs, 0)?;
                // Drop data only if the library saw disk calls. A node that bypasses the C library
                // may have synced everything without the library noticing.
                if count > 0 {
                    text = format!("{text}, {} unsynced bytes lost", self.drop_unsynced()?);
                }
            }
        }
        let unseen = if order == Order::PowerLoss {
            "; the node made no such call through the C library, so try node.disk = \"loop\""
        } else {
            "; the node made no such call through the C library"
        };
        Ok(if count > 0 { Effect::Measured(text) } else { Effect::None(text + unseen) })
    }

    /// Takes back the writes to each file since its last sync, and returns the number of their bytes.
    fn drop_unsynced(&mut self) -> io::Result<u64> {
        let log = fs::read(&self.sync_log)?;
        let mut overwritten: HashMap<u64, Vec<(u64, &[u8])>> = HashMap::new();
        for (id, position, old) in entries(&log) {
            if old.is_empty() {
                let durable = self.durable.entry(id).or_default();
                *durable = position.max(*durable);
                overwritten.retain(|other, _| id != 0 && *other != id);
            } else {
                overwritten.entry(id).or_default().push((position, old));
            }
        }
        let durable = |id| self.durable.get(&id).copied().unwrap_or_default();
        let mut lost = 0;
        for (path, metadata) in files(&self.data) {
            let size = durable(id_of(&metadata)).max(durable(0)).min(metadata.len());
            let overwritten = overwritten.remove(&id_of(&metadata)).unwrap_or_default();
            if size == metadata.len() && overwritten.is_empty() {
                continue;
            }
            let file = OpenOptions::new().write(true).open(path)?;
            for (position, old) in overwritten.into_iter().rev() {
                file.write_all_at(old, position)?;
                lost += size.saturating_sub(position).min(old.len() as u64);
            }
            file.set_len(size)?;
            lost += metadata.len() - size;
        }
        Ok(lost)
    }
}

/// Returns the id that `identify` in `preload.c` gives a file.
fn id_of(metadata: &Metadata) -> u64 {
    let born = metadata.created().ok().and_then(|it| it.duration_since(UNIX_EPOCH).ok());
    let born = born.and_then(|it| u64::try_from(it.as_nanos()).ok()).unwrap_or_default();
    metadata.ino().wrapping_add(born << 20)
}

/// Reads the entries that `log_entry` in `preload.c` has written. Each has a file's id, and either
/// the position and the old bytes of a write, or the size at a sync and no bytes.
fn entries(mut log: &[u8]) -> impl Iterator<Item = (u64, u64, &[u8])> {
    std::iter::from_fn(move || {
        let (head, rest) = log.split_first_chunk::<24>()?;
        let [id, position, length] = [0, 1, 2].map(|at| u64::from_ne_bytes(head.as_chunks().0[at]));
        let (old, rest) = rest.split_at_checked(length.try_into().ok()?)?;
        log = rest;
        Some((id, position, old))
    })
}

/// Returns the counter of the calls that a fault affects, and a description of those calls.
const fn counter(order: Order) -> (Word, &'static str) {
    match order {
        Order::ClockRate(_) | Order::ClockJump(_) | Order::WallOffset(_) => {
            (Word::ClockReads, "readings of the clock")
        }
        Order::SlowDisk(_) => (Word::SyncsDelayed, "syncs delayed"),
        Order::FullDisk => (Word::WritesRefused, "writes refused"),
        Order::FailingSync => (Word::SyncsFailed, "syncs failed"),
        Order::PowerLoss => (Word::DiskCalls, "writes and syncs"),
    }
}
