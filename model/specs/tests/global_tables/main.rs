//! Models of the settings, invitations, dismissals and deletions of global tables.
//!
//! Each region is one home group, whose state is the server's own [`Tables`](ringleader_table::Tables). Its leader
//! runs the server's own [`coordinator`](ringleader_core::global::coordinator).
//!
//! | module | holds |
//! |---|---|
//! | `region` | the states of a home group, and what each command does to them |
//! | `coordinator` | the calls of the home groups' leaders, and the message that is late |
//! | `events` | what clients and faults do |
//! | `properties` | what must hold |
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

/// The most regions in a scenario.
const REGIONS: usize = 3;

/// A few scripts of events, which interleave in every way with each other and with the servers' steps.
#[derive(Clone, Default)]
struct Scenario {
    /// So many regions have replicas before anything else happens. The table has one item.
    replicas: usize,
    /// These events lead to the initial state.
    beginning: &'static [Event],
    scripts: &'static [&'static [Event]],
    /// How many messages or commands may be [late](Late).
    delays: u8,
    /// A rule that the coordinator does without, to show why it has the rule.
    lacks: Option<Rule>,
    regions: Arc<Regions>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    regions: [Region; REGIONS],
    is_cut: [bool; REGIONS],
    /// For each region and each other one: the regions whose invitations the other's last answer has shown, as a mask.
    peer_knows: [[u8; REGIONS]; REGIONS],
    late: Option<Late>,
    delays: u8,
    /// How many events of each script have happened.
    done: [u8; 3],
    history: History,
}

#[derive(Clone, Copy, Debug, Hash)]
enum Action {
    Script(usize, Event),
    Server(Job),
    /// A job decides on its request or its command, which then stays on its way.
    Delay(Job),
    Arrive,
    Lose,
}

impl Scenario {
    /// Lets the servers finish their work, if they do within a few turns.
    fn settle(&self, world: &mut World) {
        for _ in 0..20 {
            for job in world.jobs() {
                if let Some(next) = self.next_state(world, Action::Server(job)) {
                    *world = next;
                }
            }
        }
    }

    /// Whether no region is cut off, no message is on its way, and no server has anything left to do.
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
