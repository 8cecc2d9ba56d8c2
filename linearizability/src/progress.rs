//! Publishes the progress of a running check, so that another thread can display it.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The position that the searches of a check last reported. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Progress(Arc<AtomicU64>);

thread_local! {
    static OBSERVER: RefCell<Option<Progress>> = const { RefCell::new(None) };
}

impl Progress {
    /// Runs `check` and directs the progress reports of its searches here, including reports from
    /// the threads that they start.
    pub fn observe<T>(&self, check: impl FnOnce() -> T) -> T {
        let outer = OBSERVER.replace(Some(self.clone()));
        let result = check();
        OBSERVER.set(outer);
        result
    }

    /// Returns the number of events that the current search has processed, and its total number of
    /// events. A search covers one key, and its position may move backward.
    #[must_use]
    pub fn position(&self) -> Option<(u64, u64)> {
        let packed = self.0.load(Ordering::Relaxed);
        (packed != 0).then_some((packed >> 32, packed & u64::from(u32::MAX)))
    }

    /// The observer of this thread, or one that discards its reports.
    pub(crate) fn current() -> Self {
        OBSERVER.with_borrow(Clone::clone).unwrap_or_default()
    }
}

/// Reports progress to this thread's observer, if there is one.
pub(crate) fn report(done: usize, total: usize) {
    OBSERVER.with_borrow(|observer| {
        if let Some(Progress(packed)) = observer {
            packed.store((done as u64) << 32 | total as u64, Ordering::Relaxed);
        }
    });
}
