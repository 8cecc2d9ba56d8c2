//! The *zone check*, which decides register histories with distinct written values without a
//! search, in the time that it takes to sort them.
//!
//! Source: Gibbons and Korach, "Testing shared memories" (1997), section 4 (zones), extended with
//! compare-and-sets, unknown outcomes and the initial value. The lemma and its proof are in
//! `linearizability/src/zone/proof.md`. A test covers all histories of up to 5 operations.
//!
//! A *cluster* is a write together with the reads of its value. A *block* is a cluster, extended by
//! the cluster of the compare-and-set that found its value, and so on. With distinct values, no
//! operation of one block can take effect inside another block.
//!
//! For a block, let `first` be its earliest return and `last` its latest invocation. Block A must
//! come before block B if and only if `first` of A is before `last` of B. The history is therefore
//! illegal if and only if two blocks must each come before the other, or a block contradicts
//! itself.
//!
//! # Beyond the class
//! The lemma does not cover a key that has a value written twice, a read of absence after a delete
//! (which could have seen any write of absence), or a refusal that does not report the old value.
//!
//! If leaving out such reads and conditions gives a history that the lemma covers, the key is
//! called *eased*. If the remaining operations are illegal, so is the whole key. If they have a
//! linearization into which the omitted operations happen to fit, the whole key is legal. All other
//! cases are left to the [search](crate::search).

use std::collections::HashMap;
use std::hash::BuildHasherDefault;

use crate::history::Operation;
use crate::meter::Share;
use crate::model::{Access, Model};
use crate::token::Token;

mod blocks;
mod evidence;
mod values;

use blocks::Blocks;
pub(crate) use values::Mixer;
use values::Values;

/// The marker for no cluster.
const NONE: u32 = u32::MAX;

/// The result of the zone check for one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    /// The key is legal.
    Legal,
    /// The key is illegal.
    Illegal,
    /// Some operations or conditions were left out, and the rest is legal. If they do not fit into
    /// the linearization of the rest, a search must decide.
    Eased,
    /// The zone check does not apply to the key.
    Unsuitable,
}

/// One written value: the write, and the reads of it.
#[derive(Clone, Copy, Debug)]
struct Cluster {
    /// The earliest return in the cluster, or `u64::MAX` if no operation returned.
    first: u64,
    /// The latest invocation.
    last: u64,
    /// The position of the write.
    write: u32,
    /// The key's number.
    key: u32,
    /// The cluster of the compare-and-set that found this value.
    next: u32,
    /// Whether the write happened, and whether it starts a block.
    status: Status,
}

/// Whether a cluster's write is known to have happened, and whether the cluster starts a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    /// The outcome of the write is unknown, and the value was never read: it need not have happened.
    Unseen,
    /// The write certainly happened, and does not depend on the previous value. The cluster starts
    /// a block.
    Head,
    /// The write certainly happened and is a compare-and-set, so the cluster continues another
    /// cluster's block.
    Swap,
}

/// A compare-and-set.
#[derive(Clone, Copy, Debug)]
struct Swap {
    cluster: u32,
    /// The cluster of the value that the compare-and-set found. [`NONE`] if that value is absence,
    /// or if its write had not been seen yet.
    found: u32,
}

/// What is known about a key.
#[derive(Clone, Copy, Debug)]
struct KeyState {
    /// The latest invocation in the block of the initial value. While the sorted blocks are
    /// scanned, it advances past each block.
    reach: u64,
    /// The cluster of the compare-and-set that found the initial value.
    next: u32,
    /// The earliest invocation of a delete.
    deleted: u64,
    finding: Finding,
}

/// A history, sorted into clusters.
pub(crate) struct Zones<'a, M: Model> {
    history: &'a [Operation<M::Action>],
    model: &'a M,
    keys: HashMap<M::Key, u32, BuildHasherDefault<Mixer>>,
    states: Vec<KeyState>,
    clusters: Vec<Cluster>,
    values: Values,
    /// Compare-and-sets, in the order of the history.
    swaps: Vec<Swap>,
    /// The positions of reads whose write could not be looked up yet, because it comes later in the
    /// history or much earlier.
    early: Vec<u32>,
    /// Positions of operations that found absence.
    absences: Vec<u32>,
    /// The keys and positions of the read-only operations that were left out because the lemma does
    /// not cover them.
    left_out: Vec<(u32, u32)>,
    /// Whether each read is recorded with its cluster, which is needed to build a linearization.
    remembers: bool,
    /// The cluster and the position of each read that is not left out. The cluster is [`NONE`] for
    /// a read of the initial value.
    reads: Vec<(u32, u32)>,
}

impl<'a, M: Model> Zones<'a, M> {
    /// Sorts a history into blocks and decides each key.
    ///
    /// Returns `None` if the history does not look like one of registers, or if the memory limit is
    /// too low.
    pub(crate) fn decide(
        history: &'a [Operation<M::Action>],
        model: &'a M,
        remembers: bool,
        memory: &mut Share<'_>,
    ) -> Option<Decided<'a, M>> {
        u32::try_from(history.len()).ok().filter(|count| *count < NONE / 2)?;
        if !history.iter().take(64).any(|one| model.access(&one.action) != Access::Other) {
            return None;
        }
        // Before allocating, check that the tables at their largest, and a linearization, would fit
        // in memory.
        let per_operation = if remembers { 128 } else { 64 };
        if !memory.has_room_for(history.len() * per_operation) {
            return None;
        }
        let mut zones = Self {
            history,
            model,
            keys: HashMap::default(),
            states: Vec::new(),
            clusters: Vec::new(),
            values: Values::for_operations(history.len()),
            swaps: Vec::new(),
            early: Vec::new(),
            absences: Vec::new(),
            left_out: Vec::new(),
            remembers,
            reads: Vec::new(),
        };
        zones.read();
        let peak = zones.bytes() - zones.values.bytes() + zones.values.bytes_at_settling();
        zones.settle_values();
        zones.settle_early();
        zones.settle_absences();
        let swaps = std::mem::take(&mut zones.swaps);
        zones.chain(&swaps);
        let blocks = Blocks::new(&mut zones.clusters, &mut zones.states, &swaps);
        blocks.scan(&zones.clusters, &mut zones.states);
        let fits = memory.holds(peak.max(zones.bytes() + blocks.bytes()));
        fits.then_some(Decided { zones, blocks })
    }

    fn bytes(&self) -> usize {
        self.clusters.capacity() * size_of::<Cluster>()
            + self.values.bytes()
            + self.states.capacity() * (size_of::<KeyState>() + size_of::<(M::Key, u32)>())
            + self.swaps.capacity() * size_of::<Swap>()
            + (self.early.capacity() + self.absences.capacity()) * 4
            + (self.reads.capacity() + self.left_out.capacity()) * size_of::<(u32, u32)>()
    }

    /// Assigns the operations to clusters, in one pass over the history.
    fn read(&mut self) {
        let mut last: Option<(M::Key, u32)> = None;
        for (at, operation) in self.history.iter().enumerate() {
            let key = self.model.key(&operation.action);
            let number = match &last {
                Some((same, number)) if *same == key => *number,
                _ => {
                    let number = self.key_number(&key);
                    last = Some((key, number));
                    number
                }
            };
            self.take(position(at), operation, number);
        }
    }

    fn key_number(&mut self, key: &M::Key) -> u32 {
        if let Some(number) = self.keys.get(key) {
            return *number;
        }
        let number = position(self.states.len());
        self.keys.insert(key.clone(), number);
        let fresh = KeyState { reach: 0, next: NONE, deleted: u64::MAX, finding: Finding::Legal };
        self.states.push(fresh);
        number
    }

    fn take(&mut self, at: u32, operation: &Operation<M::Action>, key: u32) {
        if self.states[key as usize].finding == Finding::Unsuitable {
            return; // a search will look at it
        }
        let access = self.model.access(&operation.action);
        let known = operation.returned.is_some();
        match access {
            Access::Read(_) | Access::Check { .. } | Access::Never if !known => {}
            Access::Read(Some(value)) => {
                if !self.observe(at, operation, key, value) {
                    self.early.push(at);
                }
            }
            Access::Read(None) => self.absences.push(at),
            Access::Check { .. } => self.leave_out(at, key),
            Access::Never => self.states[key as usize].refute(),
            Access::Write(Some(value)) => self.write(at, operation, key, value, Status::Head),
            Access::Overwrite { to: value, .. } => {
                self.states[key as usize].ease();
                self.write(at, operation, key, value, Status::Head);
            }
            Access::Write(None) => {
                let state = &mut self.states[key as usize];
                state.deleted = state.deleted.min(operation.invoked);
                if known {
                    self.cluster(at, operation, key, Status::Head);
                }
            }
            Access::Swap { from, to } => {
                let found = from.and_then(|from| self.find(key, from)).unwrap_or(NONE);
                self.swaps.push(Swap { cluster: position(self.clusters.len()), found });
                self.write(at, operation, key, to, Status::Swap);
            }
            Access::Other => self.states[key as usize].finding = Finding::Unsuitable,
        }
    }

    /// Adds the cluster of a write.
    fn cluster(&mut self, at: u32, operation: &Operation<M::Action>, key: u32, status: Status) {
        let first = operation.returned.unwrap_or(u64::MAX);
        let status = if operation.is_known() { status } else { Status::Unseen };
        let last = operation.invoked;
        self.clusters.push(Cluster { first, last, write: at, key, next: NONE, status });
    }

    fn write(
        &mut self,
        at: u32,
        operation: &Operation<M::Action>,
        key: u32,
        value: Token,
        status: Status,
    ) {
        let (history, model, clusters) = (self.history, self.model, &self.clusters);
        let key_of = |cluster: u32| clusters[cluster as usize].key;
        let fresh = self.values.insert(key, value, position(clusters.len()), key_of, |cluster| {
            written(history, model, &clusters[cluster as usize]) == Some((key, value))
        });
        if !fresh {
            self.states[key as usize].finding = Finding::Unsuitable;
        }
        self.cluster(at, operation, key, status);
    }

    /// Returns the cluster of a value, if its write has already been seen.
    fn find(&self, key: u32, value: Token) -> Option<u32> {
        let key_of = |cluster: u32| self.clusters[cluster as usize].key;
        self.values.get(key, value, key_of, |cluster| {
            let cluster = &self.clusters[cluster as usize];
            written(self.history, self.model, cluster) == Some((key, value))
        })
    }

    /// Adds a read of known outcome to the cluster of its value. Returns false if that cluster
    /// cannot be found yet.
    fn observe(
        &mut self,
        at: u32,
        operation: &Operation<M::Action>,
        key: u32,
        value: Token,
    ) -> bool {
        let Some(found) = self.find(key, value) else { return false };
        let returned = operation.returned.unwrap_or(u64::MAX);
        let cluster = &mut self.clusters[found as usize];
        if returned < self.history[cluster.write as usize].invoked {
            self.states[key as usize].refute();
        }
        cluster.first = cluster.first.min(returned);
        cluster.last = cluster.last.max(operation.invoked);
        if cluster.status == Status::Unseen {
            self.clusters[found as usize].status = self.status_of_write(found);
        }
        if self.remembers {
            self.reads.push((found, at));
        }
        true
    }

    /// The status of a cluster whose write surely happened.
    fn status_of_write(&self, cluster: u32) -> Status {
        let write = &self.history[self.clusters[cluster as usize].write as usize];
        match self.model.access(&write.action) {
            Access::Swap { .. } => Status::Swap,
            Access::Read(_)
            | Access::Write(_)
            | Access::Overwrite { .. }
            | Access::Check { .. }
            | Access::Never
            | Access::Other => Status::Head,
        }
    }

    /// Finds out which values were written twice.
    fn settle_values(&mut self) {
        let (history, model, clusters) = (self.history, self.model, &self.clusters);
        let value_of = |cluster: u32| written(history, model, &clusters[cluster as usize]);
        let is_same = |one: u32, other: u32| value_of(one) == value_of(other);
        let states = &mut self.states;
        self.values.settle(is_same, |cluster| {
            let key = clusters[cluster as usize].key;
            states[key as usize].finding = Finding::Unsuitable;
        });
    }

    /// Resolves the reads whose write was not found in the first pass. If the write does not exist
    /// at all, the key is illegal.
    fn settle_early(&mut self) {
        for at in std::mem::take(&mut self.early) {
            let operation = &self.history[at as usize];
            let Access::Read(Some(value)) = self.model.access(&operation.action) else { continue };
            let key = self.keys[&self.model.key(&operation.action)];
            if !self.observe(at, operation, key, value) {
                self.states[key as usize].refute();
            }
        }
    }

    /// Resolves the reads of absence. A key is absent before its first write and after each delete.
    /// A read that returned before the first delete was invoked must have seen the initial absence.
    /// Any other read is ambiguous, and is left out.
    fn settle_absences(&mut self) {
        for at in std::mem::take(&mut self.absences) {
            let operation = &self.history[at as usize];
            let key = self.keys[&self.model.key(&operation.action)];
            let state = &mut self.states[key as usize];
            if operation.returned.is_some_and(|returned| returned < state.deleted) {
                state.reach = state.reach.max(operation.invoked);
                if self.remembers {
                    self.reads.push((NONE, at));
                }
            } else {
                self.leave_out(at, key);
            }
        }
    }

    /// Leaves out an operation that changes nothing.
    fn leave_out(&mut self, at: u32, key: u32) {
        self.states[key as usize].ease();
        self.left_out.push((key, at));
    }

    /// Links each compare-and-set that happened to the cluster of the value it found.
    fn chain(&mut self, swaps: &[Swap]) {
        let happened = |swap: &&Swap| self.clusters[swap.cluster as usize].status == Status::Swap;
        let mut happened: Vec<Swap> = swaps.iter().filter(happened).copied().collect();
        while let Some(swap) = happened.pop() {
            let Some(found) = self.link(swap) else { continue };
            if self.clusters[found as usize].status == Status::Unseen {
                let status = self.status_of_write(found);
                self.clusters[found as usize].status = status;
                if status == Status::Swap
                    && let Ok(at) = swaps.binary_search_by_key(&found, |swap| swap.cluster)
                {
                    happened.push(swaps[at]);
                }
            }
        }
    }

    /// Links a compare-and-set to the cluster of the value that it found, and returns that cluster.
    /// Returns `None` if there is no such cluster, or if the value is absence.
    fn link(&mut self, Swap { cluster: number, mut found }: Swap) -> Option<u32> {
        let Cluster { write, key, .. } = self.clusters[number as usize];
        if found == NONE {
            let operation = &self.history[write as usize];
            let state = &mut self.states[key as usize];
            let Access::Swap { from, .. } = self.model.access(&operation.action) else {
                return None;
            };
            let Some(from) = from else {
                // The compare-and-set found absence, which is either the initial value or the
                // result of a delete.
                if state.deleted == u64::MAX
                    || operation.returned.is_some_and(|returned| returned < state.deleted)
                {
                    if state.next != NONE {
                        state.refute();
                    }
                    state.next = number;
                } else {
                    state.ease();
                    self.clusters[number as usize].status = Status::Head;
                }
                return None;
            };
            let Some(late) = self.find(key, from) else {
                self.states[key as usize].refute();
                return None;
            };
            found = late;
        }
        let cluster = &mut self.clusters[found as usize];
        if cluster.next != NONE {
            self.states[key as usize].refute();
        }
        cluster.next = number;
        Some(found)
    }
}

/// The decisions on all keys, and what is needed to linearize the legal ones.
pub(crate) struct Decided<'a, M: Model> {
    zones: Zones<'a, M>,
    blocks: Blocks,
}

impl<M: Model> Decided<'_, M> {
    /// Returns whether every key is legal without any operation having been left out.
    pub(crate) fn is_legal(&self) -> bool {
        self.zones.states.iter().all(|state| state.finding == Finding::Legal)
    }

    /// Returns whether the zone check applies to no key.
    pub(crate) fn is_of_no_use(&self) -> bool {
        self.zones.states.iter().all(|state| state.finding == Finding::Unsuitable)
    }

    /// Returns whether every key is legal, including the operations that were left out. Call this
    /// only after [`linearize`](Self::linearize).
    #[cfg(test)]
    pub(crate) fn all_fit(&self) -> bool {
        let fits = |state: &KeyState| matches!(state.finding, Finding::Legal | Finding::Eased);
        self.zones.states.iter().all(fits)
    }

    /// Returns the smallest illegal key.
    pub(crate) fn illegal(&self) -> Option<&M::Key> {
        let states = &self.zones.states;
        let illegal = self
            .zones
            .keys
            .iter()
            .filter(|(_, number)| states[**number as usize].finding == Finding::Illegal);
        illegal.map(|(key, _)| key).min()
    }

    /// What was found about a key of the history.
    pub(crate) fn finding(&self, key: &M::Key) -> Finding {
        self.zones.states[self.zones.keys[key] as usize].finding
    }
}

impl KeyState {
    /// Marks the key as illegal, unless the zone check does not apply to it.
    fn refute(&mut self) {
        if self.finding != Finding::Unsuitable {
            self.finding = Finding::Illegal;
        }
    }

    /// Records that an operation or a condition on the key was left out.
    fn ease(&mut self) {
        if self.finding == Finding::Legal {
            self.finding = Finding::Eased;
        }
    }
}

/// The key and the value that the write of a cluster writes.
fn written<M: Model>(
    history: &[Operation<M::Action>],
    model: &M,
    cluster: &Cluster,
) -> Option<(u32, Token)> {
    let value = match model.access(&history[cluster.write as usize].action) {
        Access::Write(value) => value,
        Access::Overwrite { to: value, .. } | Access::Swap { to: value, .. } => Some(value),
        Access::Read(_) | Access::Check { .. } | Access::Never | Access::Other => None,
    };
    value.map(|value| (cluster.key, value))
}

fn position(at: usize) -> u32 {
    u32::try_from(at).expect("longer histories were refused")
}
