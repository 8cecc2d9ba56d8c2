//! The audit log: a bounded queue of JSON lines, and a task that appends them to rotating files.

mod files;

use crate::config::Config;
use crate::config::access::WhenFull;
use crate::exit::Failure;
use crate::system::task::spawn;
use crate::system::{self, Work, blocking};
use files::Files;
use ringleader_api::{ApiError, ErrorKind};
use serde_json::Value;
use std::cell::{Cell, RefCell};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

const QUEUE_BYTES_MAX: usize = 8 << 20;

/// How long records gather before they are written, if no request waits for them.
const BATCH_INTERVAL: Duration = Duration::from_millis(100);

/// How often a log that is full or has failed is looked at again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// How long an answer, or a process that stops, waits for the disk.
const FLUSH_MAX: Duration = Duration::from_secs(2);

/// Clients without a valid key may fill this share of the log in each period, so that they cannot erase it.
const STRANGERS_ONE_IN: u64 = 16;
const STRANGERS_PERIOD: Duration = Duration::from_hours(1);

pub(crate) struct AuditLog {
    /// A router may have none.
    directory: Option<PathBuf>,
    bytes_max: u64,
    when_full: WhenFull,
    queue: RefCell<Vec<u8>>,
    arrived: Notify,
    /// How many records were queued, and how many of them have left the queue.
    queued: Cell<u64>,
    written: watch::Sender<u64>,
    dropped: Cell<u64>,
    stored_bytes: Cell<u64>,
    has_failed: Cell<bool>,
    /// The current period, and its bytes of such records.
    strangers: Cell<(Instant, u64)>,
}

impl AuditLog {
    pub(crate) fn start(config: &Config) -> Result<Rc<Self>, Failure> {
        let default = Some(&config.data_dir)
            .filter(|it| !it.as_os_str().is_empty())
            .map(|it| it.join("audit"));
        let log = Rc::new(Self {
            directory: config.audit_dir.clone().or(default),
            bytes_max: config.audit_bytes,
            when_full: config.audit_when_full,
            queue: RefCell::default(),
            arrived: Notify::new(),
            queued: Cell::new(0),
            written: watch::Sender::new(0),
            dropped: Cell::new(0),
            stored_bytes: Cell::new(0),
            has_failed: Cell::new(false),
            strangers: Cell::new((Instant::now(), 0)),
        });
        let Some(directory) = log.directory.clone() else {
            let lacking =
                || Failure::Configuration("audit_when_full: \"refuse\" needs audit_dir".to_owned());
            return if log.refuses() { Err(lacking()) } else { Ok(log) };
        };
        // A node with the default settings starts on a full disk too.
        let opened =
            (config.audit_dir.is_some() || log.refuses()).then(|| log.open(&directory)).transpose();
        let files = opened.map_err(|it| {
            Failure::Configuration(format!("audit_dir {}: {it}", directory.display()))
        })?;
        spawn(Rc::clone(&log).run(directory, files));
        Ok(log)
    }

    fn open(&self, directory: &Path) -> io::Result<Files> {
        let files =
            Files::open(system::files().open_disk(directory)?, self.bytes_max, self.when_full)?;
        self.stored_bytes.set(files.bytes());
        Ok(files)
    }

    pub(crate) fn refuses(&self) -> bool {
        self.when_full == WhenFull::Refuse
    }

    /// The last eighth is for the requests that are running.
    fn is_full(&self) -> bool {
        let queued = self.queue.borrow().len();
        self.has_failed.get()
            || queued > QUEUE_BYTES_MAX / 2
            || self.refuses() && self.stored_bytes.get() + queued as u64 > self.bytes_max / 8 * 7
    }

    /// Is called before a request that needs a record has any effect.
    pub(crate) fn check_room(&self) -> Result<(), ApiError> {
        if self.refuses() && self.is_full() {
            let message = "The audit log of this server is full or cannot be written, and audit_when_full is \"refuse\"";
            return Err(ApiError::new(ErrorKind::ServiceUnavailable, message));
        }
        Ok(())
    }

    /// Whether another record of a client without a valid key is kept.
    pub(crate) fn admits_stranger(&self) -> bool {
        if self.strangers.get().0.elapsed() >= STRANGERS_PERIOD {
            self.strangers.set((Instant::now(), 0));
        }
        let is_kept = self.strangers.get().1 < self.bytes_max / STRANGERS_ONE_IN;
        self.dropped.update(|it| it + u64::from(!is_kept));
        is_kept
    }

    pub(crate) fn append(&self, record: &Value, is_of_stranger: bool) {
        // Some readers end a line at these characters, and terminals obey the controls among them.
        let is_special = |it: char| it.is_control() || matches!(it, '\u{2028}' | '\u{2029}');
        let mut line = record.to_string();
        while let Some(special) = line.chars().find(|it| is_special(*it)) {
            line = line.replace(special, &format!("\\u{:04x}", u32::from(special)));
        }
        if is_of_stranger {
            self.strangers.update(|(since, bytes)| (since, bytes + line.len() as u64));
        }
        if self.directory.is_none() {
            self.dropped.update(|it| {
                it + u64::from(!tracing::enabled!(target: "audit", tracing::Level::INFO))
            });
            return tracing::info!(target: "audit", "{line}");
        }
        let mut queue = self.queue.borrow_mut();
        if queue.len() + line.len() >= QUEUE_BYTES_MAX {
            return self.dropped.update(|it| it + 1);
        }
        queue.extend(line.bytes().chain([b'\n']));
        self.queued.update(|it| it + 1);
        self.arrived.notify_one();
    }

    /// Waits briefly until the records so far are durable.
    pub(crate) async fn flush(&self) {
        let queued = self.queued.get();
        let _ = timeout(FLUSH_MAX, self.written.subscribe().wait_for(|it| *it >= queued)).await;
    }

    async fn run(self: Rc<Self>, directory: PathBuf, mut files: Option<Files>) {
        loop {
            if self.is_full() {
                let _ = timeout(RETRY_INTERVAL, self.arrived.notified()).await;
            } else {
                self.arrived.notified().await;
            }
            let opened = files.take().map_or_else(|| self.open(&directory), Ok);
            match async { self.write(opened?).await }.await {
                Ok(open) => files = Some(open),
                Err(error) if !self.has_failed.get() => {
                    tracing::warn!(%error, directory = %directory.display(), "cannot write the audit log");
                }
                Err(_) => {}
            }
            self.has_failed.set(files.is_none());
            if files.is_none() || !self.refuses() {
                sleep(if files.is_none() { RETRY_INTERVAL } else { BATCH_INTERVAL }).await;
            }
        }
    }

    /// Records leave the queue only when they are durable.
    async fn write(&self, mut files: Files) -> io::Result<Files> {
        let (lines, queued) = (self.queue.borrow().clone(), self.queued.get());
        let length = lines.len();
        let (dropped, files) =
            blocking(Work::Write, move || files.append(&lines).map(|it| (it, files))).await?;
        self.queue.borrow_mut().drain(..length);
        self.stored_bytes.set(files.bytes());
        self.dropped.update(|it| it + dropped);
        self.written.send_replace(queued);
        Ok(files)
    }

    /// In Prometheus's text format.
    pub(crate) fn metrics(&self) -> String {
        let all = [
            (
                "ringleader_audit_dropped_total",
                "counter",
                "Audit records that were dropped or deleted.",
                self.dropped.get(),
            ),
            (
                "ringleader_audit_bytes",
                "gauge",
                "The size of the audit log.",
                self.stored_bytes.get(),
            ),
            (
                "ringleader_audit_blocked",
                "gauge",
                "Whether the audit log takes no more records.",
                self.is_full().into(),
            ),
        ];
        all.map(|(name, kind, help, value)| {
            format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}\n")
        })
        .concat()
    }
}
