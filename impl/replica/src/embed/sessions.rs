//! The replicated table of client sessions (Ongaro's dissertation, 2014, section 6.3).
//!
//! A session keeps the answer to each command for as long as its caller may be waiting for it. The
//! table is bounded: when it is full, it evicts the least recently used session, or that session's
//! oldest answers.
//!
//! Unlike in the dissertation, opening a session does not take a log entry. Instead, a session's id
//! contains a log index that precedes all its commands, and the table remembers the last index at
//! which any evicted session was used. An unknown session that began at or after that index cannot
//! have been evicted, so it must be new.
//!
//! A batch counts as one command here.
//!
//! Invariants:
//! * `ONCE-1` a command id is applied at most once, whatever was evicted.
//! * `ORDER-1` a batch is applied only after each earlier batch of its session has been applied or
//!   abandoned by the caller. An abandoned batch is never applied after a later batch.

use super::encoding::{CommandId, Reader, Response, SessionId, Writer};
use ringleader_wire::Command;
use std::collections::BTreeMap;

/// The number of bytes that each stored answer is charged in addition to its length.
const ANSWER_OVERHEAD: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Sessions {
    by_id: BTreeMap<SessionId, Session>,
    /// The last index at which a session that is now evicted was used.
    evicted_upto: u64,
    /// The total size of all stored answers, including their overhead.
    bytes: usize,
}

#[derive(Debug, Default)]
struct Session {
    /// The index of the session's last command.
    used: u64,
    /// The lowest command number that the session still accepts. Answers to lower numbers have been
    /// dropped.
    first_kept: u64,
    answers: BTreeMap<u64, Command>,
}

fn cost(answer: &Command) -> usize {
    ANSWER_OVERHEAD + answer.len()
}

impl Session {
    /// Drops the answers below `number`, and returns their cost.
    fn forget_below(&mut self, number: u64) -> usize {
        self.first_kept = self.first_kept.max(number);
        let mut freed = 0;
        while let Some(first) = self.answers.first_entry().filter(|it| *it.key() < number) {
            freed += cost(&first.remove());
        }
        freed
    }
}

impl Sessions {
    /// Decides whether the command at `index` may be applied. Returns `None` if the command is
    /// certainly new: the caller must then apply it and call [`Sessions::record`]. Otherwise
    /// returns the response to send instead. If `in_order` is set, a command that has overtaken an
    /// earlier one gets [`Response::Early`].
    pub(super) fn admit(&mut self, index: u64, id: CommandId, in_order: bool) -> Option<Command> {
        if id.session.since < self.evicted_upto && !self.by_id.contains_key(&id.session) {
            return Some(Response::Expired(index).encode());
        }
        let session = self.by_id.entry(id.session).or_default();
        session.used = index;
        self.bytes -= session.forget_below(id.first_open);
        if id.number < session.first_kept {
            return Some(Response::Expired(index).encode());
        }
        if let Some(answer) = session.answers.get(&id.number) {
            return Some(answer.clone());
        }
        let is_next =
            id.number == session.first_kept || session.answers.contains_key(&(id.number - 1));
        (in_order && !is_next).then(|| Response::Early.encode())
    }

    /// Stores the response to a command that was admitted.
    pub(super) fn record(&mut self, id: CommandId, response: Command) {
        self.bytes += cost(&response);
        let session = self.by_id.get_mut(&id.session).expect("nothing was evicted meanwhile");
        let before = session.answers.insert(id.number, response);
        assert!(before.is_none(), "ONCE-1: command {} is applied again", id.number);
    }

    /// Evicts sessions and answers until the table is within these bounds.
    pub(super) fn evict(&mut self, sessions_max: usize, bytes_max: usize) {
        self.evict_sessions(sessions_max);
        while self.bytes > bytes_max {
            self.evict_answer();
        }
    }

    /// Evicts sessions and answers like `evict`, but for a state on disk. With such a state, each
    /// member may hold [`Response::Lost`] in place of different answers, so the sizes of the
    /// answers differ between members. All members must accept the same commands, so eviction
    /// depends only on the number of answers.
    pub(super) fn evict_by_count(&mut self, sessions_max: usize, bytes_max: usize) {
        self.evict_sessions(sessions_max);
        if self.bytes <= bytes_max {
            return;
        }
        let count: usize = self.by_id.values().map(|it| it.answers.len()).sum();
        for _ in bytes_max / ANSWER_OVERHEAD..count {
            self.evict_answer();
        }
        if self.bytes > 3 * bytes_max {
            let (mut sessions, lost) =
                (self.by_id.values_mut().collect::<Vec<_>>(), Response::Lost.encode());
            sessions.sort_by_key(|it| it.used);
            for answer in sessions.into_iter().flat_map(|it| it.answers.values_mut()) {
                if self.bytes <= 2 * bytes_max {
                    break;
                }
                self.bytes -= std::mem::replace(answer, lost.clone()).len() - lost.len();
            }
        }
    }

    fn evict_sessions(&mut self, sessions_max: usize) {
        while self.by_id.len() > sessions_max
            && let Some((&id, _)) = self.by_id.iter().min_by_key(|(_, it)| it.used)
            && let Some(session) = self.by_id.remove(&id)
        {
            self.bytes -= session.answers.values().map(cost).sum::<usize>();
            self.evicted_upto = self.evicted_upto.max(session.used);
        }
    }

    /// Evicts the oldest answer of the least recently used session that has any.
    fn evict_answer(&mut self) {
        let holders = self.by_id.values_mut().filter(|it| !it.answers.is_empty());
        let oldest = holders.min_by_key(|it| it.used).expect("the bytes are those of answers");
        if let Some((number, answer)) = oldest.answers.pop_first() {
            oldest.first_kept = number.saturating_add(1);
            self.bytes -= cost(&answer);
        }
    }

    pub(super) fn encode(&self, out: &mut Writer) {
        out.u64(self.evicted_upto).u64(self.by_id.len() as u64);
        for (id, Session { used, first_kept, answers }) in &self.by_id {
            out.u64(id.caller).u64(id.since).u64(*used).u64(*first_kept).u64(answers.len() as u64);
            for (number, answer) in answers {
                out.u64(*number).bytes(answer.as_bytes());
            }
        }
    }

    pub(super) fn decode(bytes: &mut Reader<'_>) -> Option<Self> {
        let mut table = Self { evicted_upto: bytes.u64()?, ..Self::default() };
        for _ in 0..bytes.u64()? {
            let id = SessionId { caller: bytes.u64()?, since: bytes.u64()? };
            let (used, first_kept, mut answers) = (bytes.u64()?, bytes.u64()?, BTreeMap::new());
            for _ in 0..bytes.u64()? {
                answers.insert(bytes.u64()?, Command::new(bytes.bytes()?));
            }
            table.bytes += answers.values().map(cost).sum::<usize>();
            table.by_id.insert(id, Session { used, first_kept, answers });
        }
        Some(table)
    }
}
