//! Tests of the language, its interpreter and its prover. The tests that need a solver install one,
//! and are therefore marked as slow.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod fragment;
mod imports;
mod language;
mod prover;
mod sizes;

/// A lock whose clients take tickets in order.
const LOCK: &str = "
sort client
ordered sort ticket
state holds(c: client): bool = false
state last: ticket = 0
state ticket_of(c: client): ticket = 0
action acquire(c: client, t: ticket) {
  require free: forall d: client. !holds(d)
  require fresh: t > last
  holds(c) := true
  ticket_of(c) := t
  last := t
}
action revoke {
  forall d: client. holds(d) := false
}
invariant exclusive: forall c, d: client. holds(c) & holds(d) -> c == d
invariant issued: forall c: client. ticket_of(c) <= last
";
