//! Removes the parts of a failing plan that the failure does not need.

/// Shrinks a plan by delta debugging (Zeller and Hildebrandt 2002). Tries to remove consecutive
/// chunks of the list that `parts` selects, starting with half of the list and then halving the
/// chunk size. `still_fails` returns `None` to end the search.
pub(super) fn drop_parts<P: Clone, T>(
    best: &mut P,
    parts: impl Fn(&mut P) -> &mut Vec<T>,
    still_fails: &mut impl FnMut(&P) -> Option<bool>,
) {
    let mut length = parts(best).len().div_ceil(2);
    while length > 0 {
        let mut at = 0;
        while at < parts(best).len() {
            let mut plan = best.clone();
            let list = parts(&mut plan);
            list.drain(at..(at + length).min(list.len()));
            match still_fails(&plan) {
                Some(true) => *best = plan,
                Some(false) => at += length,
                None => return,
            }
        }
        length /= 2;
    }
}
