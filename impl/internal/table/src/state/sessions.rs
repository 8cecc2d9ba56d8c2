//! Client sessions in the engine. They let a router resend a command of unknown outcome, by the rules of
//! [`ringleader_protocols::resend`]. Memory holds each session's last number, and only the engine its answer.

use super::{TableError, Tables, WriteBatch, layout, record};
use crate::request::{Session, TableAnswer};
use crate::wire::v3;
use ringleader_protocols::resend::{self, Verdict};
use ringleader_storage::engine::Engine;

/// The maximum number of sessions that a group remembers. It is part of the semantics of version 3.
const SESSIONS_MAX: usize = 4_096;

/// The maximum length of a session record that includes its answer. A longer answer is stored under
/// a separate key, so that opening a group reads little.
const INLINE_BYTES_MAX: usize = 128;

/// Where a session's last answer is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stored {
    Inline,
    Apart,
}

/// The sessions in the engine.
#[derive(Debug)]
pub(crate) struct Sessions(resend::Sessions<Stored>);

impl Default for Sessions {
    fn default() -> Self {
        Self(resend::Sessions::new(SESSIONS_MAX, 0))
    }
}

impl Sessions {
    /// Loads the next record under [`layout::sessions`]. The floor's record sorts first.
    pub(crate) fn load(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        let (number, answer) = value.split_first_chunk()?;
        let number = u64::from_be_bytes(*number);
        match key.get(1..)? {
            [] => self.0 = resend::Sessions::new(SESSIONS_MAX, number),
            id => {
                let stored = if answer.is_empty() { Stored::Apart } else { Stored::Inline };
                self.0.record(u128::from_be_bytes(id.try_into().ok()?), number, stored);
            }
        }
        Some(())
    }

    /// Records in memory the session that an applied entry has stored.
    pub(crate) fn update(&mut self, (session, stored): (Session, Stored)) {
        self.0.record(session.id, session.sequence, stored);
    }

    /// Stores the answer of a new command in its log entry's batch, encoded as version 3, and
    /// returns the answer.
    pub(crate) fn remember(
        &self,
        batch: &mut WriteBatch,
        session: Session,
        answer: TableAnswer,
    ) -> TableAnswer {
        let answer = v3::AnswerV3::from(answer);
        let displaced = self.0.displaced_by(session.id);
        if let Some((oldest, floor)) = displaced {
            batch.delete(layout::session(oldest));
            batch.put(layout::sessions(), floor.to_be_bytes().to_vec());
        }
        let replaced = displaced.map_or(session.id, |(oldest, _)| oldest);
        if self.0.answer(replaced) == Some(&Stored::Apart) {
            batch.delete(layout::session_answer(replaced));
        }
        // The value is the sequence number followed by the answer.
        let mut value = record::encode(&(session.sequence.to_be_bytes(), &answer));
        let mut stored = Stored::Inline;
        if value.len() > INLINE_BYTES_MAX {
            batch.put(layout::session_answer(session.id), value.split_off(size_of::<u64>()));
            value.shrink_to_fit();
            stored = Stored::Apart;
        }
        batch.put(layout::session(session.id), value);
        batch.session = Some((session, stored));
        answer.into()
    }
}

impl<E: Engine> Tables<E> {
    /// Returns the answer for a command that must not be evaluated, because it has been or may have
    /// been evaluated before. Returns `None` for a new command.
    pub(crate) fn repeated_answer(
        &self,
        session: Session,
    ) -> Result<Option<TableAnswer>, TableError<E::Error>> {
        let (key, offset) = match self.sessions.0.judge(session.id, session.sequence) {
            Verdict::Repeat(Stored::Inline) => (layout::session(session.id), size_of::<u64>()),
            Verdict::Repeat(Stored::Apart) => (layout::session_answer(session.id), 0),
            Verdict::Expired(floor) => return Ok(Some(TableAnswer::SessionExpired { floor })),
            Verdict::Execute | _ => return Ok(None),
        };
        let answer =
            self.engine().look(&key, |value| record::decode::<v3::AnswerV3>(value?.get(offset..)?));
        match answer.map_err(TableError::Engine)? {
            Some(answer) => Ok(Some(answer.into())),
            None => Err(TableError::Damaged { what: "session", key }),
        }
    }
}
