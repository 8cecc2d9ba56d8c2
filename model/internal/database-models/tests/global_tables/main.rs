//! Models of the settings, invitations, dismissals and deletions of global tables.
//!
//! Each region is one home group, whose state is the server's own [`Tables`](ringleader_table::Tables). Its leader
//! runs the server's own [`coordinator`](ringleader_protocols::global::coordinator).
//!
//! | module | contents |
//! |---|---|
//! | `region` | the states of a home group, and the effect of each command on them |
//! | `coordinator` | the calls that the home groups' leaders make, and the delayed message |
//! | `events` | the actions of clients, and faults |
//! | `properties` | the properties that must hold |
//! | `scenarios` | the models, with their numbers of states |

#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

mod coordinator;
mod events;
mod properties;
mod region;
mod scenarios;

use coordinator::{Job, Late, Rule};
use events::{Event, History};
use region::{Region, Regions};
use stateright::{Model, Property};
use std::sync::Arc;

/// The maximum number of regions in a scenario.
const REGIONS: usize = 3;

/// A few scripts of events, which interleave in every way with each other and with the servers' steps.
#[derive(Clone, Default)]
struct Scenario {
    /// The number of regions that have replicas before any other event. The table starts with one
    /// item.
    replicas: usize,
    /// The events that are played to build the initial state.
    beginning: &'static [Event],
    scripts: &'static [&'static [Event]],
    /// The maximum number of messages or commands that may be [late](Late).
    delays: u8,
    /// A rule that the coordinator omits in this scenario, to show why the rule is needed.
    lacks: Option<Rule>,
    regions: Arc<Regions>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    regions: [Region; REGIONS],
    is_cut: [bool; REGIONS],
    /// `peer_knows[a][b]` is the bit mask of the regions whose invitations appeared in the last
    /// answer of region `b` to region `a`.
    peer_knows: [[u8; REGIONS]; REGIONS],
    late: Option<Late>,
    delays: u8,
    /// The number of events of each script that have happened.
    done: [u8; 3],
    history: History,
}

#[derive(Clone, Copy, Debug, Hash)]
enum Action {
    Script(usize, Event),
    Server(Job),
    /// A job runs until it sends a request or a command, which then stays in flight.
    Delay(Job),
    Arrive,
    Lose,
}

impl Scenario {
    /// Lets the servers finish their work, giving them a limited number of turns.
    fn settle(&self, world: &mut World) {
        for _ in 0..20 {
            for job in world.jobs() {
                if let Some(next) = self.next_state(world, Action::Server(job)) {
                    *world = next;
                }
            }
        }
    }

    /// Returns whether no region is cut off, no message is in flight, and no server has any work
    /// left.
    fn is_at_rest(&self, world: &World) -> bool {
        !world.is_cut.contains(&true) && self.is_idle(world)
    }

    fn is_idle(&self, world: &World) -> bool {
        let is_futile = |job| self.next_state(world, Action::Server(job)).is_none();
        world.late.is_none() && world.jobs().into_iter().all(is_futile)
    }
}

impl Model for Scenario {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        let mut world = World {
            regions: std::array::from_fn(|_| Region::empty()),
            is_cut: Default::default(),
            peer_knows: Default::default(),
            late: None,
            delays: 0,
            done: Default::default(),
            history: History::default(),
        };
        let additions = (1..self.replicas).flat_map(|it| [Event::Invite(0, it), Event::Settle]);
        let founding = [Event::Create(0), Event::Put(0)].into_iter().chain(additions);
        for event in founding.chain(self.beginning.iter().copied()) {
            self.undergo(&mut world, event).unwrap_or_else(|| panic!("{event:?} is refused"));
        }
        vec![world]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        for (at, script) in self.scripts.iter().enumerate() {
            let event = script.get(usize::from(world.done[at]));
            actions.extend(event.map(|it| Action::Script(at, *it)));
        }
        let jobs = world.jobs();
        actions.extend(jobs.iter().copied().map(Action::Server));
        if world.late.is_some() {
            actions.extend([Action::Arrive, Action::Lose]);
        } else if world.delays < self.delays {
            actions.extend(jobs.into_iter().map(Action::Delay));
        }
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        let mut next = world.clone();
        match action {
            Action::Script(at, event) => {
                next.done[at] += 1;
                self.undergo(&mut next, event)?;
            }
            Action::Server(job) => _ = self.run(&mut next, job, false),
            Action::Delay(job) => {
                (next.late, next.delays) =
                    (Some(self.run(&mut next, job, true)?), world.delays + 1);
            }
            Action::Arrive => next.late = self.arrive(&mut next, world.late.clone()?),
            Action::Lose => next.late = None,
        }
        (next != *world).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        properties::invariants()
    }
}
