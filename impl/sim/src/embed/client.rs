//! The simulated clients. They retry a command with the same [`Caller`] logic as a real member, and
//! check its outcome.

use super::member::failure;
use super::oracle::{Oracle, decode, encode};
use super::subject::Subject;
use super::world::{Event, Input, World};
use crate::conditions::MS;
use crate::violation::Violation;
use ringleader_core::ids::RequestId;
use ringleader_replica::embed::{Call, Caller, Request, Response};
use ringleader_replica::{Event as HostRequest, Outcome};
use std::collections::BTreeSet;
use std::ops::Range;

/// The number of clients. Two clients share each caller, so that calls of one session overlap. The
/// first caller sends single commands, as a member does when its cluster includes an earlier
/// release. The other callers send batches.
pub(super) const CLIENTS: usize = 6;
pub(super) const ATTEMPT_TIMEOUT: u64 = 400 * MS;

/// A command or a query that is still in progress.
struct Operation {
    /// The numbers of the operation's commands, and the call that carries them. This is `None` for
    /// a query.
    command: Option<(Range<usize>, Call)>,
    /// The highest position that any client had seen when the operation began.
    seen: usize,
    /// The id of the attempt that is in flight.
    attempt: Option<RequestId>,
}

pub(super) struct Clients {
    callers: Vec<Caller>,
    operations: [Option<Operation>; CLIENTS],
    /// The member that the clients take to be the leader.
    pub(super) leader: Option<u8>,
    next_command: usize,
    finished: usize,
    pub(super) seen: usize,
    /// The commands that were reported to have no effect.
    pub(super) refused: Vec<usize>,
    /// The commands of each caller that its session must apply in order.
    ordered: [BTreeSet<usize>; CLIENTS / 2],
}

impl Clients {
    pub(super) fn new() -> Self {
        let callers = (0..CLIENTS as u64 / 2).map(Caller::new).collect();
        let (operations, leader, next_command, finished, seen, refused, ordered) =
            Default::default();
        Self { callers, operations, leader, next_command, finished, seen, refused, ordered }
    }

    pub(super) fn are_done(&self) -> bool {
        self.finished == CLIENTS
    }

    /// Checks the order of each caller's commands, and that no refused command is applied.
    pub(super) fn check_outcomes<M>(&self, oracle: &Oracle<M>) -> Result<(), Violation> {
        for commands in &self.ordered {
            if !commands.iter().filter_map(|&it| oracle.positions[it]).is_sorted() {
                let detail = "the commands of one caller are applied in another order";
                return Err(Violation::new("ORDER", detail.to_owned()));
            }
        }
        let applied = self.refused.iter().find(|&&it| oracle.positions[it].is_some());
        applied.map_or(Ok(()), |number| {
            Err(Violation::new("ONCE", format!("command {number} was refused and is applied")))
        })
    }
}

impl<U: Subject> World<'_, U> {
    /// Sends the next attempt of a client's operation, or begins a new operation.
    pub(super) fn attempt(&mut self, client: usize) {
        let (id, stamp) = (RequestId(self.next_number()), self.stamp());
        let (clients, oracle) = (&mut self.clients, self.oracle.lock());
        let (caller, slot) = (&mut clients.callers[client / 2], &mut clients.operations[client]);
        if slot.is_none() && clients.next_command == oracle.drawn {
            clients.finished += 1;
            return;
        }
        let operation = slot.get_or_insert_with(|| {
            let command = self.random.chance(700_000).then(|| {
                let (first, is_batch) = (clients.next_command, client >= 2);
                let count = if is_batch { self.random.pick(&[1, 1, 2, 4]) } else { 1 };
                clients.next_command = oracle.drawn.min(first + count);
                if is_batch {
                    clients.ordered[client / 2].extend(first..clients.next_command);
                }
                (first..clients.next_command, caller.begin())
            });
            Operation { command, seen: clients.seen, attempt: None }
        });
        operation.attempt = Some(id);
        let request = match &operation.command {
            Some((numbers, call)) => {
                self.coverage.duplicates += u64::from(oracle.positions[numbers.start].is_some());
                let commands: Vec<_> =
                    numbers.clone().map(|it| encode(it, oracle.commands[it].length())).collect();
                let command = if client >= 2 {
                    caller.batch(call, 0, commands.iter().map(Vec::as_slice))
                } else {
                    caller.request(call, &commands[0])
                };
                HostRequest::Write { id, command: Request::stamped(&command, stamp) }
            }
            None => HostRequest::Read { id, query: Request::Query(&[]).encode() },
        };
        drop(oracle);
        let most = if self.is_unlucky(1) { 3 * ATTEMPT_TIMEOUT } else { MS };
        self.submit(id, request, most);
    }

    /// Sends an attempt, which arrives within the time `most`, and starts its timeout.
    pub(super) fn submit(&mut self, id: RequestId, request: HostRequest, most: u64) {
        // Send some attempts to a random member, so that a deposed leader gets requests too.
        let (known, running) =
            (self.clients.leader.filter(|_| self.random.chance(800_000)), self.running());
        if let Some(to) =
            known.or_else(|| (!running.is_empty()).then(|| self.random.pick(&running)))
        {
            self.input((200, most), to, Input::Request(request));
        }
        self.after((ATTEMPT_TIMEOUT, ATTEMPT_TIMEOUT), Event::Answer(id, Outcome::Unknown));
    }

    pub(super) fn on_answer(&mut self, id: RequestId, outcome: Outcome) -> Result<(), Violation> {
        let clients = &mut self.clients;
        let waits = |it: &Option<Operation>| it.as_ref().is_some_and(|it| it.attempt == Some(id));
        let Some(client) = clients.operations.iter().position(waits) else { return Ok(()) };
        let mut operation = clients.operations[client].take().expect("it waits");
        let (caller, oracle) = (&mut clients.callers[client / 2], self.oracle.lock());
        // Sometimes stop retrying, as a real caller does at its timeout.
        let mut goes_on = !self.random.chance(30_000);
        let mut is_answered = false;
        match (outcome, &mut operation.command) {
            (Outcome::Done(answer), command) => match (Response::decode(&answer), command) {
                (Some(Response::Done(position)), None) => {
                    check_answer(&oracle, None, decode(position), operation.seen)?;
                    clients.seen = clients.seen.max(decode(position));
                    self.coverage.queries += 1;
                    (goes_on, is_answered) = (false, true);
                }
                (
                    Some(whole @ (Response::Done(_) | Response::Lost | Response::Answers(..))),
                    Some((numbers, _)),
                ) => {
                    for (at, number) in numbers.clone().enumerate() {
                        let response = if let Response::Answers(_, mut items) = whole {
                            items.nth(at).and_then(Response::from_bytes)
                        } else {
                            Some(whole)
                        };
                        let position = if let Some(Response::Done(position)) = response {
                            self.coverage.commands += 1;
                            decode(position)
                        } else if response == Some(Response::Lost) {
                            self.coverage.lost_answers += 1;
                            oracle.positions[number].unwrap_or(usize::MAX)
                        } else {
                            return Err(failure(format!("the response is {response:?}")));
                        };
                        check_answer(&oracle, Some(number), position, operation.seen)?;
                        clients.seen = clients.seen.max(position);
                    }
                    (goes_on, is_answered) = (false, true);
                }
                (Some(Response::Expired(index)), Some((numbers, call))) => {
                    self.coverage.expiries += 1;
                    if caller.renew(call, index) {
                        // The renewed call has a new number, so exempt its commands from the order
                        // check. A real member keeps the order by renewing all of its calls
                        // together.
                        clients.ordered[client / 2].retain(|it| !numbers.contains(it));
                    } else {
                        goes_on = false;
                    }
                }
                (Some(Response::Early), Some(_)) => self.coverage.overtakings += 1,
                (Some(Response::Refused(reason)), _) => return Err(failure(reason)),
                (other, _) => return Err(failure(format!("the response is {other:?}"))),
            },
            (Outcome::NotLeader { leader }, _) => clients.leader = leader.map(|it| it.0),
            (Outcome::Refused(_), _) => {}
            (Outcome::Unknown | Outcome::GivesWay, command) => {
                clients.leader = None;
                if let Some((_, call)) = command {
                    call.doubt();
                }
            }
        }
        if goes_on {
            clients.operations[client] = Some(Operation { attempt: None, ..operation });
        } else if let Some((numbers, call)) = operation.command {
            clients.refused.extend(numbers.filter(|_| !is_answered && !call.is_in_doubt()));
            caller.end(call);
        }
        drop(oracle);
        self.after((5 * MS, 150 * MS), Event::Attempt(client));
        Ok(())
    }
}

/// Checks the position in the command sequence at which a command or a query was answered. The
/// oracle has already compared the answers at that position, and positions order all operations.
/// This check is therefore enough to show that the history is linearizable.
pub(super) fn check_answer<M>(
    oracle: &Oracle<M>,
    command: Option<usize>,
    position: usize,
    seen: usize,
) -> Result<(), Violation> {
    if let Some(number) = command.filter(|&it| oracle.positions[it] != Some(position)) {
        return Err(Violation::new("ONCE", format!("command {number} got another's answer")));
    }
    if position < seen {
        let detail = format!("an answer reflects {position} commands, an earlier one {seen}");
        return Err(Violation::new("LINEARIZABLE", detail));
    }
    Ok(())
}
