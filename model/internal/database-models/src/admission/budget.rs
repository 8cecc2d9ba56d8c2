//! Models of one table's budget in each generation of admission control, with a split and a clock
//! that jumps back.

use super::{Excess, SUBJECT, at, one_token};
use ringleader_engine::Spec;
use ringleader_protocols::admission::bucket::Bucket;
use ringleader_protocols::admission::budget::{Budget, Plan, divide};
use ringleader_protocols::admission::{Ask, Mode, SECOND};
use ringleader_protocols::keyspace::range::KeyRange;
use stateright::{Model, Property};

const RATE: u64 = 4;
const PARTITION_LIMIT: u64 = 3;
const BURST_SECONDS: u64 = 2;
const SECONDS: u64 = 2;

pub(super) fn specs() -> Vec<Spec> {
    let spec = |name, question, mode| {
        Spec::new(name, question, Table { mode })
            .subject(SUBJECT)
            .trigger("ADMIT-5", |_, it| it.is_split())
            .bounds(format!(
                "{RATE} tokens a second, 2 partitions of at most {PARTITION_LIMIT}, 1 split, \
                 {BURST_SECONDS} s of burst, {SECONDS} s, 1 jump back of the clock"
            ))
            .build()
    };
    vec![
        spec("admit-uniform", "whether equal shares keep a table's rate", Mode::Uniform),
        spec("admit-burst", "whether burst spends only unused capacity", Mode::Burst),
        spec("admit-adaptive", "whether boosts and splits keep a table's rate", Mode::Split),
        spec("admit-global", "whether one bucket serves any skew", Mode::Global),
    ]
}

struct Table {
    mode: Mode,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    second: u64,
    budget: Budget,
    table: Excess,
    partitions: Vec<Excess>,
    clock_went_back: bool,
    /// Whether a request was throttled although table and partition were within their rates.
    starved: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Request { partition: usize },
    SecondPasses,
    ClockGoesBack,
    Split,
}

impl State {
    fn is_split(&self) -> bool {
        self.partitions.len() > 2
    }

    /// Returns whether the tokens granted and saved are at most the tokens that the table has
    /// accrued, including those of its first second.
    fn conserves_tokens(&self) -> bool {
        let saved = if self.budget.plan().mode == Mode::Global {
            0
        } else {
            self.budget.shares().map(Bucket::available).sum()
        };
        self.budget.granted() + saved <= RATE * (self.second + 1)
    }

    fn pools_are_bounded(&self) -> bool {
        let most = RATE / self.partitions.len() as u64 * BURST_SECONDS;
        self.budget.shares().all(|share| share.depth() <= most.max(share.rate()))
    }
}

impl Model for Table {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut plan = Plan::new(self.mode, RATE, PARTITION_LIMIT, divide(KeyRange::EVERYTHING, 2));
        (plan.burst_seconds, plan.period, plan.hot_periods) = (BURST_SECONDS, SECOND, 1);
        vec![State {
            second: 0,
            budget: Budget::new(at(0), plan, SECOND),
            table: Excess::default(),
            partitions: vec![Excess::default(); 2],
            clock_went_back: false,
            starved: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend((0..state.partitions.len()).map(|partition| Action::Request { partition }));
        actions.extend((state.second < SECONDS).then_some(Action::SecondPasses));
        actions
            .extend((state.second > 0 && !state.clock_went_back).then_some(Action::ClockGoesBack));
        actions.extend((!state.is_split()).then_some(Action::Split));
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let (mut next, now) = (state.clone(), at(state.second));
        let token = |partition: usize| state.budget.plan().ranges[partition].first();
        match action {
            Action::Request { partition } => {
                let tokens = next.budget.grant(now, token(partition), &one_token()).tokens();
                let has_room =
                    next.table.0 < RATE && next.partitions[partition].0 < PARTITION_LIMIT;
                next.starved |= tokens == 0 && has_room;
                next.table.admit(tokens);
                next.partitions[partition].admit(tokens);
            }
            Action::SecondPasses => {
                next.second += 1;
                next.table.pass_second(RATE);
                next.partitions.iter_mut().for_each(|it| it.pass_second(PARTITION_LIMIT));
            }
            Action::ClockGoesBack => {
                next.clock_went_back = true;
                next.budget.grant(at(0), token(0), &Ask::default());
            }
            Action::Split => {
                let mut plan = state.budget.plan().clone();
                let halves = divide(plan.ranges[0], 2);
                plan.ranges.splice(..1, halves);
                next.budget.replan(now, &plan);
                next.partitions.insert(0, state.partitions[0]);
            }
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut all = vec![
            Property::always("ADMIT-1", |_, it: &State| it.table.0 <= it.budget.plan().depth()),
            Property::always("ADMIT-2", |_, it: &State| {
                it.pools_are_bounded() && (it.is_split() || it.conserves_tokens())
            }),
            Property::always("ADMIT-3", |_, it: &State| {
                it.partitions.iter().all(|excess| excess.0 <= PARTITION_LIMIT)
            }),
            Property::always("ADMIT-4", |_, it: &State| {
                it.budget.shares().map(Bucket::rate).sum::<u64>() <= RATE
            }),
            Property::always("ADMIT-5", |_, it: &State| !it.is_split() || it.conserves_tokens()),
        ];
        all.push(if self.mode == Mode::Global {
            Property::always("ADMIT-12", |_, it: &State| !it.starved)
        } else {
            Property::sometimes("a hot partition is throttled", |_, it: &State| it.starved)
        });
        if self.mode >= Mode::Burst {
            all.push(Property::sometimes("a burst", |_, it: &State| it.table.0 > RATE));
        }
        if self.mode == Mode::Split {
            all.push(Property::sometimes("a boost", |_, it: &State| {
                it.budget.shares().any(|share| share.rate() > RATE / 2)
            }));
        }
        all
    }
}
