//! Carries items from the tasks of one thread to another thread, in batches.
//!
//! The threads share only a [`mailbox`], which is checked with loom. The mailbox needs no bound of
//! its own, because each connection has at most one item in flight.

use ringleader_mailbox::{Mailbox, Poster, mailbox};
use ringleader_node::system::simulated;
use ringleader_system::Work;
use ringleader_system::limits::CLIENT_SLICE;
use std::cell::RefCell;
use std::sync::Arc;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::Instant;

/// The size at which a batch is sent immediately, so that the other thread is not idle while this
/// one works through a long queue.
const BATCH_MAX: usize = 64;

pub(super) fn relay<T>() -> (Outbox<T>, Inbox<T>) {
    let arrived = Arc::new(Notify::new());
    let wake = Arc::clone(&arrived);
    let (poster, batches) = mailbox(move || wake.notify_one());
    (
        Outbox { poster, batch: RefCell::default(), filled: Notify::new() },
        Inbox { batches, arrived },
    )
}

pub(super) struct Outbox<T> {
    poster: Poster<Vec<T>>,
    batch: RefCell<Vec<T>>,
    filled: Notify,
}

impl<T> Outbox<T> {
    pub(super) fn push(&self, item: T) {
        let mut batch = self.batch.borrow_mut();
        batch.push(item);
        match batch.len() {
            1 => self.filled.notify_one(),
            BATCH_MAX => self.poster.post(std::mem::take(&mut batch)),
            _ => {}
        }
    }

    /// Sends the current batch whenever it is not empty. Tasks run in the order in which they
    /// became ready, so a batch collects the items of all tasks that were ready before this one.
    async fn send_batches(&self) {
        loop {
            self.filled.notified().await;
            let batch = self.batch.take();
            if !batch.is_empty() {
                self.poster.post(batch);
            }
        }
    }
}

pub(super) struct Inbox<T> {
    batches: Mailbox<Vec<T>>,
    arrived: Arc<Notify>,
}

/// Sends the items that are pushed to `outbox` and handles those that arrive in `inbox`, until the
/// other thread drops its outbox.
pub(super) async fn exchange<Out, In>(outbox: &Outbox<Out>, inbox: Inbox<In>, handle: impl Fn(In)) {
    let receiving = async {
        let (mut batches, mut is_open) = (Vec::new(), true);
        while is_open {
            inbox.arrived.notified().await;
            if let Some(system) = simulated() {
                system.delay(Work::Compute).await;
            }
            is_open = inbox.batches.drain(&mut batches);
            let mut start = Instant::now();
            for batch in batches.drain(..) {
                batch.into_iter().for_each(&handle);
                if start.elapsed() > CLIENT_SLICE {
                    yield_now().await;
                    start = Instant::now();
                }
            }
        }
    };
    tokio::select! {
        biased;
        () = outbox.send_batches() => {}
        () = receiving => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    #[test]
    fn items_leave_in_order_and_in_bounded_batches() {
        let ((outbox, inbox), mut batches) = (relay(), Vec::new());
        (0..BATCH_MAX + 3).for_each(|it| outbox.push(it));
        outbox.send_batches().now_or_never();
        inbox.batches.drain(&mut batches);
        assert_eq!(batches, [0..BATCH_MAX, BATCH_MAX..BATCH_MAX + 3].map(Vec::from_iter));
    }
}
