//! A channel from a thread to an async task, which is woken instead of blocked.

use std::fmt;

use crate::queue::move_all;
use crate::sync::{Arc, Mutex, MutexGuard};

/// Creates a mailbox. `wake` is called when an item makes the mailbox non-empty, and when the
/// poster is dropped. It must wake the reader even if the reader is just about to sleep, as an
/// eventfd or a notification that stores a permit does. It must not block, and must not call back
/// into the mailbox.
pub fn mailbox<T>(wake: impl Fn() + Send + Sync + 'static) -> (Poster<T>, Mailbox<T>) {
    let state = Mutex::new(State { items: Vec::new(), closed: false });
    let shared = Arc::new(Shared { state, wake: Box::new(wake) });
    (Poster { shared: Arc::clone(&shared) }, Mailbox { shared })
}

/// The posting end. Dropping it closes the mailbox, even if that happens because its thread panics.
pub struct Poster<T> {
    shared: Arc<Shared<T>>,
}

/// The reading end.
pub struct Mailbox<T> {
    shared: Arc<Shared<T>>,
}

struct Shared<T> {
    state: Mutex<State<T>>,
    wake: Box<dyn Fn() + Send + Sync>,
}

struct State<T> {
    items: Vec<T>,
    closed: bool,
}

impl<T> fmt::Debug for Poster<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Poster").finish_non_exhaustive()
    }
}

impl<T> fmt::Debug for Mailbox<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mailbox").finish_non_exhaustive()
    }
}

impl<T> Poster<T> {
    /// Adds an item to the mailbox. The mailbox needs no limit of its own, because the poster posts
    /// only one completion for each batch that it was given.
    pub fn post(&self, item: T) {
        let mut state = self.shared.lock();
        state.items.push(item);
        let first = state.items.len() == 1;
        drop(state);
        if first {
            // Wake only for the first item. If there were items already, the reader has been woken
            // for those.
            (self.shared.wake)();
        }
    }
}

impl<T> Drop for Poster<T> {
    fn drop(&mut self) {
        self.shared.lock().closed = true;
        (self.shared.wake)();
    }
}

impl<T> Mailbox<T> {
    /// Moves all items in the mailbox to the end of `items`. Returns `false` if the poster has been
    /// dropped, in which case no more items will arrive.
    pub fn drain(&self, items: &mut Vec<T>) -> bool {
        let mut state = self.shared.lock();
        move_all(&mut state.items, items);
        !state.closed
    }
}

impl<T> Shared<T> {
    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().expect("no holder of this lock panics")
    }
}
