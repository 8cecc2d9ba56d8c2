//! Determines whether one operation precedes another in every legal order of a few operations, even
//! though real time does not order the two. It does so by trying all orders.

use crate::erased::{ErasedModel, ErasedOperation, INITIAL};

/// The maximum number of search nodes to visit. Beyond this, the search gives up.
const PLACES_MAX: u32 = 1_000;

/// The maximum number of operations for which the search is attempted. A longer counterexample is
/// too long to read, and each search node examines all pairs of operations.
const OPERATIONS_MAX: usize = 32;

/// A search through the legal orders of a counterexample from which one operation has been removed.
struct Orders<'a> {
    part: Vec<&'a ErasedOperation>,
    model: &'a dyn ErasedModel,
    first: usize,
    second: usize,
    places: u32,
}

/// Returns whether `first` takes effect before `second` in every legal order of `part` without
/// `reader`. Returns false if there are too many orders to try.
pub(super) fn always_before(
    part: &[ErasedOperation],
    first: &ErasedOperation,
    second: &ErasedOperation,
    reader: &ErasedOperation,
    model: &dyn ErasedModel,
) -> bool {
    if part.len() > OPERATIONS_MAX {
        return false;
    }
    let part: Vec<_> = part.iter().filter(|it| !std::ptr::eq(*it, reader)).collect();
    let place = |wanted| part.iter().position(|it| std::ptr::eq(*it, wanted));
    let (Some(first), Some(second)) = (place(first), place(second)) else { return false };
    let mut orders = Orders { part, model, first, second, places: 0 };
    let mut taken = vec![false; orders.part.len()];
    let otherwise = orders.some_order_without_first(&mut taken, INITIAL);
    !otherwise && orders.places <= PLACES_MAX
}

impl Orders<'_> {
    /// Returns whether the operations `taken` so far can be extended to a legal order in which
    /// `second` takes effect without `first` before it.
    fn some_order_without_first(&mut self, taken: &mut [bool], state: u32) -> bool {
        self.places += 1;
        if self.places > PLACES_MAX {
            return true;
        }
        let missing = |at: usize| self.part[at].is_known() && !taken[at];
        if taken[self.second] && !(0..taken.len()).any(missing) {
            return true;
        }
        for at in 0..taken.len() {
            let too_early = (0..taken.len())
                .any(|other| !taken[other] && self.part[other].precedes(self.part[at]));
            if taken[at] || too_early || (at == self.first && !taken[self.second]) {
                continue;
            }
            if let Some(after) = self.model.step(state, self.part[at].action) {
                taken[at] = true;
                let found = self.some_order_without_first(taken, after);
                taken[at] = false;
                if found {
                    return true;
                }
            }
        }
        false
    }
}
