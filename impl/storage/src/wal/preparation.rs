//! Prepares the log's next segment, either in the background or synchronously.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use super::error::WriteError;
use super::files;
use super::reader::Shared;
use crate::disk::{DiskFile, is_out_of_space};

pub(super) type Prepared = Result<Arc<dyn DiskFile>, WriteError>;

/// A thread that prepares a segment while commits go on.
#[derive(Debug)]
pub(super) struct Preparation {
    thread: JoinHandle<Prepared>,
    is_awaited: Arc<AtomicBool>,
}

impl Preparation {
    pub(super) fn start(shared: Arc<Shared>, number: u64) -> Self {
        let is_awaited = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&is_awaited);
        let thread =
            thread::spawn(move || prepare(&shared, number, &|| flag.load(Ordering::Relaxed)));
        Self { thread, is_awaited }
    }

    /// Tells the thread to write the rest of the segment without further intermediate syncs, and
    /// waits for it.
    pub(super) fn finish(self) -> thread::Result<Prepared> {
        self.is_awaited.store(true, Ordering::Relaxed);
        self.thread.join()
    }
}

/// Opens, recycles or creates the segment with this number. `is_awaited` says whether the log is waiting for it.
pub(super) fn prepare(shared: &Shared, number: u64, is_awaited: &dyn Fn() -> bool) -> Prepared {
    let options = &shared.options;
    let file = files::segment_name(number);
    let failed = |action, source| WriteError::Io { action, file: file.clone(), source };
    // The segment may already exist, empty, after a crash between preparing it and sealing the
    // previous segment.
    match shared.disk.open(&file) {
        Ok(segment) => return Ok(segment),
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(source) => return Err(failed("open", source)),
    }
    let spare = shared.spares.lock().expect("nothing panics under this lock").take();
    if let Some(old) = spare {
        shared.traffic.count_preparation(files::SEGMENT_HEADER_LENGTH);
        return files::recycle_segment(&shared.disk, options, old, number)
            .map_err(|(action, source)| failed(action, source));
    }
    let prepared = files::prepare_segment(&shared.disk, options, number, is_awaited);
    if prepared.is_ok() {
        shared.traffic.count_preparation(options.segment_length + files::SEGMENT_HEADER_LENGTH);
    }
    prepared.map_err(|(action, source)| {
        if is_out_of_space(&source) {
            // Remove the unfinished file, to free its name for the next attempt and its space for
            // other writers. If this fails, opening the log removes the file.
            let _ = shared.disk.remove(&files::unfinished_name(number));
            WriteError::DiskFull { file: file.clone(), length: options.segment_length }
        } else {
            failed(action, source)
        }
    })
}
