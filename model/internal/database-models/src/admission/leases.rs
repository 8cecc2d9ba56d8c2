//! Models of routers that lease tokens. The routers may crash, and the network may delay, lose and
//! duplicate grants.

use super::{Excess, SUBJECT, at};
use ringleader_engine::{Spec, Tier};
use ringleader_protocols::admission::budget::{Budget, Plan};
use ringleader_protocols::admission::lease::{Decision, Lease};
use ringleader_protocols::admission::{Grant, Mode, SECOND};
use ringleader_protocols::keyspace::range::{KeyRange, Token};
use stateright::{Model, Property};

const RATE: u64 = 2;
pub const LEASE_LIMIT: u64 = 1;

pub(super) fn specs() -> Vec<Spec> {
    let spec = |name, routers: usize, asks, seconds| {
        let question = "whether leases keep the bound when routers crash and grants repeat";
        Spec::new(name, question, Routers { count: routers, asks, seconds })
            .subject(SUBJECT)
            .bounds(format!(
                "{routers} routers, leases of {LEASE_LIMIT}, {RATE} tokens a second, {asks} asks, \
                 {seconds} s, 1 crash or timeout"
            ))
    };
    vec![
        spec("admit-leases", 2, 4, 1).build(),
        spec("admit-leases-r3", 3, 5, 2).tier(Tier::Standard).build(),
    ]
}

pub struct Routers {
    pub count: usize,
    pub asks: u8,
    pub seconds: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    second: u64,
    pub budget: Budget,
    pub leases: Vec<Lease>,
    /// The last grant sent to each router. It may arrive any number of times.
    grants: Vec<Option<Grant>>,
    asks: u8,
    has_failed: bool,
    pub admitted: u64,
    excess: Excess,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Request { router: usize },
    ServerAnswers { router: usize },
    GrantArrives { router: usize },
    TimesOut { router: usize },
    Crashes { router: usize },
    SecondPasses,
}

impl Routers {
    fn bound(&self) -> u64 {
        RATE + self.count as u64 * LEASE_LIMIT
    }
}

impl Model for Routers {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut plan = Plan::new(Mode::Global, RATE, 2 * RATE, vec![KeyRange::EVERYTHING]);
        plan.burst_seconds = 1;
        vec![State {
            second: 0,
            budget: Budget::new(at(0), plan, SECOND),
            leases: vec![Lease::new(LEASE_LIMIT); self.count],
            grants: vec![None; self.count],
            asks: 0,
            has_failed: false,
            admitted: 0,
            excess: Excess::default(),
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for (router, (lease, grant)) in state.leases.iter().zip(&state.grants).enumerate() {
            actions.push(Action::Request { router });
            if lease.pending().is_some_and(|ask| grant.is_none_or(|it| it.serial != ask.serial)) {
                actions.push(Action::ServerAnswers { router });
            }
            actions.extend(grant.map(|_| Action::GrantArrives { router }));
            if !state.has_failed {
                actions.push(Action::Crashes { router });
                actions.extend(lease.pending().map(|_| Action::TimesOut { router }));
            }
        }
        actions.extend((state.second < self.seconds).then_some(Action::SecondPasses));
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let (mut next, now) = (state.clone(), at(state.second));
        match action {
            Action::Request { router } => {
                let decision = next.leases[router].admit(now, 1);
                if decision == Decision::Admit {
                    next.admitted += 1;
                    next.excess.admit(1);
                } else if matches!(decision, Decision::Ask(_)) && next.asks < self.asks {
                    next.asks += 1;
                } else {
                    return None;
                }
            }
            Action::ServerAnswers { router } => {
                let ask = state.leases[router].pending()?;
                next.grants[router] = Some(next.budget.grant(now, Token(0), ask));
            }
            Action::GrantArrives { router } => {
                next.leases[router].receive(now, &state.grants[router]?);
            }
            Action::TimesOut { router } => {
                next.has_failed = true;
                next.leases[router].give_up(now);
            }
            // A crash closes the router's connections, so no earlier grant reaches the new process.
            Action::Crashes { router } => {
                next.has_failed = true;
                (next.leases[router], next.grants[router]) = (Lease::new(LEASE_LIMIT), None);
            }
            Action::SecondPasses => {
                next.second += 1;
                next.excess.pass_second(RATE);
            }
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("ADMIT-6", |_, it: &State| {
                let asked = |lease: &Lease| lease.pending().map_or(0, |ask| ask.need + ask.extra);
                it.leases.iter().all(|lease| lease.held() + asked(lease) <= LEASE_LIMIT)
            }),
            Property::always("ADMIT-7", |_, it: &State| {
                it.admitted + it.leases.iter().map(Lease::held).sum::<u64>() <= it.budget.granted()
            }),
            Property::always("ADMIT-11", |model: &Self, it: &State| it.excess.0 <= model.bound()),
            Property::sometimes("the bound is reached", |model: &Self, it: &State| {
                it.excess.0 == model.bound()
            }),
        ]
    }
}
