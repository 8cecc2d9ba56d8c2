//! Tests of protocols whose axioms constrain the sizes of their sorts.

use crate::LOCK;
use crate::prover::prove;
use ringleader_proof::Verdict;

/// Returns the declaration of a sort with `count` constants, and an axiom that makes them distinct.
fn named_values(sort: &str, count: usize) -> String {
    let constants = (0..count).map(|it| format!("constant {sort}{it}: {sort} "));
    let pairs = (0..count).flat_map(|a| (0..a).map(move |b| format!(" & {sort}{a} != {sort}{b}")));
    let [constants, pairs]: [String; 2] = [constants.collect(), pairs.collect()];
    format!("sort {sort} {constants} axiom distinct_{sort}: true {pairs}\n")
}

/// Asserts that the lock's proof holds with these added declarations, and that it fails with a
/// counterexample once the guard `free` is removed.
#[track_caller]
fn check(declarations: &str, scope: &str, sizes: &str) {
    let proof = prove(&format!("{LOCK} {declarations}"));
    assert_eq!((proof.verdict, &*proof.scope), (Verdict::Holds, scope), "{proof:?}");
    let broken = LOCK.replace("require free: forall d: client. !holds(d)", "");
    let proof = prove(&format!("{broken} {declarations}"));
    assert!(proof.verdict == Verdict::Fails && proof.explanation.contains(sizes), "{proof:?}");
}

#[test]
#[ignore = "slow"]
fn each_sort_has_a_size_of_its_own() {
    let closed = "axiom closed: forall k: kind. k == kind0 | k == kind1";
    check(
        &format!("{} {} {closed}", named_values("phase", 7), named_values("kind", 2)),
        "only for the sizes that the axioms allow (phase: 7 or more; kind: 2)",
        "client: 2, ticket: 2, phase: 7, kind: 2",
    );
}

#[test]
#[ignore = "slow"]
fn a_successor_needs_an_infinite_instance() {
    for axiom in [
        "constant next(t: ticket): ticket  axiom grows: forall t: ticket. t < next(t)",
        "axiom no_last: forall t: ticket. exists u: ticket. t < u",
        "constant follows(t, u: ticket): bool
         axiom step: forall t, u: ticket. follows(t, u) -> t < u
         axiom no_last: forall t: ticket. exists u: ticket. follows(t, u)",
    ] {
        check(
            axiom,
            "only for the sizes that the axioms allow (ticket: none up to 12)",
            "client: 2, ticket: infinite",
        );
    }
    let descends = "constant last_before(t: ticket): ticket  axiom falls: forall t: ticket. last_before(t) < t";
    assert_eq!(prove(&format!("{LOCK} {descends}")).verdict, Verdict::Vacuous);
}

#[test]
#[ignore = "slow"]
fn every_size_is_claimed_only_where_the_axioms_allow_it() {
    let only = |sizes: &str| format!("only for the sizes that the axioms allow (client: {sizes})");
    let bits =
        "constant p(c: client): bool  constant q(c: client): bool  constant r(c: client): bool";
    for (axiom, scope) in [
        ("forall c: client. p(c) -> q(next(c))", "for every size".to_owned()),
        (
            "forall c, d: client. next(c) == next(d) -> c == d",
            "for every size that the axioms allow".to_owned(),
        ),
        ("forall c, d: client. c != d -> next(c) == d", only("1 to 2")),
        ("forall c: client. next(c) != c", only("2 or more")),
        (
            "forall c, d: client. p(c) == p(d) & q(c) == q(d) & r(c) == r(d) -> c == d",
            only("1 to 8"),
        ),
    ] {
        let proof =
            prove(&format!("{LOCK} {bits} constant next(c: client): client  axiom a: {axiom}"));
        // The solver may run out of time on a larger size, and the report then says so.
        assert_eq!(proof.scope.replace(", and perhaps more", ""), scope, "{axiom}: {proof:?}");
    }
}

#[test]
#[ignore = "slow"]
fn an_axiom_that_ties_two_sorts_together_limits_the_sizes() {
    let tied = "sort a  sort b  axiom tied: forall v, w: a. forall x, y: b. v != w -> x == y";
    let proof = prove(&format!("{LOCK} {tied}"));
    assert!(proof.scope.contains("never three elements of every sort at once"), "{proof:?}");
}

#[test]
#[ignore = "slow"]
fn a_query_does_not_blame_the_invariants_for_axioms_that_contradict_each_other() {
    let proof =
        prove(&format!("{LOCK} axiom wrong: forall c: client. c != c  reachable any: true"));
    assert_eq!(proof.verdict, Verdict::Vacuous);
    assert!(proof.explanation.contains("the axioms contradict each other"), "{proof:?}");
}
