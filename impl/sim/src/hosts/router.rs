//! The router of a client or a leader: it learns owners from redirects, resends commands in sessions, and
//! makes its caller crash or stall between two steps of a transaction or an index feed.

use super::table::{self, HOME};
use super::tasks::{Handle, Route};
use crate::oracle::Violation;
use crate::plan::MS;
use ringleader_core::host::GroupId;
use ringleader_core::ids::RequestId;
use ringleader_core::keyspace::Owners;
use ringleader_core::keyspace::range::{KeyRange, Token};
use ringleader_item::{Get, IndexName, Refusal, Rejection, TableName};
use ringleader_replica::{Event as Request, Outcome};
use ringleader_state::codec;
use ringleader_state::routed::{self, Failure};
use ringleader_table::partition::Placement;
use ringleader_table::request::{self, Answer, Found, Operation, Read, Session};
use ringleader_wire::Command;
use ringleader_wire::cluster::FeatureLevel;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;

/// A step of a transaction or a feed is given up after so long, as in the server.
const RETRY_MAX: u64 = 3000 * MS;
/// A stall or a late request may take so long, which is enough for recovery to begin.
const LATE_MAX: u64 = 2000 * MS;
/// The share of the calls of [`Router::unreliably`] that get a fault, per million.
const FAULT_PPM: u32 = 150_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Error {
    Rejected(Rejection),
    /// No answer came in time.
    Unknown,
    /// No fault explains it.
    Wrong(String),
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        Self::Rejected(refusal.into())
    }
}

impl From<Error> for Violation {
    fn from(error: Error) -> Self {
        Self::new("ANSWER", format!("a request is answered by {error:?}"))
    }
}

/// The error for an answer that does not fit its request.
pub(super) fn wrong(answer: impl std::fmt::Debug) -> Error {
    Error::Wrong(format!("{answer:?}"))
}

/// What the routers of one client or process have learned.
#[derive(Default)]
pub(super) struct Cache {
    /// By global index, and `None` for the table. What is missing is in the home group.
    owners: BTreeMap<Option<IndexName>, Owners>,
    /// The position of the node that last led each group.
    leaders: BTreeMap<GroupId, usize>,
}

pub(super) struct Router {
    pub(super) world: Handle,
    cache: Rc<RefCell<Cache>>,
    /// How many more steps are sent before the next fault.
    steps_left: Cell<Option<u64>>,
    has_crashed: Cell<bool>,
}

impl Router {
    pub(super) fn new(world: Handle, cache: Rc<RefCell<Cache>>) -> Self {
        Self { world, cache, steps_left: Cell::new(None), has_crashed: Cell::new(false) }
    }

    /// Runs work that may crash or stall before one of its first `steps` commands. `None` if it has crashed.
    pub(super) async fn unreliably<T>(
        &self,
        steps: u64,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let has_faults =
            self.world.with(|it| it.operations_left > 0) && self.world.chance(FAULT_PPM);
        self.steps_left.set(has_faults.then(|| self.world.below(steps)));
        let mut work = pin!(work);
        let ended = std::future::poll_fn(|context| {
            let polled = work.as_mut().poll(context);
            if self.has_crashed.take() { Poll::Ready(None) } else { polled.map(Some) }
        });
        let ended = ended.await;
        self.steps_left.set(None);
        ended
    }

    async fn inject_fault(&self) {
        let left = self.steps_left.get();
        self.steps_left.set(left.and_then(|left| left.checked_sub(1)));
        if left != Some(0) {
            return;
        }
        if self.world.chance(750_000) {
            self.has_crashed.set(true);
            return std::future::pending().await;
        }
        self.world.count("stalled steps");
        self.world.sleep(LATE_MAX / 2, LATE_MAX).await;
    }

    /// Sends a request to a group until it answers, or until `deadline`.
    async fn ask(
        &self,
        group: GroupId,
        deadline: u64,
        request: impl Fn(RequestId) -> Request,
    ) -> Result<Command, Error> {
        while self.world.now() < deadline {
            let leader = self.cache.borrow().leaders.get(&group).copied();
            // A request that was sent just before a crash may arrive after the recovery.
            let is_late = self.steps_left.get().is_some() && self.world.chance(150_000);
            let route = Route { group, leader, delay_max: if is_late { LATE_MAX } else { 300 } };
            let reply = self.world.ask(route, &request).await;
            if let Some((at, Outcome::Done(answer))) = reply {
                self.cache.borrow_mut().leaders.insert(group, at);
                return Ok(answer);
            }
            self.cache.borrow_mut().leaders.remove(&group);
            if let Some((_, outcome)) = reply {
                let is_unknown = outcome == Outcome::Unknown;
                self.world.count(if is_unknown { "unknown outcomes" } else { "retries" });
                self.world.sleep(MS, 30 * MS).await;
            }
        }
        Err(Error::Unknown)
    }

    async fn find(&self, group: GroupId, read: &Read) -> Result<Found, Error> {
        let query = codec::encode_read(read, FeatureLevel::SUPPORTED).map_err(wrong)?;
        let answer = self.ask(group, u64::MAX, |id| Request::Read { id, query: query.clone() });
        codec::decode_found(answer.await?.as_bytes()).map_err(wrong)
    }

    fn learn(&self, from: GroupId, placement: &Placement) {
        self.world.count("redirects");
        let (all, index) = (&mut self.cache.borrow_mut().owners, &placement.source.index);
        if let Some(root) = placement.children.first().filter(|_| from == HOME) {
            all.entry(index.clone()).or_insert_with(|| Owners::new(root.group));
        }
        let Some(owners) = all.get_mut(index) else { return };
        let children = placement.children.iter().map(|child| (child.descriptor, child.group));
        for (descriptor, group) in children.chain(placement.owned.map(|owned| (owned, from))) {
            owners.learn(descriptor, group);
        }
    }

    /// Sends a request to the owner of a token. A group that redirects it must name another owner.
    async fn at_owner<T>(
        &self,
        (index, token): (Option<&IndexName>, Token),
        send: impl AsyncFn(GroupId) -> Result<Option<T>, Error>,
    ) -> Result<T, Error> {
        let owner = || routed::routing::Routing::owner(self, &table::name(), index, token);
        loop {
            let group = owner();
            if let Some(answer) = send(group).await? {
                return Ok(answer);
            }
            if owner() == group {
                return Err(Error::Wrong(format!("group {group} names no owner of {token:?}")));
            }
        }
    }

    /// A strong read at the owner of a token of the table or of an index.
    pub(super) async fn read_at(
        &self,
        target: (Option<&IndexName>, Token),
        read: &Read,
    ) -> Result<Found, Error> {
        self.at_owner(target, async |group| routed::routing::Routing::read(self, group, read).await)
            .await
    }
}

impl routed::routing::Routing for Router {
    type Error = Error;
    type Retries = ();

    fn error(failure: Failure) -> Error {
        if failure == Failure::OutcomeUnknown { Error::Unknown } else { wrong(failure) }
    }

    fn is_table_missing(error: &Error) -> bool {
        matches!(error, Error::Rejected(Rejection::Refused(Refusal::TableNotFound(_))))
    }

    fn home(&self, _: &TableName) -> GroupId {
        HOME
    }

    fn owner(&self, _: &TableName, index: Option<&IndexName>, token: Token) -> GroupId {
        self.cache.borrow().owners.get(&index.cloned()).map_or(HOME, |owners| owners.at(token).1)
    }

    fn owner_of_get(&self, get: &Get) -> GroupId {
        self.owner(&get.table, None, table::token_of_key(&get.key))
    }

    fn index_ranges(&self, _: &TableName, index: &IndexName) -> Vec<KeyRange> {
        let ranges = |owners: &Owners| owners.ranges().map(|(range, _)| range).collect();
        let cache = self.cache.borrow();
        cache.owners.get(&Some(index.clone())).map_or_else(|| vec![KeyRange::EVERYTHING], ranges)
    }

    async fn write(&self, group: GroupId, operation: Operation) -> Result<Option<Answer>, Error> {
        let mut deadline = u64::MAX;
        if matches!(operation, Operation::Changes(_) | Operation::TwoPhase(_)) {
            self.inject_fault().await;
            deadline = self.world.now() + RETRY_MAX;
        }
        let sequence = self.world.next_number();
        let session = self.world.with(|it| it.sessions.pop()).unwrap_or(sequence.into());
        let mut command = request::Command::new(operation, self.world.now() / MS);
        command.session = Some(Session::new(session, sequence));
        let command = codec::encode_command(command, FeatureLevel::SUPPORTED).map_err(wrong)?;
        // It goes to the same group every time, which knows whether it has applied it.
        let write = |id| Request::Write { id, command: command.clone() };
        let answer = self.ask(group, deadline, write).await;
        self.world.with(|it| it.sessions.push(session));
        let answer = codec::decode_answer(answer?.as_bytes()).map_err(wrong)?;
        if let Answer::Moved(redirect) = &answer {
            self.learn(group, &redirect.placement);
            Ok(None)
        } else if let Answer::Rejected(rejection) = answer {
            Err(Error::Rejected(rejection))
        } else if matches!(answer, Answer::SessionExpired { .. }) {
            Err(wrong(answer))
        } else {
            Ok(Some(answer))
        }
    }

    async fn write_at(
        &self,
        (_, index, token): (&TableName, Option<&IndexName>, Token),
        operation: &Operation,
    ) -> Result<Answer, Error> {
        self.at_owner((index, token), async |group| self.write(group, operation.clone()).await)
            .await
    }

    async fn read(&self, group: GroupId, read: &Read) -> Result<Option<Found>, Error> {
        let mut found = self.find(group, read).await?;
        let (mut again, mut delay) = (read.again(&found), MS);
        while let Some(read) = again {
            self.world.count("waits for a lock");
            self.world.sleep(delay, delay).await;
            found = self.find(group, &read).await?;
            (again, delay) = (read.again(&found), (2 * delay).min(100 * MS));
        }
        if let Found::Moved(redirect) = &found {
            self.learn(group, &redirect.placement);
            Ok(None)
        } else if let Found::Rejected(rejection) = found {
            Err(Error::Rejected(rejection))
        } else {
            Ok(Some(found))
        }
    }

    async fn back_off(&self, (): &mut ()) -> Result<(), Error> {
        self.world.sleep(0, MS).await;
        Ok(())
    }

    async fn check_map(&self, _: &TableName) {
        self.cache.borrow_mut().owners.clear();
    }
}
