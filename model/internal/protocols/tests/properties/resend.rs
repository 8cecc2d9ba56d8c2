//! Tests of session tables with any capacity and any order of commands, and of a router after any
//! sequence of failures.

use proptest::prelude::*;
use ringleader_protocols::resend::{Delivery, Failure, Next, Sessions, Verdict};
use std::collections::BTreeSet;

const FAILURES: [Failure; 5] =
    [Failure::Unknown, Failure::Unavailable, Failure::Overloaded, Failure::Gone, Failure::Expired];

proptest! {
    #[test]
    fn a_command_is_executed_once_and_repeats_its_own_answer(
        capacity in 1..5_usize,
        commands in prop::collection::vec((0..6_u128, 1..12_u64), 0..80),
    ) {
        let (mut sessions, mut executed) = (Sessions::new(capacity, 0), BTreeSet::new());
        for command @ (session, sequence) in commands {
            match sessions.judge(session, sequence) {
                Verdict::Repeat(answer) => prop_assert_eq!(*answer, command, "RESEND-2"),
                Verdict::Expired(floor) => {
                    prop_assert!(floor >= sequence);
                    prop_assert_eq!(sessions.judge(session, floor + 1), Verdict::Execute);
                }
                Verdict::Execute | _ => {
                    prop_assert!(executed.insert(command), "RESEND-1");
                    sessions.record(session, sequence, command);
                    prop_assert_eq!(sessions.judge(session, sequence), Verdict::Repeat(&command));
                }
            }
            prop_assert!((0..6).filter_map(|it| sessions.answer(it)).count() <= capacity);
        }
    }

    #[test]
    fn a_command_that_may_have_had_an_effect_is_never_rerouted(
        failures in prop::collection::vec(prop::sample::select(&FAILURES[..]), 1..12),
    ) {
        let mut delivery = Delivery::default();
        for (count, failure) in failures.iter().enumerate() {
            let next = delivery.after(*failure);
            let is_unknown = failures[..=count].contains(&Failure::Unknown);
            prop_assert_eq!(delivery.is_unknown(), is_unknown, "RESEND-3");
            prop_assert!(!(is_unknown && next == Next::Reroute), "RESEND-1");
        }
    }
}
