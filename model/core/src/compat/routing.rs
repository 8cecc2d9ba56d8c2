//! A request router: finds the owner of a key, and follows redirects.
//!
//! Correctness does not depend on any state in the router. Its map may be stale: a host that does
//! not own the key refuses the request and names the owner. A write keeps the same number in every
//! attempt, so that it takes effect only once.
//!
//! Source: Elhemali et al., USENIX ATC 2022, section 6.1. Differences from the source: there is no
//! service that provides the map. Routers update it from refusals.
//!
//! Invariants: `MAP-1` and `MAP-2` of [`super::partition_map`], and `REDIRECT-1`: a request is
//! redirected once for each ownership change, and at most twice after the changes have stopped.

use super::partition_map::{Assignment, Epoch, PartitionMap};
use crate::ids::{IoNumber, ReplicaId, RequestId, Tick};
use crate::keyspace::range::Token;
use crate::machine::{Effect, Effects, Input, Machine, Recovered};
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;

/// A router's id, initial map and retry interval.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RouterConfig {
    /// The id of this router.
    pub id: ReplicaId,
    /// The initial map. It may be arbitrarily stale, even the first map that ever existed.
    pub map: PartitionMap,
    /// The interval between retries.
    pub retry_interval: Tick,
}

/// What a client does to one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Access<V> {
    /// Replaces the value.
    Put(V),
    /// Reads the value.
    Get,
}

/// The messages between routers and hosts, and between two hosts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Message<V> {
    /// A router's request to access `token`. The router assumes that the receiver has owned the
    /// token since `epoch`.
    Do {
        /// The number of the request. A router's request numbers keep increasing, even across its
        /// restarts.
        number: u64,
        /// The epoch of the token's assignment in the router's map.
        epoch: Epoch,
        /// The key.
        token: Token,
        /// What to do.
        access: Access<V>,
    },
    /// A host's reply that the request has been executed.
    Done {
        /// The number of the request.
        number: u64,
        /// The value read or written.
        value: Option<V>,
    },
    /// A host's reply that it does not own the token in the request's epoch.
    Refused {
        /// The number of the request.
        number: u64,
        /// The latest assignment of the token that the host knows, if any.
        known: Option<Assignment>,
    },
    /// Hands a partition and its items to its new host.
    Install(super::split::Parcel<V>),
    /// The new host's acknowledgement that it has durably stored the partition.
    Installed {
        /// The assignment that was installed.
        assignment: Assignment,
    },
}

/// A client's request to a router.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Request<V> {
    /// The key.
    pub token: Token,
    /// What to do.
    pub access: Access<V>,
}

/// The answer to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Answer<V> {
    /// The value that was read or written, or `None` if the key has no value.
    pub value: Option<V>,
}

/// The timer of a router.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// Resends the open requests.
    Retry,
}

/// A request that has not been answered yet.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Open<V> {
    id: RequestId,
    request: Request<V>,
    /// The number of times that the request was redirected.
    redirects: u8,
}

/// A request router. See the module's documentation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Router<V> {
    config: RouterConfig,
    map: PartitionMap,
    /// The open requests, in order of arrival. Only the first request for each token is in flight,
    /// because an owner detects repeated writes by their numbers and so must receive them in order.
    open: Vec<Open<V>>,
}

impl<V: Clone + Debug + Eq + Ord + Hash> Machine for Router<V> {
    type Config = RouterConfig;
    type Message = Message<V>;
    type Request = Request<V>;
    type Answer = Answer<V>;
    type Timer = Timer;
    type Write = ();
    type Durable = ();
    type Ask = ();
    type Told = ();

    fn fold((): &mut (), (): &()) {}

    fn recover(config: &RouterConfig, _: Recovered<()>, _: Tick, _: &mut Effects<Self>) -> Self {
        Self { config: config.clone(), map: config.map.clone(), open: Vec::new() }
    }

    fn step(&mut self, _: Tick, input: Input<Self>, effects: &mut Effects<Self>) {
        match input {
            Input::Request { id, request } => self.on_request(id, request, effects),
            Input::Receive { message, .. } => match message {
                Message::Done { number, value } => self.on_done(number, value, effects),
                Message::Refused { number, known } => self.on_refused(number, known, effects),
                // These messages are meant for hosts, so a router ignores them.
                Message::Do { .. } | Message::Install(_) | Message::Installed { .. } => {}
            },
            Input::Timer(Timer::Retry) => self.on_retry(effects),
            Input::Persisted(_) | Input::Told(()) => {}
        }
    }

    fn rebase(&mut self, _: Tick, _: IoNumber) {}
}

impl<V: Clone + Debug + Eq + Ord + Hash> Router<V> {
    fn on_request(&mut self, id: RequestId, request: Request<V>, effects: &mut Effects<Self>) {
        if self.open.is_empty() {
            self.arm_retry(effects);
        }
        let token = request.token;
        self.open.push(Open { id, request, redirects: 0 });
        if self.first_on(token).is_some_and(|it| it.id == id) {
            self.forward(token, effects);
        }
    }

    fn on_done(&mut self, number: u64, value: Option<V>, effects: &mut Effects<Self>) {
        let Some(position) = self.position(number) else { return };
        let Open { id, request, .. } = self.open.remove(position);
        effects.push(Effect::Answer { id, answer: Answer { value }, after: IoNumber::NONE });
        if self.open.is_empty() {
            effects.push(Effect::Disarm { timer: Timer::Retry });
        }
        self.forward(request.token, effects);
    }

    /// Handles a refusal. If it carries a newer assignment, the request goes there. Otherwise the
    /// partition is migrating, and the request is retried later.
    fn on_refused(&mut self, number: u64, known: Option<Assignment>, effects: &mut Effects<Self>) {
        let is_news = known.is_some_and(|it| self.map.learn(it));
        let Some(position) = self.position(number).filter(|_| is_news) else { return };
        let open = &mut self.open[position];
        open.redirects = open.redirects.saturating_add(1);
        let token = open.request.token;
        self.forward(token, effects);
    }

    fn on_retry(&mut self, effects: &mut Effects<Self>) {
        for token in self.open.iter().map(|it| it.request.token).collect::<Vec<_>>() {
            self.forward(token, effects);
        }
        if !self.open.is_empty() {
            self.arm_retry(effects);
        }
    }

    /// Sends the first request for a token to its owner according to the map.
    fn forward(&self, token: Token, effects: &mut Effects<Self>) {
        let Some(open) = self.first_on(token) else { return };
        let Assignment { epoch, home, .. } = self.map.find(token);
        let access = open.request.access.clone();
        let message = Message::Do { number: open.id.0, epoch, token, access };
        effects.send(home, message, IoNumber::NONE);
    }

    fn first_on(&self, token: Token) -> Option<&Open<V>> {
        self.open.iter().find(|it| it.request.token == token)
    }

    /// Returns the position in `open` of the request with this number, if that request is in
    /// flight.
    fn position(&self, number: u64) -> Option<usize> {
        let position = self.open.iter().position(|it| it.id.0 == number)?;
        let token = self.open[position].request.token;
        self.first_on(token).filter(|it| it.id.0 == number).map(|_| position)
    }

    fn arm_retry(&self, effects: &mut Effects<Self>) {
        let delay = self.config.retry_interval;
        effects.push(Effect::Arm { timer: Timer::Retry, delay, jitter: delay });
    }

    /// Returns this router's partition map, which may be stale.
    #[must_use]
    pub fn map(&self) -> &PartitionMap {
        &self.map
    }

    /// Returns the highest number of redirects among the open requests.
    #[must_use]
    pub fn redirects_max(&self) -> u8 {
        self.open.iter().map(|it| it.redirects).max().unwrap_or(0)
    }

    /// Whether an answer to this request would count.
    #[must_use]
    pub fn awaits(&self, number: u64) -> bool {
        self.position(number).is_some()
    }

    /// How many requests are open.
    #[must_use]
    pub fn open_requests(&self) -> usize {
        self.open.len()
    }
}
