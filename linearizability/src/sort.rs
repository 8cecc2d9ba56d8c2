//! Sorting helpers that reduce the code size of generic callers. A sort that takes a closure would
//! be compiled again for each instantiation of the surrounding function.

/// Sorts by the first element, and keeps the order of equal ones.
pub(crate) fn by_first<T>(pairs: &mut [(u64, T)]) {
    pairs.sort_by_key(|(first, _)| *first);
}

/// Sorts positions by a key, and keeps the order of equal ones.
pub(crate) fn positions_by(positions: &mut [usize], key: &dyn Fn(usize) -> u64) {
    positions.sort_by_key(|at| key(*at));
}
