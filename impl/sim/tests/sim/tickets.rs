//! A state machine that uses the whole machine contract, for the tests of the simulator and of the
//! node. Each node hands out numbered tickets, and never hands out the same ticket twice, even
//! across crashes.

use ringleader_core::ids::{IoNumber, ReplicaId, RequestId, Tick};
use ringleader_core::machine::{Effect, Effects, Input, Machine, Recovered};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A deliberate bug in the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(dead_code, reason = "not every test needs every flaw")]
pub(crate) enum Flaw {
    AnswersEarly,
    SendsEarly,
    SkipsAWrite,
    WaitsForNothing,
    Floods,
    Halts,
}

/// A ticket: the node that handed it out, and its number on that node.
pub(crate) type Ticket = (ReplicaId, u64);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Said {
    Want(RequestId),
    Take(RequestId, u64),
}

/// Where a ticket is to come from.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Source {
    /// The ticket comes from this node, without any message.
    Here,
    /// The ticket comes from the node that the host names.
    Named,
}

pub(crate) struct Tickets {
    id: ReplicaId,
    flaw: Option<Flaw>,
    issued: u64,
    io: IoNumber,
    /// The node that each pending request is sent to whenever its timer fires.
    open: BTreeMap<RequestId, ReplicaId>,
}

impl Tickets {
    /// Records that one more ticket has been issued, and returns the write to wait for. If the
    /// machine has the flaw `early`, there is no write to wait for.
    fn issue(&mut self, early: Flaw, effects: &mut Effects<Self>) -> IoNumber {
        self.issued += 1;
        self.io.0 += 1 + u64::from(self.flaw == Some(Flaw::SkipsAWrite));
        effects.push(Effect::Write { io: self.io, write: () });
        match self.flaw {
            Some(Flaw::Halts) => {
                effects.push(Effect::Halt { invariant: "on purpose" });
                IoNumber::NONE
            }
            Some(Flaw::Floods) => {
                for _ in 0..70_000 {
                    self.io.0 += 1;
                    effects.push(Effect::Write { io: self.io, write: () });
                }
                self.io
            }
            Some(Flaw::WaitsForNothing) => IoNumber(self.io.0 + 1),
            Some(flaw) if flaw == early => IoNumber::NONE,
            Some(_) | None => self.io,
        }
    }
}

impl Machine for Tickets {
    type Config = (ReplicaId, Option<Flaw>);
    type Message = Said;
    type Request = Source;
    type Answer = Ticket;
    type Timer = RequestId;
    type Write = ();
    type Durable = u64;
    type Ask = RequestId;
    type Told = (RequestId, ReplicaId);

    fn fold(issued: &mut u64, (): &()) {
        *issued += 1;
    }

    fn recover(
        &(id, flaw): &Self::Config,
        disk: Recovered<u64>,
        _: Tick,
        _: &mut Effects<Self>,
    ) -> Self {
        Self { id, flaw, issued: disk.durable, io: IoNumber::NONE, open: BTreeMap::new() }
    }

    fn step(&mut self, _: Tick, input: Input<Self>, effects: &mut Effects<Self>) {
        let arm = |timer, delay| Effect::Arm { timer, delay: Tick(delay), jitter: Tick(5_000) };
        match input {
            Input::Request { id, request: Source::Here } => {
                let after = self.issue(Flaw::AnswersEarly, effects);
                effects.push(Effect::Answer { id, answer: (self.id, self.issued), after });
            }
            Input::Request { id, request: Source::Named } => effects.push(Effect::Ask(id)),
            Input::Told((id, issuer)) => {
                self.open.insert(id, issuer);
                effects.push(arm(id, 0));
            }
            Input::Timer(id) => match self.open.get(&id) {
                Some(&issuer) => {
                    effects.send(issuer, Said::Want(id), IoNumber::NONE);
                    effects.push(arm(id, 100_000));
                }
                None => effects.push(Effect::Halt { invariant: "only an armed timer fires" }),
            },
            Input::Receive { from, message: Said::Want(id) } => {
                let after = self.issue(Flaw::SendsEarly, effects);
                effects.send(from, Said::Take(id, self.issued), after);
            }
            Input::Receive { from, message: Said::Take(id, number) } => {
                if self.open.remove(&id).is_some() {
                    effects.push(Effect::Disarm { timer: id });
                    effects.push(Effect::Answer {
                        id,
                        answer: (from, number),
                        after: IoNumber::NONE,
                    });
                }
            }
            Input::Persisted(_) => {}
        }
    }

    fn rebase(&mut self, _: Tick, io: IoNumber) {
        self.io.0 -= io.0;
    }
}
