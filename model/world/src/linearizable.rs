//! A [`Ghost`] that checks linearizability.
//!
//! It keeps no list of operations, which would make every order of them a state of its own. It keeps each way in which
//! the operations so far may have taken effect, and a completion removes the ways that give another result.

use crate::ghost::{Ghost, GhostProperty, Recorded};
use crate::world::protocol::{Explored, Kind};
use ringleader_engine::search::panics::WRONG_SETUP;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The property that [`Cluster::linearizable`](crate::Cluster::linearizable) adds.
pub const LINEARIZABLE: &str = "LINEARIZABLE";

/// What a cluster must look like to its clients: an object that applies one operation at a time.
pub trait Object: Explored + Ord {
    /// What a client asks for.
    type Operation: Explored + Ord;
    /// What a client gets.
    type Output: Explored + Ord;

    /// Applies an operation.
    fn apply(&mut self, operation: &Self::Operation) -> Self::Output;
}

/// An object that holds one value. Each operation returns the value that the register then has.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Register<V>(pub V);

/// An operation of a [`Register`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Access<V> {
    /// Returns the value.
    Read,
    /// Replaces the value, and returns the new one.
    Write(V),
}

impl<V: Explored + Ord> Object for Register<V> {
    type Operation = Access<V>;
    type Output = V;

    fn apply(&mut self, operation: &Access<V>) -> V {
        if let Access::Write(value) = operation {
            self.0.clone_from(value);
        }
        self.0.clone()
    }
}

/// The beginning or the end of an operation.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Call {
    pub(crate) id: u8,
    pub(crate) is_end: bool,
    /// The operation at its beginning, and its output at its end.
    pub(crate) value: Recorded,
}

impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.is_end { "returns" } else { "begins:" };
        write!(f, "operation {} {verb} {:?}", self.id, self.value)
    }
}

/// The ghost of a [linearizable](crate::Cluster::linearizable) cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct History<O: Object> {
    /// The operations that have begun and not ended, by id.
    open: BTreeMap<u8, O::Operation>,
    ways: BTreeSet<Way<O>>,
    has_completed: bool,
}

/// One way in which the operations so far may have taken effect.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Way<O: Object> {
    object: O,
    /// The outputs of the open operations that have taken effect.
    outputs: BTreeMap<u8, O::Output>,
    /// The operations that their clients have given up, and that may still take effect. Sorted.
    abandoned: Vec<O::Operation>,
}

impl<O: Object> History<O> {
    pub(crate) fn new(object: O) -> Self {
        let way = Way { object, outputs: BTreeMap::new(), abandoned: Vec::new() };
        Self { open: BTreeMap::new(), ways: [way].into(), has_completed: false }
    }

    /// Returns whether the operation with this id has begun and not ended.
    #[must_use]
    pub fn is_open(&self, id: u8) -> bool {
        self.open.contains_key(&id)
    }

    fn begin(&mut self, id: u8, operation: &O::Operation) {
        let earlier = self.open.insert(id, operation.clone());
        let mut new: Vec<_> = std::mem::take(&mut self.ways).into_iter().collect();
        for way in &mut new {
            if way.outputs.remove(&id).is_none() {
                way.abandoned.extend(earlier.clone());
                way.abandoned.sort_unstable();
            }
        }
        while let Some(way) = new.pop() {
            if !self.ways.insert(way.clone()) {
                continue;
            }
            for (&id, operation) in self.open.iter().filter(|it| !way.outputs.contains_key(it.0)) {
                let mut next = way.clone();
                next.outputs.insert(id, next.object.apply(operation));
                new.push(next);
            }
            for at in 0..way.abandoned.len() {
                let mut next = way.clone();
                next.object.apply(&next.abandoned.remove(at));
                new.push(next);
            }
        }
    }

    fn end(&mut self, id: u8, output: &O::Output) {
        assert!(
            self.open.remove(&id).is_some(),
            "{WRONG_SETUP}operation {id} completes, but it has not been invoked or has completed before"
        );
        let fits =
            |mut way: Way<O>| (way.outputs.remove(&id).as_ref() == Some(output)).then_some(way);
        self.ways = std::mem::take(&mut self.ways).into_iter().filter_map(fits).collect();
        self.has_completed = true;
    }
}

impl<O: Object> Ghost for History<O> {
    type Event = Call;

    fn record(&mut self, _: u8, Call { id, is_end, value }: &Call) {
        if *is_end { self.end(*id, value.get()) } else { self.begin(*id, value.get()) }
    }

    fn properties() -> Vec<GhostProperty<Self>> {
        vec![
            (LINEARIZABLE, Kind::Always, |it| !it.ways.is_empty()),
            ("an operation completes", Kind::Sometimes, |it| it.has_completed),
        ]
    }

    fn explain(&self) -> Vec<String> {
        let why = || "no order of the operations gives these results".to_owned();
        self.ways.is_empty().then(why).into_iter().collect()
    }
}
