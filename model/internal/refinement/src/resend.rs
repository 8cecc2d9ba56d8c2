//! Checks that a group's sessions and a router's deliveries refine `protocols/resend.proof`.
//!
//! The steps are those of the `resend*` models. The mapping looks at what the group does with a command, and at what the
//! router does next:
//!
//! | Concrete event | Abstract action |
//! |---|---|
//! | A router gives a command a new sequence number | `begin`, after `withdraw` if it is the same write as before |
//! | The router sends the command | `transmit` |
//! | The group's verdict is `Execute`, `Repeat` or `Expired` | `evaluate`, `repeat` or `refuse` |
//! | A group drops the stored answer of a session | `forget` |
//! | The outcome is unknown, or the copy reaches no log | `time_out` or `refuse` |
//! | The client gets its answer | `report_done`, `report_unknown`, or `withdraw` and `report_no_effect` |

use crate::report::Finding;
use crate::search::{Finite, Subject, explore, walk};
use anyhow::{Context, Result, ensure};
use ringleader_database_models::pins;
use ringleader_database_models::resend::{
    Action, CATALOG, GroupReply, Resending, Sent, State, Told,
};
use ringleader_engine::Model;
use ringleader_engine::search::random::Random;
use ringleader_proof::{Protocol, Structure};
use ringleader_protocols::resend::{Failure, Verdict};
use std::collections::BTreeSet;
use std::sync::LazyLock;

pub(crate) static PROTOCOL: LazyLock<Protocol> = LazyLock::new(|| {
    Protocol::parse(include_str!("../protocols/resend.proof")).expect("the tests parse this source")
});

const STRAY: &str = "a stray copy is executed";
const EXPIRED: &str = "a write is routed anew after its session has expired";
/// The situations that a check must reach, in addition to taking every action.
pub(crate) const SITUATIONS: [&str; 2] = [STRAY, EXPIRED];

/// The writes of each router in a walk.
const COMMANDS: &[&[usize]] =
    &[&[0, 1, 2, 3], &[4, 5, 6, 7], &[8, 9, 10, 11], &[12, 13, 14, 15], &[16, 17, 18, 19]];
pub(crate) const ROUTERS: usize = COMMANDS.len();
/// The number of steps that a walk proposes.
const LENGTH: usize = 150;

/// Returns the models with at most `states` states, each with its number of states.
pub(crate) fn models(states: usize) -> Vec<(String, (Resending, usize))> {
    let all =
        CATALOG.map(|(name, _, model)| (format!("the model {name}"), (model, pins::of(name))));
    all.into_iter().filter(|it| it.1.1 <= states).collect()
}

pub(crate) fn check_edges(&(model, states): &(Resending, usize)) -> Finding {
    explore(&mut Routers { model, coverage: BTreeSet::new() }, states)
}

pub(crate) fn check_walk(seed: u64) -> Finding {
    let random = &mut Random::new(seed);
    let capacity = 1 + random.below(ROUTERS - 1);
    let model = Resending { commands: COMMANDS, groups: 5, capacity, failures: u8::MAX };
    let subject = &mut Routers { model, coverage: BTreeSet::new() };
    walk(subject, (random, LENGTH), |subject, state, random| {
        let actions = subject.steps(state);
        let action = actions.get(random.below(actions.len().max(1)))?;
        // Make giving up and splitting rare, because either would end the interesting part of a
        // walk early.
        let is_rare = matches!(action, Action::GivesUp(_) | Action::Split);
        (!is_rare || random.below(3) == 0).then(|| action.clone())
    })
}

/// The abstract state. An attempt is represented by its position in `attempts`.
#[derive(Clone)]
struct Abstraction {
    state: ringleader_proof::State,
    attempts: Vec<Sent>,
}

/// A structure that holds only the number of attempts, because no guard quantifies over any other
/// sort.
struct Attempts(usize);

impl Structure for Attempts {
    fn size(&self, sort: &str) -> u64 {
        if sort == "attempt" { self.0.max(1) as u64 } else { u64::MAX }
    }
}

struct Routers {
    model: Resending,
    coverage: BTreeSet<&'static str>,
}

/// One step of the model, for which the matching abstract actions are being taken.
struct Edge<'a> {
    before: &'a State,
    after: &'a State,
    abstraction: Abstraction,
    coverage: &'a mut BTreeSet<&'static str>,
}

impl Edge<'_> {
    fn value(&self, name: &str, arguments: &[u64]) -> u64 {
        let Abstraction { state, attempts } = &self.abstraction;
        PROTOCOL.value(state, &Attempts(attempts.len()), name, arguments)
    }

    fn step(&mut self, action: &'static str, arguments: &[u64]) -> Result<()> {
        self.coverage.insert(action);
        let Abstraction { state, attempts } = &mut self.abstraction;
        PROTOCOL.step(state, &Attempts(attempts.len()), action, arguments)
    }

    fn attempt(&self, sent: Sent) -> Result<u64> {
        let position = self.abstraction.attempts.iter().rposition(|it| *it == sent);
        Ok(position.with_context(|| format!("no router has sent {sent:?}"))? as u64)
    }

    fn begin(&mut self, sent: Sent) -> Result<()> {
        let attempt = self.abstraction.attempts.len();
        self.abstraction.attempts.push(sent);
        let [attempt, write, group, session] =
            [attempt, sent.command, sent.group, sent.router].map(|it| it as u64);
        self.step("begin", &[attempt, write, group, session, sent.sequence])
    }

    fn follow(&mut self, action: &Action) -> Result<()> {
        let router = match *action {
            Action::Split => return Ok(()),
            Action::Arrives(sent) => return self.follow_group(sent, false),
            Action::Answered(router) | Action::Failed(router, _) | Action::GivesUp(router) => {
                router
            }
        };
        let (sent, _) = self.before.routers[router].context("an idle router takes a step")?;
        let attempt = self.attempt(sent)?;
        if let Action::Failed(_, failure) = *action {
            self.step("transmit", &[attempt])?;
            self.step(if failure == Failure::Unknown { "time_out" } else { "refuse" }, &[attempt])?;
        } else if let Action::Answered(_) = action {
            self.step("transmit", &[attempt])?;
            self.follow_group(sent, true)?;
        }
        let next = self.after.routers[router].map(|it| it.0);
        if next == Some(sent) {
            return Ok(());
        }
        if let Some(told) = self.after.told[sent.command] {
            self.follow_report(sent, told)?;
        } else {
            let is_refused = self.value("awaited", &[attempt]) == self.value("no_copy", &[]);
            self.coverage
                .extend((is_refused && matches!(action, Action::Answered(_))).then_some(EXPIRED));
            self.step("withdraw", &[attempt])?;
        }
        next.map_or(Ok(()), |it| self.begin(it))
    }

    /// Follows a group's handling of a copy of a command.
    fn follow_group(&mut self, sent: Sent, is_awaited: bool) -> Result<()> {
        let (attempt, group) = (self.attempt(sent)?, sent.group as u64);
        let [old, new] = [self.before, self.after].map(|it| &it.groups[sent.group]);
        let is_executed = self.after.executions != self.before.executions;
        match old.judge(sent.router as u128, sent.sequence) {
            Verdict::Repeat(answer) if is_awaited => {
                self.step("repeat", &[attempt])?;
                let source = self.value("result_of", &[attempt]);
                let write = usize::try_from(self.value("write_of", &[source]))?;
                let has_result = self.value("executed", &[source]) == 1;
                let wanted =
                    if has_result { GroupReply::Executed(write) } else { GroupReply::Moved };
                ensure!(*answer == wanted, "the group repeats {answer:?} instead of {wanted:?}");
            }
            Verdict::Expired(_) if is_awaited => self.step("refuse", &[attempt])?,
            Verdict::Repeat(_) | Verdict::Expired(_) => {}
            Verdict::Execute | _ => {
                self.coverage.extend((is_executed && !is_awaited).then_some(STRAY));
                self.step("evaluate", &[attempt, is_awaited.into(), is_executed.into()])?;
            }
        }
        // Read the session table's floor by asking about a session that the group has never seen.
        // The refusal contains the floor.
        let floor = if let Verdict::Expired(floor) = new.judge(u128::MAX, 0) { floor } else { 0 };
        for session in 0..self.after.routers.len() as u64 {
            let is_stored = new.answer(session.into()).is_some();
            let is_remembered = self.value("remembers", &[group, session]) == 1;
            ensure!(is_remembered || !is_stored, "the group stores an answer that it never gave");
            if is_remembered && !is_stored {
                self.step("forget", &[group, session, floor])?;
            }
        }
        ensure!(
            self.value("floor", &[group]) == floor,
            "the floor changes, but no session is forgotten"
        );
        Ok(())
    }

    fn follow_report(&mut self, sent: Sent, told: Told) -> Result<()> {
        let (attempt, write) = (self.attempt(sent)?, sent.command as u64);
        match told {
            Told::Unknown => self.step("report_unknown", &[write]),
            Told::NoEffect => {
                self.step("withdraw", &[attempt])?;
                self.step("report_no_effect", &[write])
            }
            Told::Done(result) => {
                self.step("report_done", &[attempt])?;
                let wanted = self.value("told_result", &[write]);
                ensure!(
                    result as u64 == wanted,
                    "the client gets the result of write {result}, not {wanted}"
                );
                Ok(())
            }
        }
    }
}

impl Subject for Routers {
    type State = (State, Abstraction);
    type Step = Action;

    fn initial(&self) -> Self::State {
        let state = self.model.init_states().remove(0);
        let abstraction = Abstraction { state: PROTOCOL.initial(), attempts: Vec::new() };
        let coverage = &mut BTreeSet::new();
        let mut edge = Edge { before: &state, after: &state, abstraction, coverage };
        for (sent, _) in state.routers.iter().flatten() {
            edge.begin(*sent).expect("each router begins with a write and a session of its own");
        }
        let abstraction = edge.abstraction;
        (state, abstraction)
    }

    fn take(
        &mut self,
        (before, abstraction): &Self::State,
        action: &Action,
    ) -> Result<Option<Self::State>> {
        let Some(after) = self.model.next_state(before, action.clone()) else { return Ok(None) };
        let (abstraction, coverage) = (abstraction.clone(), &mut self.coverage);
        let mut edge = Edge { before, after: &after, abstraction, coverage };
        edge.follow(action)?;
        let abstraction = edge.abstraction;
        Ok(Some((after, abstraction)))
    }

    fn describe(&self, (state, _): &Self::State, action: &Action) -> String {
        match *action {
            Action::Answered(router) | Action::Failed(router, _) | Action::GivesUp(router) => {
                let sent = state.routers[router].map(|it| format!(": {:?}", it.0));
                format!("{action:?}{}", sent.unwrap_or_default())
            }
            Action::Split | Action::Arrives(_) => format!("{action:?}"),
        }
    }

    fn coverage(&self) -> BTreeSet<&'static str> {
        self.coverage.clone()
    }
}

impl Finite for Routers {
    type Key = State;

    fn steps(&self, (state, _): &Self::State) -> Vec<Action> {
        let mut actions = Vec::new();
        self.model.actions(state, &mut actions);
        actions
    }

    fn key(&self, (state, _): &Self::State) -> State {
        state.clone()
    }
}
