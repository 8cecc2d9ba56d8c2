//! The outgoing messages of one batch, merged where possible.

use ringleader_core::group::{Entry, Message};
use ringleader_core::ids::{LogEnd, LogIndex, ReplicaId};
use ringleader_wire::Command;
use ringleader_wire::limits::ENTRIES_LENGTH_MAX;
use ringleader_wire::record::{entry_length, length_of};

/// The messages to send, per peer and in order.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    /// The messages for each peer, sorted by peer id. A vector is enough, because a group has few
    /// peers.
    peers: Vec<(ReplicaId, Vec<Message<Command>>)>,
}

impl Outbox {
    /// Adds a message.
    pub(crate) fn push(&mut self, to: ReplicaId, mut message: Message<Command>) {
        let place =
            self.peers.binary_search_by_key(&to, |(peer, _)| *peer).unwrap_or_else(|place| {
                self.peers.insert(place, (to, Vec::new()));
                place
            });
        let messages = &mut self.peers[place].1;
        if !messages.last_mut().is_some_and(|last| merge(last, &mut message)) {
            split_into(messages, message);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.peers.iter().all(|(_, messages)| messages.is_empty())
    }

    /// Takes all messages, each with its receiver.
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = (ReplicaId, Message<Command>)> {
        self.peers
            .iter_mut()
            .flat_map(|(to, messages)| messages.drain(..).map(|message| (*to, message)))
    }
}

/// Merges `next` into `last` if possible, and returns whether it did.
fn merge(last: &mut Message<Command>, next: &mut Message<Command>) -> bool {
    match (last, next) {
        (
            Message::Appended { term: last_term, matched: last_matched },
            Message::Appended { term, matched },
        ) if last_term == term => {
            *last_matched = (*last_matched).max(*matched);
            true
        }
        (
            Message::Append { term: last_term, prev: last_prev, entries: last, commit: known },
            Message::Append { term, prev, entries, commit },
        ) if last_term == term
            && end_of(*last_prev, last) == *prev
            && length_of(last) + length_of(entries) <= ENTRIES_LENGTH_MAX =>
        {
            last.append(entries);
            *known = (*known).max(*commit);
            true
        }
        _ => false,
    }
}

/// Adds a message. An append that is too long for a frame is split.
fn split_into(messages: &mut Vec<Message<Command>>, mut message: Message<Command>) {
    if let Message::Pulled { entries, .. } = &mut message {
        // Truncate instead of splitting. The candidate will request the remaining entries.
        entries.truncate(count_fitting(entries));
    }
    while let Message::Append { term, prev, entries, commit } = &mut message {
        let fitting = count_fitting(entries);
        if fitting == entries.len() {
            break;
        }
        let rest = entries.split_off(fitting);
        let first = std::mem::replace(entries, rest);
        let (term, first_prev, commit) = (*term, *prev, *commit);
        *prev = end_of(first_prev, &first);
        messages.push(Message::Append { term, prev: first_prev, entries: first, commit });
    }
    messages.push(message);
}

/// Returns how many leading entries fit in one append. One entry always fits, because the length of
/// a command is limited.
fn count_fitting(entries: &[Entry<Command>]) -> usize {
    let mut length = 0;
    let fitting = entries.iter().take_while(|entry| {
        length += entry_length(entry);
        length <= ENTRIES_LENGTH_MAX
    });
    fitting.count().max(1).min(entries.len())
}

/// Returns the term and index of an append's last entry, or `prev` if the append is empty.
fn end_of(prev: LogEnd, entries: &[Entry<Command>]) -> LogEnd {
    let index = LogIndex(prev.index.0 + entries.len() as u64);
    entries.last().map_or(prev, |last| LogEnd { term: last.term, index })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringleader_core::group::Payload;
    use ringleader_core::ids::Term;

    const PEER: ReplicaId = ReplicaId(1);

    fn entry(length: usize) -> Entry<Command> {
        Entry { term: Term(1), payload: Payload::Command(Command::from(vec![0; length])) }
    }

    fn append(prev: u64, entries: Vec<Entry<Command>>, commit: u64) -> Message<Command> {
        let prev = LogEnd { term: Term(u64::from(prev > 0)), index: LogIndex(prev) };
        Message::Append { term: Term(1), prev, entries, commit: LogIndex(commit) }
    }

    fn sent(messages: impl IntoIterator<Item = Message<Command>>) -> Vec<Message<Command>> {
        let mut outbox = Outbox::default();
        for message in messages {
            outbox.push(PEER, message);
        }
        outbox.drain().map(|(_, message)| message).collect()
    }

    #[test]
    fn appends_that_continue_each_other_are_one() {
        let messages = [append(4, vec![entry(1)], 2), append(5, vec![entry(2), entry(3)], 3)];
        assert_eq!(sent(messages), [append(4, vec![entry(1), entry(2), entry(3)], 3)]);
    }

    #[test]
    fn appends_with_a_gap_stay_apart() {
        let messages = [append(4, vec![entry(1)], 2), append(6, vec![entry(2)], 3)];
        assert_eq!(sent(messages.clone()), messages);
    }

    #[test]
    fn a_later_acknowledgement_replaces_an_earlier_one() {
        let acknowledged =
            |matched| Message::Appended { term: Term(1), matched: LogIndex(matched) };
        assert_eq!(sent([acknowledged(4), acknowledged(9)]), [acknowledged(9)]);
    }

    #[test]
    fn what_is_pulled_is_cut_to_a_frame() {
        let pulled = |count| Message::Pulled {
            term: Term(2),
            prev: LogEnd::default(),
            entries: vec![entry(400 << 10); count],
            log_end: LogEnd { term: Term(1), index: LogIndex(3) },
            commit: LogIndex(0),
        };
        assert!(sent([pulled(3)]) == [pulled(2)]);
    }

    #[test]
    fn an_append_that_is_too_long_becomes_several() {
        let large = || entry(400 << 10);
        let messages = [append(4, vec![large(), large(), large(), entry(1)], 3)];
        let expected =
            [append(4, vec![large(), large()], 3), append(6, vec![large(), entry(1)], 3)];
        assert_eq!(sent(messages), expected);
    }
}
