//! The state that a replica holds for one key. Objects form a semilattice under [`Object::join`],
//! so replicas converge regardless of the order and number of deliveries.
//!
//! A table with siblings uses the clock and the siblings. Other tables use the timestamped cells:
//! one unnamed cell for a whole value, or one cell per attribute.

use super::blob::{Blob, mix, mix_bytes};
use alloc::collections::BTreeMap;
use ringleader_core::causality::{Clock, Dot};

/// Orders the writes of last-write-wins and strong tables. Equal stamps are ordered by value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Stamp {
    /// The coordinator's time in microseconds, raised above that of every stamp it has seen for the
    /// key.
    pub time: u64,
    /// The coordinator.
    pub node: u64,
}

/// The replicated state of one key.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Object {
    /// Every write that this object has seen, including the siblings.
    pub(super) clock: Clock,
    /// The writes that no other write has replaced.
    pub(super) siblings: BTreeMap<Dot, Blob>,
    /// The stamp of the latest deletion or whole-value write. Cells with a lower stamp are deleted.
    pub(super) cleared: Stamp,
    pub(super) cells: BTreeMap<Blob, (Stamp, Blob)>,
}

impl Object {
    /// Returns the object that a single write creates when it has an empty context.
    #[must_use]
    pub fn written(dot: Dot, value: Blob) -> Self {
        let mut object = Self::default();
        object.clock.insert(dot);
        object.siblings.insert(dot, value);
        object
    }

    /// Merges another replica's object into this one.
    pub fn join(&mut self, other: &Self) {
        // Drop a sibling that the other side has seen but no longer holds, because a later write
        // replaced it there.
        self.siblings
            .retain(|dot, _| other.siblings.contains_key(dot) || !other.clock.contains(*dot));
        for (dot, value) in &other.siblings {
            if !self.clock.contains(*dot) {
                self.siblings.insert(*dot, value.clone());
            }
        }
        self.clock.join(&other.clock);

        for (name, cell) in &other.cells {
            if self.cells.get(name).is_none_or(|own| own < cell) {
                self.cells.insert(name.clone(), cell.clone());
            }
        }
        self.cleared = self.cleared.max(other.cleared);
        self.cells.retain(|_, (stamp, _)| *stamp >= self.cleared);
    }

    /// The siblings, or the values of the cells.
    pub fn values(&self) -> impl Iterator<Item = &Blob> {
        self.siblings.values().chain(self.cells.values().map(|(_, value)| value))
    }

    /// The names and values of the cells.
    pub fn attributes(&self) -> impl Iterator<Item = (&Blob, &Blob)> {
        self.cells.iter().map(|(name, (_, value))| (name, value))
    }

    /// Every write that this object has seen.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Whether nothing was ever written or deleted.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Whether the object records a deletion and holds no value.
    #[must_use]
    pub fn is_tombstone(&self) -> bool {
        self.values().next().is_none() && !self.is_empty()
    }

    /// An estimate of the encoded size, in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        let names: usize = self.cells.keys().map(|name| name.len()).sum();
        let values: usize = self.values().map(|value| value.len() + 16).sum();
        8 + 16 * self.clock.runs().len() + names + values
    }

    /// The version of this object, without its values.
    #[must_use]
    pub fn context(&self) -> Context {
        let mut object = self.clone();
        object.siblings.values_mut().for_each(|value| *value = Blob::default());
        object.cells.values_mut().for_each(|(_, value)| *value = Blob::default());
        Context(object)
    }

    /// The highest time in any stamp.
    pub(super) fn time(&self) -> u64 {
        self.cells.values().map(|(stamp, _)| stamp.time).fold(self.cleared.time, u64::max)
    }

    /// Returns a hash of the object's version, including deletions. The values of siblings are left
    /// out, because a dot already identifies its value.
    pub(super) fn digest(&self) -> u64 {
        let mut hash = mix(self.cleared.time, self.cleared.node);
        for run in self.clock.runs() {
            hash = [run.actor.store, run.actor.number, run.first, run.last]
                .into_iter()
                .fold(hash, mix);
        }
        for dot in self.siblings.keys() {
            hash = [dot.actor.store, dot.actor.number, dot.counter].into_iter().fold(hash, mix);
        }
        for (name, (stamp, value)) in &self.cells {
            hash = mix_bytes(mix_bytes(mix(mix(hash, stamp.time), stamp.node), name), value);
        }
        hash
    }
}

/// The versions of one key that a client has seen. A write replaces the versions that its context
/// covers. When used as a session token, a context is the oldest version that a read may return.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Context(pub(super) Object);

impl Context {
    /// Returns whether a context that a client has sent is well formed, which replicas rely on.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        const COUNTER_MAX: u64 = 1 << 60;
        let Object { clock, siblings, .. } = &self.0;
        clock.is_normal()
            && clock.runs().iter().all(|run| run.last <= COUNTER_MAX)
            && siblings.keys().all(|dot| clock.contains(*dot))
            && self.0.time() <= COUNTER_MAX
            && self.0.values().all(|value| value.is_empty())
    }

    /// The highest time in any stamp, in microseconds.
    #[must_use]
    pub fn time(&self) -> u64 {
        self.0.time()
    }

    /// Returns whether `object` is at least as new as this context. It must hold every value that
    /// the context saw, or its replacement, and no value that the context saw replaced. An object
    /// whose tombstone was collected satisfies the context of that deletion.
    pub(super) fn is_satisfied_by(&self, object: &Object) -> bool {
        let found = object.context().0;
        let mut both = found.clone();
        both.join(&self.0);
        both.siblings == found.siblings && both.cells == found.cells
    }
}
