//! Exactly-once retries: a command with an unknown outcome is resent so that it takes effect only
//! once, even if its key moves to another group in the meantime.
//!
//! A router numbers the commands of a session, and has at most one of them outstanding. Each group
//! keeps [`Sessions`] in its applied state, and consults them *before* it checks that it owns the
//! key. A router's [`Delivery`] resends to the same group until that group answers, so sessions
//! need not move with their keys.
//!
//! Unlike in [`crate::raft_session`], a session is not opened by a log entry, because a router
//! talks to thousands of groups and cannot afford a round trip to each. When a group's session
//! table is full, the group evicts the session with the lowest command number and raises its
//! *floor* to that number. It then refuses any command of an unknown session whose number is at or
//! below the floor.
//!
//! * `RESEND-1` no command is executed twice, in one group or in two.
//! * `RESEND-2` a router that reports an answer reports that of its own command.
//! * `RESEND-3` a command that is reported to have had no effect is never executed.
//!
//! Source: Ongaro's dissertation, section 6.3.

use alloc::collections::BTreeMap;

/// The session table of one group, with the last command of each session. `A` is that command's
/// answer, or says where the answer is stored.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Sessions<A> {
    last: BTreeMap<u128, (u64, A)>,
    floor: u64,
    capacity: usize,
}

/// What a group does with a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verdict<'a, A> {
    /// The command is new. Evaluate it, then call [`Sessions::record`], whatever the answer is.
    Execute,
    /// The command was already evaluated, with this answer.
    Repeat(&'a A),
    /// The command may or may not have been evaluated before, and is refused. The session's next
    /// command needs a number above this one.
    Expired(u64),
}

impl<A> Sessions<A> {
    /// Creates an empty table with room for `capacity` sessions. `floor` is the stored floor, or 0
    /// for a new group.
    #[must_use]
    pub fn new(capacity: usize, floor: u64) -> Self {
        Self { last: BTreeMap::new(), floor, capacity }
    }

    /// Decides what to do with command number `sequence` of a session.
    #[must_use]
    pub fn judge(&self, session: u128, sequence: u64) -> Verdict<'_, A> {
        match self.last.get(&session) {
            Some((last, answer)) if sequence == *last => Verdict::Repeat(answer),
            Some((last, _)) if sequence < *last => Verdict::Expired(*last),
            None if sequence <= self.floor => Verdict::Expired(self.floor),
            Some(_) | None => Verdict::Execute,
        }
    }

    /// The last answer of a session.
    #[must_use]
    pub fn answer(&self, session: u128) -> Option<&A> {
        self.last.get(&session).map(|(_, answer)| answer)
    }

    /// Returns the session that recording a command of `session` would evict, and the floor after
    /// that. Returns `None` if no eviction is needed.
    #[must_use]
    pub fn displaced_by(&self, session: u128) -> Option<(u128, u64)> {
        if self.last.len() < self.capacity || self.last.contains_key(&session) {
            return None;
        }
        let (oldest, (sequence, _)) =
            self.last.iter().min_by_key(|(_, (sequence, _))| *sequence)?;
        Some((*oldest, self.floor.max(*sequence)))
    }

    /// Remembers the last command of a session.
    pub fn record(&mut self, session: u128, sequence: u64, answer: A) {
        if let Some((oldest, floor)) = self.displaced_by(session) {
            self.last.remove(&oldest);
            self.floor = floor;
        }
        self.last.insert(session, (sequence, answer));
        debug_assert!(
            self.last.len() <= self.capacity.max(1),
            "the session table exceeds its capacity"
        );
    }
}

/// The ways in which one attempt to send a command can fail to return the command's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Failure {
    /// No answer came. The group may execute this copy at any time.
    Unknown,
    /// This copy did not reach any log, for a temporary reason.
    Unavailable,
    /// This copy reached no log, because the client must slow down.
    Overloaded,
    /// This copy reached no log, and the group has left the router's map.
    Gone,
    /// The group answered [`Verdict::Expired`].
    Expired,
}

/// What the router does after a [`Failure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Next {
    /// Send the same command to the same group.
    Resend,
    /// Send the command under a new number, to the group that the map names now.
    Reroute,
    /// Give up. [`Delivery::is_unknown`] says what is returned to the client.
    Fail,
}

/// The state of the attempts to get one group to answer one command. Any answer ends the delivery,
/// even a redirect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Delivery {
    is_unknown: bool,
}

impl Delivery {
    /// Returns whether some copy of the command may have taken effect, or may still do so.
    #[must_use]
    pub fn is_unknown(self) -> bool {
        self.is_unknown
    }

    /// Records a failed attempt, and returns what to do next. The router may give up instead at any
    /// time.
    pub fn after(&mut self, failure: Failure) -> Next {
        self.is_unknown |= failure == Failure::Unknown;
        match failure {
            Failure::Unknown | Failure::Unavailable => Next::Resend,
            Failure::Overloaded | Failure::Gone if self.is_unknown => Next::Resend,
            Failure::Expired if self.is_unknown => Next::Fail,
            Failure::Overloaded => Next::Fail,
            Failure::Gone | Failure::Expired => Next::Reroute,
        }
    }
}
