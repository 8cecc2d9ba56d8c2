//! Detects different states that have the same hash.
//!
//! A search identifies a state only by its `Hash`. A hand-written `Hash` may omit a field.
//! Stateright's sets do not hash their length, so moving an element from one set to the next may
//! leave the hash unchanged. Either problem would hide states. The search therefore compares the
//! `Debug` output of states that share a fingerprint: all such states at first, and a sample later.

use super::checks::Selection;
use super::typed::Mode;
use super::{Spec, State};
use crate::changes;
use crate::search::digest::Digest;
use crate::search::fingerprint::Fingerprint;
use crate::search::words::{Reader, Writer, join, split};
use rustc_hash::FxHashMap;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Every state is compared until this many bytes of `Debug` text have been read.
const BYTES_IN_FULL: usize = 4 << 20;
/// Once `BYTES_IN_FULL` is reached, only one in this many fingerprints is sampled for comparison.
const SAMPLE_EVERY: u64 = 128;
/// The maximum number of pairs of merged states that the search keeps.
const MERGES_MAX: usize = 16;

/// The step by which a search reached a state: the number of the previous state (`None` for an
/// initial state), and the action.
pub(super) type Arrival = (Option<u32>, u32);

/// Decides which states are compared. All threads share it without a lock.
#[derive(Default)]
pub(super) struct Sampler {
    bytes: AtomicUsize,
}

impl Sampler {
    pub(super) fn wants(&self, fingerprint: Fingerprint) -> bool {
        self.bytes.load(Ordering::Relaxed) < BYTES_IN_FULL
            || (fingerprint.0[0] >> 8).is_multiple_of(SAMPLE_EVERY)
    }

    pub(super) fn charge(&self, digest: Digest) {
        self.bytes.fetch_add(digest.bytes, Ordering::Relaxed);
    }
}

/// The states that were compared so far.
#[derive(Default)]
pub(super) struct Samples {
    first: FxHashMap<Fingerprint, (Digest, Arrival)>,
    /// Pairs of states with the same fingerprint but different `Debug` output.
    pub(super) merges: Vec<[Arrival; 2]>,
    /// Whether some state was not compared.
    pub(super) is_partial: bool,
}

impl Samples {
    pub(super) fn save(&self, out: &mut Writer) {
        let word = |(from, action): Arrival| join(from.unwrap_or(u32::MAX), action);
        out.rows(self.first.iter().map(|(it, (digest, at))| {
            [it.0[0], it.0[1], digest.hash, digest.bytes as u64, word(*at)]
        }));
        out.rows(self.merges.iter().map(|it| it.map(word)));
        out.word(self.is_partial.into());
    }

    /// Reads what [`Self::save`] wrote.
    pub(super) fn load(input: &mut Reader<'_>) -> Option<Self> {
        let arrival = |word| {
            let (from, action) = split(word);
            ((from != u32::MAX).then_some(from), action)
        };
        let sample = |[low, high, hash, bytes, at]: [u64; 5]| {
            Some((
                Fingerprint([low, high]),
                (Digest { hash, bytes: bytes.try_into().ok()? }, arrival(at)),
            ))
        };
        let first = input.rows()?.map(sample).collect::<Option<_>>()?;
        let merges = input.rows()?.map(|it| it.map(arrival)).collect();
        Some(Self { first, merges, is_partial: input.word()? != 0 })
    }

    pub(super) fn add(&mut self, fingerprint: Fingerprint, digest: Digest, arrival: Arrival) {
        let &mut (known, first) = self.first.entry(fingerprint).or_insert((digest, arrival));
        if known != digest && self.merges.len() < MERGES_MAX {
            self.merges.push([first, arrival]);
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.first.capacity() * size_of::<(Fingerprint, (Digest, Arrival))>()
    }
}

impl Spec {
    /// Returns whether a property or a step distinguishes two states, in which case merging them is
    /// certainly wrong.
    pub(super) fn behave_differently(
        &self,
        selection: &Selection,
        mode: Mode,
        states: &[State; 2],
    ) -> bool {
        let [one, other] = states.each_ref().map(|state| {
            let holds: Vec<_> =
                selection.predicates().iter().map(|it| self.model.holds(state, it.0)).collect();
            let steps = self.model.transitions(state, mode).transitions.into_iter();
            (holds, steps.map(|it| (it.to, it.broken)).collect::<BTreeSet<_>>())
        });
        one != other
    }
}

/// Describes how two merged states differ.
pub(super) fn difference([one, other]: &[State; 2]) -> String {
    changes::between(&format!("{one:?}"), &format!("{other:?}")).join("; ")
}
