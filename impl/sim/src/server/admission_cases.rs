//! Scripted tests of admission control.

use super::machine::{Ending, Sequel};
use super::recovery_cases::{Case, run_with};
use super::world::sleep_ms;

#[test]
fn a_node_that_sends_but_cannot_be_reached_holds_no_budget() {
    let script = |mut case: Case| async move {
        case.world.network.cut(&[(0, 1), (2, 1)], true);
        // Restart the other two nodes. A starting admission server waits until each peer has either
        // acknowledged it or been declared failed.
        for machine in [0, 2] {
            assert!(case.machines[machine].end(Ending::Kill, 10, Sequel::Restart));
            sleep_ms(3_000).await;
        }
        case.put("small", 2..4).await;
        case.put("large", 0..2).await;
    };
    run_with(&[], script, |setup| setup.admission = Some("global"));
}
