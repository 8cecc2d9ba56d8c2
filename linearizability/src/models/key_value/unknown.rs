//! Limits what the writes of unknown outcome can do to the search.
//!
//! Each such write with a text of its own could take effect at every later moment. But a write matters
//! only if an operation compares with a text that is made with it, or if it makes a
//! compare-and-set fail.

use std::sync::Arc;

use super::{KeyValueAction, KeyValueCall};
use crate::history::Operation;
use crate::model::Foresight;

type Operations = [Operation<KeyValueAction>];

/// Returns the text that an operation writes, and whether it is appended.
fn written(operation: &Operation<KeyValueAction>) -> Option<(&[u8], bool)> {
    let (text, is_appended) = match &operation.action.call {
        KeyValueCall::Put { value } | KeyValueCall::Cas { to: value, applied: true, .. } => {
            (value, false)
        }
        KeyValueCall::Append { value } => (value, true),
        KeyValueCall::Get { .. } | KeyValueCall::Delete | KeyValueCall::Cas { .. } => return None,
    };
    (!text.is_empty()).then_some((text.as_bytes(), is_appended))
}

/// Sorted texts, each with the last return of an operation that can have seen it.
struct Pieces<'a>(Vec<(&'a [u8], Option<u64>)>);

impl<'a> Pieces<'a> {
    fn of(partition: &'a Operations, is_appended: bool) -> Self {
        let such = partition.iter().filter_map(written).filter(|(_, its)| *its == is_appended);
        let mut pieces: Vec<_> = such.map(|(text, _)| (text, None)).collect();
        pieces.sort_unstable();
        pieces.dedup();
        Self(pieces)
    }

    /// Marks each piece with which `text` starts as seen at `time`, and passes its length to `each`.
    fn see(&mut self, mut text: &[u8], time: u64, mut each: impl FnMut(usize)) {
        let mut end = self.0.len();
        while let Some(at) = self.0[..end].partition_point(|(it, _)| *it <= text).checked_sub(1) {
            let (piece, last) = &mut self.0[at];
            let common = piece.iter().zip(text).take_while(|(one, other)| one == other).count();
            if common == piece.len() {
                *last = Some(time).max(*last);
                each(common);
            }
            (text, end) = (&text[..common], at);
        }
    }
}

/// Returns the position of each write of unknown outcome, and the last return of an operation that
/// compares with a text whose beginning can be made of that write and of others.
fn last_seen(initial: &str, partition: &Operations) -> Vec<(usize, Option<u64>)> {
    let unknown = partition.iter().enumerate().filter(|(_, it)| !it.is_known());
    let unknown: Vec<_> = unknown.filter_map(|(at, it)| Some((at, written(it)?))).collect();
    if unknown.is_empty() {
        return Vec::new();
    }
    let (mut puts, mut appends) = (Pieces::of(partition, false), Pieces::of(partition, true));
    // For each place in a text, whether writes can have made the text up to there.
    let mut is_end = Vec::new();
    for it in partition {
        let Some(text) = it.action.call.compared().map(|it| it.as_bytes()) else { continue };
        let time = it.returned.unwrap_or(u64::MAX);
        is_end.clear();
        is_end.extend((0..=text.len()).map(|at| at == 0 || &text[..at] == initial.as_bytes()));
        puts.see(text, time, |length| is_end[length] = true);
        for at in 0..text.len() {
            if is_end[at] {
                appends.see(&text[at..], time, |length| is_end[at + length] = true);
            }
        }
    }
    let last = |(at, (text, is_appended))| {
        let Pieces(pieces) = if is_appended { &appends } else { &puts };
        (at, pieces[pieces.partition_point(|(other, _)| *other < text)].1)
    };
    unknown.into_iter().map(last).collect()
}

fn has_refusals(partition: &Operations) -> bool {
    partition.iter().any(|it| matches!(it.action.call, KeyValueCall::Cas { applied: false, .. }))
}

/// Drops the writes that nothing saw. If a compare-and-set may need them to fail, gives the puts one
/// text instead, and the appends another. No operation can tell these texts apart.
pub(super) fn narrow(partition: &mut Vec<Operation<KeyValueAction>>) {
    let mut unseen = last_seen("", partition);
    unseen.retain(|(_, last)| last.is_none());
    if !has_refusals(partition) {
        let (mut unseen, mut positions) = (unseen.into_iter().peekable(), 0..);
        return partition.retain(|_| {
            let at = positions.next();
            unseen.next_if(|(its, _)| Some(*its) == at).is_none()
        });
    }
    let (mut put, mut appended) = (None, None);
    for (at, _) in unseen {
        let (value, common) = match &mut partition[at].action.call {
            KeyValueCall::Put { value } => (value, &mut put),
            KeyValueCall::Append { value } => (value, &mut appended),
            KeyValueCall::Get { .. } | KeyValueCall::Delete | KeyValueCall::Cas { .. } => continue,
        };
        *value = Arc::clone(common.get_or_insert_with(|| value.clone()));
    }
}

/// Lets each write expire when the last operation that can have seen it returns.
pub(super) fn expiries(initial: &str, partition: &Operations) -> Foresight<KeyValueAction> {
    let end = |(at, last): (usize, Option<u64>)| {
        let is_cas = matches!(partition[at].action.call, KeyValueCall::Cas { .. });
        let last = last.or(is_cas.then_some(0)).filter(|last| *last < u64::MAX)?;
        Some((at, last.max(partition[at].invoked)))
    };
    let expiries = last_seen(initial, partition).into_iter().filter_map(end).collect();
    Foresight { expiries, is_guess: has_refusals(partition), implied: Vec::new() }
}
