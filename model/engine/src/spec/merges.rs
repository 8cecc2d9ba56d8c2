//! Notices that a model's `Hash` merges states that differ.
//!
//! A search tells such states apart by their `Debug` forms, so no verdict depends on this module. It only explains why
//! there are more states than the user expects, and ends a search that a counter for statistics would make endless.

use super::findings::Findings;
use super::space::Values;
use super::typed::Mode;
use crate::changes;
use crate::search::fingerprint::Fingerprint;
use rustc_hash::FxHashMap;

/// The number of states, from the start of a search, whose hashes are compared.
pub(super) const WATCHED: u32 = 200_000;

/// The plain hashes of a search's first states.
#[derive(Default)]
pub(super) struct Merges {
    /// The number of the first state with each hash.
    first: FxHashMap<u64, u32>,
    count: u32,
    /// The numbers of two states with the same hash.
    pair: Option<[u32; 2]>,
}

impl Merges {
    pub(super) fn add(&mut self, hash: Fingerprint, number: u32) {
        let first = *self.first.entry(hash.0[0]).or_insert(number);
        self.pair = self.pair.or((first != number).then_some([first, number]));
        self.count += 1;
    }

    /// Returns whether telling states apart has multiplied their number by more than ten.
    pub(super) fn is_runaway(&self) -> bool {
        self.count == WATCHED && self.first.len() * 10 < WATCHED as usize
    }
}

impl Values<'_> {
    /// Describes two different states with the same hash, if the search has found any.
    pub(super) fn merged_states(&self, findings: &Findings) -> Option<String> {
        let [one, other] = findings.merges.pair?.map(|number| {
            let path = self.spec.follow(&findings.path(Some(number), None), Mode::PLAIN);
            path.and_then(|mut it| it.pop()).map_or_default(|it| format!("{:?}", it.1))
        });
        let difference = changes::between(&one, &other).join("; ");
        Some(format!("`Hash` merges states that differ ({difference})"))
    }
}
