//! Keeps the application's code off the thread that sends heartbeats.
//!
//! The machine rests in a [`Place`] on the driver's thread, which never calls it. Each call takes
//! the machine to another thread and back: a reader borrows it, and a [`Keeper`] sends it on an
//! errand for the replica. Meanwhile the replica reports that it is pending, and goes on replicating.

use super::workers::{Running, Workers};
use crate::state::StateError;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

type Visit<A> = Box<dyn FnOnce(&A) + Send>;

/// Why the machine is not in its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Errand {
    /// It applies commands or answers queries.
    Call,
    /// It produces a snapshot or a digest, which takes long if the state is large.
    Survey,
    /// It syncs or restores its state.
    Storage,
}

/// A shared slot that holds a machine while no other thread has it.
pub struct Place<A: ?Sized>(Rc<Slot<A>>);

struct Slot<A: ?Sized> {
    machine: RefCell<Option<Box<A>>>,
    /// The number of times that the machine has left, and its last errand.
    trip: Cell<(u64, Errand)>,
    is_wanted: Cell<bool>,
    is_given_up: Cell<bool>,
    visits: RefCell<Vec<Visit<A>>>,
}

impl<A: ?Sized> Place<A> {
    pub(super) fn new(machine: Box<A>) -> Self {
        let (machine, trip) = (RefCell::new(Some(machine)), Cell::new((0, Errand::Call)));
        let (is_wanted, is_given_up, visits) = Default::default();
        Self(Rc::new(Slot { machine, trip, is_wanted, is_given_up, visits }))
    }

    /// Takes the machine out of the slot. Returns `None` if it has already been taken.
    #[must_use]
    pub fn take(&self, errand: Errand) -> Option<Box<A>> {
        let machine = self.0.machine.take()?;
        self.0.trip.update(|(count, _)| (count + 1, errand));
        Some(machine)
    }

    /// Puts the machine back. The driver must then call `Host::repeat_pending`.
    pub fn put_back(&self, machine: Box<A>) {
        self.0.machine.replace(Some(machine));
    }

    /// Returns the number and the errand of the machine's trip, or `None` if it is in the slot.
    #[must_use]
    pub fn trip(&self) -> Option<(u64, Errand)> {
        self.0.machine.borrow().is_none().then(|| self.0.trip.get())
    }

    /// Sets whether a reader waits for the machine. No further commands are applied meanwhile, or
    /// a busy member would never answer a query. After clearing this, the driver must call
    /// `Host::repeat_pending`.
    pub fn set_wanted(&self, is_wanted: bool) {
        self.0.is_wanted.set(is_wanted);
    }

    /// Makes a member that stops do without its machine, and so without a last snapshot.
    pub fn give_up(&self) {
        self.0.is_given_up.set(true);
    }

    /// Runs `work` on another thread, before further commands are applied.
    pub(super) fn visit<T: Send + 'static>(
        &self,
        workers: &Workers,
        work: impl FnOnce(&A) -> Result<T, StateError> + Send + 'static,
    ) -> Running<T> {
        let (result, running) = Running::channel();
        self.0.visits.borrow_mut().push(Box::new(move |it| drop(result.send(work(it)))));
        // The end of a job gives the replica a turn, in which it finds the visit.
        drop(workers.spawn(|| Ok(())));
        running
    }

    /// Runs `work` with the machine on the current thread. This is for the start and the end of a
    /// member, when it sends no heartbeats.
    ///
    /// # Errors
    /// The errors of `work`, or [`StateError::pending`] while the machine is out of the slot.
    pub fn with<T>(
        &self,
        work: impl FnOnce(&mut A) -> Result<T, StateError>,
    ) -> Result<T, StateError> {
        self.0.machine.borrow_mut().as_deref_mut().map_or_else(|| Err(StateError::pending()), work)
    }
}

impl<A: ?Sized> Clone for Place<A> {
    fn clone(&self) -> Self {
        Self(Rc::clone(&self.0))
    }
}

/// A job that returns the machine, and the result of its errand unless it ran visits.
type Away<A, T> = Running<(Box<A>, Option<T>)>;

/// Sends a machine on the replica's errands, whose results have the type `T`.
pub(super) struct Keeper<A: ?Sized, T> {
    pub(super) place: Place<A>,
    pub(super) workers: Workers,
    away: Option<Away<A, T>>,
}

impl<A: Send + ?Sized + 'static, T: Send + 'static> Keeper<A, T> {
    pub(super) fn new(place: Place<A>, workers: Workers) -> Self {
        Self { place, workers, away: None }
    }

    pub(super) fn is_home(&self) -> bool {
        self.place.trip().is_none()
    }

    /// Returns whether the machine may apply commands now.
    pub(super) fn is_free(&self) -> bool {
        self.is_home() && !self.place.0.is_wanted.get()
    }

    pub(super) fn is_given_up(&self) -> bool {
        self.place.0.is_given_up.get()
    }

    pub(super) fn is_storing(&self) -> bool {
        matches!(self.place.trip(), Some((_, Errand::Storage)))
    }

    /// Hands the machine, which must be at home, to a job.
    pub(super) fn send(
        &mut self,
        errand: Errand,
        work: impl FnOnce(&mut A) -> Result<T, StateError> + Send + 'static,
    ) {
        self.spawn(errand, |machine| work(machine).map(Some));
    }

    fn spawn(
        &mut self,
        errand: Errand,
        work: impl FnOnce(&mut A) -> Result<Option<T>, StateError> + Send + 'static,
    ) {
        let mut machine = self.place.take(errand).expect("one job has the machine at a time");
        self.away = Some(self.workers.spawn(move || work(&mut machine).map(|it| (machine, it))));
    }

    /// Begins the visits that wait, if the machine is at home.
    pub(super) fn admit_visits(&mut self) {
        if self.is_home() && !self.place.0.visits.borrow().is_empty() {
            let visits = self.place.0.visits.take();
            self.spawn(Errand::Survey, |machine| {
                for visit in visits {
                    visit(machine);
                }
                Ok(None)
            });
        }
    }

    /// Takes the machine back if its job has ended, and returns the job's result. If `waits` is
    /// set, blocks until the job ends.
    pub(super) fn take_back(&mut self, waits: bool) -> Result<Option<T>, StateError> {
        let Some(running) = &self.away else { return Ok(None) };
        let waits = waits && !self.is_given_up();
        let ended = if waits { running.wait().map(Some) } else { running.poll() };
        let Some((machine, result)) = ended? else { return Ok(None) };
        self.place.put_back(machine);
        self.away = None;
        Ok(result)
    }
}
