//! The simulated clients. Each runs one operation at a time, follows redirects to the leader and
//! records its history.

use super::plan::{MS, OperationKind};
use super::workload::{Response, Workload};
use crate::random::Random;
use crate::violation::Violation;
use lincheck::{CellAction, CellCall, Condition, Operation, PutIfOutcome, Token};
use ringleader_core::ids::RequestId;
use ringleader_replica::{Event, Outcome};
use ringleader_wire::Command;
use std::collections::BTreeMap;

/// A client's request timeout.
pub(crate) const REQUEST_TIMEOUT: u64 = 1_500 * MS;

/// A client that finds no leader gives up after this long.
const LEADERLESS_MAX: u64 = 2_500 * MS;

/// How an operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ended {
    /// The operation is still in progress.
    Open,
    /// The operation was answered.
    Done,
    /// The operation had no effect, and never will.
    Failed,
    /// The operation may or may not take effect.
    Unknown,
}

/// One operation of a client and its outcome.
#[derive(Clone, Debug)]
pub(crate) struct Recorded {
    pub(crate) client: u8,
    pub(crate) action: CellAction,
    pub(crate) invoked: u64,
    pub(crate) returned: u64,
    pub(crate) ended: Ended,
    /// The command, if the operation is a write.
    pub(crate) command: Option<Command>,
    /// Whether this is an eventually consistent read, which the linearizability check leaves out.
    pub(crate) eventual: bool,
}

/// An operation under way.
#[derive(Clone, Debug)]
struct Current {
    /// The index of the operation in the history's records.
    record: usize,
    kind: OperationKind,
    query: Command,
    since: u64,
    /// The node that has been sent the request and has not yet answered.
    asked: Option<u8>,
}

/// One client.
pub(crate) struct Client {
    pub(crate) id: u8,
    /// The remaining operations, in reverse order.
    todo: Vec<Todo>,
    current: Option<Current>,
    /// The number of the current attempt, used to recognize stale answers. It increases whenever a
    /// request is sent or an attempt ends.
    pub(crate) attempt: u32,
    /// The node that the client takes to be the leader.
    leader: u8,
    /// The last value that the client saw of each item.
    seen: BTreeMap<u8, Option<i64>>,
    values: i64,
    random: Random,
}

#[derive(Clone, Copy, Debug)]
struct Todo {
    at: u64,
    key: u8,
    kind: OperationKind,
}

/// A logical clock for the history. It gives each invocation and each return a distinct time.
#[derive(Debug, Default)]
pub(crate) struct Moments(u64);

impl Moments {
    fn next(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

/// The workload and the history of operations, which all clients share.
pub(crate) struct History {
    pub(crate) workload: Workload,
    pub(crate) records: Vec<Recorded>,
    moments: Moments,
}

/// A client's next action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// The client sends a new request or a retry at the given time.
    Asks(u64),
    /// The client has nothing to do.
    Nothing,
}

impl History {
    pub(crate) fn new(keys: u8) -> Self {
        Self { workload: Workload::new(keys), records: Vec::new(), moments: Moments::default() }
    }

    /// Returns the operations for the history checker. Failed operations and eventually consistent
    /// reads are left out.
    pub(crate) fn operations(&self) -> Vec<Operation<CellAction>> {
        let mut operations = Vec::with_capacity(self.records.len());
        for (index, it) in self.records.iter().enumerate() {
            let is_read = matches!(it.action.call, CellCall::Get { .. });
            let returned = match it.ended {
                Ended::Failed => continue,
                Ended::Open | Ended::Unknown if is_read => continue,
                Ended::Open | Ended::Unknown => None,
                Ended::Done => Some(it.returned),
            };
            if !it.eventual {
                let process = u64::from(it.client);
                let (action, invoked) = (it.action, it.invoked);
                operations.push(Operation { process, action, invoked, returned, index });
            }
        }
        operations
    }
}

impl Client {
    pub(crate) fn new(seed: u64, id: u8) -> Self {
        Self {
            id,
            todo: Vec::new(),
            current: None,
            attempt: 0,
            leader: 0,
            seen: BTreeMap::new(),
            values: i64::from(id) * 1_000_000,
            random: Random::fork(seed, 200 + u64::from(id)),
        }
    }

    /// Assigns operations to an idle client. They must be in chronological order.
    pub(crate) fn give(&mut self, operations: impl Iterator<Item = (u64, u8, OperationKind)>) {
        let mut todo: Vec<Todo> =
            operations.map(|(at, key, kind)| Todo { at, key, kind }).collect();
        todo.reverse();
        assert!(self.todo.is_empty() && self.current.is_none(), "it has something to do");
        self.todo = todo;
    }

    pub(crate) fn forget_plans(&mut self) {
        self.todo.clear();
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.todo.is_empty() && self.current.is_none()
    }

    /// Returns when the client starts its next operation. Returns `Nothing` if an operation is in
    /// progress or none is left.
    pub(crate) fn next(&self, now: u64) -> Next {
        match (&self.current, self.todo.last()) {
            (None, Some(todo)) => Next::Asks(todo.at.max(now)),
            (None, None) | (Some(_), _) => Next::Nothing,
        }
    }

    /// Chooses the node to send to, and starts an operation if none is in progress.
    pub(crate) fn ask(&mut self, now: u64, nodes: &[u8], history: &mut History) -> Option<u8> {
        if self.current.is_none() {
            let todo = self.todo.pop()?;
            self.begin(now, todo, history);
        }
        if !nodes.contains(&self.leader) {
            self.leader = self.random.pick(nodes);
        }
        self.attempt += 1;
        let any = self.random.pick(nodes);
        let current = self.current.as_mut().expect("begun above");
        let node = if current.kind == OperationKind::GetEventual { any } else { self.leader };
        current.asked = Some(node);
        Some(node)
    }

    fn begin(&mut self, now: u64, todo: Todo, history: &mut History) {
        self.values += 1;
        let (value, words) = (self.values, &history.workload);
        let Todo { key, kind, .. } = todo;
        let (token, new) = (Token::from(i64::from(key)), Token::from(value));
        let applied = PutIfOutcome::Applied;
        let absent = || {
            let condition = Condition::Absent;
            (words.put_if_absent(key, value), CellAction::put_if(token, condition, new, applied))
        };
        let (query, action) = match (kind, self.seen.get(&key)) {
            (OperationKind::Get, _) => (words.get(key, true), CellAction::get(token, None)),
            (OperationKind::GetEventual, _) => {
                (words.get(key, false), CellAction::get(token, None))
            }
            (OperationKind::Put, _) => (words.put(key, value), CellAction::put(token, new)),
            (OperationKind::Delete, _) => (words.delete(key), CellAction::delete(token)),
            (OperationKind::PutIfSeen, Some(&Some(old))) => {
                let condition = Condition::Equals(Token::from(old));
                let action = CellAction::put_if(token, condition, new, applied);
                (words.put_if_equal(key, value, old), action)
            }
            (OperationKind::PutIfAbsent | OperationKind::PutIfSeen, _) => absent(),
        };
        let is_read = matches!(kind, OperationKind::Get | OperationKind::GetEventual);
        history.records.push(Recorded {
            client: self.id,
            action,
            invoked: history.moments.next(),
            returned: 0,
            ended: Ended::Open,
            command: (!is_read).then(|| query.clone()),
            eventual: kind == OperationKind::GetEventual,
        });
        let record = history.records.len() - 1;
        self.current = Some(Current { record, kind, query, since: now, asked: None });
    }

    /// Returns the request as an event for the replica, if the client is still waiting for this
    /// attempt.
    pub(crate) fn request(&self, attempt: u32) -> Option<Event> {
        let current = self.current.as_ref().filter(|_| attempt == self.attempt)?;
        let (id, query) = (request_id(self.id, attempt), current.query.clone());
        Some(match current.kind {
            OperationKind::Get => Event::Read { id, query },
            OperationKind::GetEventual => Event::ReadEventual { id, query },
            OperationKind::Put
            | OperationKind::PutIfAbsent
            | OperationKind::PutIfSeen
            | OperationKind::Delete => Event::Write { id, command: query },
        })
    }

    /// Returns the attempt for which the client awaits an answer from `node`, if any.
    pub(crate) fn waits_for(&self, node: u8) -> Option<u32> {
        let asked = self.current.as_ref().and_then(|current| current.asked);
        (asked == Some(node)).then_some(self.attempt)
    }

    /// Handles the outcome of an attempt, and returns what the client does next.
    ///
    /// # Errors
    /// Fails if no correct server could have given this answer.
    pub(crate) fn hear(
        &mut self,
        now: u64,
        attempt: u32,
        outcome: &Outcome,
        nodes: &[u8],
        history: &mut History,
    ) -> Result<Next, Violation> {
        let waits = attempt == self.attempt;
        let Some(current) = self.current.as_mut().filter(|it| waits && it.asked.is_some()) else {
            return Ok(Next::Nothing);
        };
        current.asked = None;
        // Make any later answer to this attempt stale.
        self.attempt += 1;
        let is_write = history.records[current.record].command.is_some();
        let ended = match outcome {
            Outcome::Done(answer) => {
                let heard =
                    if is_write { Workload::of_write(answer) } else { Workload::of_read(answer) };
                let record = &mut history.records[current.record];
                learn(&mut self.seen, &mut record.action, heard)?;
                Ended::Done
            }
            Outcome::NotLeader { leader } if now < current.since + LEADERLESS_MAX => {
                let other = self.random.pick(nodes);
                self.leader = leader.map_or(other, |it| it.0);
                return Ok(Next::Asks(now + self.random.between(2 * MS, 40 * MS)));
            }
            Outcome::Unknown if is_write => Ended::Unknown,
            // A read without an answer has no effect and reveals nothing, so it counts as failed.
            Outcome::NotLeader { .. } | Outcome::Refused(_) | Outcome::Unknown => Ended::Failed,
            Outcome::GivesWay => {
                return Err(Violation::new("ANSWER", "a client is told of a transfer".to_owned()));
            }
        };
        if ended != Ended::Done {
            self.leader = self.random.pick(nodes);
        }
        let record = &mut history.records[current.record];
        record.ended = ended;
        record.returned = history.moments.next();
        self.current = None;
        Ok(self.next(now))
    }

    /// Describes the operation in progress.
    pub(crate) fn describe(&self, history: &History) -> String {
        let action = self.current.as_ref().map(|it| history.records[it.record].action);
        action.map_or_else(String::new, |action| format!("client {}: {}", self.id, words(&action)))
    }
}

/// Records an answer in the history, and updates the value that the client last saw.
fn learn(
    seen: &mut BTreeMap<u8, Option<i64>>,
    action: &mut CellAction,
    heard: Response,
) -> Result<(), Violation> {
    let number = |token: Token| match token {
        Token::Number(number) => number,
        Token::Text(_) | Token::Unobserved => unreachable!("tokens here are numbers"),
    };
    let key = u8::try_from(number(action.key)).expect("few items");
    let now = match (&mut action.call, heard) {
        (CellCall::Get { seen: found }, Response::Value(value)) => {
            *found = value.map(Token::from);
            value
        }
        (CellCall::Put { value } | CellCall::PutIf { value, .. }, Response::Done) => {
            Some(number(*value))
        }
        (CellCall::Delete, Response::Done) => None,
        (CellCall::PutIf { outcome, .. }, Response::Refused(old)) => {
            *outcome = PutIfOutcome::Refused { old: Some(old.map(Token::from)) };
            old
        }
        (call, heard) => {
            let detail = format!("{call:?} is answered by {heard:?}");
            return Err(Violation::new("ANSWER", detail));
        }
    };
    seen.insert(key, now);
    Ok(())
}

/// Returns a request id that is unique within the run.
pub(crate) fn request_id(client: u8, attempt: u32) -> RequestId {
    RequestId(u64::from(client) << 32 | u64::from(attempt))
}

/// Extracts the client and the attempt from a request id.
pub(crate) fn named_by(id: RequestId) -> (u8, u32) {
    let client = u8::try_from(id.0 >> 32).expect("made by `request_id`");
    (client, u32::try_from(id.0 & u64::from(u32::MAX)).expect("the lower half"))
}

/// Describes an action in words.
pub(crate) fn words(action: &CellAction) -> String {
    let token = |token: &Token| match token {
        Token::Number(number) => number.to_string(),
        Token::Text(_) | Token::Unobserved => "?".to_owned(),
    };
    let value = |value: &Option<Token>| value.as_ref().map_or("absent".to_owned(), token);
    let key = token(&action.key);
    match &action.call {
        CellCall::Get { seen } => format!("get {key}: {}", value(seen)),
        CellCall::Put { value } => format!("put {key} = {}", token(value)),
        CellCall::Delete => format!("delete {key}"),
        CellCall::PutIf { condition, value: new, outcome } => {
            let condition = match condition {
                Condition::Absent | Condition::EqualsNil => "absent".to_owned(),
                Condition::Exists => "there".to_owned(),
                Condition::Equals(old) => token(old),
            };
            let outcome = match outcome {
                PutIfOutcome::Applied => String::new(),
                PutIfOutcome::Refused { old } => {
                    format!(": refused, {}", old.as_ref().map_or("?".to_owned(), value))
                }
            };
            format!("put {key} = {} if {condition}{outcome}", token(new))
        }
    }
}
