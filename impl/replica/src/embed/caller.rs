//! The client's side of a session. It numbers commands and decides whether a retry is safe.

use super::encoding::{CommandId, Commands, Items, Request, SessionId};
use ringleader_wire::Command;
use std::collections::BTreeSet;

/// One client of the session table. It may have many calls open at once.
#[derive(Debug)]
pub struct Caller {
    session: SessionId,
    last_number: u64,
    open: BTreeSet<u64>,
}

/// One command or batch in flight. Pass it to [`Caller::end`] when it is over, so that the session
/// table can drop its answer.
#[derive(Debug)]
pub struct Call {
    session: SessionId,
    number: u64,
    is_in_doubt: bool,
}

impl Call {
    /// Returns the call's number. Each call of a caller has a higher number than the one before.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Notes that an attempt has ended with an unknown outcome.
    pub fn doubt(&mut self) {
        self.is_in_doubt = true;
    }

    /// Returns whether an earlier attempt may have been applied, or may still be applied.
    #[must_use]
    pub fn is_in_doubt(&self) -> bool {
        self.is_in_doubt
    }
}

impl Caller {
    /// Creates a caller. `id` must never have been used by another caller, so a random number is a
    /// good choice.
    #[must_use]
    pub fn new(id: u64) -> Self {
        Self { session: SessionId { caller: id, since: 0 }, last_number: 0, open: BTreeSet::new() }
    }

    /// Begins a call and assigns it the next number.
    pub fn begin(&mut self) -> Call {
        self.last_number += 1;
        self.open.insert(self.last_number);
        Call { session: self.session, number: self.last_number, is_in_doubt: false }
    }

    /// Encodes a call with a single command, in the first version of the request format. The
    /// request may be sent any number of times.
    #[must_use]
    pub fn request(&self, call: &Call, command: &[u8]) -> Command {
        Request::Apply(self.id_of(call), command).encode()
    }

    /// Encodes a call with a batch of commands that need version `required` of the application. The
    /// request may be sent any number of times, but every attempt of the call must carry the same
    /// commands.
    #[must_use]
    pub fn batch<'a>(
        &self,
        call: &Call,
        required: u64,
        commands: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> Command {
        let length = commands.clone().map(|it| size_of::<u32>() + it.len()).sum();
        let (mut items, mut count) = (Vec::with_capacity(length), 0);
        for command in commands {
            Items::push(&mut items, &[command]);
            count += 1;
        }
        Request::Batch(self.id_of(call), Commands { required, count, items: Items(&items) })
            .encode()
    }

    fn id_of(&self, call: &Call) -> CommandId {
        let first_open = self.open.first().copied().unwrap_or(call.number);
        CommandId { session: call.session, number: call.number, first_open }
    }

    /// Handles [`Response::Expired`](super::Response::Expired), and returns whether the call may be
    /// retried. A call that is in doubt may not be retried, because it would get a new id and could
    /// be applied twice.
    #[must_use]
    pub fn renew(&mut self, call: &mut Call, index: u64) -> bool {
        // Keep the session. Perhaps only this call's answer was evicted, in which case the session
        // still exists and orders the later calls.
        if call.is_in_doubt {
            return false;
        }
        if call.session == self.session {
            self.session.since = index;
        }
        self.open.remove(&call.number);
        *call = self.begin();
        true
    }

    /// Ends a call, whatever its outcome.
    #[expect(clippy::needless_pass_by_value, reason = "a call that has ended is not sent again")]
    pub fn end(&mut self, call: Call) {
        self.open.remove(&call.number);
    }
}
