//! Drives the rules of [`ringleader_protocols::routing`] for one request, as `impl/internal/cluster/src/router` does.

use super::cluster::{Command, GroupReply, HOME, Life};
use super::{Job, Kind, Scenario, World};
use ringleader_core::ids::LogIndex;
use ringleader_protocols::host::GroupId;
use ringleader_protocols::keyspace::range::Token;
use ringleader_protocols::routing::{
    self, Attempts, Backoff, Elapsed, Finding, Miss, Next, Reading, Report, Verdict,
};
use std::time::Duration;

/// The router's maps, with unit types throughout. All tables have the same name, as do all indexes,
/// and the schema and the links do not matter.
pub(super) type Maps = routing::Maps<(), (), (), ()>;

/// The time that the model charges for any nonzero delay. It is long enough that a few delays
/// exhaust a request's time limit.
const DELAY: Duration = Duration::from_millis(1_500);

/// The result that a client receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Told {
    Served(Life),
    Missing,
    /// The request has had no effect. The `Miss`, if any, says how its last attempt ended.
    Refused(Option<Miss>),
    Unknown,
}

/// The outcome of an attempt: either an answer with the applied index of the replica that gave it,
/// or a miss.
pub(super) type Outcome = Result<(GroupReply, LogIndex), Miss>;

/// A request in the router.
#[derive(Clone, Debug, Hash)]
pub(super) struct Routing {
    pub(super) job: Job,
    backoff: (Backoff, Duration),
    /// The group that the request is being sent to. The next four fields describe the attempts at
    /// this group.
    pub(super) group: GroupId,
    attempts: (Attempts, Duration),
    reading: (Reading, Duration),
    /// Whether the next attempt goes to the leader, because a replica was below the floor.
    is_below_floor: bool,
    sequence: u64,
    /// The outcome that is on its way to the router.
    pub(super) outcome: Option<Outcome>,
}

fn elapsed(waited: Duration) -> Elapsed {
    Elapsed { waited, slack: Duration::ZERO }
}

impl Routing {
    /// Creates the state of a new request. `sequence` must be higher than that of the client's
    /// earlier requests.
    pub(super) fn new(job: Job, group: GroupId, sequence: u64) -> Self {
        let (request, reading) = match job.0 {
            Kind::Write => (routing::Request::InSession, Reading::Strong),
            Kind::BareWrite => (routing::Request::Bare, Reading::Strong),
            Kind::StrongRead => (routing::Request::Read, Reading::Strong),
            Kind::EventualRead => (routing::Request::Read, Reading::Eventual),
        };
        Self {
            job,
            backoff: Default::default(),
            group,
            attempts: (Attempts::new(request), Duration::ZERO),
            reading: (reading, Duration::ZERO),
            is_below_floor: false,
            sequence,
            outcome: None,
        }
    }

    pub(super) fn needs_leader(&self) -> bool {
        self.reading.0.needs_leader() || self.is_below_floor
    }

    /// Returns the command to send if this request is a write. `write` is the write's number, and
    /// `client` is its sender.
    pub(super) fn command(&self, write: usize, client: usize) -> Option<Command> {
        let session = (self.job.0 == Kind::Write).then_some((client as u128, self.sequence));
        let command = Command { write, token: Token(self.job.1), session };
        matches!(self.job.0, Kind::Write | Kind::BareWrite).then_some(command)
    }
}

impl Scenario {
    /// Returns the table id and the index that a life refers to. All lives of an index belong to
    /// the same table.
    pub(super) fn source(&self, life: Life) -> (u128, Option<()>) {
        if self.is_index { (0, Some(())) } else { (life.into(), None) }
    }

    /// Returns the group to which the router's map sends a token. Each table has its own key
    /// schema, so if the cached schema belongs to another table, the key does not fit it and gets
    /// the token 0.
    pub(super) fn owner(&self, world: &World, token: u128) -> GroupId {
        let Some(map) = world.maps.table(&()) else { return HOME };
        let fits = world.cluster.live().is_none_or(|it| self.source(it).0 == map.id);
        let owners = map.owners(self.source(0).1.as_ref());
        owners.map_or(HOME, |it| it.at(Token(if fits { token } else { 0 })).1)
    }

    /// Handles the outcome of an attempt. Returns the client's result if the request has ended.
    pub(super) fn receive(
        &self,
        world: &mut World,
        it: &mut Routing,
        got: Outcome,
    ) -> Option<Told> {
        let (answer, applied) = match got {
            Ok((GroupReply::Expired, _)) => return self.missed(world, it, Miss::Expired),
            Ok(answer) => answer,
            Err(miss) => return self.missed(world, it, miss),
        };
        if it.job.0 == Kind::EventualRead && it.group == HOME {
            let is_floored = match &answer {
                GroupReply::Moved { life, .. } => {
                    world.maps.is_begun_by(HOME, &(), self.source(*life).0, true)
                }
                GroupReply::Served(_) => true,
                GroupReply::Missing | GroupReply::Expired => false,
            };
            it.is_below_floor = !it.needs_leader() && is_floored && world.floor.is_above(applied);
            if it.is_below_floor {
                return None;
            } else if matches!(answer, GroupReply::Served(_)) && it.reading.0 != Reading::Confirming
            {
                world.floor = world.floor.raised(applied);
            }
        }
        let finding = match answer {
            GroupReply::Served(_) => Finding::Found,
            GroupReply::Moved { .. } => Finding::Moved,
            GroupReply::Missing | GroupReply::Expired => Finding::Rejected,
        };
        let (reading, waited) = &mut it.reading;
        match reading.after(finding, || elapsed(*waited)) {
            Verdict::Accept => {}
            Verdict::Ask(delay) => {
                *waited += DELAY * u32::from(!delay.is_zero());
                return None;
            }
            Verdict::Fail => return Some(Told::Refused(None)),
        }
        match answer {
            GroupReply::Served(life) => return Some(Told::Served(life)),
            GroupReply::Moved { life, owned, children } => {
                let ((id, index), from) = (self.source(life), it.group);
                let report = Report { from, table: (), id, schema: (), index, owned, children };
                world.maps.redirected(report, |_| ());
            }
            GroupReply::Missing if world.maps.believes_missing(it.group, &()) => {
                return Some(Told::Missing);
            }
            GroupReply::Missing | GroupReply::Expired => {}
        }
        self.reroute(world, it)
    }

    fn missed(&self, world: &mut World, it: &mut Routing, miss: Miss) -> Option<Told> {
        let (attempts, waited) = &mut it.attempts;
        if miss.casts_doubt(elapsed(*waited)) && world.maps.partition(it.group).is_some() {
            world.maps.revalidate(&(), self.source(0).1.as_ref(), world.cluster.root());
        }
        match attempts.after((it.group, miss), &mut world.maps, elapsed(*waited)) {
            Next::Resend(_) => *waited += DELAY,
            Next::Renumber(_) => (*waited, it.sequence) = (*waited + DELAY, it.sequence + 1),
            Next::Reroute => return self.reroute(world, it),
            Next::Fail if attempts.is_unknown() => return Some(Told::Unknown),
            Next::Fail => return Some(Told::Refused(Some(miss))),
        }
        None
    }

    fn reroute(&self, world: &mut World, it: &mut Routing) -> Option<Told> {
        let (mut backoff, waited) = it.backoff;
        let Some(delay) = backoff.redirected(&mut world.maps, || elapsed(waited)) else {
            return Some(Told::Refused(None));
        };
        *it = Routing {
            backoff: (backoff, waited + DELAY * u32::from(!delay.is_zero())),
            ..Routing::new(it.job, self.owner(world, it.job.1), it.sequence + 1)
        };
        None
    }
}
