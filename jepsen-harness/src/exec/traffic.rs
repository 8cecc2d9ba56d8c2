//! The stream of requests that the clients of one workload share.

mod lock;
mod log;
mod own;
mod queue;

use crate::generator::Operation;
use crate::history::Fields;
use crate::recorder::Completion;
use crate::workload::script::Script;
pub(super) use lock::Locks;
pub(super) use log::Logs;
pub(super) use own::{OwnRequests, OwnWorkload};
pub(super) use queue::Queues;

/// A seeded stream of requests, which may depend on what each client has seen.
pub(super) trait Traffic: Send {
    /// Returns the next request of a client.
    fn next(&mut self, client: usize, only_reads: bool) -> Operation;

    /// Takes note of a reply. Returns a complaint if the reply is wrong in a way that the check of
    /// the history does not look for.
    fn observe(&mut self, client: usize, asked: &Operation, end: &Completion) -> Option<String>;

    /// Returns the requests that reveal the final state, once all faults are healed.
    fn last(&mut self) -> Vec<Operation>;

    /// Decides what follows a [final](Self::last) request that was answered with `reply`, which it
    /// may annotate. `is_late` says that a replica has had all its time to catch up.
    fn sequel(&mut self, _asked: &Operation, _reply: &mut Fields, _is_late: bool) -> Sequel {
        Sequel::Done
    }
}

/// What follows a final request.
#[derive(Debug, PartialEq)]
pub(super) enum Sequel {
    /// The state of the key is known.
    Done,
    /// This request reveals more of it.
    Next(Operation),
    /// The reply lacks something that may still arrive, so the request is repeated after a pause.
    Again,
}

/// A script that treats all clients alike.
pub(super) struct Scripted(pub(super) Box<dyn Script>);

impl Traffic for Scripted {
    fn next(&mut self, _: usize, only_reads: bool) -> Operation {
        if only_reads { self.0.read() } else { self.0.next() }
    }

    fn observe(&mut self, _: usize, asked: &Operation, end: &Completion) -> Option<String> {
        self.0.observe(asked, end);
        self.0.complaints().pop()
    }

    fn last(&mut self) -> Vec<Operation> {
        self.0.last()
    }
}
