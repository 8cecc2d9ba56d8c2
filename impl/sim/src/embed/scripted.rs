//! Runs the clients of a [`Check`](super::Check) in a simulated cluster, and checks its properties.
//!
//! The cluster tells a client at which position its call took effect. The oracle has compared all
//! copies at that position, so the client gets the result of the reference.

use super::application::{Input, START};
use super::check::{Description, Kind, Scene};
use super::client::{ATTEMPT_TIMEOUT, check_answer};
use super::member::failure;
use super::oracle::{decode, encode};
use super::script::{ENDED, Error, Got, Points, Want};
use super::story::{Deed, Story};
use super::subject::Subject;
use super::world::{Event, World};
use crate::conditions::MS;
use crate::violation::{UNDECIDED, Violation};
use ringleader_core::ids::RequestId;
use ringleader_replica::embed::{Call, Caller, Request, Response, guarded};
use ringleader_replica::{Event as HostRequest, Outcome};

/// The most queries that the oracle asks of each copy after each command.
const QUERIES_MAX: usize = 16;
/// How many timers may fire after the last client has ended, unless the check sets a bound.
const TIMERS_MAX: u32 = 64;

/// A command or a query that has been sent.
struct Open {
    /// The command's number in the oracle, and its call.
    command: Option<(usize, Call)>,
    /// The highest position that any client had seen when the call began.
    seen: usize,
    attempt: Option<RequestId>,
}

struct Actor {
    point: usize,
    caller: Caller,
    open: Option<Open>,
}

pub(super) struct Scripted<'a> {
    description: &'a Description<'a>,
    points: Points<'a>,
    pub(super) story: Story<'a>,
    /// The position of the story's machine, and the events up to there.
    told: usize,
    events: Vec<Vec<u8>>,
    actors: Vec<Actor>,
    world: usize,
    /// How many faults, jumps of the clock and final timers are left.
    faults: u32,
    jumps: u32,
    timers: u32,
    /// Which of the properties that must hold sometimes have done so.
    seen: &'a mut [bool],
}

impl<'a> Scripted<'a> {
    pub(super) fn new(description: &'a Description<'a>, seen: &'a mut [bool]) -> Self {
        let mut points = Points::new(&description.clients, description.dialect, &description.world);
        let actor = |client| {
            // The ids of the other callers are small.
            let caller = Caller::new(u64::MAX - client as u64);
            Actor { point: points.start(client, 0), caller, open: None }
        };
        Self {
            description,
            actors: (0..description.clients.len()).map(actor).collect(),
            points,
            story: Story::new(description),
            told: 0,
            events: Vec::new(),
            world: ENDED,
            faults: description.faults,
            jumps: description.jumps.0,
            timers: description.timers.unwrap_or(TIMERS_MAX),
            seen,
        }
    }

    pub(super) fn clients(&self) -> usize {
        self.actors.len()
    }

    pub(super) fn are_done(&self) -> bool {
        self.actors.iter().all(|it| self.points[it.point].want.is_none())
    }

    pub(super) fn waiting_for(&self, id: RequestId) -> Option<usize> {
        self.actors.iter().position(|it| it.open.as_ref().is_some_and(|it| it.attempt == Some(id)))
    }

    fn tell(&mut self, deed: Deed) {
        self.story.tell(deed, &self.points);
    }

    fn judge(&mut self, now: u64, is_last: bool) -> Result<(), Violation> {
        let (machine, world) = (&*self.story.machine, self.points.world(self.world));
        self.description.judge(
            &Scene { machine, world, now, events: &self.events },
            is_last,
            self.seen,
        )
    }
}

impl<U: Subject> World<'_, U> {
    /// Returns the time that the clients and the properties see.
    pub(super) fn clock(&self) -> u64 {
        START.saturating_add(self.now).saturating_add(self.jumped)
    }

    /// Checks the properties after each command that has been applied since the last call, and now.
    pub(super) fn follow(&mut self, it: &mut Scripted<'_>) -> Result<(), Violation> {
        let oracle = self.oracle.lock();
        while let Some(effect) = oracle.effect(it.told + 1) {
            it.told += 1;
            it.story.apply(effect);
            it.events.extend_from_slice(&effect.events);
            it.judge(self.clock(), false)?;
        }
        Ok(())
    }

    fn jump_to(&mut self, it: &mut Scripted<'_>, time: u64) {
        if time > self.clock() {
            self.jumped += time - self.clock();
            it.tell(Deed::Clock(time));
        }
    }

    /// Sometimes lets the clock jump, so that a short run reaches timers that are far off.
    pub(super) fn pass_time(&mut self, it: &mut Scripted<'_>) -> Result<(), Violation> {
        let lengths = &it.description.jumps.1;
        if it.jumps > 0 && !lengths.is_empty() && self.random.chance(100_000) {
            it.jumps -= 1;
            let length = self.random.pick(lengths).as_micros().try_into().unwrap_or(u64::MAX);
            self.jump_to(it, self.clock().saturating_add(length));
        } else if let Some(time) = self.next_timer().filter(|_| self.random.chance(350_000)) {
            self.jump_to(it, time);
        }
        it.judge(self.clock(), false)
    }

    /// Brings a settled run to its end, by firing its timers. Returns whether it is there.
    pub(super) fn finish(&mut self, it: &mut Scripted<'_>) -> Result<bool, Violation> {
        match self.next_timer().filter(|_| it.description.has(Kind::Finally)) {
            Some(time) if it.timers > 0 => {
                it.timers -= 1;
                self.jump_to(it, time);
                Ok(false)
            }
            Some(_) if it.description.timers.is_none() => Err(Violation::new(
                UNDECIDED,
                "the timers do not end; bound the `timers`".to_owned(),
            )),
            _ => it.judge(self.clock(), true).map(|()| true),
        }
    }

    fn takes_fault(&mut self, it: &mut Scripted<'_>, per_million: u32) -> bool {
        let does = it.faults > 0 && !self.is_calm() && self.random.chance(per_million);
        it.faults -= u32::from(does);
        does
    }

    /// Lets a client take its next step, or send its call again.
    pub(super) fn step(&mut self, it: &mut Scripted<'_>, client: usize) -> Result<(), Violation> {
        let point = it.actors[client].point;
        it.points.check(point)?;
        let Some(want) = it.points[point].want.clone() else { return Ok(()) };
        let may_crash = it.description.restarts || it.description.has(Kind::Finally);
        if may_crash && self.takes_fault(it, 50_000) {
            it.tell(Deed::Crashes(client));
            let restarts = it.points[point].restarts + 1;
            let point =
                if it.description.restarts { it.points.start(client, restarts) } else { ENDED };
            it.actors[client] =
                Actor { point, caller: Caller::new(self.next_number()), open: None };
            self.pause(client);
            return Ok(());
        }
        let got = match &want {
            Want::Act(_) => Got::World(it.world),
            Want::Now => Got::Number(self.clock()),
            Want::Choose(bound) => Got::Number(self.random.below(*bound)),
            Want::Until(time) => {
                self.jump_to(it, *time);
                Got::Nothing
            }
            Want::Stale(query) => {
                it.tell(Deed::Sends(point));
                self.probe(query);
                let position = self.position_of_any_member();
                self.reply(it, position, query)?
            }
            Want::Apply(command, required)
                if it.actors[client].open.is_none()
                    && self.has_old_member()
                    && let Err(error) = it.description.vet(command, *required) =>
            {
                it.tell(Deed::Sends(point));
                Got::Error(error)
            }
            Want::Apply(..) | Want::Query(_) => {
                self.send_call(it, client, &want);
                return Ok(());
            }
        };
        self.deliver(it, client, got)
    }

    /// Adds a query to those on which the oracle compares the copies.
    fn probe(&self, query: &[u8]) {
        let queries = &mut self.oracle.lock().queries;
        if queries.len() < QUERIES_MAX && !queries.iter().any(|it| it == query) {
            queries.push(query.to_vec());
        }
    }

    fn send_call(&mut self, it: &mut Scripted<'_>, client: usize, want: &Want) {
        let id = RequestId(self.next_number());
        if it.actors[client].open.is_none() {
            it.tell(Deed::Sends(it.actors[client].point));
        }
        let Actor { caller, open, .. } = &mut it.actors[client];
        let open = open.get_or_insert_with(|| Open {
            command: None,
            seen: self.clients.seen,
            attempt: None,
        });
        open.attempt = Some(id);
        let request = if let Want::Apply(command, required) = want {
            let (number, call) = open.command.get_or_insert_with(|| {
                (self.oracle.lock().add(Input::Command(command.clone())), caller.begin())
            });
            self.coverage.duplicates += u64::from(self.oracle.lock().positions[*number].is_some());
            let batch =
                caller.batch(call, *required, [&encode(*number, command.len())[..]].into_iter());
            HostRequest::Write { id, command: Request::stamped(&batch, self.stamp()) }
        } else {
            if let Want::Query(query) = want {
                self.probe(query);
            }
            HostRequest::Read { id, query: Request::Query(&[]).encode() }
        };
        // A client has few calls, so delay a good part of them until it has given up.
        let is_late = !self.is_calm() && self.random.chance(100_000);
        self.submit(id, request, if is_late { 8 * ATTEMPT_TIMEOUT } else { MS });
    }

    /// Returns the reply of a copy that has applied the commands up to this position.
    fn reply(
        &mut self,
        it: &Scripted<'_>,
        position: usize,
        query: &[u8],
    ) -> Result<Got, Violation> {
        self.coverage.queries += 1;
        let (oracle, mut machine) = (self.oracle.lock(), (it.description.new.create)());
        let reply = guarded("query", || {
            for effect in (1..=position).filter_map(|it| oracle.effect(it)) {
                drop(effect.input.run(&mut *machine, &mut effect.context()));
            }
            machine.query(query)
        });
        reply.map(Got::Output).map_err(failure)
    }

    pub(super) fn on_outcome(
        &mut self,
        it: &mut Scripted<'_>,
        client: usize,
        outcome: Outcome,
    ) -> Result<(), Violation> {
        let mut open = it.actors[client].open.take().expect("the client waits");
        let number = open.command.as_ref().map(|it| it.0);
        let mut got = None;
        match outcome {
            Outcome::Done(response) if self.random.chance(750_000) || self.is_calm() => {
                got = Some(self.result_of(
                    it,
                    client,
                    (number, open.seen),
                    Response::decode(&response),
                )?);
            }
            Outcome::NotLeader { leader } => self.clients.leader = leader.map(|it| it.0),
            Outcome::Refused(_) => {}
            Outcome::Done(_) | Outcome::Unknown | Outcome::GivesWay => {
                self.clients.leader = None;
                open.command.iter_mut().for_each(|it| it.1.doubt());
            }
        }
        let is_in_doubt = open.command.as_ref().is_some_and(|it| it.1.is_in_doubt());
        if got.is_none() && self.takes_fault(it, if is_in_doubt { 500_000 } else { 10_000 }) {
            got = Some(Got::Error(if is_in_doubt { Error::Unknown } else { Error::Unavailable }));
            // The client goes on at another member, which does not order its calls with this one.
            it.actors[client].caller = Caller::new(self.next_number());
        }
        let Some(got) = got else {
            it.actors[client].open = Some(Open { attempt: None, ..open });
            self.after((5 * MS, 150 * MS), Event::Step(client));
            return Ok(());
        };
        if let Some((number, call)) = open.command {
            it.actors[client].caller.end(call);
            self.clients
                .refused
                .extend(matches!(got, Got::Error(it) if it != Error::Unknown).then_some(number));
        }
        self.deliver(it, client, got)
    }

    fn result_of(
        &mut self,
        it: &Scripted<'_>,
        client: usize,
        (number, seen): (Option<usize>, usize),
        response: Option<Response<'_>>,
    ) -> Result<Got, Violation> {
        let position = match response {
            Some(Response::NeedsUpgrade(_)) => return Ok(Got::Error(Error::NeedsUpgrade)),
            Some(Response::Done(position)) => decode(position),
            Some(Response::Answers(_, items))
                if let Some(Response::Done(position)) =
                    { items }.next().and_then(Response::from_bytes) =>
            {
                decode(position)
            }
            other => return Err(failure(format!("the response is {other:?}"))),
        };
        check_answer(&self.oracle.lock(), number, position, seen)?;
        self.clients.seen = self.clients.seen.max(position);
        if let Some(Want::Query(query)) = &it.points[it.actors[client].point].want {
            return self.reply(it, position, query);
        }
        self.coverage.commands += 1;
        Ok(Got::Output(self.oracle.lock().effect(position).expect("it is applied").answer.clone()))
    }

    fn deliver(&mut self, it: &mut Scripted<'_>, client: usize, got: Got) -> Result<(), Violation> {
        let point = it.points.after(it.actors[client].point, got);
        it.actors[client].point = point;
        if it.points[point].world.is_some() {
            it.world = point;
        }
        it.tell(Deed::Gets(point));
        it.points.check(point)?;
        self.pause(client);
        it.judge(self.clock(), false)
    }

    fn pause(&mut self, client: usize) {
        let most = if self.is_calm() {
            MS
        } else {
            self.random.pick(&[MS, 150 * MS, 2000 * MS, 4000 * MS])
        };
        self.after((0, most), Event::Step(client));
    }
}
