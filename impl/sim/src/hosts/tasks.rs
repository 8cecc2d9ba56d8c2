//! Runs futures in virtual time: clients, and the work of leaders that spans groups. A task waits only for
//! answers and timers, and each of those is an event of the world.

use super::history::History;
use super::node::storage_failed;
use super::world::{Event, Input, Mail, World};
use crate::oracle::Violation;
use crate::plan::MS;
use crate::random::Random;
use ringleader_core::host::GroupId;
use ringleader_core::ids::RequestId;
use ringleader_replica::{Event as Request, Outcome};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

/// A task's request ids have this bit, and a node's own do not.
const TASK_BIT: u64 = 1 << 63;
const TIMEOUT: u64 = 500 * MS;

/// A task's request on its way to a node.
#[derive(Clone, Debug)]
pub(super) struct Ask {
    group: GroupId,
    id: RequestId,
    request: Request,
}

/// Where a request goes, and how long it may take to get there.
#[derive(Clone, Copy)]
pub(super) struct Route {
    pub(super) group: GroupId,
    /// The position of the node that last led the group.
    pub(super) leader: Option<usize>,
    pub(super) delay_max: u64,
}

/// An outcome, and the position of the node that gave it. `None` if the time is up.
pub(super) type Reply = Option<(usize, Outcome)>;

struct Wait {
    id: RequestId,
    duration: u64,
    request: Option<(Route, Request)>,
}

/// What the tasks share with each other and with the world.
pub(super) struct Shared {
    pub(super) now: u64,
    pub(super) random: Random,
    pub(super) history: History,
    pub(super) operations_left: u32,
    /// Client sessions without an outstanding command.
    pub(super) sessions: Vec<u128>,
    last_number: u64,
    counts: Vec<&'static str>,
    /// The waits that the running task has begun, and the one that has just ended.
    begun: Vec<Wait>,
    ended: Option<(RequestId, Reply)>,
}

/// A task's access to the world.
#[derive(Clone)]
pub(super) struct Handle(Rc<RefCell<Shared>>);

impl Handle {
    pub(super) fn with<T>(&self, access: impl FnOnce(&mut Shared) -> T) -> T {
        access(&mut self.0.borrow_mut())
    }

    pub(super) fn now(&self) -> u64 {
        self.with(|it| it.now)
    }

    /// A number above all earlier ones.
    pub(super) fn next_number(&self) -> u64 {
        self.with(|it| {
            it.last_number += 1;
            it.last_number
        })
    }

    pub(super) fn chance(&self, per_million: u32) -> bool {
        self.with(|it| it.random.chance(per_million))
    }

    pub(super) fn below(&self, bound: u64) -> u64 {
        self.with(|it| it.random.below(bound))
    }

    pub(super) fn count(&self, what: &'static str) {
        self.with(|it| it.counts.push(what));
    }

    pub(super) async fn sleep(&self, least: u64, most: u64) {
        let duration = self.with(|it| it.random.between(least, most));
        self.wait(Wait { id: self.next_id(), duration, request: None }).await;
    }

    /// Sends one request to one node.
    pub(super) async fn ask(
        &self,
        route: Route,
        request: impl FnOnce(RequestId) -> Request,
    ) -> Reply {
        let id = self.next_id();
        self.wait(Wait { id, duration: TIMEOUT, request: Some((route, request(id))) }).await
    }

    fn next_id(&self) -> RequestId {
        RequestId(TASK_BIT | self.next_number())
    }

    async fn wait(&self, wait: Wait) -> Reply {
        let id = wait.id;
        self.with(|it| it.begun.push(wait));
        std::future::poll_fn(|_| {
            let ended = self.with(|it| it.ended.take_if(|(ended, _)| *ended == id));
            ended.map_or(Poll::Pending, |(_, reply)| Poll::Ready(reply))
        })
        .await
    }
}

/// What a leader does for a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Job {
    Recover,
    Feed,
}

/// Who runs a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    Client,
    /// The task pauses and dies with this process of the node at this position.
    Node {
        at: usize,
        incarnation: u64,
        group: GroupId,
        job: Job,
    },
}

type Task = Pin<Box<dyn Future<Output = Result<(), Violation>>>>;

pub(super) struct Tasks {
    pub(super) handle: Handle,
    all: BTreeMap<u64, (Owner, Task)>,
    /// The task of each wait that has not ended.
    waits: BTreeMap<RequestId, u64>,
}

impl Tasks {
    pub(super) fn new(random: Random, operations_left: u32) -> Self {
        let (history, sessions, counts, begun, ended) = Default::default();
        let (now, last_number) = (0, 0);
        let shared = Shared {
            now,
            random,
            history,
            operations_left,
            sessions,
            last_number,
            counts,
            begun,
            ended,
        };
        let (all, waits) = Default::default();
        Self { handle: Handle(Rc::new(RefCell::new(shared))), all, waits }
    }

    pub(super) fn has_task_of(&self, owner: Owner) -> bool {
        self.all.values().any(|(it, _)| *it == owner)
    }
}

impl World {
    pub(super) fn spawn(
        &mut self,
        owner: Owner,
        task: impl Future<Output = Result<(), Violation>> + 'static,
    ) -> Result<(), Violation> {
        let number = self.tasks.handle.next_number();
        self.tasks.all.insert(number, (owner, Box::pin(task)));
        self.poll(number, None)
    }

    /// Ends a wait, unless it has ended before.
    pub(super) fn resume(&mut self, id: RequestId, reply: Reply) -> Result<(), Violation> {
        let Some(number) = self.tasks.waits.remove(&id) else { return Ok(()) };
        if let Some(&(Owner::Node { at, incarnation, .. }, _)) = self.tasks.all.get(&number) {
            let node = &self.nodes[at];
            if node.incarnation != incarnation || node.process.is_none() {
                self.tasks.all.remove(&number);
            } else if self.now < node.paused_until {
                self.tasks.waits.insert(id, number);
                self.queue.arrange(node.paused_until, Event::Resume(id, reply));
                return Ok(());
            }
        }
        self.poll(number, Some((id, reply)))
    }

    fn poll(&mut self, number: u64, ended: Option<(RequestId, Reply)>) -> Result<(), Violation> {
        let Tasks { handle, all, .. } = &mut self.tasks;
        let Some((_, task)) = all.get_mut(&number) else { return Ok(()) };
        handle.with(|it| (it.now, it.ended) = (self.now, ended));
        if let Poll::Ready(result) = task.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            all.remove(&number);
            result?;
        }
        let (counts, begun) =
            handle.with(|it| (std::mem::take(&mut it.counts), std::mem::take(&mut it.begun)));
        for what in counts {
            self.count(what);
        }
        for Wait { id, duration, request } in begun {
            self.tasks.waits.insert(id, number);
            self.after((duration, duration), Event::Resume(id, None));
            let Some((Route { group, leader, delay_max }, request)) = request else { continue };
            // Half of the time, a node that does not lead forwards the request.
            let forwarded = self.leader_of(group).filter(|_| self.random.chance(500_000));
            let at = leader.or(forwarded).unwrap_or_else(|| self.random.index(self.nodes.len()));
            self.input((100, delay_max), at, Input::Mail(Mail::Client(Ask { group, id, request })));
        }
        Ok(())
    }

    pub(super) fn on_ask(&mut self, at: usize, ask: Ask) -> Result<(), Violation> {
        let Ask { group, id, request } = ask;
        let now = self.nodes[at].clocks(self.now);
        let Some(process) = &mut self.nodes[at].process else { return Ok(()) };
        if !process.host.request(now, group, request).map_err(storage_failed)? {
            self.on_reply(at, id, Outcome::NotLeader { leader: None });
        }
        Ok(())
    }

    pub(super) fn on_reply(&mut self, at: usize, id: RequestId, outcome: Outcome) {
        // Some answers take long enough for another request to come between two rounds.
        let most = if self.random.chance(50_000) { 60 * MS } else { 300 };
        self.after((100, most), Event::Resume(id, Some((at, outcome))));
    }
}
