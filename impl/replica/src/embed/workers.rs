//! Background jobs that call the machine or wait for a disk. A real driver runs them on other threads, and a simulation
//! runs them in virtual time.

use crate::state::StateError;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};
use std::time::Duration;

/// Work for another thread.
pub type Job = Box<dyn FnOnce() + Send>;

/// The driver's callback for running a [`Job`]. After each job the driver must call
/// `Host::repeat_pending`. At any time, at most one job runs for the machine, one for the snapshot
/// being encoded, one for the snapshot being received, and one for each snapshot being sent.
#[derive(Clone)]
pub struct Workers {
    run: Rc<dyn Fn(Job)>,
    /// The time after which a job begins no further command.
    pub(super) slice: Option<Duration>,
    /// What the error of a job begins with.
    label: Option<Arc<str>>,
}

impl Workers {
    /// Creates workers that pass each job to `run`.
    pub fn new(run: impl Fn(Job) + 'static) -> Self {
        Self { run: Rc::new(run), slice: None, label: None }
    }

    /// Makes each job stop applying commands after this time, so that queries get their turn. A
    /// simulation leaves this out, because its runs must not depend on a real clock.
    #[must_use]
    pub fn with_slice(self, slice: Duration) -> Self {
        Self { slice: Some(slice), ..self }
    }

    /// Puts `label` in front of the error of each job, to tell which of several machines has failed.
    #[must_use]
    pub fn with_label(self, label: &str) -> Self {
        Self { label: Some(label.into()), ..self }
    }

    pub(super) fn spawn<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, StateError> + Send + 'static,
    ) -> Running<T> {
        let (result, running) = Running::channel();
        let label = self.label.clone();
        let labelled = |error| match label {
            Some(label) => StateError::new(format!("{label}: {error}")),
            None => error,
        };
        // Ignore a failed send, because the state may have been dropped by the time the job ends.
        (self.run)(Box::new(move || drop(result.send(work().map_err(labelled)))));
        running
    }
}

/// A job whose result has not been taken.
pub(super) struct Running<T>(Receiver<Result<T, StateError>>);

fn abandoned() -> StateError {
    StateError::new("a background job has ended without a result")
}

impl<T> Running<T> {
    pub(super) fn channel() -> (SyncSender<Result<T, StateError>>, Self) {
        let (result, running) = sync_channel(1);
        (result, Self(running))
    }

    /// Returns the job's result, or `None` if the job is still running.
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
