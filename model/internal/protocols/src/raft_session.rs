//! Client sessions: a retried command takes effect once (Ongaro's dissertation, section 6.3).
//!
//! A client opens a session with a log entry, and numbers its commands. For each session, the state
//! machine keeps the highest number that it has executed and the result of that command. A command
//! that arrives twice is executed once and answered twice.
//!
//! ```text
//! entry 4   open                      session 4
//! entry 5   session 4, number 1: x    executed
//! entry 6   session 4, number 1: x    repeated: the answer of entry 5
//! entry 7   expire, unused since 6    session 4 was used by entry 6: it stays
//! entry 9   expire, unused since 7    session 4 goes
//! entry 10  session 4, number 1: x    unknown, and not executed
//! ```
//!
//! Sessions are part of the applied state and of snapshots, so that every replica treats an entry
//! in the same way. For the same reason, sessions are expired by a log entry and not by a clock.
//!
//! Differences from the source:
//! * A command for an expired session does not reopen it. The command may have been executed
//!   before, so it is answered *unknown* and not executed.
//! * A command with a number below the highest is answered *unknown*. Only the last result is kept,
//!   and the client has already moved on to a later command.
//!
//! * `SESSION-1` no attempt is executed twice.
//! * `SESSION-2` an entry that is answered *unknown* does not execute its command.

use alloc::collections::BTreeMap;
use ringleader_core::ids::LogIndex;

/// A session's id: the index of the entry that opened it, so no id is used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SessionId(pub LogIndex);

/// The sequence number of a command within its session, from 1. A retry keeps its number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Attempt(pub u64);

/// The stored state of one session.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
struct Session<A> {
    /// The last executed command and its result.
    last: Option<(Attempt, A)>,
    /// The index of the last entry that used this session.
    used: LogIndex,
}

/// The decision on how to treat a command in a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Judgement<'a, A> {
    /// The command is new. Execute it, then call [`Sessions::executed`].
    Execute,
    /// The command was already executed, with this result.
    Repeat(&'a A),
    /// The command may or may not have been executed before. Do not execute it, and answer
    /// *unknown*.
    Unknown,
}

/// The sessions of a group, as part of its applied state.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Sessions<A>(BTreeMap<SessionId, Session<A>>);

impl<A> Default for Sessions<A> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<A> Sessions<A> {
    /// Opens a session for the entry at `index`, and returns its id.
    pub fn open(&mut self, index: LogIndex) -> SessionId {
        let id = SessionId(index);
        self.0.insert(id, Session { last: None, used: index });
        id
    }

    /// Decides whether the command numbered `attempt` in session `id` is new, a repeat, or of
    /// unknown outcome.
    #[must_use]
    pub fn judge(&self, id: SessionId, attempt: Attempt) -> Judgement<'_, A> {
        match self.0.get(&id).map(|session| &session.last) {
            Some(Some((last, answer))) if attempt == *last => Judgement::Repeat(answer),
            Some(Some((last, _))) if attempt < *last => Judgement::Unknown,
            Some(_) => Judgement::Execute,
            None => Judgement::Unknown,
        }
    }

    /// Records that the entry at `index` executed its command and returned `answer`. The command
    /// must have been judged [`Judgement::Execute`].
    ///
    /// # Panics
    ///
    /// Panics if [`Sessions::judge`] does not allow the command to be executed.
    pub fn executed(&mut self, index: LogIndex, id: SessionId, attempt: Attempt, answer: A) {
        let may = matches!(self.judge(id, attempt), Judgement::Execute);
        assert!(may, "SESSION-1: attempt {} of session {} again", attempt.0, id.0.0);
        self.0.insert(id, Session { last: Some((attempt, answer)), used: index });
    }

    /// Marks the session as used by the entry at `index`, whatever the entry's outcome.
    pub fn used(&mut self, index: LogIndex, id: SessionId) {
        if let Some(session) = self.0.get_mut(&id) {
            session.used = session.used.max(index);
        }
    }

    /// Expires every session that has not been used since the entry `since`.
    pub fn expire(&mut self, since: LogIndex) {
        self.0.retain(|_, session| session.used >= since);
    }

    /// Whether this session is open.
    #[must_use]
    pub fn is_open(&self, id: SessionId) -> bool {
        self.0.contains_key(&id)
    }

    /// Returns the number of open sessions. The caller limits it by appending entries that expire
    /// sessions.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeSet;
    use alloc::vec::Vec;

    const AT: fn(u64) -> LogIndex = LogIndex;

    /// Replays the example in the module's documentation.
    #[test]
    fn an_attempt_that_comes_twice_is_executed_once() {
        let mut sessions = Sessions::default();
        let id = sessions.open(AT(4));
        let one = Attempt(1);
        assert_eq!(sessions.judge(id, one), Judgement::Execute);
        sessions.executed(AT(5), id, one, 'x');
        assert_eq!(sessions.judge(id, one), Judgement::Repeat(&'x'));
        sessions.used(AT(6), id);
        sessions.expire(AT(6));
        assert!(sessions.is_open(id) && sessions.count() == 1);
        sessions.expire(AT(7));
        assert!(!sessions.is_open(id));
        assert_eq!((sessions.judge(id, one), sessions.count()), (Judgement::Unknown, 0));
    }

    #[test]
    fn only_the_last_answer_is_kept() {
        let mut sessions = Sessions::default();
        let id = sessions.open(AT(1));
        sessions.executed(AT(2), id, Attempt(1), 'x');
        sessions.executed(AT(3), id, Attempt(3), 'y');
        let judged = [1, 2, 3, 4].map(|number| sessions.judge(id, Attempt(number)));
        let [unknown, again] = [Judgement::Unknown, Judgement::Repeat(&'y')];
        assert_eq!(judged, [unknown, unknown, again, Judgement::Execute]);
    }

    #[test]
    #[should_panic(expected = "SESSION-1: attempt 1 of session 1 again")]
    fn executing_twice_is_a_bug() {
        let mut sessions = Sessions::default();
        let id = sessions.open(AT(1));
        sessions.executed(AT(2), id, Attempt(1), 'x');
        sessions.executed(AT(3), id, Attempt(1), 'x');
    }

    /// Checks every log of six entries against a reference that remembers all executed commands.
    /// There are two clients with two commands each. A command may arrive any number of times and
    /// in any order, and an expiry may come at any point.
    #[test]
    fn no_log_executes_an_attempt_twice() {
        let (mut logs, mut repeated, mut unknown) = (0, 0, 0);
        let mut choices = [0_u8; 6];
        loop {
            let mut sessions = Sessions::default();
            let ids = [sessions.open(AT(1)), sessions.open(AT(2))];
            let mut executed = BTreeSet::new();
            for (index, choice) in (3..).map(LogIndex).zip(choices) {
                if choice == 4 {
                    sessions.expire(LogIndex(index.0 - 2));
                    continue;
                }
                let id = ids[usize::from(choice / 2)];
                let attempt = Attempt(u64::from(choice % 2) + 1);
                sessions.used(index, id);
                match sessions.judge(id, attempt) {
                    Judgement::Execute => {
                        assert!(executed.insert((id, attempt)), "SESSION-1: {choices:?}");
                        sessions.executed(index, id, attempt, (id, attempt));
                    }
                    Judgement::Repeat(answer) => {
                        assert_eq!(*answer, (id, attempt), "the answer of another attempt");
                        assert!(executed.contains(&(id, attempt)));
                        repeated += 1;
                    }
                    Judgement::Unknown => unknown += 1,
                }
            }
            logs += 1;
            let Some(place) = choices.iter().rposition(|&choice| choice < 4) else { break };
            choices[place] += 1;
            choices[place + 1..].fill(0);
        }
        let seen = Vec::from([logs, repeated, unknown]);
        assert_eq!(logs, 5_usize.pow(6), "{seen:?}");
        assert!(repeated > 1_000 && unknown > 1_000, "{seen:?}");
    }
}
