//! Tests of the warning about formulas outside the decidable fragment.

use crate::LOCK;
use ringleader_proof::Protocol;

fn warning(addition: &str) -> Option<String> {
    let constants = "constant next(c: client): client  constant owner(t: ticket): client
        constant knows(c, d: client): bool  enum kind { reader, writer }
        constant kind_of(c: client): kind  constant first(k: kind): client";
    Protocol::parse(&format!("{LOCK} {constants} {addition}")).unwrap().warning()
}

#[test]
fn a_cycle_of_sorts_is_named() {
    for (addition, cycle) in [
        (
            "axiom a: forall c: client. next(c) != c",
            "the function `next` in `a` leads from `client` to `client`",
        ),
        (
            "axiom a: forall c: client. exists d: client. knows(c, d)",
            "the quantifier over `d` in `a`",
        ),
        (
            "axiom a: forall c: client. (forall d: client. knows(c, d)) -> false",
            "the quantifier over `d`",
        ),
        (
            "define f(c: client): bool = exists d: client. knows(c, d)  axiom a: forall c: client. f(c)",
            "over `d`",
        ),
        // The solver is given the negated goal, in which the quantifiers are swapped.
        ("lemma l: exists c: client. forall d: client. knows(c, d)", "`l` leaves"),
        (
            "axiom a: forall t: ticket. knows(owner(t), owner(t))",
            "`ticket_of` in `issued` leads from `client` to `ticket`, and the function `owner` in `a` leads",
        ),
        (
            "action shift { forall c: client. holds(c) := holds(next(c)) }  invariant i: exists c: client. !holds(c)",
            "`shift.i` leaves",
        ),
    ] {
        let warning = warning(addition).unwrap_or_default();
        assert!(warning.contains(cycle), "{addition}: {warning}");
    }
}

#[test]
fn a_decidable_formula_gets_no_warning() {
    for addition in [
        "",
        "action pass(c: client) { require r: holds(next(c)) }",
        "axiom a: exists c: client. forall d: client. knows(c, d)",
        "axiom a: forall c: client. (exists d: client. knows(c, d)) -> knows(c, c)",
        "axiom a: forall c: client. knows(c, c) -> exists d: client. knows(d, d)",
        "axiom a: forall c: client. knows(c, first(kind_of(c)))",
    ] {
        assert_eq!(warning(addition), None, "{addition}");
    }
}
