//! Replays the model `admit-failover`, in which two admission servers crash, pause and return while
//! a router floods a table.

use super::{Frozen, NOW, Router, answer, granted, replay};
use crate::server::LeaseAnswer;
use crate::{Admission, encode};
use ringleader_database_models::admission::failover::{
    Action, LEASE_LIMIT, Limits, POSITION, RATE, Servers, State,
};
use ringleader_database_models::admission::{Excess, at};
use ringleader_engine::generate::{Implementation, same};
use ringleader_protocols::admission::fleet::position_of;
use ringleader_protocols::admission::server::Server;
use std::rc::Rc;

/// The maximum number of requests in a flood. A flood that is not throttled within this many
/// requests never will be.
const FLOOD_MAX: usize = 100;

struct Served<'t> {
    node: &'t Frozen,
    model: &'t Servers,
    table: u128,
    second: u64,
    /// The admission servers. An entry is `None` while its server is down after a crash.
    servers: Vec<Option<Rc<Admission>>>,
    paused: Option<usize>,
    faults: u8,
    router: Router,
    excess: Excess,
}

impl Served<'_> {
    /// Starts an admission server with the same view of its peers as the model's `server`.
    fn start(&self, server: &Server<()>) -> Rc<Admission> {
        self.node.admission(server.fleet().clone(), &[(self.table, &self.model.plan)])
    }

    fn restart_router(&mut self) {
        self.router = Router::new(&self.router.admission, self.table, LEASE_LIMIT, None);
    }

    fn running(&self, server: usize) -> Option<&Admission> {
        self.servers[server].as_deref().filter(|_| self.paused != Some(server))
    }

    /// Returns whether the router admits a request in the current second. Just after a takeover, a
    /// real server without tokens tells the router to ask again, whereas the model's server
    /// refuses. Both count as not admitted.
    fn request(&mut self, server: usize) -> Result<bool, String> {
        let now = at(self.second);
        if self.router.request(now) {
            return Ok(true);
        }
        let call = self.router.next_call()?;
        let answer = answer(self.running(server).ok_or("the server does not run")?, now, &call)?;
        self.router.receive(now, call, encode(&answer));
        Ok(matches!(answer, LeaseAnswer::Granted(_)) && self.router.request(now))
    }

    fn pass_second(&mut self) {
        self.second += 1;
        self.excess.pass_second(RATE);
        NOW.set(Some(at(self.second)));
        let ids = &self.model.ids;
        for (from, id) in ids.iter().enumerate() {
            let peers: Vec<_> = ids.iter().copied().filter(|it| it != id).collect();
            for (to, heartbeat) in
                self.running(from).into_iter().flat_map(|it| it.heartbeats(&peers))
            {
                if let Some(server) =
                    ids.iter().position(|id| *id == to).and_then(|to| self.running(to))
                {
                    server.on_heartbeat(*id, &encode(&heartbeat));
                }
            }
        }
    }
}

impl Implementation<Servers> for Served<'_> {
    fn step(&mut self, action: &Action) -> Result<(), String> {
        match *action {
            Action::Flood { server } => {
                for _ in 0..FLOOD_MAX {
                    if !self.request(server)? {
                        break;
                    }
                    self.excess.admit(1);
                }
                self.restart_router();
            }
            Action::Lease { server } => {
                same("the admission", &self.request(server)?, &true)?;
                self.router.run(at(self.second), async |it, slot| it.settle(slot, 1, 0));
            }
            Action::RouterCrashes => self.restart_router(),
            Action::Crashes { server } => {
                (self.servers[server], self.faults) = (None, self.faults + 1);
            }
            Action::Restarts { server } => {
                self.servers[server] =
                    Some(self.start(&self.model.start(server, self.second, self.faults)));
            }
            Action::Pauses { server } => {
                (self.paused, self.faults) = (Some(server), self.faults + 1);
            }
            Action::Resumes => self.paused = None,
            Action::SecondPasses => self.pass_second(),
        }
        Ok(())
    }

    fn compare(&self, state: &State) -> Result<(), String> {
        same("the admitted requests", &self.excess, &state.excess)?;
        same("the tokens of the lease", &self.router.slot.held(), &state.lease.held())?;
        for (ours, model) in self.servers.iter().zip(&state.servers) {
            same("whether a server runs", &ours.is_some(), &model.is_some())?;
            let Some((ours, model)) = ours.as_ref().zip(model.as_ref()) else { continue };
            same("a server's view of its peers", ours.server.borrow().fleet(), model.fleet())?;
            let wanted = model.budgets().map(|((), budget)| budget.granted()).sum();
            same("the granted tokens", &granted(ours, self.table), &wanted)?;
        }
        Ok(())
    }
}

#[test]
fn servers_follow_every_edge_of_the_failover_model() {
    let node = Frozen::start();
    let bystander = node.bystander();
    let limits = Limits { servers: 2, seconds: 3, faults: 1, floods: 2, only_owner_crashes: false };
    let model = Servers::new(limits);
    // Choose a table whose initial owner is the same server as for the model's table.
    let first = model.start(0, 0, 0);
    let owner = |position| first.fleet().owner(at(0), position);
    let table = (0..100).find(|id| owner(position_of(*id)) == owner(POSITION)).unwrap();
    replay(&model, 7_476, |state| {
        let mut served = Served {
            node: &node,
            model: &model,
            table,
            second: state.second,
            servers: Vec::new(),
            paused: None,
            faults: 0,
            router: Router::new(&bystander, table, LEASE_LIMIT, None),
            excess: Excess::default(),
        };
        served.servers =
            state.servers.iter().map(|it| it.as_ref().map(|it| served.start(it))).collect();
        served
    });
}
