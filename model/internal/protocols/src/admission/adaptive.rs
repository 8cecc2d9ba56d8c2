//! Adaptive capacity: dividing a table's rate among its partitions by their demand.
//!
//! Invariant `ADMIT-4`: the shares never add up to more than the table's rate.

use alloc::vec::Vec;

/// Divides the rate `total` among partitions whose demands are `wants`, and returns each
/// partition's rate.
///
/// If `total` covers all demands, a hot partition gets its demand and the others share the rest
/// equally. Otherwise the division is max-min fair: a cold partition still gets its full demand,
/// and the hot ones are capped at the same rate.
///
/// ```
/// let wants = [300, 10, 10, 10, 10, 10, 10, 10, 10, 10];
/// let rates = ringleader_protocols::admission::adaptive::allocate(1_000, &wants);
/// assert_eq!(rates, [300, 77, 77, 77, 77, 77, 77, 77, 77, 77]);
/// ```
#[must_use]
pub fn allocate(total: u64, wants: &[u64]) -> Vec<u64> {
    let sum = |rates: &mut dyn Iterator<Item = u64>| rates.map(u128::from).sum::<u128>();
    let has_enough = sum(&mut wants.iter().copied()) <= u128::from(total);
    let rate = |want: u64, level: u64| if has_enough { want.max(level) } else { want.min(level) };
    let fits = |level| sum(&mut wants.iter().map(|want| rate(*want, level))) <= u128::from(total);
    // Binary search for the highest level at which the rates fit in `total`. Level 0 always fits.
    let (mut low, mut high) = (0, total);
    while low < high {
        let middle = low + (high - low).div_ceil(2);
        if fits(middle) {
            low = middle;
        } else {
            high = middle - 1;
        }
    }
    debug_assert!(fits(low), "ADMIT-4: the shares exceed the rate");
    wants.iter().map(|want| rate(*want, low)).collect()
}
