//! Tests that the search for fair cycles agrees with brute force on random graphs, and accepts
//! existing models unchanged.

use ringleader_engine::search::fingerprint::{Width, of_value};
use ringleader_engine::spec::{Ending, Fairness, Spec};
use ringleader_trace::{Trace, diagram};
use stateright::actor::{Actor, ActorModel, ActorModelAction, Id, LossyNetwork, Network, Out};
use stateright::{Checker, Expectation, Model, Property};
use std::borrow::Cow;

const STATES: u8 = 5;
const EDGES: u8 = 10;
/// The number of fairness classes. Class 0 is unfair, classes 1 and 2 are weakly fair, and the
/// others are strongly fair.
const CLASSES: u8 = 5;

#[derive(Clone, Copy, Debug)]
struct Edge {
    number: u8,
    from: u8,
    /// The target state. The value [`STATES`] means outside the boundary.
    to: u8,
    class: u8,
}

/// A random graph whose initial state is 0. Sets of states are bit masks.
#[derive(Clone, Debug)]
struct Random {
    edges: Vec<Edge>,
    begins: u8,
    goals: u8,
}

fn has(set: u8, state: u8) -> bool {
    set >> state & 1 == 1
}

impl Model for Random {
    type State = u8;
    type Action = Edge;

    fn init_states(&self) -> Vec<u8> {
        vec![0]
    }

    fn actions(&self, state: &u8, actions: &mut Vec<Edge>) {
        actions.extend(self.edges.iter().filter(|it| it.from == *state));
    }

    fn next_state(&self, _: &u8, edge: Edge) -> Option<u8> {
        Some(edge.to)
    }

    fn within_boundary(&self, state: &u8) -> bool {
        *state < STATES
    }

    fn format_action(&self, edge: &Edge) -> String {
        edge.number.to_string()
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::eventually("EVENTUALLY", |it: &Self, state| has(it.goals, *state))]
    }
}

fn fairness_of(class: u8) -> Fairness {
    match class {
        0 => Fairness::NONE,
        1 | 2 => Fairness::weak(class),
        _ => Fairness::strong(class),
    }
}

impl Random {
    fn new(seed: u32) -> Self {
        let byte = |what: (u8, u8)| of_value(&(seed, what), Width::Narrow).0[0].to_le_bytes()[0];
        let edge = |number| {
            let (from, class) = (number % STATES, byte((number, 0)) % CLASSES);
            let to = if byte((number, 1)) < 10 { STATES } else { byte((number, 2)) % STATES };
            Edge { number, from, to, class }
        };
        let goals = 1 << (1 + byte((EDGES, 0)) % (STATES - 1));
        Self { edges: (0..EDGES).map(edge).collect(), begins: byte((EDGES, 1)), goals }
    }

    fn spec(&self) -> Spec {
        Spec::new("random", "", self.clone())
            .leads_to(
                "LEADS",
                |it, state| has(it.begins, *state),
                |it, state| has(it.goals, *state),
            )
            .eventually_always("STAYS", |it, state| has(it.begins, *state))
            .fairness(|edge| fairness_of(edge.class))
            .build()
    }

    /// Returns the states that are reachable from the set `from` along `edges`, without leaving the
    /// set `within`.
    fn reach(edges: &[Edge], from: u8, within: u8) -> u8 {
        let step = |set, _| {
            edges.iter().filter(|it| has(set, it.from)).fold(set, |set, it| set | 1 << it.to)
                & within
        };
        (0..STATES).fold(from & within, step)
    }

    /// Returns whether a run that visits `states` and takes `taken` infinitely often is fair,
    /// directly from the definition of fairness.
    fn is_fair(&self, states: u8, taken: &[Edge]) -> bool {
        (1..CLASSES).all(|class| {
            let moves = |it: &Edge| it.class == class && it.from != it.to;
            let enables = |state| self.edges.iter().any(|it| it.from == state && moves(it));
            let mut visited = (0..STATES).filter(|&it| has(states, it));
            let is_owed = if class <= 2 { visited.all(enables) } else { visited.any(enables) };
            !is_owed || taken.iter().any(moves)
        })
    }

    /// Returns whether some fair run stays in `pending` and visits a state of `recurring`
    /// infinitely often. Tries every state in which a run could stop, and every set of edges that
    /// it could repeat.
    fn has_fair_run(&self, pending: u8, recurring: u8) -> bool {
        self.has_fair_run_that(pending, &|states, _| states & recurring != 0)
    }

    /// Like `has_fair_run`, but with an arbitrary condition on the states and edges that the run
    /// repeats.
    fn has_fair_run_that(&self, pending: u8, is_wanted: &dyn Fn(u8, &[Edge]) -> bool) -> bool {
        let all = (1 << STATES) - 1;
        let repeats = |set: u16| {
            let taken: Vec<_> =
                self.edges.iter().copied().filter(|it| set >> it.number & 1 == 1).collect();
            let states = taken.iter().fold(0, |states, it| states | 1 << it.from | 1 << it.to);
            states & !pending == 0
                && is_wanted(states, &taken)
                && taken.iter().all(|it| Self::reach(&taken, 1 << it.to, all) == states)
                && self.is_fair(states, &taken)
        };
        (0..STATES)
            .any(|it| has(pending, it) && is_wanted(1 << it, &[]) && self.is_fair(1 << it, &[]))
            || (1..1 << EDGES).any(repeats)
    }

    /// Returns the states that a run can reach from a reachable state in `begins` without passing
    /// through a state in `goals`.
    fn pending(&self, begins: u8, goals: u8) -> u8 {
        let all = (1 << STATES) - 1;
        Self::reach(&self.edges, Self::reach(&self.edges, 1, all) & begins, all & !goals)
    }

    /// Checks that a lasso is a fair counterexample according to the definition, and returns the
    /// length of its cycle.
    fn confirm(&self, trace: &Trace, is_eventually: bool) -> usize {
        let (stem, cycle) = trace.lasso().unwrap();
        let edge = |step: &ringleader_trace::Step| self.edges[step.what.parse::<usize>().unwrap()];
        let edges: Vec<Edge> = stem.iter().chain(cycle).map(edge).collect();
        let states: Vec<u8> = [0].into_iter().chain(edges.iter().map(|it| it.to)).collect();
        assert!(edges.iter().zip(&states).all(|(edge, state)| edge.from == *state));
        assert_eq!(states[stem.len()], states[edges.len()]);
        let avoids_goals = |first: usize| states[first..].iter().all(|&it| !has(self.goals, it));
        let begins = |at: usize| if is_eventually { at == 0 } else { has(self.begins, states[at]) };
        assert!((0..=stem.len()).any(|at| begins(at) && avoids_goals(at)));
        let repeated = states[stem.len()..].iter().fold(0, |set, it| set | 1 << it);
        assert!(self.is_fair(repeated, &edges[stem.len()..]));
        cycle.len()
    }
}

fn counterexample(spec: &Spec, property: &str) -> Option<Trace> {
    let ending = spec.check(Some(property), 1, &mut |_, _| true).ending;
    if let Ending::Violated { trace, .. } = ending { Some(trace) } else { None }
}

#[test]
fn the_search_agrees_with_brute_force_on_random_graphs() {
    let (mut holds, mut stops, mut cycles) = (0, 0, 0);
    for seed in 0..2_000 {
        let graph = Random::new(seed);
        let spec = graph.spec();
        for (property, begins) in [("LEADS", graph.begins), ("EVENTUALLY", 1)] {
            let found = counterexample(&spec, property);
            let pending = graph.pending(begins, graph.goals);
            assert_eq!(
                found.is_some(),
                graph.has_fair_run(pending, u8::MAX),
                "{property}: {graph:?}"
            );
            let leaves = graph.edges.iter().any(|it| has(pending, it.from) && it.to == STATES);
            let ending = spec.check(Some(property), 1, &mut |_, _| true).ending;
            assert_eq!(
                matches!(ending, Ending::Undecided { .. }),
                leaves && found.is_none(),
                "{graph:?}"
            );
            assert!(found.iter().all(|it| spec.is_refuted_by(it)), "{property}: {graph:?}");
            match found.map(|it| graph.confirm(&it, property == "EVENTUALLY")) {
                None => holds += 1,
                Some(0) => stops += 1,
                Some(_) => cycles += 1,
            }
        }
    }
    assert!(holds > 300 && stops > 300 && cycles > 300, "{holds}, {stops}, {cycles}");
}

#[test]
fn eventually_always_agrees_with_brute_force_on_random_graphs() {
    let mut refuted = 0;
    for seed in 0..1_000 {
        let graph = Random::new(seed);
        let (spec, expected) =
            (graph.spec(), graph.has_fair_run(graph.pending(1, 0), !graph.begins));
        let found = counterexample(&spec, "STAYS");
        assert_eq!(found.is_some(), expected, "{graph:?}");
        assert!(found.iter().all(|it| spec.is_refuted_by(it)), "{graph:?}");
        refuted += usize::from(expected);
    }
    assert!((100..900).contains(&refuted), "{refuted}");
}

impl Random {
    /// Returns whether a run that repeats `taken` among `states` is unfair in the abstract model,
    /// which is the same graph with different fairness classes.
    fn is_abstractly_unfair(&self, states: u8, taken: &[Edge]) -> bool {
        let other = |it: &Edge| Edge { class: it.number % CLASSES, ..*it };
        let edges: Vec<_> = self.edges.iter().map(other).collect();
        // The refinement mapping sees only states, so a step counts as taking every edge with the
        // same endpoints.
        let is_taken = |it: &&Edge| taken.iter().any(|own| (own.from, own.to) == (it.from, it.to));
        let taken: Vec<_> = edges.iter().filter(is_taken).copied().collect();
        !Self { edges, ..*self }.is_fair(states, &taken)
    }
}

#[test]
fn the_fairness_of_a_refined_model_agrees_with_brute_force_on_random_graphs() {
    let (mut refuted, mut kept) = (0, 0);
    for seed in 0..600 {
        let graph = Random::new(seed);
        let builder = Spec::new("random", "", graph.clone()).fairness(|it| fairness_of(it.class));
        let spec = builder
            .refines_fairly(
                "SAME",
                graph.clone(),
                |_, it| *it,
                |it| fairness_of(it.number % CLASSES),
            )
            .build();
        let is_unfair = |states, taken: &[Edge]| graph.is_abstractly_unfair(states, taken);
        let expected = graph.has_fair_run_that(graph.pending(1, 0), &is_unfair);
        let found = counterexample(&spec, "SAME/FAIRNESS");
        assert_eq!(found.is_some(), expected, "{graph:?}");
        assert!(found.iter().all(|it| spec.is_refuted_by(it)), "{graph:?}");
        // The abstract model's own `eventually` is checked on the mapped states.
        assert_eq!(
            counterexample(&spec, "SAME/EVENTUALLY").is_some(),
            counterexample(&spec, "EVENTUALLY").is_some()
        );
        *(if expected { &mut refuted } else { &mut kept }) += 1;
    }
    assert!(refuted > 100 && kept > 100, "{refuted}, {kept}");
}

/// Returns a ring of four states, with an edge from state 1 to the goal in the fairness class
/// `exit`.
fn ring(exit: u8) -> Spec {
    let edge = |number, from, to, class| Edge { number, from, to, class };
    let edges = (0..4).map(|it| edge(it, it, (it + 1) % 4, 1)).chain([edge(4, 1, 4, exit)]);
    Random { edges: edges.collect(), begins: 1, goals: 1 << 4 }.spec()
}

/// A model whose counterexample has a cycle.
pub(crate) fn example() -> Spec {
    ring(2)
}

#[test]
fn replay_accepts_only_a_lasso_that_closes_and_is_fair() {
    let lasso = counterexample(&example(), "LEADS").unwrap();
    assert!(example().is_refuted_by(&lasso));
    assert!(counterexample(&ring(3), "LEADS").is_none() && !ring(3).is_refuted_by(&lasso));
    for (steps, stem) in [(3, 0), (4, 1), (2, 2)] {
        let mut other = Trace { steps: lasso.steps[..steps].to_vec(), ..lasso.clone() };
        other.close_lasso(stem);
        assert!(!example().is_refuted_by(&other), "{other:?}");
    }
}

/// Two actors that each insist that the other goes first.
#[derive(Clone)]
struct Polite;

impl Actor for Polite {
    type Msg = &'static str;
    /// Whether the actor has gone through the door.
    type State = bool;
    type Timer = ();
    type Random = ();
    type Storage = ();

    fn on_start(&self, id: Id, _: &Option<()>, out: &mut Out<Self>) -> bool {
        if usize::from(id) == 0 {
            out.send(Id::from(1), "after you");
        }
        false
    }

    fn on_msg(&self, _: Id, _: &mut Cow<bool>, from: Id, said: Self::Msg, out: &mut Out<Self>) {
        out.send(from, said);
    }
}

#[test]
fn an_unchanged_actor_model_gets_a_lasso_where_stateright_finds_none() {
    let model = || {
        ActorModel::new((), ())
            .actors([Polite, Polite])
            .init_network(Network::new_unordered_nonduplicating([]))
            .lossy_network(LossyNetwork::No)
            .property(Expectation::Eventually, "one goes", |_, it| {
                it.actor_states.iter().any(|it| **it)
            })
    };
    assert!(model().checker().spawn_bfs().join().discovery("one goes").is_none());
    let spec = Spec::new("door", "", model()).nodes(2, |action| {
        let column = |id: &Id| u8::try_from(usize::from(*id)).unwrap();
        let ActorModelAction::Deliver { src, dst, .. } = action else { return (0, None) };
        (column(dst), Some(column(src)))
    });
    let text = diagram::text(&counterexample(&spec.build(), "one goes").unwrap());
    assert!(
        text.contains("◀─") && text.ends_with("steps 1 to 2 repeat for ever: one goes\n"),
        "{text}"
    );
}
