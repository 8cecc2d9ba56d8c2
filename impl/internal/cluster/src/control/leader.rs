//! The leader of the control group: it runs the planner, commits its updates and sends its orders.
//!
//! Reports and requests change the planner's state immediately, but a request is answered only when
//! the update that contains its effect is committed. If an update fails, the planner is dropped,
//! and a new one is created from the stored state.

use super::Node;
use super::Registry;
use super::census::{Census, Evidence};
use super::founding;
use super::history::{HISTORY, Recorded};
use super::messages::{Request, Response, decode, encode};
use crate::peer_service::PeerService;
use ringleader_config::agreed::{self, Agreed};
use ringleader_core::ids::{Term, Tick};
use ringleader_group_state::{codec, control};
use ringleader_node::Outcome;
use ringleader_protocols::control::{
    GroupRecord, NodeReport, NodeState, Overview, Planner, Policy, Record, Refusal, Task, Update,
};
use ringleader_protocols::history::{Era, History};
use ringleader_protocols::host::GroupId;
use ringleader_protocols::keyspace::range::Token;
use ringleader_replica::host::Host;
use ringleader_replica::{ReplicatedState as _, Role};
use ringleader_system::{Limit, Random, limit};
use ringleader_table::request::Read;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

/// The maximum number of routes or partitions in one answer.
const PAGE: usize = 2048;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The state of one planner. It lives until the leader's term ends or an update fails.
struct PlannerState {
    node: Node,
    term: Term,
    home_groups: u32,
    /// The version of the cluster's settings that the planner follows.
    settings: Cell<u64>,
    started: Instant,
    planner: RefCell<Planner>,
    /// The committed state of the overview, which is the data that nodes cache.
    overview: RefCell<Overview>,
    /// The committed revision.
    committed: Cell<u64>,
    /// The cluster's history, including the run of this planner.
    history: History,
    /// The era that must begin next. It is set when there is evidence of a rollback.
    next_era: Cell<Option<Era>>,
    has_ended: Cell<bool>,
    /// Notified when `committed` or `has_ended` changes.
    progress: Notify,
    work: Notify,
}

/// Answers requests, and runs a planner whenever this node leads the control group. If this node
/// has founded the cluster, `founders` is the number of nodes that `init` has found.
pub(super) async fn run(registry: Registry, policy: Policy, founders: u8) {
    let node = registry.node().clone();
    let current: Rc<RefCell<Option<Rc<PlannerState>>>> = Rc::default();
    let (serving, server) = (Rc::clone(&current), node.clone());
    node.serve(PeerService::ControlLeader.into(), move |_, request| {
        let state = serving.borrow().clone().filter(|_| leading_term(&server).is_some());
        let leader = server.leader(GroupId::CONTROL);
        Box::pin(async move {
            encode(&match (state, decode(&request)) {
                (Some(state), Some(request)) => state.answer(request).await,
                (None, _) => Response::NotLeader(leader),
                (_, None) => Response::Unknown,
            })
        })
    });
    loop {
        if let Some(term) = leading_term(&node)
            && let Some(mut planner) = start_planner(&node, policy).await
        {
            tracing::info!(term = term.0, "leading the control plane");
            let committed = Cell::new(planner.state().counters.revision);
            let state = Rc::new(PlannerState {
                node: node.clone(),
                term,
                home_groups: policy.home_groups,
                settings: Cell::new(0),
                started: Instant::now(),
                overview: RefCell::new(planner.overview(0).unwrap_or_default()),
                history: begin_run(&mut planner, !registry.has_heard()),
                next_era: Cell::new(None),
                planner: RefCell::new(planner),
                committed,
                has_ended: Cell::new(false),
                progress: Notify::new(),
                work: Notify::new(),
            });
            founding::begin(&mut state.planner.borrow_mut(), founders);
            state.follow_settings();
            current.replace(Some(Rc::clone(&state)));
            state.plan_until_deposed().await;
            state.has_ended.set(true);
            state.progress.notify_waiters();
            current.replace(None);
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn leading_term(node: &Node) -> Option<Term> {
    // No planner runs while a recovery rebuilds its state.
    if node.with_host(Host::is_recovering)? {
        return None;
    }
    let status = node.with_host(|host| Some(host.replica(GroupId::CONTROL)?.status()))??;
    (status.role == Role::Leader).then_some(status.term)
}

/// Commits a no-op entry. On success, the local replica has applied all earlier entries.
async fn barrier(node: &Node) -> Option<()> {
    let no_op = ringleader_group_state::NodeState::no_op()?;
    matches!(node.write_here(GroupId::CONTROL, no_op).await, Outcome::Done(_)).then_some(())
}

async fn start_planner(node: &Node, policy: Policy) -> Option<Planner> {
    barrier(node).await?;
    loop {
        match node.reader(GroupId::CONTROL).read_eventual(control::load)? {
            Ok(state) => return Some(Planner::new(state, policy, Tick(0))),
            Err(error) if error.is_pending() => node.store_progress().await,
            Err(error) => {
                tracing::error!(%error, "cannot read the control plane's state");
                return None;
            }
        }
    }
}

/// Adds the run of a new planner to the cluster's history. The change is committed with that
/// planner's first update.
fn begin_run(planner: &mut Planner, is_cold_start: bool) -> History {
    let (state, id) = (planner.state(), Random::seeded().next());
    let value = state.values.get(HISTORY);
    let (version, mut recorded) =
        (value.map_or(0, |it| it.version), Recorded::of(value.and_then(|it| it.bytes.as_deref())));
    let bytes = recorded.begin_run(id, state.counters.revision, is_cold_start);
    planner
        .put(HISTORY.to_owned(), version, Some(bytes))
        .expect("the history is short, and nothing else writes it");
    recorded.history
}

impl PlannerState {
    fn now(&self) -> Tick {
        Tick(self.started.elapsed().as_micros().try_into().unwrap_or(u64::MAX))
    }

    /// Returns whether this planner was still the current one when the call began.
    ///
    /// The check uses a strong read instead of a barrier. A read adds no log entry, so polling
    /// routers do not make the log grow.
    async fn is_confirmed(&self) -> bool {
        let Ok(read) = codec::encode_read(&Read::Applied) else {
            return false;
        };
        matches!(self.node.read(GroupId::CONTROL, &[], read).await, Outcome::Done(_))
            && leading_term(&self.node) == Some(self.term)
            && !self.has_ended.get()
    }

    /// Passes the `copies` setting from the planner's own state to the planner. Because the value
    /// comes from that state, no step for a new value is committed before the value itself.
    fn follow_settings(&self) {
        let mut planner = self.planner.borrow_mut();
        let Some(value) = planner.state().values.get(agreed::KEY) else { return };
        if self.settings.replace(value.version) != value.version {
            let agreed =
                value.bytes.as_deref().and_then(|it| serde_json::from_slice::<Agreed>(it).ok());
            planner.set_copies(agreed.unwrap_or_default().copies());
        }
    }

    /// Plans until the term ends or an update fails.
    async fn plan_until_deposed(&self) {
        if let Some(peer_list) = self.node.report(GroupId::CONTROL).and_then(|it| it.roster) {
            let mut record = GroupRecord::new(peer_list, None);
            record.parent = Some(GroupId(0));
            self.planner.borrow_mut().discover(GroupId::CONTROL, record);
        }
        while leading_term(&self.node) == Some(self.term) {
            founding::advance(&mut self.planner.borrow_mut());
            let plan = self.planner.borrow_mut().plan(self.now());
            if let Some(plan) = plan {
                let changes = self.planner.borrow().overview(self.overview.borrow().revision);
                let planned_on = plan.update.expected;
                assert_eq!(
                    planned_on,
                    self.committed.get(),
                    "CONTROL-1: an earlier update is open"
                );
                if !self.commit(&plan.update).await {
                    return;
                }
                self.overview.borrow_mut().merge(changes.unwrap_or_default());
                self.committed.set(planned_on + 1);
                debug_assert!(
                    self.overview.borrow().revision <= self.committed.get(),
                    "CONTROL-1: nodes could cache an uncommitted change"
                );
                self.progress.notify_waiters();
                for (node, orders) in &plan.orders {
                    assert_eq!(orders.revision, planned_on + 1, "CONTROL-1: uncommitted orders");
                    self.node.send(*node, PeerService::ControlOrders.into(), encode(orders));
                }
            } else if let Some(era) = self.next_era.get() {
                // The commit fails if the apparent rollback only meant that another planner has
                // taken over.
                let update = era.begin(self.planner.borrow().state());
                if self.commit(&update).await {
                    tracing::error!(
                        era = era.0,
                        "the cluster has gone back to an earlier state: rebuilding what was derived from the lost one"
                    );
                }
                return;
            }
            if self.planner.borrow().has_work() {
                tokio::task::yield_now().await;
            } else {
                // Wake up periodically even without work, so that the planner's timers fire.
                let _ = timeout(POLL_INTERVAL, self.work.notified()).await;
            }
        }
    }

    async fn commit(&self, update: &Update) -> bool {
        let entry = control::entry(update);
        let Ok(entry) = entry.inspect_err(|error| tracing::error!(%error, "control update")) else {
            return false;
        };
        let outcome = self.node.write_here(GroupId::CONTROL, entry).await;
        let took_effect = matches!(&outcome, Outcome::Done(answer) if control::took_effect(answer));
        update.records.iter().filter(|_| took_effect).for_each(log);
        took_effect
    }

    /// Applies a change to the planner, and returns the response once the change is committed.
    async fn change<T>(
        &self,
        change: impl FnOnce(&mut Planner) -> Result<T, Refusal>,
        answer: impl FnOnce(T) -> Response,
    ) -> Response {
        let result = change(&mut self.planner.borrow_mut());
        self.follow_settings();
        let revision = self.planner.borrow().pending_revision();
        debug_assert!(
            revision >= self.committed.get(),
            "the planner is behind its committed state"
        );
        self.work.notify_one();
        // Wait even for a refusal, because it may be based on an update that is not committed yet.
        while self.committed.get() < revision {
            if self.has_ended.get() {
                return Response::Unknown;
            }
            self.progress.notified().await;
        }
        result.map_or_else(Response::Refused, answer)
    }

    /// Returns whether the cluster has its first copies, after waiting for them for less long than a
    /// requester waits for its answer.
    async fn await_founded(&self) -> bool {
        let is_founded = || founding::awaited(self.planner.borrow().state()).is_none();
        let deadline = Instant::now() + super::ASK_TIMEOUT / 2;
        while !is_founded() && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
        is_founded()
    }

    /// Ends this planner so that a new era can begin. The `NotLeader` response makes the sender
    /// retry, and the retry reaches the next planner.
    fn begin_era(&self, era: Era) -> Response {
        self.next_era.update(|it| it.max(Some(era)));
        self.work.notify_one();
        Response::NotLeader(None)
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the other requests have no mark")]
    async fn answer(&self, request: Request) -> Response {
        let (mark, request) = match request {
            Request::Marked(mark, request) => (Some(mark), *request),
            Request::Vouch(mark) => (mark, request),
            _ => (None, request),
        };
        let revision = self.planner.borrow().state().counters.revision;
        if let Some(era) = mark.and_then(|it| self.history.judge(revision, it)) {
            return self.begin_era(era);
        }
        let changes = |known| self.overview.borrow().since(known);
        match request {
            Request::Report { report, known } => self.take_report(report, known),
            Request::ReportWithRoom { mut report, known, room } => {
                report.room = room;
                self.take_report(report, known)
            }
            Request::Refresh { known } if self.is_confirmed().await => {
                Response::Changes(changes(known))
            }
            Request::Refresh { .. } => Response::NotLeader(None),
            Request::Put { key, expected, bytes, known } => {
                // The settings stay open, so that an operator can lower `copies`.
                if key != agreed::KEY && !self.await_founded().await {
                    return Response::Unknown;
                }
                let stored = |version| Response::Stored { version, changes: changes(known) };
                self.change(|it| it.put(key, expected, bytes), stored).await
            }
            Request::Join(info) => {
                let joined = |node| {
                    let overview = self.overview.borrow();
                    let present =
                        overview.nodes.values().filter(|it| it.state != NodeState::Removed);
                    let others =
                        present.filter(|it| it.id != node && !it.info.peer_address.is_empty());
                    let peers = others.map(|it| (it.id, it.info.peer_address.clone())).collect();
                    Response::Joined { node, home_groups: self.home_groups, peers }
                };
                self.change(|it| it.join(info), joined).await
            }
            Request::Drain { node, cancel } => {
                self.change(|it| it.drain(node, cancel), |()| Response::Done).await
            }
            Request::Routes { table, from } => self.routes(table, &from),
            Request::Nodes => Response::Nodes(self.planner.borrow().nodes().collect()),
            Request::Partitions { from } => self.partitions(from),
            Request::Census(evidence) => {
                self.census(&evidence).await.map_or(Response::NotLeader(None), Response::Census)
            }
            Request::Outlook(evidence, full) => {
                match self.census(&Evidence { full, ..evidence }).await {
                    Some(mut census) => {
                        let outlook = census.outlook.take().unwrap_or_default();
                        Response::Outlook(census, outlook)
                    }
                    None => Response::NotLeader(None),
                }
            }
            Request::Vouch(_) => {
                let advance = |planner: &mut Planner| {
                    planner.advance();
                    Ok(())
                };
                let mark = || self.history.mark(self.committed.get());
                self.change(advance, |()| mark().map_or(Response::Unknown, Response::Vouched)).await
            }
            Request::EndEra(era) if era >= self.history.era() && era.next().is_possible() => {
                self.begin_era(era.next())
            }
            Request::EndEra(_) => Response::Done,
            Request::Marked(..) | Request::Unused => Response::Unknown,
        }
    }

    fn take_report(&self, report: NodeReport, known: u64) -> Response {
        // Record the sender's address, so that orders and the overview can reach a node that has
        // only just joined.
        if let Some(info) = report.info.as_ref().filter(|_| report.node != self.node.id()) {
            self.node.set_address(report.node, info.peer_address.clone());
        }
        let is_in_sequence = self.planner.borrow_mut().report(self.now(), report);
        self.work.notify_one();
        Response::Reported { is_in_sequence, changes: self.overview.borrow().since(known) }
    }

    /// Takes a census, or returns `None` if this planner has ended. A new planner first waits for
    /// the nodes' reports, because without them it would consider every group leaderless.
    async fn census(&self, evidence: &Evidence) -> Option<Box<Census>> {
        let has_reported = |&node| self.planner.borrow().census_of_node(node).1;
        while self.started.elapsed() < super::REPORT_INTERVAL_MAX * 2
            && !evidence.answered.keys().all(has_reported)
        {
            sleep(POLL_INTERVAL).await;
        }
        let count = || Box::new(Census::of_planner(&self.planner.borrow(), evidence));
        (!self.has_ended.get()).then(count)
    }

    fn routes(&self, table: u128, (first, from): &(Option<String>, Token)) -> Response {
        let planner = self.planner.borrow();
        let mut routes = Vec::new();
        for index in planner.partitioned_indexes(table).filter(|index| index >= first) {
            let from = if index == *first { *from } else { Token(0) };
            for route in planner.routes(table, index.as_deref(), from) {
                if routes.len() == limit(Limit::Page, PAGE) {
                    let next = Some((index.clone(), route.descriptor.range.first()));
                    return Response::Routes { routes, next };
                }
                routes.push((index.clone(), route));
            }
        }
        Response::Routes { routes, next: None }
    }

    fn partitions(&self, from: GroupId) -> Response {
        let planner = self.planner.borrow();
        if !planner.has_heard_homes() && self.started.elapsed() < super::REPORT_INTERVAL_MAX * 2 {
            return Response::NotLeader(None);
        }
        let (mut partitions, mut last) = (Vec::new(), from);
        for partition in planner.partitions(from) {
            if partitions.len() >= limit(Limit::Page, PAGE) && partition.group != last {
                return Response::Partitions { partitions, next: Some(partition.group) };
            }
            last = partition.group;
            partitions.push(partition);
        }
        Response::Partitions { partitions, next: None }
    }
}

/// Logs a committed decision of the planner.
fn log(record: &Record) {
    if let Record::Node(node) = record {
        let (id, state, info) = (node.id.0, node.state, &node.info);
        tracing::info!(id, ?state, zone = info.zone, address = info.peer_address, "node");
    } else if let Record::Group(id, Some(group)) = record {
        let node = |slot| group.roster.in_slot(slot).map(|it| it.node.0);
        match group.task {
            Task::Add { slot, replaces } => {
                let kind = if group.logs.contains(slot) { "log" } else { "storage" };
                let replaces = replaces.and_then(node);
                tracing::info!(group = id.0, node = node(slot), kind, replaces, "adding a replica");
            }
            Task::Remove { slot, .. } => {
                tracing::info!(group = id.0, node = node(slot), "removing a replica");
            }
            Task::Fork { child, .. } => tracing::info!(group = id.0, child = child.0, "splitting"),
            task @ (Task::Idle | Task::Adopt { .. } | _) => {
                tracing::debug!(group = id.0, ?task, phase = ?group.phase, "group");
            }
        }
    }
}
