//! The clients. They retry a command through the same [`Caller`] as a real member, and check its outcome.

use super::member::failure;
use super::oracle::{Oracle, decode, encode};
use super::subject::Subject;
use super::world::{Event, Input, World};
use crate::conditions::MS;
use crate::violation::Violation;
use ringleader_core::ids::RequestId;
use ringleader_replica::embed::{Call, Caller, Request, Response};
use ringleader_replica::{Event as HostRequest, Outcome};

/// Two clients share each caller, so that calls of one session overlap.
pub(super) const CLIENTS: usize = 6;
const ATTEMPT_TIMEOUT: u64 = 400 * MS;

/// A command or a query that has not ended.
struct Operation {
    /// The number of the command and its call. A query has none.
    command: Option<(usize, Call)>,
    /// The highest position that any client had seen when it began.
    seen: usize,
    /// Its open attempt.
    attempt: Option<RequestId>,
}

pub(super) struct Clients {
    callers: Vec<Caller>,
    operations: [Option<Operation>; CLIENTS],
    /// The member that is believed to lead.
    leader: Option<u8>,
    next_command: usize,
    finished: usize,
    seen: usize,
    /// The commands that were reported to have no effect.
    refused: Vec<usize>,
}

impl Clients {
    pub(super) fn new() -> Self {
        let callers = (0..CLIENTS as u64 / 2).map(Caller::new).collect();
        let (operations, leader, next_command, finished, seen, refused) = Default::default();
        Self { callers, operations, leader, next_command, finished, seen, refused }
    }

    pub(super) fn are_done(&self) -> bool {
        self.finished == CLIENTS
    }

    pub(super) fn check_refusals<M>(&self, oracle: &Oracle<M>) -> Result<(), Violation> {
        let applied = self.refused.iter().find(|&&it| oracle.positions[it].is_some());
        applied.map_or(Ok(()), |number| {
            Err(Violation::new("ONCE", format!("command {number} was refused and is applied")))
        })
    }
}

impl<U: Subject> World<'_, U> {
    /// Sends the next attempt of a client's operation, or begins a new operation.
    pub(super) fn attempt(&mut self, client: usize) {
        let (id, running) = (RequestId(self.next_number()), self.running());
        let (clients, oracle) = (&mut self.clients, self.oracle.lock());
        let (caller, slot) = (&mut clients.callers[client / 2], &mut clients.operations[client]);
        if slot.is_none() && clients.next_command == oracle.commands.len() {
            clients.finished += 1;
            return;
        }
        let operation = slot.get_or_insert_with(|| {
            let command = self.random.chance(700_000).then(|| {
                clients.next_command += 1;
                (clients.next_command - 1, caller.begin())
            });
            Operation { command, seen: clients.seen, attempt: None }
        });
        operation.attempt = Some(id);
        let request = match &operation.command {
            Some((number, call)) => {
                self.coverage.duplicates += u64::from(oracle.positions[*number].is_some());
                let command = encode(*number, oracle.commands[*number].len());
                HostRequest::Write { id, command: caller.request(call, &command) }
            }
            None => HostRequest::Read { id, query: Request::Query(&[]).encode() },
        };
        drop(oracle);
        // Some attempts go anywhere, so that a deposed leader gets them too.
        let known = clients.leader.filter(|_| self.random.chance(800_000));
        if let Some(to) =
            known.or_else(|| (!running.is_empty()).then(|| self.random.pick(&running)))
        {
            let most = if self.is_unlucky(1) { 3 * ATTEMPT_TIMEOUT } else { MS };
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
        // A real caller gives up at its timeout.
        let mut goes_on = !self.random.chance(30_000);
        let mut is_answered = false;
        match (outcome, &mut operation.command) {
            (Outcome::Done(answer), command) => match (Response::decode(&answer), command) {
                (Some(Response::Done(position)), command) => {
                    let (position, number) = (decode(position), command.as_ref().map(|it| it.0));
                    check_answer(&oracle, number, position, operation.seen)?;
                    clients.seen = clients.seen.max(position);
                    self.coverage.commands += u64::from(number.is_some());
                    self.coverage.queries += u64::from(number.is_none());
                    (goes_on, is_answered) = (false, true);
                }
                (Some(Response::Expired(index)), Some((_, call))) => {
                    self.coverage.expiries += 1;
                    goes_on &= caller.renew(call, index);
                }
                (Some(Response::Lost), Some((number, _))) => {
                    let position = oracle.positions[*number].unwrap_or(usize::MAX);
                    check_answer(&oracle, Some(*number), position, operation.seen)?;
                    self.coverage.lost_answers += 1;
                    (goes_on, is_answered) = (false, true);
                }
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
        } else if let Some((number, call)) = operation.command {
            clients.refused.extend((!is_answered && !call.is_in_doubt()).then_some(number));
            caller.end(call);
        }
        drop(oracle);
        self.after((5 * MS, 150 * MS), Event::Attempt(client));
        Ok(())
    }
}

/// Checks the position at which a command or a query was answered. The oracle has compared the answers at
/// that position, and positions order all operations, so this makes the history linearizable.
fn check_answer<M>(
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
