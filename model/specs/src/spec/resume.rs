//! Saves a search as bytes, and continues from them.
//!
//! A model's states need not be serializable. Only fingerprints and the steps between them are saved, and the
//! frontier is rebuilt by taking the steps that lead to it again. The bytes are lists of little-endian 64-bit
//! words, each list after its length.

use super::State;
use super::coverage::Kind;
use super::fairness::Fairness;
use super::fingerprint::fingerprint;
use super::graph::{Edge, Graph, OUTSIDE};
use super::search::{Search, Visited};
use rustc_hash::FxHashMap;
use std::collections::VecDeque;

/// The bytes are damaged, or were saved by a search of another model or with other settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ResumeError;

impl std::fmt::Display for ResumeError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the saved search is damaged, or is of another model or other settings")
    }
}

impl std::error::Error for ResumeError {}

fn join(high: u32, low: u32) -> u64 {
    u64::from(high) << 32 | u64::from(low)
}

#[expect(clippy::cast_possible_truncation, reason = "each half has 32 bits")]
fn split(word: u64) -> (u32, u32) {
    ((word >> 32) as u32, word as u32)
}

fn put<const N: usize>(words: &mut Vec<u64>, rows: impl ExactSizeIterator<Item = [u64; N]>) {
    words.push(rows.len() as u64);
    words.extend(rows.flatten());
}

fn take<'w, const N: usize>(words: &mut &'w [u64]) -> Option<&'w [[u64; N]]> {
    let count = usize::try_from(*words.split_off_first()?).ok()?;
    Some(words.split_off(..count.checked_mul(N)?)?.as_chunks().0)
}

impl Search<'_> {
    /// Identifies the model and the settings. It is part of the checksum.
    fn identity(&self) -> u64 {
        let invariants = &self.selection.invariants;
        let witnesses: Vec<_> = self.selection.witnesses.iter().map(|it| it.name).collect();
        let liveness: Vec<_> = self.selection.liveness.iter().map(|it| it.name).collect();
        let model = (self.spec.name, &self.spec.bounds, self.mode.symmetry);
        fingerprint(&(model, invariants, witnesses, liveness))
    }

    /// The progress so far, for [`Self::resume`]. The format may change with any release.
    #[must_use]
    pub fn save(&self) -> Vec<u8> {
        let visited =
            |it: &Visited| [it.fingerprint, join(it.parent, it.action), join(it.from, it.to)];
        let edge = |it: &Edge| [join(it.to, it.action), it.fairness.0, it.is_reliable.into()];
        let kind = |(kind, count): (&Kind, &u64)| {
            let word = |at: usize| u64::from_le_bytes(kind.0.as_chunks().0[at]);
            [word(0), word(1), word(2), word(3), *count]
        };
        let mut words = vec![self.frontier.len() as u64];
        put(&mut words, self.visited.iter().map(visited));
        put(&mut words, self.graph.ends.iter().map(|&it| [it as u64]));
        put(&mut words, self.graph.edges.iter().map(edge));
        put(&mut words, self.kinds.iter().map(kind));
        words.extend(self.witnessed.iter().flatten());
        words.push(fingerprint(&(self.identity(), &words[..])));
        words.into_iter().flat_map(u64::to_le_bytes).collect()
    }

    /// Replaces the progress by what [`Self::save`] returned. The rules of the model must not have changed since:
    /// states that were expanded before are not expanded again.
    ///
    /// # Errors
    ///
    /// If the bytes are damaged or belong to another search. This one is then unchanged.
    pub fn resume(&mut self, saved: &[u8]) -> Result<(), ResumeError> {
        let (words, []) = saved.as_chunks() else { return Err(ResumeError) };
        let mut words: Vec<u64> = words.iter().copied().map(u64::from_le_bytes).collect();
        let is_intact = words.pop() == Some(fingerprint(&(self.identity(), &words[..])));
        is_intact.then(|| self.load(&words)).flatten().ok_or(ResumeError)
    }

    fn load(&mut self, mut words: &[u64]) -> Option<()> {
        let waiting = usize::try_from(*words.split_off_first()?).ok()?;
        let visited = |&[fingerprint, step, bits]: &[u64; 3]| {
            let ((parent, action), (from, to)) = (split(step), split(bits));
            Visited { fingerprint, parent, action, from, to }
        };
        let edge = |&[step, fairness, is_reliable]: &[u64; 3]| {
            let (to, action) = split(step);
            Edge { to, action, fairness: Fairness(fairness), is_reliable: is_reliable == 1 }
        };
        let kind = |&[ref name @ .., count]: &[u64; 5]| {
            Some((Kind(name.map(u64::to_le_bytes).as_flattened().try_into().ok()?), count))
        };
        let visited: Vec<_> = take(&mut words)?.iter().map(visited).collect();
        let ends = take(&mut words)?.iter().map(|&[it]| usize::try_from(it).ok());
        let ends = ends.collect::<Option<_>>()?;
        let graph = Graph { ends, edges: take(&mut words)?.iter().map(edge).collect() };
        let kinds = take(&mut words)?.iter().map(kind).collect::<Option<_>>()?;
        let expanded = visited.len().checked_sub(waiting)?;
        let is_consistent = words.len() == self.witnessed.iter().map(Vec::len).sum::<usize>()
            && (0..).zip(&visited).all(|(number, it)| it.parent <= number)
            && graph.edges.iter().all(|it| it.to == OUTSIDE || (it.to as usize) < visited.len());
        self.frontier = is_consistent.then(|| self.rebuild(&visited, expanded))??;
        self.witnessed.iter_mut().flatten().zip(words).for_each(|(count, word)| *count = *word);
        self.numbers = visited.iter().map(|it| it.fingerprint).zip(0..).collect();
        (self.visited, self.graph, self.kinds) = (visited, graph, kinds);
        let violation =
            |state: &State| Some((self.violated(state)?, self.numbers[&state.fingerprint]));
        self.violation = self.frontier.iter().find_map(violation);
        Some(())
    }

    /// The states from number `first` on. It takes only the steps that lead to them.
    fn rebuild(&self, visited: &[Visited], first: usize) -> Option<VecDeque<State>> {
        let mut is_needed: Vec<bool> = (0..visited.len()).map(|it| it >= first).collect();
        for (number, state) in visited.iter().enumerate().rev() {
            is_needed[state.parent as usize] |= is_needed[number];
        }
        let (model, mut states) = (&self.spec.model, FxHashMap::<usize, State>::default());
        let initial = model.inner.initial(self.mode);
        for (number, saved) in visited.iter().enumerate().filter(|it| is_needed[it.0]) {
            let state = match states.get(&(saved.parent as usize)) {
                Some(parent) => model.action(parent, self.mode, saved.action)?.next,
                None => initial.get(saved.action as usize)?.clone(),
            };
            states.insert(number, Some(state).filter(|it| it.fingerprint == saved.fingerprint)?);
        }
        (first..visited.len()).map(|it| states.remove(&it)).collect()
    }
}
