//! Tests that a process with one timeout gets no false verdict, however its rule and its properties
//! are written.

use crate::verdict;
use ringleader_engine::check::{Listed, Options, Verdict};
use ringleader_engine::search::panics::WRONG_SETUP;
use ringleader_world::{Cluster, Context, Process, WorldSpec};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Rule {
    AtLeast,
    Greater,
    Since,
    /// Like `AtLeast`, but the timeout halts the node.
    Halts,
    /// The alarm rings if two past times lie between 4 and 1,000 ticks apart.
    Apart,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Alarm {
    started: u64,
    deadline: u64,
    has_rung: bool,
    has_halted: bool,
}

impl Process for Alarm {
    /// The rule, and the length of the timeout.
    type Config = (Rule, u64);
    type Message = ();
    type Action = ();
    type Durable = ();

    fn start((): (), node: &mut Context<Self>) -> Self {
        Self {
            started: node.now(),
            deadline: node.now() + node.config().1,
            has_rung: false,
            has_halted: false,
        }
    }

    fn actions(&self, node: &Context<Self>) -> Vec<()> {
        let is_late = match *node.config() {
            (Rule::AtLeast | Rule::Halts | Rule::Apart, _) => node.now() >= self.deadline,
            (Rule::Greater, _) => node.now() > self.deadline,
            (Rule::Since, timeout) => node.now() - self.started >= timeout,
        };
        if is_late && !self.has_rung { vec![()] } else { Vec::new() }
    }

    fn act(&mut self, (): (), node: &mut Context<Self>) {
        self.has_rung = true;
        if node.config().0 == Rule::Apart {
            self.has_rung = (4..=1_000).contains(&(self.deadline - self.started));
            self.deadline = node.now();
        }
        if node.config().0 == Rule::Halts {
            self.has_halted = true;
            node.halt("it rings");
        }
    }

    fn receive(&mut self, _: u8, (): (), _: &mut Context<Self>) {}

    fn rebase(&mut self, elapsed: u64) {
        // Like a Raft replica, a process that has halted stops rebasing its times.
        if self.has_halted {
            return;
        }
        self.started = self.started.saturating_sub(elapsed);
        self.deadline = self.deadline.saturating_sub(elapsed);
    }
}

fn alarm(rule: Rule, timeout: u64) -> WorldSpec<Cluster<Alarm>> {
    Cluster::new(1, (rule, timeout)).clocks(1).spec("alarm", "").fair_requests(|_, ()| true)
}

#[test]
fn a_timeout_that_rebasing_hides_is_undecided() {
    for timeout in [3, 2_000] {
        let found = |rule| {
            verdict(&alarm(rule, timeout).always("QUIET", |_, it| !it.process(0).has_rung), None)
        };
        assert_eq!(found(Rule::AtLeast), format!("QUIET in {}", timeout + 1));
        for why in [Rule::Greater, Rule::Since].map(found) {
            assert!(why.starts_with("undecided") && why.contains("`now() >= deadline`"), "{why}");
        }
    }
}

#[test]
fn a_rule_that_compares_past_times_is_undecided_without_random_runs() {
    let spec = alarm(Rule::Apart, 0).always("QUIET", |_, it| !it.process(0).has_rung);
    assert!(verdict(&spec.audit_walks(0), None).starts_with("undecided: `rebase`"));
}

#[test]
fn a_goal_that_only_a_halt_reaches_is_undecided() {
    let rings = |rule| alarm(rule, 1).eventually("RINGS", |_, it| it.process(0).has_rung);
    assert_eq!(verdict(&rings(Rule::AtLeast), Some("RINGS")), "holds");
    assert!(verdict(&rings(Rule::Halts), Some("RINGS")).starts_with("undecided: a node halts"));
    assert_eq!(verdict(&rings(Rule::Halts), None), "NO-HALT in 2");
}

#[test]
fn every_deadlock_condition_is_judged() {
    for ends in [[0, 1], [1, 0]] {
        let spec = alarm(Rule::AtLeast, 1).for_each(ends, |spec, end| {
            spec.deadlock_free(move |_, it| u8::from(it.process(0).has_rung) == end)
        });
        assert_eq!(verdict(&spec, None), "NO-DEADLOCK in 2");
    }
}

#[test]
fn two_properties_of_one_name_are_undecided() {
    let spec = alarm(Rule::AtLeast, 1)
        .always("P", |_, it| !it.process(0).has_rung)
        .eventually("P", |_, it| it.process(0).has_rung);
    assert!(verdict(&spec, Some("P")).starts_with("undecided: two properties are called \"P\""));
}

#[test]
fn only_kinds_of_steps_get_the_advice_to_excuse_them() {
    let advice = |unreached| alarm(Rule::AtLeast, 1).how_to_excuse(unreached);
    assert!(advice(&["deliver", "it rings"]).unwrap().contains(r#"`.unreachable(&["deliver"])`"#));
    assert_eq!(advice(&["it rings"]), None);
}

#[test]
fn a_cluster_without_clocks_is_a_wrong_setup() {
    let spec =
        Cluster::<Alarm>::new(1, (Rule::AtLeast, 1)).spec("alarm", "").always("ANY", |_, _| true);
    let found = spec.check(&Options::default(), &mut |_| ()).verdict;
    let Verdict::Violated { trace, .. } = found else { panic!("{found:?}") };
    let notes = &trace.steps[0].notes;
    assert!(notes[0].contains(WRONG_SETUP) && notes[1].contains("timeouts.rs"), "{notes:?}");
}

#[test]
fn a_panic_in_the_choice_of_fair_requests_replays() {
    let spec = alarm(Rule::AtLeast, 1).fair_requests(|_, ()| panic!("unfair"));
    let spec = spec.eventually("RINGS", |_, it| it.process(0).has_rung);
    let found = spec.check(&Options::default(), &mut |_| ()).verdict;
    let Verdict::Violated { property, trace } = found else { panic!("{found:?}") };
    assert_eq!(spec.replay(&trace).unwrap().violated, [property]);
}

#[test]
#[should_panic = "at least 1"]
fn clocks_must_advance() {
    let _ = Cluster::<Alarm>::new(1, (Rule::AtLeast, 1)).clocks(0);
}
