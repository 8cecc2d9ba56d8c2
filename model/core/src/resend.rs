//! Resending a command of unknown outcome so that it takes effect once, also if its key moves meanwhile.
//!
//! A router numbers the commands of a session and has one outstanding. Each group keeps [`Sessions`] in its
//! applied state and consults them *before* it checks that it owns the key. A router's [`Delivery`] resends
//! to the same group until that group answers, so sessions need not move with their keys.
//!
//! Unlike in [`crate::group::session`], no log entry opens a session: a router talks to thousands of groups
//! and cannot afford a round for each. A full group forgets the session with the lowest number and raises
//! its *floor* to that number. It refuses unknown sessions at or below the floor.
//!
//! * `RESEND-1` no command is executed twice, in one group or in two.
//! * `RESEND-2` a router that reports an answer reports that of its own command.
//! * `RESEND-3` a command that is reported to have had no effect is never executed.
//!
//! Source: Ongaro's dissertation, section 6.3.

use alloc::collections::BTreeMap;

/// The last command of each session in one group. `A` is its answer, or says where that is stored.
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
    /// Evaluate it, then call [`Sessions::record`], whatever the answer is.
    Execute,
    /// It was evaluated, with this answer.
    Repeat(&'a A),
    /// It may have been evaluated. The session's next command needs a number above this one.
    Expired(u64),
}

impl<A> Sessions<A> {
    /// No sessions, and room for `capacity` of them. `floor` is 0, or what was stored.
    #[must_use]
    pub fn new(capacity: usize, floor: u64) -> Self {
        Self { last: BTreeMap::new(), floor, capacity }
    }

    /// What to do with the command `sequence` of a session.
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

    /// The session that recording a command of `session` would forget, and the floor after that.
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
    }
}

/// How one attempt to send a command ended, other than with the command's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Failure {
    /// No answer came. The group may execute this copy at any time.
    Unknown,
    /// This copy reached no log, for a reason that will pass.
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
    /// Send it under a new number, to the group that the map names now.
    Reroute,
    /// Give up. [`Delivery::is_unknown`] says what is returned to the client.
    Fail,
}

/// The attempts to have one group answer one command. An answer ends it, even if that is a redirect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Delivery {
    is_unknown: bool,
}

impl Delivery {
    /// Whether some copy may have had an effect, or may yet have one.
    #[must_use]
    pub fn is_unknown(self) -> bool {
        self.is_unknown
    }

    /// What to do after a failed attempt. The router may give up instead at any time.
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
