//! Serves a member's reads. Queries never run on the thread that sends heartbeats. Instead, the
//! state machine is lent to another thread for a time slice, during which commands wait.
//!
//! Each kind of read has its own queue and task, so that one kind is not held up while another
//! waits for the leader. All queued linearizable reads share one read index (Ongaro's dissertation,
//! section 6.4), which the leader supplies and which a copy must have applied before it answers.
//! Queries that must run on another member are sent together in one call to [`QUERY_SERVICE`].

use super::error::Error;
use super::lane::{Deadline, Lane, Queued, Work};
use super::machines::Erased;
use super::pending::Reply;
use super::progress::{Position, Progress};
use super::service::{RETRY_DELAY, Service, State, no_leader, refused, removed, result_of};
use crate::limits::{APPLY_SLICE, CALL_TIMEOUT};
use crate::outcome::{Outcome, RefusedBecause};
use bytes::Bytes;
use ringleader_core::ids::LogIndex;
use ringleader_protocols::host::NodeId;
use ringleader_replica::Replica;
use ringleader_replica::embed::{
    ANSWERS_BYTES_MAX, Application, BYTES_MAX, Errand, Items, Place, Request, Response, guarded,
};
use std::any::{Any, type_name};
use std::collections::VecDeque;
use std::marker::PhantomData;
use std::time::{Duration, Instant};
use tokio::sync::MutexGuard;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// The service that runs queries for another member. A request consists of a byte that says whether
/// stale reads are allowed, followed by the queries as [`Items`]. The answer holds the responses to
/// a prefix of the queries, and is empty if the member cannot serve any.
pub(super) const QUERY_SERVICE: u8 = 7;

/// The maximum number of queries in one call. No more queries are added once the call has reached
/// `CALL_BYTES`.
const CALL_QUERIES_MAX: usize = 1024;
const CALL_BYTES: usize = 1 << 20;

/// The time after which a call is answered, even if some of its queries have not run. The caller
/// resends the remaining queries if it still needs them.
const CALL_SLICE: Duration = Duration::from_millis(50);

/// How long no linearizable read must have been answered before the reads stop timing out and wait
/// for the preceding commands, however long those take. While reads are being answered, the ones
/// that time out fail as usual.
const STANDSTILL: Duration = Duration::from_secs(1);

/// A kind of read. Closures have their own queues, because they cannot be sent to another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    AtLeader,
    Local,
    Stale,
    Closure,
    StaleClosure,
}

impl Kind {
    pub(super) const ALL: [Self; 5] =
        [Self::AtLeader, Self::Local, Self::Stale, Self::Closure, Self::StaleClosure];

    fn is_stale(self) -> bool {
        matches!(self, Self::Stale | Self::StaleClosure)
    }
}

/// A read that has not been answered.
pub(super) enum Read {
    Query(Vec<u8>, Reply<Vec<u8>>),
    Closure(Box<dyn Look>),
}

/// A type-erased closure and its reply.
pub(super) trait Look: Work + Send {
    fn run(&mut self, machine: &dyn Any);
}

/// A closure that reads a machine of type `M`.
pub(super) struct Closure<M, F, T>(Option<F>, Reply<T>, PhantomData<fn(&M)>);

impl<M, F, T> Closure<M, F, T> {
    pub(super) fn new(read: F, reply: Reply<T>) -> Self {
        Self(Some(read), reply, PhantomData)
    }
}

impl<M: Any, F: FnOnce(&M) -> T + Send, T: Send> Look for Closure<M, F, T> {
    fn run(&mut self, machine: &dyn Any) {
        let result = match machine.downcast_ref().zip(self.0.take()) {
            Some((machine, read)) => guarded("read", || read(machine)).map_err(|it| it.to_string()),
            None => Err(format!("this member's state machine is no `{}`", type_name::<M>())),
        };
        self.1.send(result.map_err(Error::Refused));
    }
}

impl<M, F, T> Work for Closure<M, F, T> {
    fn is_abandoned(&self, _: bool) -> bool {
        self.1.is_abandoned()
    }

    fn fail(&mut self, error: Error) {
        self.1.send(Err(error));
    }
}

impl Work for Read {
    fn is_abandoned(&self, waits: bool) -> bool {
        match self {
            Self::Query(_, reply) => reply.is_abandoned(),
            Self::Closure(look) => look.is_abandoned(waits),
        }
    }

    fn fail(&mut self, error: Error) {
        match self {
            Self::Query(_, reply) => reply.send(Err(error)),
            Self::Closure(look) => look.fail(error),
        }
    }
}

impl Read {
    fn run(&mut self, machine: &(impl Application + ?Sized)) {
        match self {
            Self::Query(query, reply) => reply.send(match machine.query(query) {
                Ok(answer) if answer.len() <= BYTES_MAX => Ok(answer),
                Ok(answer) => Err(Error::AnswerTooLong(answer.len() as u64)),
                Err(error) => Err(Error::Refused(error.to_string())),
            }),
            Self::Closure(look) => look.run(Erased::unwrapped(machine.as_any())),
        }
    }

    /// Returns the query and its reply. Panics for a closure, because only queries are sent to
    /// other members.
    fn query(&mut self) -> (&[u8], &mut Reply<Vec<u8>>) {
        match self {
            Self::Query(query, reply) => (query, reply),
            Self::Closure(_) => unreachable!("a closure stays on its member"),
        }
    }
}

/// The reads of one kind that have been taken from their lane, oldest first.
struct Backlog {
    reads: VecDeque<Queued<Read>>,
    deadline: Deadline,
    /// The tracker for progress on preceding commands. It is `None` for stale reads, which do not
    /// wait for commands.
    progress: Option<Progress>,
}

fn overloaded() -> Error {
    Error::Unavailable("the reads before this one have taken all of its time".to_owned())
}

impl Backlog {
    /// Restarts the timeouts if the reads have been waiting for commands that this member is still
    /// applying.
    fn observe(&mut self, position: Option<Position>) {
        let (Some(progress), Some(oldest)) = (&mut self.progress, self.reads.front()) else {
            return;
        };
        let (now, since) = (Instant::now(), oldest.began.max(self.deadline.progress));
        if progress.observe(position, now, since + self.deadline.timeout)
            && now >= since + STANDSTILL
        {
            self.deadline.restarted = Some(now);
        }
    }

    /// Runs reads for one time slice, skipping those that have timed out or were abandoned.
    fn run(&mut self, machine: &(impl Application + ?Sized)) {
        let (began, late) = (Instant::now(), overloaded());
        let mut now = began;
        while now - began < APPLY_SLICE
            && let Some(mut read) = self.reads.pop_front()
        {
            if read.goes_on(self.deadline, now, &late) {
                read.work.run(machine);
                now = Instant::now();
                self.deadline.progress = now;
            }
        }
    }

    /// Ends the first read with another member's response.
    fn answer(&mut self, response: Option<Response<'_>>) {
        if let Some(mut read) = self.reads.pop_front() {
            read.work.query().1.send(result_of(response));
        }
    }
}

/// The state machine, on loan from the replica. It must be returned by calling [`Loan::run`].
pub(super) struct Loan<'a, S: State> {
    service: &'a Service<S>,
    machine: Box<S::Machine>,
    place: Place<S::Machine>,
    _turn: MutexGuard<'a, ()>,
}

impl<S: State> Loan<'_, S> {
    /// Runs `work` on another thread, and gives the state machine back to the replica. Then waits
    /// for one turn of the driver, so that commands can be applied before the state machine is lent
    /// again.
    pub(super) async fn run<T: Send + 'static>(
        self,
        work: impl FnOnce(&S::Machine) -> T + Send + 'static,
    ) -> T {
        let (machine, local) = (self.machine, &self.service.node.0.local);
        let (result, machine) = spawn_blocking(move || (work(&machine), machine))
            .await
            .expect("the panics of the application are caught");
        self.place.put_back(machine);
        local.change_host(|host| host.repeat_pending(self.service.group));
        let turn = local.next_turn();
        local.wake_driver();
        tokio::select! {
            biased;
            () = turn => {}
            () = self.service.node.stopped() => {}
        }
        result
    }
}

impl<S: State> Service<S> {
    /// Serves the reads of a lane for as long as the member runs.
    pub(super) async fn serve_reads(&self, lane: &Lane<Read>, kind: Kind) {
        let progress = (!kind.is_stale()).then(Progress::default);
        let mut backlog = Backlog { reads: VecDeque::new(), deadline: self.deadline(), progress };
        let mut failures = 0;
        loop {
            lane.take(&mut backlog.reads);
            if backlog.reads.is_empty() {
                lane.filled(1).await;
                continue;
            }
            backlog.observe(self.position());
            let served = self.read_some(kind, &mut backlog, failures).await;
            backlog.observe(self.position());
            let (deadline, now) = (backlog.deadline, Instant::now());
            let error = served.clone().err().unwrap_or_else(overloaded);
            backlog.reads.retain_mut(|it| it.goes_on(deadline, now, &error));
            if served.is_err() && self.has_left() {
                backlog.reads.drain(..).for_each(|mut it| it.work.fail(removed()));
            } else if served.is_err() {
                failures += 1;
                sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Answers some of the backlog's reads, either locally or at another member, depending on their
    /// kind.
    async fn read_some(
        &self,
        kind: Kind,
        backlog: &mut Backlog,
        failures: usize,
    ) -> Result<(), Error> {
        let is_query = !matches!(kind, Kind::Closure | Kind::StaleClosure);
        let leader = self.node.leader(self.group).filter(|&it| it != self.node.id());
        if !self.has_own_copy() {
            if !is_query {
                let why = "this member has no copy of the state: it is joining, or was removed";
                return Err(Error::Unavailable(why.to_owned()));
            }
            let mut peers = self.node.peers();
            peers.retain(|&it| self.node.answers(it));
            let peer = peers.get(failures % peers.len().max(1)).ok_or_else(no_leader)?;
            return self.read_at(*peer, kind, backlog).await;
        }
        // This member's own copy gives the same answer, so it stands in for a leader that is busy
        // or runs another version.
        let is_busy = |node| self.fitness_of(node).is_some_and(|it| it.is_busy);
        if let Some(leader) =
            leader.filter(|&it| kind == Kind::AtLeader && self.speaks_like(it) && !is_busy(it))
        {
            let mut reports = self.reports.subscribe();
            let term = reports.borrow().term;
            // Do not repeat the queries elsewhere if one of them may be what keeps the leader busy.
            return tokio::select! {
                biased;
                served = self.read_at(leader, kind, backlog) => served,
                _ = reports.wait_for(|it| it.term != term && !is_busy(leader)) => Err(no_leader()),
            };
        }
        let entry = self.read_index(kind.is_stale()).await?;
        while !backlog.reads.is_empty() {
            let loan = self.borrow_machine(entry, Errand::Call).await?;
            backlog.observe(self.position());
            let (reads, progress) = (std::mem::take(&mut backlog.reads), backlog.progress.take());
            let mut lent = Backlog { reads, deadline: backlog.deadline, progress };
            *backlog = loan
                .run(move |machine| {
                    lent.run(machine);
                    lent
                })
                .await;
        }
        Ok(())
    }

    /// Returns the log index that a copy must have applied before it may answer the reads that have
    /// begun so far.
    pub(super) async fn read_index(&self, is_stale: bool) -> Result<LogIndex, Error> {
        if is_stale {
            return Ok(LogIndex::ZERO);
        }
        let request = if self.has_time() { Request::ReadIndex } else { Request::Applied };
        let answer = answer_of(self.node.read(self.group, &[], request.encode()).await)?;
        let entry = result_of(Response::decode(&answer))?.try_into();
        Ok(LogIndex(u64::from_le_bytes(entry.map_err(|_| Error::Unknown)?)))
    }

    /// Borrows the state machine, after waiting until it has applied `entry` and no other task has
    /// it on loan.
    pub(super) async fn borrow_machine(
        &self,
        entry: LogIndex,
        errand: Errand,
    ) -> Result<Loan<'_, S>, Error> {
        let current = |replica: &Replica<S>| {
            let state = replica.readable_eventually().filter(|_| replica.status().applied >= entry);
            state.map(|it| it.place().clone())
        };
        self.rouse();
        let place = self.until("this member lags behind the leader", current).await?;
        let turn = self.lending.lock().await;
        place.set_wanted(true);
        let taken = self.until("the state machine is busy", |it| current(it)?.take(errand)).await;
        place.set_wanted(false);
        if taken.is_err() {
            self.node.0.local.change_host(|host| host.repeat_pending(self.group));
            self.node.0.local.wake_driver();
        }
        Ok(Loan { service: self, machine: taken?, place, _turn: turn })
    }

    /// Sends the first queries of the backlog to another member, and delivers its answers.
    async fn read_at(&self, peer: NodeId, kind: Kind, backlog: &mut Backlog) -> Result<(), Error> {
        let mut request = vec![u8::from(kind.is_stale())];
        for read in backlog.reads.iter_mut().take(CALL_QUERIES_MAX) {
            Items::push(&mut request, &[read.work.query().0]);
            if request.len() >= CALL_BYTES {
                break;
            }
        }
        let time_limit = self.timeout.max(CALL_TIMEOUT);
        let answer = self.ask(peer, (QUERY_SERVICE, request.into()), time_limit).await;
        let answer = answer.ok().filter(|it| !it.is_empty());
        let answer = answer.ok_or_else(|| refused(RefusedBecause::TimedOut))?;
        Items(&answer).for_each(|it| backlog.answer(Response::from_bytes(it)));
        backlog.deadline.progress = Instant::now();
        Ok(())
    }

    /// Serves a call of [`QUERY_SERVICE`].
    pub(super) async fn serve_queries(&self, from: NodeId, request: Bytes) -> Bytes {
        let Some(&is_stale) =
            request.first().filter(|_| self.has_own_copy() && self.is_insider(from))
        else {
            return Bytes::new();
        };
        let Ok(entry) = self.read_index(is_stale != 0).await else { return Bytes::new() };
        let (mut queries, mut responses, began) = (request.slice(1..), Vec::new(), Instant::now());
        while Items(&queries).next().is_some()
            && (responses.is_empty()
                || (responses.len() < ANSWERS_BYTES_MAX && began.elapsed() < CALL_SLICE))
            && let Ok(loan) = self.borrow_machine(entry, Errand::Call).await
        {
            (queries, responses) =
                loan.run(move |machine| answer_slice(machine, &queries, responses)).await;
        }
        responses.into()
    }
}

/// Answers another member's queries for one time slice. Returns the remaining queries, and all
/// responses so far.
fn answer_slice(
    machine: &(impl Application + ?Sized),
    queries: &Bytes,
    mut responses: Vec<u8>,
) -> (Bytes, Vec<u8>) {
    let (mut rest, began) = (Items(queries), Instant::now());
    for query in rest.by_ref() {
        match machine.query(query) {
            Ok(answer) => Response::of_answer(&answer).push_to(&mut responses),
            Err(error) => {
                Response::Refused(&format!("{:.4000}", error.to_string())).push_to(&mut responses);
            }
        }
        if responses.len() >= ANSWERS_BYTES_MAX || began.elapsed() >= APPLY_SLICE {
            break;
        }
    }
    (queries.slice(queries.len() - rest.0.len()..), responses)
}

fn answer_of(outcome: Outcome) -> Result<ringleader_wire::Command, Error> {
    match outcome {
        Outcome::Done(answer) => Ok(answer),
        Outcome::Refused(why) => Err(refused(why)),
        Outcome::Unknown => Err(refused(RefusedBecause::TimedOut)),
    }
}
