//! A bounded multi-producer queue whose single consumer takes all items at once.

use std::fmt;

use crate::sync::{Arc, Condvar, Mutex, MutexGuard};

/// A queue of items for a thread that handles everything available as one batch. Clones refer to
/// the same queue.
pub struct BatchQueue<T> {
    shared: Arc<Shared<T>>,
}

struct Shared<T> {
    state: Mutex<State<T>>,
    /// Signaled when the queue becomes non-empty, and when it closes.
    ready: Condvar,
    /// The maximum number of items in the queue.
    capacity: usize,
}

struct State<T> {
    items: Vec<T>,
    closed: bool,
}

/// The reason that an item was not accepted. The error returns the item to the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PushError<T> {
    /// The queue is at its capacity.
    Full(T),
    /// The queue was closed.
    Closed(T),
}

impl<T> fmt::Display for PushError<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Full(_) => f.write_str("the queue is full"),
            Self::Closed(_) => f.write_str("the queue is closed"),
        }
    }
}

impl<T: fmt::Debug> std::error::Error for PushError<T> {}

impl<T> Clone for BatchQueue<T> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared) }
    }
}

impl<T> fmt::Debug for BatchQueue<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BatchQueue")
            .field("capacity", &self.shared.capacity)
            .finish_non_exhaustive()
    }
}

impl<T> BatchQueue<T> {
    /// Creates an empty queue that holds at most `capacity` items.
    #[must_use]
    pub fn new(capacity: usize) -> Self {
        let state = Mutex::new(State { items: Vec::new(), closed: false });
        Self { shared: Arc::new(Shared { state, ready: Condvar::new(), capacity }) }
    }

    /// Adds an item. Never waits.
    ///
    /// # Errors
    /// When the queue is full or closed.
    pub fn push(&self, item: T) -> Result<(), PushError<T>> {
        let mut state = self.lock();
        if state.closed {
            return Err(PushError::Closed(item));
        }
        if state.items.len() >= self.shared.capacity {
            return Err(PushError::Full(item));
        }
        state.items.push(item);
        let first = state.items.len() == 1;
        drop(state);
        if first {
            // Signal only for the first item. If there were items already, the consumer has been
            // signaled for those.
            self.shared.ready.notify_one();
        }
        Ok(())
    }

    /// Waits until the queue has items, and moves all of them to the end of `batch`. Returns
    /// `false` if the queue is closed and empty. Only one thread may call this.
    ///
    /// # Panics
    /// Panics if the lock is poisoned. That cannot happen in practice, because no code panics while
    /// holding it.
    pub fn take(&self, batch: &mut Vec<T>) -> bool {
        let mut state = self.lock();
        while state.items.is_empty() {
            if state.closed {
                return false;
            }
            state = self.shared.ready.wait(state).expect("no holder of this lock panics");
        }
        move_all(&mut state.items, batch);
        true
    }

    /// Waits up to `limit` for an item, and returns whether the queue is still empty. Returns at
    /// once if the queue is closed. Only the thread that takes the items may call this.
    ///
    /// # Panics
    /// The same as for [`BatchQueue::take`].
    #[must_use]
    pub fn stays_empty(&self, limit: std::time::Duration) -> bool {
        let mut state = self.lock();
        if state.items.is_empty() && !state.closed {
            let waited = self.shared.ready.wait_timeout(state, limit);
            state = waited.expect("no holder of this lock panics").0;
        }
        state.items.is_empty()
    }

    /// Moves all queued items to the end of `batch`, without waiting.
    pub fn try_take(&self, batch: &mut Vec<T>) {
        move_all(&mut self.lock().items, batch);
    }

    /// Refuses further items and wakes the consumer, which still receives the items that were
    /// already accepted.
    pub fn close(&self) {
        self.lock().closed = true;
        self.shared.ready.notify_all();
    }

    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.shared.state.lock().expect("no holder of this lock panics")
    }
}

/// Moves all items from one vector to the end of another. Swaps the vectors if possible, so that
/// both sides keep an allocation.
pub(crate) fn move_all<T>(from: &mut Vec<T>, into: &mut Vec<T>) {
    if into.is_empty() {
        std::mem::swap(from, into);
    } else {
        into.append(from);
    }
}
