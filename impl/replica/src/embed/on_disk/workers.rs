//! Jobs that wait for a disk. The driver runs them on other threads, and a simulation in its own time.

use crate::state::StateError;
use std::rc::Rc;
use std::sync::mpsc::{Receiver, TryRecvError, sync_channel};

/// Work for another thread.
pub type Job = Box<dyn FnOnce() + Send>;

/// The driver's way to run a [`Job`]. After each one the driver calls `Host::repeat_pending`. At
/// most one job runs for the machine, one for the received snapshot, and one for each snapshot that is being sent.
#[derive(Clone)]
pub struct Workers(Rc<dyn Fn(Job)>);

impl Workers {
    /// Workers that pass each job to `run`.
    pub fn new(run: impl Fn(Job) + 'static) -> Self {
        Self(Rc::new(run))
    }

    pub(super) fn spawn<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, StateError> + Send + 'static,
    ) -> Running<T> {
        let (result, running) = sync_channel(1);
        // The state may be gone by then.
        (self.0)(Box::new(move || drop(result.send(work()))));
        Running(running)
    }
}

/// A job whose result has not been taken.
pub(super) struct Running<T>(Receiver<Result<T, StateError>>);

fn abandoned() -> StateError {
    StateError::new("a disk job has ended without a result")
}

impl<T> Running<T> {
    /// The result, once there is one.
    pub(super) fn poll(&self) -> Result<Option<T>, StateError> {
        match self.0.try_recv() {
            Ok(result) => result.map(Some),
            Err(TryRecvError::Empty) => Ok(None),
            Err(TryRecvError::Disconnected) => Err(abandoned()),
        }
    }

    pub(super) fn wait(&self) -> Result<T, StateError> {
        self.0.recv().unwrap_or_else(|_| Err(abandoned()))
    }
}
