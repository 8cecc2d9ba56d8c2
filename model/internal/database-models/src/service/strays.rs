//! Inputs that a correct cluster never produces. They come from damaged messages, and from peers that have started
//! from old copies of their disks. Each is offered to a copy of a replica.

use super::driver::Raft;
use ringleader_core::group::{Entry, Flow, Message, Payload, SnapshotMark, Timer};
use ringleader_core::ids::{LogEnd, LogIndex, ReplicaId, Term, Tick};
use ringleader_core::machine::{Effect, Effects, Input, Machine};
use ringleader_core::quorum::ReplicaSet;

/// A replica, and the peer from which it hears.
#[derive(Clone, Copy)]
pub(super) struct Target<'r> {
    pub(super) raft: &'r Raft,
    pub(super) from: ReplicaId,
    pub(super) now: Tick,
}

impl Target<'_> {
    fn after(self, input: Input<Raft>) -> (Raft, Effects<Raft>) {
        let (mut raft, mut effects) = (self.raft.clone(), Effects::new());
        raft.step(self.now, input, &mut effects);
        (raft, effects)
    }

    fn hears(self, message: Message<u8>) -> (Raft, Effects<Raft>) {
        self.after(Input::Receive { from: self.from, message })
    }

    fn end_at(self, index: LogIndex) -> Option<LogEnd> {
        self.raft.log().term_at(index).map(|term| LogEnd { term, index })
    }

    /// Returns an append that replaces the entry at `index`, if the log holds the entry before it.
    fn replacing(self, index: LogIndex, term: Term) -> Option<Message<u8>> {
        let prev = self.end_at(LogIndex(index.0.checked_sub(1)?))?;
        let entries = vec![Entry { term, payload: Payload::Command(u8::MAX) }];
        Some(Message::Append { term, prev, entries, commit: LogIndex::ZERO })
    }

    /// Returns whether the replica halts for good, and acknowledges nothing, when it hears of a second leader of its own term or
    /// of a history that contradicts its committed entries.
    pub(super) fn halts_at_contradictions(self) -> bool {
        let (raft, mut messages) = (self.raft, Vec::new());
        let empty = |term, prev| Message::Append {
            term,
            prev,
            entries: Vec::new(),
            commit: LogIndex::ZERO,
        };
        let part = |term, end| {
            let mark = SnapshotMark { end, members_index: LogIndex::ZERO, members: raft.members() };
            Message::SnapshotPart { term, mark, part: 0, last: true, content: Vec::new() }
        };
        if raft.is_leader() {
            let (term, end) = (raft.term(), raft.log().end());
            messages.extend([empty(term, end), part(term, end), Message::TakeOver { term }]);
            messages.push(Message::Confirm { term, round: 1 });
        }
        let (term, start) = (Term(raft.term().0 + 1), raft.log().start().index);
        messages.extend(self.replacing(raft.commit(), term));
        for index in [start.previous(), start, raft.commit()] {
            if index > LogIndex::ZERO {
                messages.push(part(term, LogEnd { term, index }));
                messages.extend((index <= start).then(|| empty(term, LogEnd { term, index })));
            }
        }
        messages.into_iter().map(|it| self.hears(it)).all(|(raft, effects)| {
            let (_, later) =
                Target { raft: &raft, ..self }.hears(Message::Confirm { term, round: 1 });
            effects.as_slice().iter().any(|it| matches!(it, Effect::Halt { .. }))
                && !effects.as_slice().iter().any(|it| matches!(it, Effect::Send { .. }))
                && later.as_slice().is_empty()
        })
    }

    /// Returns whether a follower takes an entry in place of its last one, which is not committed and has the same term.
    pub(super) fn compares_payloads(self) -> bool {
        let end = self.raft.log().end();
        let is_open = end.index > self.raft.commit() && end.term == self.raft.term();
        self.replacing(end.index, end.term)
            .filter(|_| is_open && !self.raft.is_leader())
            .is_none_or(|it| {
                self.hears(it).0.log().payload(end.index) == Some(&Payload::Command(u8::MAX))
            })
    }

    /// Returns whether malformed messages, answers about another snapshot and the timers of another role have no effect.
    pub(super) fn ignores_nonsense(self) -> bool {
        let (raft, term) = (self.raft, self.raft.term());
        let unknown = LogEnd { term: Term(term.0 + 1), index: raft.log().last() };
        let mut messages = vec![
            Message::Confirm { term: Term(0), round: 1 },
            Message::Pull { term, after: unknown },
        ];
        if !raft.is_leader() {
            for of_end in [Term(0), unknown.term] {
                let end = LogEnd { term: of_end, index: unknown.index.next() };
                let mark =
                    SnapshotMark { end, members_index: LogIndex::ZERO, members: raft.members() };
                messages.push(Message::SnapshotPart {
                    term,
                    mark,
                    part: 0,
                    last: true,
                    content: Vec::new(),
                });
            }
            let prev = LogEnd { term: Term(0), index: LogIndex::ZERO };
            for of_entries in [&[Term(0)][..], &[unknown.term], &[term, Term(term.0 - 1)]] {
                let entries = of_entries.iter().map(|&term| Entry { term, payload: Payload::NoOp });
                messages.push(Message::Append {
                    term,
                    prev,
                    entries: entries.collect(),
                    commit: prev.index,
                });
            }
        }
        if let Some(Flow::Snapshot { end, parts }) = raft.progress(self.from).map(|it| it.flow) {
            messages.push(Message::Staged { term, end: end.next(), parts: parts + 1 });
        }
        let timer = if raft.is_leader() { Timer::Election } else { Timer::Heartbeat };
        let results = messages.into_iter().map(|it| self.hears(it));
        let impostors = [raft.id(), ReplicaId(ReplicaSet::IDS)].map(|from| {
            Self { from, ..self }.hears(Message::Confirm { term: unknown.term, round: 1 })
        });
        results
            .chain(impostors)
            .chain([self.after(Input::Timer(timer))])
            .all(|it| it.1.as_slice().is_empty())
    }
}
