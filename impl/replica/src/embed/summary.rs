//! What one member has computed up to a comparison, as the log records it for the others.
//!
//! A later release of the application must leave the same state as the cluster's release does,
//! until the cluster has migrated. It may however store that state in another *form*, for example
//! with a renamed field, and then has another digest. So a summary also shows the form, and digests
//! count as different only if the later release uses nothing that the earlier one lacks.

use super::encoding::{Reader, Writer};
use std::cell::RefCell;

const FILTER_BYTES: usize = 256;

/// A Bloom filter of the *places* in a state, such as "a number in the field `count` of `Counter`".
type Filter = [u8; FILTER_BYTES];

/// The places that a digest has passed.
#[derive(Clone, Debug)]
pub(super) struct Form {
    all: Filter,
    /// The places that have changed the digest, because they hold more than a zero.
    used: Filter,
}

thread_local! {
    /// The form that [`Form::of`] is collecting. It cannot be passed along, because the walk begins
    /// in the default of a method that the application may replace.
    static FORM: RefCell<Option<Form>> = const { RefCell::new(None) };
}

impl Form {
    /// Calls `digest`, and returns the form that it has noted. There is none if the application has
    /// a digest of its own, or has so many places that the filter could hide a new one.
    pub(super) fn of<T>(digest: impl FnOnce() -> T) -> (T, Option<Box<Self>>) {
        FORM.set(Some(Self { all: [0; _], used: [0; _] }));
        let digest = digest();
        let bits = |it: &Self| it.all.iter().map(|it| it.count_ones() as usize).sum();
        (digest, FORM.take().filter(|it| (1..=2 * FILTER_BYTES).contains(&bits(it))).map(Box::new))
    }

    /// Adds the place with this hash to the form that is being collected, if there is one.
    pub(super) fn note(place: u64, is_used: bool) {
        FORM.with_borrow_mut(|form| {
            let Some(Self { all, used }) = form else { return };
            for &[byte, bit] in place.to_le_bytes().as_chunks().0 {
                all[usize::from(byte)] |= 1 << (bit % 8);
                used[usize::from(byte)] |= u8::from(is_used) << (bit % 8);
            }
        });
    }
}

/// One member's results at a comparison.
#[derive(Clone, Debug)]
pub(super) struct Summary {
    pub(super) index: u64,
    pub(super) digest: u64,
    /// A hash of the answers and events since the previous comparison. It is 0 if there were none,
    /// or if the member has not computed all of them.
    pub(super) outputs: u64,
    pub(super) form: Option<Box<Form>>,
}

/// How a member's results differ from another's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Differences {
    pub(super) in_state: bool,
    pub(super) in_outputs: bool,
}

impl Summary {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.u64(self.index).u64(self.digest).u64(self.outputs);
        out.rest(self.form.as_ref().map_or(&[], |it| &it.all));
        out.0
    }

    /// Compares this with an encoded summary. Returns `None` if that is of another comparison.
    pub(super) fn compare(&self, other: &[u8]) -> Option<Differences> {
        let mut other = Reader(other);
        other.u64().filter(|&index| index == self.index)?;
        let (digest, outputs, places) = (other.u64()?, other.u64()?, other.0);
        let fits = |own: &Form| own.used.iter().zip(places).all(|(used, all)| used & !all == 0);
        let is_comparable = places.len() == FILTER_BYTES && self.form.as_deref().is_some_and(fits);
        Some(Differences {
            in_state: is_comparable && digest != self.digest,
            in_outputs: outputs != 0 && self.outputs != 0 && outputs != self.outputs,
        })
    }
}
