//! Tests of the proofs that the prover accepts, and above all of those that it rejects.

use crate::LOCK;
use ringleader_proof::{Proof, Protocol, Solver, Verdict};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

pub(crate) fn z3() -> Solver {
    Solver::z3(&Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("solvers")).unwrap()
}

pub(crate) fn prove(source: &str) -> Proof {
    Protocol::parse(source).unwrap().prove(&z3()).unwrap()
}

#[test]
#[ignore = "slow"]
fn a_failed_proof_shows_a_smallest_counterexample() {
    assert_eq!(prove(LOCK).verdict, Verdict::Holds);
    let proof = prove(&LOCK.replace("forall d: client. !holds(d)", "!holds(c)"));
    assert_eq!(proof.verdict, Verdict::Fails);
    for text in
        ["it is false that `acquire` preserves `exclusive`", "client: 2, ticket: 2", "last := 1"]
    {
        assert!(proof.explanation.contains(text), "{}", proof.explanation);
    }
    let proof = prove(&LOCK.replace("bool = false", "bool"));
    assert!(
        proof.explanation.contains("false that `exclusive` holds initially"),
        "{}",
        proof.explanation
    );
    let proof = prove(&LOCK.replace("holds(d) := false", "holds(d) := true"));
    assert!(proof.explanation.contains("false that `revoke` preserves"), "{}", proof.explanation);
}

const CLOSED: &str = "state is_open: bool = false
action reopen { require was_used: last != 0  is_open := true }
action acquire(c: client, t: ticket) { require open: is_open";

#[test]
#[ignore = "slow"]
fn a_proof_that_judges_nothing_is_vacuous() {
    for (source, text) in [
        (format!("{LOCK} axiom absurd: exists t: ticket. t < 0"), "the axioms have a model"),
        (LOCK.replace("t > last", "t < 0"), "`acquire` is enabled"),
        ("sort s action a {}".to_owned(), "needs an action, and an invariant"),
        ("action a {} lemma l: true".to_owned(), "needs an action, and an invariant"),
        (LOCK.replace("-> c == d", "-> c == c"), "`exclusive` rules out some state"),
        (
            "state asked: bool = false  state free: bool = false  state held: bool = false
             action ask { asked := true }
             action grant { require a: asked  require f: free  held := true  free := false }
             invariant i: !(held & free)"
                .to_owned(),
            "no run ever enables `grant`",
        ),
        // No action opens the lock, and only an open lock can be acquired.
        (
            LOCK.replace("action acquire(c: client, t: ticket) {", CLOSED),
            "no run ever enables `reopen`, `acquire`",
        ),
    ] {
        let proof = prove(&source);
        assert!(proof.verdict == Verdict::Vacuous && proof.explanation.contains(text), "{proof:?}");
    }
    let opens = CLOSED.replace("last != 0", "last == 0");
    let alive = LOCK.replace("action acquire(c: client, t: ticket) {", &opens);
    assert_eq!(prove(&alive).verdict, Verdict::Holds);
}

#[test]
#[ignore = "slow"]
fn induction_assumes_only_smaller_cases() {
    let head = "ordered sort n constant bad(a: n): bool action a {}";
    let descends = "axiom descends: forall a: n. bad(a) -> exists b: n. b < a & bad(b)";
    let theorem = "theorem none: forall a: n. !bad(a) by induction on a";
    assert_eq!(prove(&format!("{head} {descends} {theorem}")).verdict, Verdict::Holds);
    assert_eq!(
        prove(&format!("{head} {} {theorem}", descends.replace('<', "<="))).verdict,
        Verdict::Fails
    );
    assert_eq!(
        prove(&format!("{head} {} {theorem}", descends.replace("b < a", "b != a"))).verdict,
        Verdict::Fails
    );
    // Two lemmas must not prove each other.
    assert_eq!(
        prove(&format!("{head} lemma one: !bad(0) lemma two: !bad(0)")).verdict,
        Verdict::Fails
    );
}

#[test]
#[ignore = "slow"]
fn a_guard_that_the_proof_does_not_need_is_named() {
    let lock = Protocol::parse(
        &LOCK.replace("  holds(c) := true", "require idle: !holds(c) holds(c) := true"),
    )
    .unwrap();
    let guards = lock.weaken_each_guard(&z3()).unwrap();
    let guards: Vec<_> = guards.iter().map(|it| (it.name.as_str(), it.verdict)).collect();
    let expected = [
        ("acquire.free", Verdict::Fails),
        ("acquire.fresh", Verdict::Fails),
        ("acquire.idle", Verdict::Holds),
    ];
    assert_eq!(guards, expected);
}

#[test]
#[ignore = "slow"]
fn a_claim_about_state_that_never_changes_is_vacuous() {
    let forgetful = LOCK.replace("  holds(c) := true\n", "");
    for source in [
        forgetful.replace("forall d: client. holds(d) := false", ""),
        // `revoke` assigns the state, but only its initial value.
        forgetful.clone(),
        format!(
            "{forgetful} action hand(c, d: client) {{ holds(d) := holds(c) holds(c) := false }}"
        ),
        format!(
            "{forgetful} theorem t: forall c, d: client. holds(c) & holds(d) -> ticket_of(c) == ticket_of(d)"
        ),
    ] {
        let proof = prove(&source);
        let is_explained = proof.explanation.contains("only because no action changes `holds`");
        assert!(proof.verdict == Verdict::Vacuous && is_explained, "{proof:?}");
    }
    // Only a guard keeps this flag from being set, so the invariant says something.
    let flag = "state clash: bool = false
        extend acquire(c: client, t: ticket) { clash := exists d: client. holds(d) }
        invariant no_clash: !clash";
    assert_eq!(prove(&format!("{LOCK} {flag}")).verdict, Verdict::Holds);
}

#[test]
#[ignore = "slow"]
fn a_state_is_reachable_only_if_a_run_is_found() {
    let with = |query: &str| format!("{LOCK} reachable goal: {query}");
    let second = "exists c, d: client. holds(c) & c != d & ticket_of(d) != 0";
    let lock = Protocol::parse(&with(second)).unwrap();
    assert_eq!(lock.prove(&z3()).unwrap().verdict, Verdict::Holds);
    let run = lock.obligations().pop().unwrap().prove(&z3()).unwrap().explanation;
    let steps: Vec<&str> =
        run.lines().skip(2).map(|it| it[13..].split('(').next().unwrap()).collect();
    assert_eq!(steps, ["acquire", "revoke", "acquire"], "{run}");
    for (query, verdict) in [
        (format!("{second} within 3"), Verdict::Holds),
        (format!("{second} within 2"), Verdict::Unknown),
        (format!("{second} by acquire, revoke, acquire"), Verdict::Holds),
        (format!("{second} by acquire, acquire, revoke"), Verdict::Unknown),
        ("exists c, d: client. holds(c) & holds(d) & c != d".to_owned(), Verdict::Fails),
        // The invariants allow this state, but no run leads to it.
        ("exists c: client. holds(c) & last == 0 within 4".to_owned(), Verdict::Unknown),
    ] {
        assert_eq!(prove(&with(&query)).verdict, verdict, "{query}");
    }
}

#[test]
fn no_proof_holds_after_the_deadline() {
    let solver = Solver::z3_at("no-such-solver").deadline(std::time::Instant::now());
    for source in [LOCK, "state x: bool  action a {}  theorem t: true"] {
        let proof = Protocol::parse(source).unwrap().prove(&solver).unwrap();
        assert!(
            proof.verdict == Verdict::Unknown && proof.explanation.contains("the time ran out")
        );
    }
}

const PHASES: &str = "
sort node
ordered enum phase { idle, waiting, inside, }
state pc(n: node): phase = idle
action ask(n: node) { require is_idle: pc(n) < waiting  pc(n) := waiting }
action enter(n: node) { require free: forall m: node. pc(m) == idle | pc(m) == waiting  pc(n) := inside }
invariant exclusive: forall n, m: node. pc(n) == inside & pc(m) == inside -> n == m
lemma no_other_phase: forall p: phase. p == idle | p == waiting | p == inside
";

#[test]
#[ignore = "slow"]
fn an_enumeration_has_exactly_its_elements() {
    assert_eq!(prove(PHASES).verdict, Verdict::Holds);
    assert_eq!(prove(&PHASES.replace("inside, }", "inside, gone }")).verdict, Verdict::Fails);
    let proof = prove(&PHASES.replace("pc(m) == waiting", "pc(n) == waiting"));
    for text in ["sizes      node: 2\n", ") := inside"] {
        assert!(proof.explanation.contains(text), "{}", proof.explanation);
    }
}

#[test]
fn only_a_clear_answer_is_a_proof() {
    let (lock, directory) = (Protocol::parse(LOCK).unwrap(), tempfile::tempdir().unwrap());
    let with = |name: &str, output: &str| {
        let program = directory.path().join(name);
        std::fs::write(&program, format!("#!/bin/sh\nprintf '{output}'\n")).unwrap();
        std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).unwrap();
        lock.prove(&Solver::z3_at(program).threads(1))
            .map(|it| it.verdict)
            .map_err(|it| it.to_string())
    };
    assert_eq!(with("unsure", "unknown\\n"), Ok(Verdict::Unknown));
    assert_eq!(with("agreeable", "unsat\\n"), Ok(Verdict::Vacuous));
    assert!(with("confused", "(error)\\nunsat\\n").unwrap_err().contains("gave no answer"));
    let missing = lock.prove(&Solver::z3_at(directory.path().join("missing"))).unwrap_err();
    assert!(missing.to_string().starts_with("cannot start the solver"), "{missing}");
}

#[test]
fn a_failed_installation_names_the_command() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let error = Solver::z3(file.path()).unwrap_err().to_string();
    assert!(error.contains("/bin/pip install z3-solver=="), "{error}");
}
