//! Client sessions, which let a router resend a command of unknown outcome.
//!
//! A group stores the last sequence number and answer of each session. It keeps at most [`SESSIONS_MAX`]
//! sessions. When it forgets one, it raises its *floor* to that session's number, and refuses commands of
//! unknown sessions at or below the floor. Sessions stay with their group at a fork.
//!
//! * `SESSION-1` a group evaluates a command with a given session and sequence number at most once.
//!
//! Source: Ongaro, "Consensus: Bridging Theory and Practice", section 6.3.

use crate::draft::Draft;
use crate::v3::{Answer, Session};
use crate::{TableError, Tables, layout, record};
use ringleader_storage::engine::Engine;
use std::collections::BTreeMap;

/// Sessions that a group remembers. Part of the semantics of version 3.
const SESSIONS_MAX: usize = 4_096;

/// A longer answer has a key of its own, so that opening a group reads little.
const INLINE_ANSWER_BYTES_MAX: usize = 128;

/// The last command of a session.
#[derive(Clone, Copy, Debug)]
struct Last {
    sequence: u64,
    has_long_answer: bool,
}

/// The sessions in the engine, without their answers.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    last: BTreeMap<u128, Last>,
    floor: u64,
}

/// What one log entry does to the sessions.
#[derive(Debug)]
pub(crate) struct SessionChange {
    id: u128,
    last: Last,
    forgotten: Option<u128>,
    floor: u64,
}

impl Sessions {
    /// Takes in a record under [`layout::sessions`]: the floor, or a sequence number and its answer.
    pub(crate) fn load(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        let (number, answer) = value.split_first_chunk()?;
        let sequence = u64::from_be_bytes(*number);
        match key.get(1..)? {
            [] => self.floor = sequence,
            id => {
                let last = Last { sequence, has_long_answer: answer.is_empty() };
                self.last.insert(u128::from_be_bytes(id.try_into().ok()?), last);
            }
        }
        Some(())
    }

    pub(crate) fn update(&mut self, change: &SessionChange) {
        if let Some(id) = change.forgotten {
            self.last.remove(&id);
        }
        self.last.insert(change.id, change.last);
        self.floor = change.floor;
        debug_assert!(self.last.len() <= SESSIONS_MAX);
    }

    /// Adds the answer of a new command to its log entry.
    pub(crate) fn remember(&self, draft: &mut Draft, session: Session, answer: &Answer) {
        let Session { id, sequence } = session;
        let known = self.last.get(&id);
        let answer = record::encode(answer);
        let has_long_answer = answer.len() > INLINE_ANSWER_BYTES_MAX;
        if has_long_answer {
            draft.put(layout::session(id), sequence.to_be_bytes().to_vec());
            draft.put(layout::session_answer(id), answer);
        } else {
            draft.put(layout::session(id), [&sequence.to_be_bytes()[..], &answer].concat());
            if known.is_some_and(|last| last.has_long_answer) {
                draft.delete(layout::session_answer(id));
            }
        }
        let last = Last { sequence, has_long_answer };
        let mut change = SessionChange { id, last, forgotten: None, floor: self.floor };
        if known.is_none()
            && self.last.len() >= SESSIONS_MAX
            && let Some((oldest, last)) = self.last.iter().min_by_key(|(_, last)| last.sequence)
        {
            change.forgotten = Some(*oldest);
            change.floor = self.floor.max(last.sequence);
            draft.delete(layout::session(*oldest));
            if last.has_long_answer {
                draft.delete(layout::session_answer(*oldest));
            }
            draft.put(layout::sessions(), change.floor.to_be_bytes().to_vec());
        }
        draft.session = Some(change);
    }
}

impl<E: Engine> Tables<E> {
    /// The answer to a command that must not be evaluated, because it was or may have been before.
    pub(crate) fn repeated_answer(
        &self,
        session: Session,
    ) -> Result<Option<Answer>, TableError<E::Error>> {
        let last = self.sessions.last.get(&session.id);
        let floor = last.map_or(self.sessions.floor, |last| last.sequence);
        if session.sequence > floor {
            return Ok(None);
        }
        let Some(last) = last.filter(|last| last.sequence == session.sequence) else {
            return Ok(Some(Answer::SessionExpired { floor }));
        };
        let (key, offset) = if last.has_long_answer {
            (layout::session_answer(session.id), 0)
        } else {
            (layout::session(session.id), size_of::<u64>())
        };
        let answer = self.engine().look(&key, |value| record::decode(value?.get(offset..)?));
        match answer.map_err(TableError::Engine)? {
            Some(answer) => Ok(Some(answer)),
            None => Err(TableError::Damaged { what: "session", key }),
        }
    }
}
