//! Reconstructs a shortest path to a state by repeating the search with parent pointers.

use super::Explore;
use super::exploration::Step;
use super::fingerprint::{Fingerprint, Width};
use super::found::Found;
use super::frontier::{Chunk, Level};
use super::visited::Table;

/// Returns a shortest path to the state with the fingerprint `target`.
///
/// # Panics
///
/// If no reachable state has that fingerprint.
pub(super) fn to<E: Explore>(explore: &E, width: Width, target: Fingerprint) -> Vec<Step> {
    let chain = match width {
        Width::Narrow => ancestors::<E, 2, 1>(explore, width, target),
        Width::Wide => ancestors::<E, 4, 2>(explore, width, target),
    };
    walk(explore, width, &chain)
}

/// Returns the fingerprints along a shortest path from an initial state to the target.
fn ancestors<E: Explore, const W: usize, const K: usize>(
    explore: &E,
    width: Width,
    target: Fingerprint,
) -> Vec<Fingerprint> {
    let mut family = Family::<W, K>(Table::new());
    let mut worker = explore.worker(width);
    let mut found = Found::default();
    let (mut current, mut next) = (Level::default(), Level::default());
    explore.start(&mut worker, &mut found);
    let mut open = Chunk::default();
    family.keep_new(explore, &mut worker, &mut found, None, &mut |it| open.push(it, &current));
    open.close(&current);
    while family.0.get(Family::<W, K>::key(target)).is_none() {
        assert!(current.count() > 0, "the state was met before, and so it is met again");
        while let Some(chunk) = current.take(false) {
            for state in chunk.states() {
                let (parent, packed) = split(state.expect("was packed here"));
                explore.expand(&mut worker, packed, &mut found);
                let keep = &mut |it: &[u8]| open.push(it, &next);
                family.keep_new(explore, &mut worker, &mut found, Some(parent), keep);
            }
        }
        open.close(&next);
        std::mem::swap(&mut current, &mut next);
    }
    family.chain(target)
}

/// Encodes the fingerprint that prefixes each packed state in the frontier.
fn join(fingerprint: Fingerprint) -> Vec<u8> {
    fingerprint.0.iter().flat_map(|word| word.to_le_bytes()).collect()
}

fn split(state: &[u8]) -> (Fingerprint, &[u8]) {
    let (words, packed) = state.split_at(size_of::<Fingerprint>());
    let word = |at: usize| u64::from_le_bytes(std::array::from_fn(|byte| words[8 * at + byte]));
    (Fingerprint([word(0), word(1)]), packed)
}

/// A table that maps each state's fingerprint to that of its parent. An initial state is its own
/// parent.
struct Family<const W: usize, const K: usize>(Table<W, K>);

impl<const W: usize, const K: usize> Family<W, K> {
    fn key(it: Fingerprint) -> [u64; K] {
        std::array::from_fn(|word| it.0[word])
    }

    fn keep_new<'w, E: Explore>(
        &mut self,
        explore: &'w E,
        worker: &mut E::Worker<'w>,
        found: &mut Found,
        parent: Option<Fingerprint>,
        keep: &mut dyn FnMut(&[u8]),
    ) {
        for (at, entry) in found.entries.iter().enumerate() {
            let mine = Self::key(entry.fingerprint);
            let its = Self::key(parent.unwrap_or(entry.fingerprint));
            let slot = |word: usize| if word < K { mine[word] } else { its[word - K] };
            if self.0.insert(std::array::from_fn(slot)) {
                let mut state = join(entry.fingerprint);
                explore.finish(worker, found.raw_of(at), &mut state);
                keep(&state);
            }
        }
        found.clear();
    }

    fn chain(&self, target: Fingerprint) -> Vec<Fingerprint> {
        let mut chain = vec![target];
        loop {
            let last = *chain.last().expect("begins with the target");
            let slot = self.0.get(Self::key(last)).expect("every ancestor was inserted");
            let word = |word: usize| if word < K { slot[K + word] } else { 0 };
            let parent = Fingerprint(std::array::from_fn(word));
            if parent == last {
                chain.reverse();
                return chain;
            }
            chain.push(parent);
        }
    }
}

/// Follows a chain of fingerprints from an initial state, and returns the steps between the
/// corresponding packed states.
fn walk<E: Explore>(explore: &E, width: Width, chain: &[Fingerprint]) -> Vec<Step> {
    let mut worker = explore.worker(width);
    let mut found = Found::default();
    explore.start(&mut worker, &mut found);
    let mut steps: Vec<Step> = Vec::new();
    let mut before: Option<Vec<u8>> = None;
    for wanted in chain {
        let at = found.entries.iter().position(|entry| entry.fingerprint == *wanted);
        let at = at.expect("each is a successor of the one before");
        let mut packed = Vec::new();
        explore.finish(&mut worker, found.raw_of(at), &mut packed);
        steps.extend(before.take().map(|before| Step { packed: before, after: packed.clone() }));
        found.clear();
        explore.expand(&mut worker, &packed, &mut found);
        before = Some(packed);
    }
    steps
}
