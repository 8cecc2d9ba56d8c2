//! The messages that the replicas of a group have sent so far.

use ringleader_core::group::{Entry, Message};
use ringleader_core::ids::{LogIndex, ReplicaId};
use rustc_hash::FxHashMap;

/// The *load* of a message: its entries and its commit index.
type Load = (Vec<Entry<u32>>, LogIndex);

/// The loads that have been sent, keyed by sender, receiver and the rest of the message.
#[derive(Default)]
pub(super) struct Sent(FxHashMap<(ReplicaId, ReplicaId, Message<u32>), Vec<Load>>);

/// Removes the load from a message, and returns it.
fn unload(message: &mut Message<u32>) -> Load {
    if let Message::Append { entries, commit, .. } | Message::Pulled { entries, commit, .. } =
        message
    {
        (std::mem::take(entries), std::mem::take(commit))
    } else {
        Load::default()
    }
}

impl Sent {
    pub(super) fn insert(&mut self, from: ReplicaId, to: ReplicaId, mut message: Message<u32>) {
        let load = unload(&mut message);
        let loads = self.0.entry((from, to, message)).or_default();
        if loads.last() != Some(&load) {
            loads.push(load);
        }
    }

    /// Returns whether this message was sent, or a version of it with more entries or a higher
    /// commit index. A received message may be shorter because a node cuts off the entries that do
    /// not fit in a record of its log, and because the simulator withholds commit indexes.
    pub(super) fn covers(&self, from: ReplicaId, to: ReplicaId, mut message: Message<u32>) -> bool {
        let (entries, commit) = unload(&mut message);
        let loads = self.0.get(&(from, to, message)).map_or(&[][..], Vec::as_slice);
        loads.iter().rev().any(|it| it.0.starts_with(&entries) && commit <= it.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringleader_core::group::Payload;
    use ringleader_core::ids::{LogEnd, Term};

    #[test]
    fn a_message_may_arrive_with_less_than_was_sent_but_not_with_more() {
        let append = |commands: &[u32], commit| {
            let entry = |it: &u32| Entry { term: Term(1), payload: Payload::Command(*it) };
            let (prev, entries) = (LogEnd::default(), commands.iter().map(entry).collect());
            Message::Append { term: Term(1), prev, entries, commit: LogIndex(commit) }
        };
        let (mut sent, [a, b]) = (Sent::default(), [0, 1].map(ReplicaId));
        sent.insert(a, b, append(&[1, 2], 1));
        assert!(sent.covers(a, b, append(&[1, 2], 1)) && sent.covers(a, b, append(&[1], 0)));
        for other in [append(&[2], 1), append(&[1, 2, 3], 1), append(&[1, 2], 2)] {
            assert!(!sent.covers(a, b, other));
        }
        assert!(!sent.covers(b, a, append(&[1, 2], 1)));
    }
}
