//! Lets a model tell what happens within one of its steps.

use ringleader_trace::ASIDE;
use std::cell::RefCell;

/// The maximum number of asides that a trace shows for one step. The last ones are kept, since they lead to the result.
const ASIDES_MAX: usize = 40;

thread_local! {
    /// The asides of the step that this thread is taking for a trace. `None` during a search.
    static TOLD: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

/// Adds a line to the trace of the current step. Call it from `next_state`, where one action does many things, such as
/// delivering a cascade of messages. A search never calls `text`.
#[inline]
pub fn aside(text: impl FnOnce() -> String) {
    if is_narrating() {
        let text = text();
        TOLD.with_borrow_mut(|told| told.as_mut().map(|it| it.push(text)));
    }
}

/// Returns whether the current step is taken for a trace, so that work for an [`aside`] is worthwhile.
#[inline]
#[must_use]
pub fn is_narrating() -> bool {
    TOLD.with_borrow(Option::is_some)
}

/// Returns the asides of `step` as the notes of a trace. `step` must not panic.
pub(super) fn asides_of(step: impl FnOnce()) -> Vec<String> {
    TOLD.set(Some(Vec::new()));
    step();
    let mut told = TOLD.take().unwrap_or_default();
    if let Some(extra) = told.len().checked_sub(ASIDES_MAX).filter(|it| *it > 0) {
        told.splice(..=extra, [format!("{} earlier lines are left out", extra + 1)]);
    }
    told.iter().map(|it| format!("{ASIDE}{it}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_trace_pays_for_asides_and_it_keeps_the_last() {
        aside(|| unreachable!("no trace is being written"));
        let notes = asides_of(|| (1..=50).for_each(|it| aside(|| it.to_string())));
        assert_eq!(notes[..2], ["· 11 earlier lines are left out", "· 12"]);
        assert_eq!((notes.len(), &*notes[39]), (ASIDES_MAX, "· 50"));
        assert!(!is_narrating());
    }
}
