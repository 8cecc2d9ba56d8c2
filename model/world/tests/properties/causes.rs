//! Tests that a world's verdict points to its cause, and that a spurious counterexample produced by
//! a reduction is not reported.

use crate::guards::{GREETS, Row, spec, table};
use crate::table::CALM;
use crate::table::Cause::{Message, Start};
use crate::table::Deed::{Become, Halt, Panic, Send};
use crate::verdict;
use ringleader_engine::check::{Listed, Options, Verdict};
use ringleader_engine::search::RandomWalk;
use ringleader_world::{Cluster, Context, NO_HALT, NO_PANIC, Process};
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

/// A rule: when node 0 is greeted, it moves to state 1 and answers.
const ANSWERS: Row<'_> = (0, 0, Message(0), &[Become(1), Send(1, 1, false)]);

fn ask(model: &dyn Listed, change: impl FnOnce(&mut Options<'_>)) -> Verdict {
    let mut options = Options::default();
    change(&mut options);
    model.check(&options, &mut |_| ()).verdict
}

#[test]
fn a_panic_is_a_violation_with_a_shortest_trace() {
    let late = spec(table(&[GREETS, ANSWERS, (1, 0, Message(1), &[Panic])]), CALM);
    assert_eq!([None, Some("GOOD")].map(|it| verdict(&late, it)), ["NO-PANIC in 2"; 2]);
    let (_, walked) = late.roam(RandomWalk { steps: 100, seed: 1, threads: 2 }, &mut |_| ());
    let (property, trace) = walked.unwrap();
    assert_eq!(
        (property, trace.steps[1].notes[0].as_str()),
        (NO_PANIC, "panics: the table says so")
    );
    assert_eq!(verdict(&spec(table(&[(1, 0, Start, &[Panic])]), CALM), None), "NO-PANIC in 1");
    let of_a_property = spec(table(&[GREETS, ANSWERS]), CALM)
        .always("P", |_, it| it.nodes[0].machine.state == 0 || panic!());
    assert_eq!(verdict(&of_a_property, None), "NO-PANIC-IN-PROPERTY in 2");
}

#[test]
fn a_search_can_go_on_past_known_violations() {
    let sends: Row<'_> = (1, 0, Start, &[Send(1, 0, false), Send(1, 1, false)]);
    let rows = [
        sends,
        (0, 0, Message(1), &[Panic]),
        (0, 0, Message(0), &[Become(1), Halt]),
        (0, 1, Message(1), &[Become(9)]),
    ];
    let (model, mut found) = (spec(table(&rows), CALM), Vec::new());
    while let Verdict::Violated { property, .. } = ask(&model, |it| it.ignored.clone_from(&found)) {
        assert!(!found.contains(&property));
        found.push(property);
    }
    assert_eq!(found, [NO_PANIC, NO_HALT, "GOOD"]);
}

#[test]
fn a_depth_limit_and_an_example_apply_to_both_searches() {
    let rows = [GREETS, ANSWERS, (1, 0, Message(1), &[Become(2)])];
    let model =
        spec(table(&rows), CALM).sometimes("ANSWERED", |_, it| it.nodes[1].machine.state == 2);
    let model =
        model.reliable_network().eventually("MOVES", |_, it| it.nodes[1].machine.state == 2);
    let [shallow, deep] = [2, 9].map(|depth| ask(&model, |it| it.depth_max = Some(depth)));
    assert!(
        matches!(shallow, Verdict::Cut { .. }) && matches!(deep, Verdict::Holds),
        "{shallow:?}, {deep:?}"
    );
    let example = ask(&model, |it| (it.property, it.is_example) = (Some("ANSWERED"), true));
    let Verdict::Violated { mut trace, .. } = example else { panic!("{example:?}") };
    assert!(trace.steps.len() == 2 && model.is_example(&trace));
    trace.steps.pop();
    assert!(!model.is_example(&trace));
}

/// A process that greets the others once, and remembers who greeted it first. It deliberately lacks
/// `renamed`, and its equality ignores `heard`.
#[derive(Clone, Debug)]
struct Greeter {
    has_greeted: bool,
    first: Option<u8>,
    heard: u8,
}

impl Greeter {
    fn key(&self) -> (bool, Option<u8>) {
        (self.has_greeted, self.first)
    }
}

impl PartialEq for Greeter {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for Greeter {}

impl PartialOrd for Greeter {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Greeter {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key().cmp(&other.key())
    }
}

impl Hash for Greeter {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.key().hash(hasher);
    }
}

impl Process for Greeter {
    /// Whether the process counts the messages that it receives.
    type Config = bool;
    type Message = ();
    type Action = ();
    type Durable = ();

    fn start((): (), _: &mut Context<Self>) -> Self {
        Self { has_greeted: false, first: None, heard: 0 }
    }

    fn actions(&self, _: &Context<Self>) -> Vec<()> {
        if self.has_greeted { vec![] } else { vec![()] }
    }

    fn act(&mut self, (): (), node: &mut Context<Self>) {
        self.has_greeted = true;
        node.broadcast(&());
    }

    fn receive(&mut self, from: u8, (): (), node: &mut Context<Self>) {
        self.first.get_or_insert(from);
        self.heard += u8::from(*node.config());
    }
}

#[test]
fn a_violation_that_only_a_wrong_symmetry_shows_is_undecided() {
    let greeters = |renamed| {
        let spec = Cluster::<Greeter>::new(3, false).interchangeable(renamed).spec("greet", "");
        spec.always("NOT-SELF", |_, it| (0..3).all(|id| it.process(id).first != Some(id)))
    };
    assert_eq!(verdict(&greeters(0), None), "holds");
    assert!(verdict(&greeters(3), None).starts_with("undecided: the symmetry is wrong"));
}

#[test]
fn a_field_that_equality_leaves_out_is_noticed_or_declared() {
    let spec = Cluster::<Greeter>::new(2, true)
        .spec("greet", "")
        .always("FEW", |_, it| it.process(0).heard < 3);
    assert!(
        verdict(&spec, None)
            .contains("`PartialEq` merges values that differ (machine.heard: 1 → 2)")
    );
    assert_eq!(verdict(&spec.trust_hash(), None), "holds");
}
