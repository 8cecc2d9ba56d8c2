//! Carries out the commands, queries and snapshots of a [`Member`](super::Member) on the node's thread, and retries
//! them. The modules `changes` and `upkeep` add to [`Service`].

use super::config::Config;
use super::error::Error;
use super::report::{AppliedBy, Report};
use crate::input::Input;
use crate::node::Node;
use crate::outcome::{Outcome, RefusedBecause};
use ringleader_core::ids::LogIndex;
use ringleader_core::quorum::ReplicaSet;
use ringleader_replica::Replica;
use ringleader_replica::embed::{Call, Caller, EmbeddedState, GROUP, Members, Request, Response};
use ringleader_wire::Command;
use std::cell::{Cell, RefCell};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

/// The wait before a call is tried again.
const RETRY_DELAY: Duration = Duration::from_millis(20);

pub(super) struct Service<S: EmbeddedState> {
    pub(super) node: Node<S>,
    caller: RefCell<Caller>,
    pub(super) timeout: Duration,
    pub(super) cluster: [u8; 16],
    pub(super) founders: ReplicaSet,
    pub(super) reports: watch::Sender<Report>,
    /// Has the upkeep run at once.
    pub(super) changed: Notify,
    /// The newest member table that another member has sent.
    pub(super) offered: RefCell<Members>,
    /// What the other members have said that they have applied, while this one was their leader.
    pub(super) applied_by: RefCell<AppliedBy>,
    /// The member that has said that a recovery has given this one up, and when this one stops for that.
    pub(super) given_up_by: Cell<Option<(u64, Instant)>>,
}

impl<S: EmbeddedState> Service<S> {
    pub(super) fn new(
        node: Node<S>,
        config: &Config,
        caller: u64,
        reports: watch::Sender<Report>,
    ) -> Self {
        Self {
            node,
            caller: RefCell::new(Caller::new(caller)),
            timeout: config.timeout,
            cluster: config.cluster_id(),
            founders: config.founders(),
            reports,
            changed: Notify::new(),
            offered: RefCell::default(),
            applied_by: RefCell::default(),
            given_up_by: Cell::new(None),
        }
    }

    pub(super) fn with_replica<T>(&self, look: impl FnOnce(&Replica<S>) -> T) -> Option<T> {
        self.node.0.local.with_replica(GROUP, look)
    }

    pub(super) fn applied_members(&self) -> Members {
        self.with_replica(|it| it.state().members().clone()).unwrap_or_default()
    }

    /// Passes an input to the driver. A node that has stopped needs none.
    pub(super) async fn tell(&self, input: Input) {
        let _ = self.node.0.inputs.send(input).await;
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
        if self.is_learner() {
            return self.read_here(&query, LogIndex::ZERO).await;
        }
        self.read(|| self.node.read_eventual(GROUP, &[], query.clone())).await
    }

    /// A read by read index (Ongaro's dissertation, section 6.4): the leader says how far this member must have applied.
    pub(super) async fn query_local(&self, query: &[u8]) -> Result<Vec<u8>, Error> {
        let votes = self.with_replica(|it| self.node.0.local.is_member(GROUP, it)) == Some(true);
        if self.node.leader(GROUP) == Some(self.node.id()) || !(votes || self.is_learner()) {
            return self.query(query).await;
        }
        let index = match self.read(|| self.node.read(GROUP, &[], Request::Applied.encode())).await
        {
            Ok(index) => u64::from_le_bytes(index.try_into().map_err(|_| Error::Unknown)?),
            // The leader runs an earlier release.
            Err(Error::Refused(_)) => return self.query(query).await,
            Err(error) => return Err(error),
        };
        self.read_here(&Request::Query(query).encode(), LogIndex(index)).await
    }

    fn is_learner(&self) -> bool {
        let is_learner = |it: &Replica<S>| {
            it.state().members().learners().iter().any(|own| own.slot == it.group().id())
        };
        self.with_replica(|it| {
            is_learner(it) && it.state().members().member(self.node.id()).is_some()
        }) == Some(true)
    }

    /// Reads this member's own state, once that has applied `index`.
    async fn read_here(&self, query: &Command, index: LogIndex) -> Result<Vec<u8>, Error> {
        let read = self.until("this member lags behind the leader", |replica| {
            let state = replica.readable_eventually().filter(|it| it.applied() >= index)?;
            // A read of either state fails only by being pending.
            state.read(query).ok()
        });
        result_of(&read.await?)
    }

    /// Takes a snapshot of all that is applied, and returns its index.
    pub(super) async fn take_snapshot(&self) -> Result<u64, Error> {
        let applied = self.with_replica(|it| it.state().applied());
        let applied =
            applied.ok_or_else(|| Error::Refused("this member has no state".to_owned()))?;
        self.tell(Input::Checkpoint(GROUP)).await;
        let taken = |it: &Replica<S>| Some(it.checkpointed()).filter(|&index| index >= applied);
        Ok(self.until("the snapshot is still being taken", taken).await?.0)
    }

    /// Looks at the replica after each turn of the driver, until `look` finds something or the call times out.
    pub(super) async fn until<T>(
        &self,
        obstacle: &str,
        look: impl Fn(&Replica<S>) -> Option<T>,
    ) -> Result<T, Error> {
        let found = async {
            loop {
                match self.with_replica(&look).flatten() {
                    Some(found) => return found,
                    None => self.node.0.local.next_turn().await,
                }
            }
        };
        let patience = self.timeout.max(crate::limits::REQUEST_TIMEOUT);
        timeout(patience, found).await.map_err(|_| Error::Unavailable(obstacle.to_owned()))
    }

    pub(super) async fn read<F: Future<Output = Outcome>>(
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

    /// Waits before the next attempt of a call, if there is to be one.
    pub(super) async fn may_retry(&self, began: Instant, error: &Error) -> bool {
        let retries = *error != Error::Stopped && began.elapsed() < self.timeout;
        if retries {
            sleep(RETRY_DELAY).await;
        }
        retries
    }
}

pub(super) fn result_of(answer: &Command) -> Result<Vec<u8>, Error> {
    match Response::decode(answer) {
        Some(Response::Done(answer)) => Ok(answer.to_vec()),
        Some(Response::TooLong(length)) => Err(Error::AnswerTooLong(length)),
        Some(Response::Refused(reason)) => Err(Error::Refused(reason.to_owned())),
        Some(Response::Lost) => Err(Error::AnswerLost),
        Some(_) | None => Err(Error::Unknown),
    }
}

/// The error of a call whose last attempt was refused.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other messages also suit a whole call")]
pub(super) fn refused(why: RefusedBecause) -> Error {
    match why {
        RefusedBecause::Stopping => Error::Stopped,
        // The usual messages of these two state the time limit of one attempt, but a call makes several.
        RefusedBecause::NoLeader => Error::Unavailable("no leader was reached in time".to_owned()),
        RefusedBecause::TimedOut => {
            Error::Unavailable("the read was not answered in time".to_owned())
        }
        _ => Error::Unavailable(why.to_string()),
    }
}
