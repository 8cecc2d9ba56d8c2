//! [`Watcher`]: a reader of the events that a member's commands emit.

use super::error::Error;
use super::pending::Pending;
use ringleader_replica::embed::{BoxError, Feed, Watched};
use std::future::poll_fn;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::task::{Poll, Waker, ready};

/// A reader of a member's events, in the order of their commands. It gets each event once, or is
/// told that events were skipped. A member keeps the last 16 MiB of events.
#[derive(Debug)]
pub struct Watcher<E> {
    cursor: Arc<Cursor>,
    decode: fn(Vec<u8>) -> Result<E, BoxError>,
}

#[derive(Debug)]
struct Cursor {
    feed: Arc<Feed>,
    /// The index of the last result.
    after: AtomicU64,
    /// An id that no other living watcher has.
    id: usize,
}

impl Drop for Cursor {
    fn drop(&mut self) {
        self.feed.forget(self.id);
    }
}

impl Cursor {
    fn poll(&self, waker: &Waker) -> Poll<Result<Watched<Vec<u8>>, Error>> {
        let next = ready!(self.feed.poll(self.id, self.after.load(Relaxed), waker));
        if let Some(Watched::Events(index, _) | Watched::Skipped(index)) = next {
            self.after.store(index, Relaxed);
        }
        Poll::Ready(next.ok_or(Error::Stopped))
    }
}

impl<E: 'static> Watcher<E> {
    pub(super) fn new(
        feed: Arc<Feed>,
        after: u64,
        decode: fn(Vec<u8>) -> Result<E, BoxError>,
    ) -> Self {
        let cursor =
            |own: &Weak<Cursor>| Cursor { feed, after: after.into(), id: own.as_ptr().addr() };
        Self { cursor: Arc::new_cyclic(cursor), decode }
    }

    /// Waits for the next command that emits events. Dropping the result before it is ready loses
    /// nothing. Wait for one result at a time.
    ///
    /// The call fails with [`Error::Stopped`] after the last event of a member that has stopped. It
    /// fails with [`Error::Refused`] if an event could not be encoded, and the watcher then goes on
    /// with the next command.
    pub fn recv(&mut self) -> Pending<Watched<E>> {
        let (cursor, decode) = (Arc::clone(&self.cursor), self.decode);
        Pending::new(async move {
            match poll_fn(|context| cursor.poll(context.waker())).await? {
                Watched::Skipped(index) => Ok(Watched::Skipped(index)),
                Watched::Events(index, events) => {
                    let events = events.into_iter().map(decode).collect::<Result<_, _>>();
                    let lost =
                        |why| Error::Refused(format!("an event of command {index} is lost: {why}"));
                    Ok(Watched::Events(index, events.map_err(lost)?))
                }
            }
        })
    }
}
