//! A model of two tables on one node, both with full burst pools.

use super::{Excess, SUBJECT, at, one_token};
use ringleader_engine::Spec;
use ringleader_protocols::admission::budget::{Budget, Plan};
use ringleader_protocols::admission::node::NodeBudget;
use ringleader_protocols::admission::{Cause, Mode, SECOND};
use ringleader_protocols::keyspace::range::{KeyRange, Token};
use stateright::{Model, Property};

const RATE: u64 = 1;
const BURST_SECONDS: u64 = 4;
pub const NODE_CAPACITY: u64 = 3;
const SECONDS: u64 = 2;

pub(super) fn specs() -> Vec<Spec> {
    let question = "whether a flooded table leaves its neighbour's reservation alone";
    let bounds = format!(
        "2 tables of {RATE} token a second with {BURST_SECONDS} s of burst, a node of \
         {NODE_CAPACITY}, {SECONDS} s"
    );
    vec![
        Spec::new("admit-isolation", question, Node { seconds: SECONDS })
            .subject(SUBJECT)
            .bounds(bounds)
            .build(),
    ]
}

pub struct Node {
    pub seconds: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Tenant {
    pub budget: Budget,
    /// The excess of the offered load over the table's rate. `None` once the offered load has
    /// exceeded the table's reservation.
    offered: Option<Excess>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    second: u64,
    pub tenants: [Tenant; 2],
    pub node: NodeBudget,
    pub excess: Excess,
    was_burst_cut: bool,
    was_reservation_throttled: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Request { table: usize },
    SecondPasses,
}

impl Model for Node {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut plan = Plan::new(Mode::Global, RATE, BURST_SECONDS, vec![KeyRange::EVERYTHING]);
        plan.burst_seconds = BURST_SECONDS;
        let budget = Budget::new(at(0), plan, BURST_SECONDS * SECOND);
        let tenant = Tenant { budget, offered: Some(Excess::default()) };
        vec![State {
            second: 0,
            tenants: [tenant.clone(), tenant],
            node: NodeBudget::new(at(0), NODE_CAPACITY),
            excess: Excess::default(),
            was_burst_cut: false,
            was_reservation_throttled: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend([0, 1].map(|table| Action::Request { table }));
        actions.extend((state.second < self.seconds).then_some(Action::SecondPasses));
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let (mut next, now) = (state.clone(), at(state.second));
        match action {
            Action::Request { table } => {
                let tenant = &mut next.tenants[table];
                tenant.offered = tenant.offered.filter(|it| it.0 < RATE).map(|it| Excess(it.0 + 1));
                let mut grant = tenant.budget.grant(now, Token(0), &one_token());
                next.node.admit(now, 0, &mut grant);
                next.excess.admit(grant.tokens());
                next.was_burst_cut |= grant.refusal.is_some_and(|it| it.cause == Cause::Node);
                next.was_reservation_throttled |= grant.tokens() == 0 && tenant.offered.is_some();
            }
            Action::SecondPasses => {
                next.second += 1;
                next.excess.pass_second(NODE_CAPACITY);
                let offered = next.tenants.iter_mut().flat_map(|tenant| &mut tenant.offered);
                offered.for_each(|excess| excess.pass_second(RATE));
            }
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("ADMIT-8", |_, it: &State| !it.was_reservation_throttled),
            // The bound allows for the reservations, because a burst may take the node's last token
            // just before a table uses its reservation.
            Property::always("ADMIT-9", |_, it: &State| it.excess.0 <= NODE_CAPACITY + 2 * RATE),
            Property::sometimes("the node cuts burst", |_, it: &State| it.was_burst_cut),
        ]
    }
}
