//! Checks a history while it is being recorded.
//!
//! Events are fed in as they happen. The verdict is the same as that of [`check`](crate::check) on
//! the whole history, and is available as early as possible.
//!
//! The result of an open operation is not known yet, so the events of a key are queued until the
//! oldest open operation on that key completes. They are then searched in time order by the same
//! code as offline. Rule 4 is turned off, because it needs to know when equal operations will
//! return.
//!
//! The stream keeps in memory the open operations, the events after the oldest open operation on
//! each key, and the operations of unknown outcome, which may take effect at any later time. If an
//! expiry is set, operations of unknown outcome are forgotten after that time, and the verdict
//! assumes that none of them takes effect later.
//!
//! A legal verdict does not include a linearization, which would need memory for the whole history.

mod key_search;

use std::collections::{HashMap, VecDeque};
use std::hash::BuildHasherDefault;

use crate::history::{Event, EventError, Operation};
use crate::model::Model;
use crate::search::Shortage;
use crate::zone::Mixer;
use key_search::{KeySearch, Stop};

/// What a stream has decided so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamVerdict<M: Model> {
    /// Everything decided so far is legal.
    Legal,
    /// No order survives the return of an operation.
    Illegal {
        /// The key.
        key: M::Key,
        /// The index of the operation: the line given with its invocation.
        index: usize,
        /// The states that were possible just before the operation returned.
        states: Vec<M::State>,
    },
    /// The search on one key exceeded its limits.
    Undecided {
        /// The key.
        key: M::Key,
        /// The index of the operation whose return could not be decided.
        index: usize,
        /// The resource that ran out.
        reason: Shortage,
    },
}

/// Counts of the items that a stream currently holds in memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamLoad {
    /// Operations that have been invoked and not returned.
    pub open: usize,
    /// Events that wait for the outcome of an operation before them.
    pub waiting: usize,
    /// Unknown operations that may still take effect.
    pub unknown: usize,
}

/// A linearizability check that runs while the history is being recorded.
pub struct Stream<M: Model + Clone> {
    model: M,
    expiry: Option<u64>,
    now: u64,
    /// The open operation of each process: its key's number, and its own number in that key.
    open: HashMap<u64, (u32, u64), BuildHasherDefault<Mixer>>,
    keys: HashMap<M::Key, u32, BuildHasherDefault<Mixer>>,
    lanes: Vec<Lane<M>>,
    verdict: StreamVerdict<M>,
}

/// An operation on a key that has not been searched.
struct Waiting<A> {
    operation: Operation<A>,
    outcome: Outcome,
    /// Its slot in the search, once it is pending there.
    slot: Option<usize>,
}

/// The outcome of an operation, as far as it is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Open,
    Returned,
    Unknown,
    Failed,
}

/// An event that is queued for the search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Due {
    Call(u64),
    Return(u64, u64),
}

/// The search on one key, and its queue of events.
struct Lane<M: Model> {
    key: M::Key,
    /// The operations, indexed by their number minus `first`. An operation is removed once the
    /// search has processed its last event.
    operations: VecDeque<Option<Waiting<M::Action>>>,
    first: u64,
    due: VecDeque<Due>,
    search: Room<M>,
}

/// A search of one of two widths. Usually few operations on a key are pending at once, and the
/// narrower search is faster.
enum Room<M: Model> {
    /// A search with room for 64 open operations.
    Usual(Box<KeySearch<M, 1>>),
    /// A search with room for 256 open operations.
    Wide(Box<KeySearch<M, 4>>),
}

/// Evaluates the same expression on either variant of `Room`.
macro_rules! searched {
    ($room:expr, $search:ident => $call:expr) => {
        match $room {
            Room::Usual($search) => $call,
            Room::Wide($search) => $call,
        }
    };
}

impl<M: Model + Clone> Stream<M> {
    /// Creates an empty stream. If `expiry` is set, an operation of unknown outcome is assumed to
    /// take effect at most that long after its invocation, or never.
    #[must_use]
    pub fn new(model: M, expiry: Option<u64>) -> Self {
        Self {
            model,
            expiry,
            now: 0,
            open: HashMap::default(),
            keys: HashMap::default(),
            lanes: Vec::new(),
            verdict: StreamVerdict::Legal,
        }
    }

    /// Processes the next event. For an invocation, `line` becomes the operation's index.
    ///
    /// # Errors
    /// Fails if no client could have produced this sequence of events. See [`EventError`].
    pub fn event(
        &mut self,
        process: u64,
        time: u64,
        line: usize,
        event: Event<M::Action>,
    ) -> Result<(), EventError> {
        if time < self.now {
            return Err(EventError::ClockGoesBack { time, before: self.now });
        }
        self.now = time;
        if let Event::Invoke(action) = event {
            if let Some((key, number)) = self.open.get(&process) {
                let open = self.lanes[*key as usize].index(*number);
                return Err(EventError::TwoOpen { process, open });
            }
            let key = self.key_number(self.model.key(&action));
            let operation =
                Operation { process, action, invoked: time, returned: None, index: line };
            let number = self.lanes[key as usize].invoke(operation);
            self.open.insert(process, (key, number));
            return Ok(());
        }
        let Some((key, number)) = self.open.remove(&process) else {
            return Err(EventError::ReturnWithoutInvoke { process });
        };
        let search = &mut self.lanes[key as usize];
        search.settle(number, time, event);
        if matches!(self.verdict, StreamVerdict::Legal)
            && let Err(verdict) = search.advance(Some(time), self.expiry)
        {
            self.verdict = *verdict;
        }
        Ok(())
    }

    /// Returns the verdict so far. Any verdict other than legal is final.
    #[must_use]
    pub const fn verdict(&self) -> &StreamVerdict<M> {
        &self.verdict
    }

    /// Returns how much the stream currently holds in memory.
    #[must_use]
    pub fn load(&self) -> StreamLoad {
        StreamLoad {
            open: self.open.len(),
            waiting: self.lanes.iter().map(|lane| lane.due.len()).sum(),
            unknown: self.lanes.iter().map(Lane::unknown).sum(),
        }
    }

    /// Ends the history and returns the final verdict. Operations that are still open get an
    /// unknown outcome.
    #[must_use]
    pub fn finish(mut self) -> StreamVerdict<M> {
        for (key, number) in self.open.values() {
            self.lanes[*key as usize].settle(*number, self.now, Event::Unknown);
        }
        for lane in &mut self.lanes {
            if matches!(self.verdict, StreamVerdict::Legal)
                && let Err(verdict) = lane.advance(None, self.expiry)
            {
                self.verdict = *verdict;
            }
        }
        self.verdict
    }

    fn key_number(&mut self, key: M::Key) -> u32 {
        if let Some(number) = self.keys.get(&key) {
            return *number;
        }
        let number = u32::try_from(self.lanes.len()).expect("2^32 keys do not fit in memory");
        self.lanes.push(Lane::new(self.model.clone(), key.clone()));
        self.keys.insert(key, number);
        number
    }
}

impl<M: Model + Clone> Lane<M> {
    fn new(model: M, key: M::Key) -> Self {
        Self {
            key,
            operations: VecDeque::new(),
            first: 0,
            due: VecDeque::new(),
            search: Room::Usual(Box::new(KeySearch::new(model))),
        }
    }

    fn unknown(&self) -> usize {
        searched!(&self.search, search => search.unknown())
    }

    fn at(&self, number: u64) -> usize {
        usize::try_from(number - self.first).expect("as many as fit in memory")
    }

    fn waiting(&mut self, number: u64) -> &mut Waiting<M::Action> {
        let at = self.at(number);
        self.operations[at].as_mut().expect("an operation stays until its last event")
    }

    /// The line of an operation that is open.
    fn index(&self, number: u64) -> usize {
        self.operations[self.at(number)].as_ref().map_or(0, |waiting| waiting.operation.index)
    }

    fn invoke(&mut self, operation: Operation<M::Action>) -> u64 {
        let number = self.first + self.operations.len() as u64;
        let time = operation.invoked;
        let waiting = Waiting { operation, outcome: Outcome::Open, slot: None };
        self.operations.push_back(Some(waiting));
        // Closed intervals that touch are concurrent, so queue the call before any returns at the
        // same time.
        let is_later = |due: &Due| !matches!(due, Due::Return(_, at) if *at == time);
        let place = self.due.iter().rposition(is_later).map_or(0, |last| last + 1);
        self.due.insert(place, Due::Call(number));
        number
    }

    fn settle(&mut self, number: u64, time: u64, event: Event<M::Action>) {
        let waiting = self.waiting(number);
        waiting.outcome = match event {
            Event::Return(action) => {
                waiting.operation.action = action;
                waiting.operation.returned = Some(time);
                Outcome::Returned
            }
            Event::Fail => Outcome::Failed,
            Event::Unknown | Event::Invoke(_) => Outcome::Unknown,
        };
        if waiting.outcome == Outcome::Returned {
            self.due.push_back(Due::Return(number, time));
        }
    }

    /// Searches the queued events in order. Stops at the call of an operation that is still open,
    /// or at a return that is not before `now`.
    fn advance(
        &mut self,
        now: Option<u64>,
        expiry: Option<u64>,
    ) -> Result<(), Box<StreamVerdict<M>>> {
        while let Some(due) = self.due.front().copied() {
            let waits = match due {
                Due::Call(number) => self.waiting(number).outcome == Outcome::Open,
                // Another operation may yet be invoked at the same time.
                Due::Return(_, time) => now.is_some_and(|now| time >= now),
            };
            if waits {
                break;
            }
            if let Err(stop) = self.take(due, expiry) {
                self.go_on(due, stop)?;
                continue;
            }
            self.due.pop_front();
            while self.operations.front().is_some_and(Option::is_none) {
                self.operations.pop_front();
                self.first += 1;
            }
        }
        Ok(())
    }

    /// Searches one event.
    fn take(&mut self, due: Due, expiry: Option<u64>) -> Result<(), Stop<M::State>> {
        let (Due::Call(number) | Due::Return(number, _)) = due;
        let at = self.at(number);
        let waiting =
            self.operations[at].as_mut().expect("an operation stays until its last event");
        let (operation, outcome) = (&waiting.operation, waiting.outcome);
        if let Some(expiry) = expiry {
            let time = if let Due::Return(_, time) = due { time } else { operation.invoked };
            searched!(&mut self.search, search => search.expire(time, expiry))?;
        }
        match due {
            Due::Call(_) if outcome == Outcome::Returned => {
                let slot = searched!(&mut self.search, search => search.call(operation))?;
                waiting.slot = Some(slot);
                return Ok(());
            }
            Due::Call(_) if outcome == Outcome::Unknown => {
                searched!(&mut self.search, search => search.offer(operation));
            }
            Due::Call(_) => {} // It failed.
            Due::Return(..) => {
                let slot = waiting.slot.expect("its call was before");
                searched!(&mut self.search, search => search.force(slot, operation.index))?;
            }
        }
        self.operations[at] = None;
        Ok(())
    }

    /// Handles a search that has stopped. If it ran out of slots, widens it so that the event can
    /// be retried. Any other reason becomes a verdict.
    fn go_on(&mut self, due: Due, stop: Stop<M::State>) -> Result<(), Box<StreamVerdict<M>>> {
        let key = self.key.clone();
        Err(Box::new(match stop {
            Stop::Full => {
                if let Room::Usual(search) = &self.search {
                    self.search = Room::Wide(Box::new(search.widened()));
                    return Ok(());
                }
                let (Due::Call(number) | Due::Return(number, _)) = due;
                let (index, reason) = (self.index(number), Shortage::Slots);
                StreamVerdict::Undecided { key, index, reason }
            }
            Stop::Dead(index, states) => StreamVerdict::Illegal { key, index, states },
            Stop::Short(index, reason) => StreamVerdict::Undecided { key, index, reason },
        }))
    }
}
