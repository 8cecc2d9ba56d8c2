//! The search agrees with stateright, and finds violations, traps and unreached properties.

use super::{Builder, Ending, Spec};
use stateright::{Checker, Model, Property};

/// A walk to the right and upwards on a square grid.
struct Grid(u8);

#[derive(Debug)]
enum Move {
    Right,
    Up,
}

impl Model for Grid {
    type State = (u8, u8);
    type Action = Move;

    fn init_states(&self) -> Vec<(u8, u8)> {
        vec![(0, 0)]
    }

    fn actions(&self, _: &(u8, u8), actions: &mut Vec<Move>) {
        actions.extend([Move::Right, Move::Up]);
    }

    fn next_state(&self, &(x, y): &(u8, u8), action: Move) -> Option<(u8, u8)> {
        Some(if matches!(action, Move::Right) { (x + 1, y) } else { (x, y + 1) })
    }

    fn within_boundary(&self, &(x, y): &(u8, u8)) -> bool {
        x < self.0 && y < self.0
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("NEAR", |_, &(x, y)| x + y < 20),
            Property::sometimes("the third column", |_, &(x, _)| x == 2),
        ]
    }
}

fn grid(side: u8) -> Builder<Grid> {
    Spec::new("grid", "", Grid(side))
}

/// The violated property and the length of its counterexample.
fn violation(builder: Builder<Grid>) -> Option<(&'static str, usize)> {
    let ending = builder.build().check(None, 2, &mut |_, _| true).ending;
    let Ending::Violated { property, trace } = ending else { return None };
    Some((property, trace.steps.len()))
}

#[test]
fn counts_equal_those_of_stateright() {
    let spec = grid(10).states(100).build();
    spec.assert();
    let own = spec.check(None, 2, &mut |_, _| true);
    let reference = spec.model.checker().spawn_bfs().join();
    assert_eq!(own.states, reference.unique_state_count());
    assert_eq!(own.transitions, reference.state_count() - 1);
    assert_eq!(own.depth, reference.max_depth());
}

#[test]
fn a_counterexample_is_a_shortest_one() {
    assert_eq!(violation(grid(12)), Some(("NEAR", 20)));
}

#[test]
fn a_trap_is_a_judged_state_without_a_reliable_path_to_the_goal() {
    let corner = || grid(4).goal("CORNER", |_, state| *state == (3, 3));
    assert_eq!(violation(corner()), None);
    assert_eq!(violation(corner().reliable(|it| matches!(it, Move::Up))), Some(("CORNER", 0)));
    let middle = || grid(4).goal("MIDDLE", |_, state| *state == (1, 1));
    assert_eq!(violation(middle()), Some(("MIDDLE", 2)));
    assert_eq!(violation(middle().judged(|_, &(x, y)| x < 2 && y < 2)), None);
}

#[test]
fn a_property_that_never_holds_makes_the_model_vacuous() {
    let ending = grid(2).build().check(None, 1, &mut |_, _| true).ending;
    assert!(matches!(ending, Ending::Vacuous { missing } if missing == ["the third column"]));
}
