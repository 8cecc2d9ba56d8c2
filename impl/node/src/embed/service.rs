//! Carries out the calls of a [`Member`](super::Member) on the node's thread, and retries them.
//!
//! A membership change has two steps. A log entry first reserves or retires the id, so that no id is used
//! twice and every member learns the new address. Then the leader is called to change Raft's configuration.
//! Both steps can be repeated.

use super::config::{check_id, check_member};
use super::error::Error;
use crate::node::Node;
use crate::outcome::{ChangeOutcome, Outcome, RefusedBecause};
use bytes::Bytes;
use ringleader_core::group::{Change, ChangeRefusal};
use ringleader_core::ids::ReplicaId;
use ringleader_replica::embed::{
    Call, Caller, Embedded, GROUP, Members, Request, Response, StateMachine,
};
use ringleader_replica::{Refusal, Role};
use ringleader_wire::Command;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Calls to the leader: [`ADD`] or [`REMOVE`], and an id. The answer is [`CHANGED`] or empty.
const CHANGE_SERVICE: u8 = 0;
const ADD: u8 = 0;
const REMOVE: u8 = 1;
const CHANGED: &[u8] = &[1];

/// One-way messages with the sender's [`Members`]. A member that was down while the leader joined must learn
/// the leader's address before it accepts the entries that hold it.
const ADDRESS_SERVICE: u8 = 1;
const ADDRESS_INTERVAL: Duration = Duration::from_secs(1);

/// The wait before a call is tried again.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// What one member knows at the moment. Another member may know better.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// This member.
    pub id: u8,
    /// The leader, if this member knows one.
    pub leader: Option<u8>,
    /// Raft's term.
    pub term: u64,
    /// The index of the last entry that this member has applied.
    pub applied: u64,
    /// The index of the last entry that this member has trimmed from its log.
    pub trimmed: u64,
    /// The other members to which a connection is open.
    pub connected: Vec<u8>,
    /// Why the last attempt to connect to some member failed, however long ago.
    pub connection_error: Option<String>,
}

pub(super) struct Service<M: StateMachine> {
    node: Node<Embedded<M>>,
    caller: RefCell<Caller>,
    timeout: Duration,
}

impl<M: StateMachine + 'static> Service<M> {
    pub(super) fn new(node: Node<Embedded<M>>, caller: u64, timeout: Duration) -> Self {
        let leader = node.clone();
        node.serve(CHANGE_SERVICE, move |_, request| {
            Box::pin(change_here(leader.clone(), request))
        });
        let receiver = node.clone();
        node.listen(ADDRESS_SERVICE, move |_, message| {
            learn_addresses(&receiver, Members::decode(&message).unwrap_or_default());
        });
        Self { node, caller: RefCell::new(Caller::new(caller)), timeout }
    }

    /// Spreads the addresses of added members, and returns if the replica halts.
    pub(super) async fn supervise(&self) -> Error {
        while self.node.report(GROUP).is_none_or(|it| it.status.role != Role::Halted) {
            let members = applied_members(&self.node);
            if !members.addresses.is_empty() {
                let message = Bytes::from(members.encode());
                for peer in self.node.peers() {
                    self.node.send(peer, ADDRESS_SERVICE, message.clone());
                }
            }
            learn_addresses(&self.node, members);
            sleep(ADDRESS_INTERVAL).await;
        }
        Error::failed("an invariant of Raft is broken; the data directory holds a crash dump")
    }

    pub(super) async fn apply(&self, command: &[u8]) -> Result<Vec<u8>, Error> {
        let mut call = self.caller.borrow_mut().begin();
        let result = self.apply_once(&mut call, command).await;
        self.caller.borrow_mut().end(call);
        result
    }

    async fn apply_once(&self, call: &mut Call, command: &[u8]) -> Result<Vec<u8>, Error> {
        let began = Instant::now();
        loop {
            let request = self.caller.borrow().request(call, command);
            let error = match self.node.write(GROUP, &[], request).await {
                Outcome::Done(answer) => match Response::decode(&answer) {
                    Some(Response::Expired(index)) => {
                        if !self.caller.borrow_mut().renew(call, index) {
                            return Err(Error::Unknown);
                        }
                        Error::Unavailable("the session has expired".to_owned())
                    }
                    _ => return result_of(&answer),
                },
                Outcome::Refused(why) => refused(why),
                Outcome::Unknown => {
                    call.doubt();
                    Error::Unknown
                }
            };
            if !self.may_retry(began, &error).await {
                return Err(if call.is_in_doubt() { Error::Unknown } else { error });
            }
        }
    }

    pub(super) async fn query(&self, query: &[u8]) -> Result<Vec<u8>, Error> {
        let query = Request::Query(query).encode();
        self.read(|| self.node.read(GROUP, &[], query.clone())).await
    }

    pub(super) async fn query_stale(&self, query: &[u8]) -> Result<Vec<u8>, Error> {
        let query = Request::Query(query).encode();
        self.read(|| self.node.read_eventual(GROUP, &[], query.clone())).await
    }

    pub(super) async fn members(&self) -> Result<BTreeMap<u8, String>, Error> {
        let answer = self.read(|| self.node.read(GROUP, &[], Request::Members.encode())).await?;
        let members = Members::decode(&answer).ok_or(Error::Unknown)?;
        let voters = members.voters;
        learn_addresses(&self.node, members);
        let address = |id: ReplicaId| self.node.address(id.into()).unwrap_or_default();
        Ok(voters.iter().map(|id| (id.0, address(id))).collect())
    }

    async fn read<F: Future<Output = Outcome>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<Vec<u8>, Error> {
        let began = Instant::now();
        loop {
            let error = match attempt().await {
                Outcome::Done(answer) => return result_of(&answer),
                Outcome::Refused(why) => refused(why),
                Outcome::Unknown => refused(RefusedBecause::TimedOut),
            };
            if !self.may_retry(began, &error).await {
                return Err(error);
            }
        }
    }

    pub(super) async fn add(&self, id: u8, address: &str) -> Result<(), Error> {
        let replica = check_member(id, address).map_err(Error::Refused)?;
        self.change(Request::Register(replica, address), [ADD, id]).await
    }

    pub(super) async fn remove(&self, id: u8) -> Result<(), Error> {
        self.change(Request::Retire(check_id(id).map_err(Error::Refused)?), [REMOVE, id]).await
    }

    async fn change(&self, first: Request<'_>, second: [u8; 2]) -> Result<(), Error> {
        let (began, mut is_recorded, mut is_in_doubt) = (Instant::now(), false, false);
        loop {
            // The entry is written again once the id is retired, so that a cancelled add is refused.
            let is_retired = applied_members(&self.node).retired.contains(ReplicaId(second[1]));
            let mut error = Error::Unknown;
            if !is_recorded || (is_retired && second[0] == ADD) {
                match self.node.write(GROUP, &[], first.encode()).await {
                    Outcome::Done(answer) => is_recorded = result_of(&answer).map(|_| true)?,
                    Outcome::Refused(why) => error = refused(why),
                    Outcome::Unknown => is_in_doubt = true,
                }
            }
            if is_recorded && self.call_leader(second).await {
                return Ok(());
            }
            if !self.may_retry(began, &error).await {
                return Err(if is_recorded || is_in_doubt { Error::Unknown } else { error });
            }
        }
    }

    /// Returns whether the leader has made the change. A member that was removed knows no leader, and asks
    /// every peer.
    async fn call_leader(&self, request: [u8; 2]) -> bool {
        for node in self.node.leader(GROUP).map_or_else(|| self.node.peers(), |it| vec![it]) {
            let answer = self.node.call(node, CHANGE_SERVICE, Bytes::copy_from_slice(&request));
            if answer.await.is_ok_and(|answer| answer == CHANGED) {
                return true;
            }
        }
        false
    }

    /// Waits before the next attempt of a call, if there is to be one.
    async fn may_retry(&self, began: Instant, error: &Error) -> bool {
        let retries = *error != Error::Stopped && began.elapsed() < self.timeout;
        if retries {
            sleep(RETRY_DELAY).await;
        }
        retries
    }

    pub(super) fn status(&self) -> Result<Status, Error> {
        let report = self.node.report(GROUP).ok_or(Error::Stopped)?;
        let connected = self.node.peers().into_iter().filter(|&it| self.node.is_reachable(it));
        Ok(Status {
            id: report.slot.0,
            leader: report.status.leader.map(|it| it.0),
            term: report.status.term.0,
            applied: report.status.applied.0,
            trimmed: report.status.start.0,
            connected: connected.filter_map(|it| Some(it.configured()?.0)).collect(),
            connection_error: self.node.0.network.last_failure(),
        })
    }
}

/// Changes Raft's configuration, if this member leads.
async fn change_here<M: StateMachine + 'static>(node: Node<Embedded<M>>, request: Bytes) -> Bytes {
    // After a linearizable read, the members include every entry that was answered before this call.
    if node.leader(GROUP) != Some(node.id())
        || !matches!(node.read(GROUP, &[], Request::Members.encode()).await, Outcome::Done(_))
    {
        return Bytes::new();
    }
    let members = applied_members(&node);
    let change = match request[..] {
        [_, id] if check_id(id).is_err() => return Bytes::new(),
        [ADD, id] if !members.retired.contains(ReplicaId(id)) => Change::Add(ReplicaId(id)),
        [REMOVE, id] => Change::Remove(ReplicaId(id)),
        _ => return Bytes::new(),
    };
    let is_so = matches!(change, Change::Add(_)) == members.voters.contains(ReplicaId(request[1]));
    learn_addresses(&node, members);
    let outcome = node.change(GROUP, change).await;
    let is_unchanged = outcome == ChangeOutcome::Refused(Refusal::Change(ChangeRefusal::NoChange));
    let is_done = outcome == ChangeOutcome::Done || (is_so && is_unchanged);
    if is_done { Bytes::from_static(CHANGED) } else { Bytes::new() }
}

fn applied_members<M: StateMachine + 'static>(node: &Node<Embedded<M>>) -> Members {
    let members = node.with_host(|host| Some(host.replica(GROUP)?.state().members().clone()));
    members.flatten().unwrap_or_default()
}

fn learn_addresses<M: StateMachine + 'static>(node: &Node<Embedded<M>>, members: Members) {
    for (id, address) in members.addresses {
        node.set_address(id.into(), address);
    }
}

fn result_of(answer: &Command) -> Result<Vec<u8>, Error> {
    match Response::decode(answer) {
        Some(Response::Done(answer)) => Ok(answer.to_vec()),
        Some(Response::TooLong(length)) => Err(Error::AnswerTooLong(length)),
        Some(Response::Refused(reason)) => Err(Error::Refused(reason.to_owned())),
        Some(_) | None => Err(Error::Unknown),
    }
}

fn refused(why: RefusedBecause) -> Error {
    if why == RefusedBecause::Stopping {
        Error::Stopped
    } else {
        Error::Unavailable(why.to_string())
    }
}
