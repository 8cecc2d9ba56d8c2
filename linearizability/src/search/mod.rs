//! Decides one partition: just-in-time linearization over an antichain of configurations.
//!
//! Source: Lowe, "Testing for linearizability" (2017), section 4 (just-in-time linearization), with
//! a finer classification of pending operations.
//!
//! Events are processed in time order. A *configuration* summarizes one way of linearizing the
//! events so far. It holds the state, the pending operations that must still take effect
//! (*obligations*), and those that may still be used (*resources*). No operation is linearized
//! until a return forces it. If no configuration survives a return, the history is illegal, and
//! that return is the first event at which it becomes illegal.
//!
//! In each configuration, a pending operation of known outcome is in one of three conditions:
//!
//! | condition | obligation (`unmet`) | resource (`available`) |
//! |---|---|---|
//! | unmet | yes | yes, unless it is pure |
//! | free | met: it can be placed where it has no effect | yes |
//! | used | met | no |
//!
//! Operations of unknown outcome carry no obligation and have no deadline, so equal ones are
//! interchangeable. A configuration therefore only counts how many of each kind it has used
//! (`used`). If the model knows a time after which such an operation is of no use, it is instead
//! *optional*: pending until that time, and free from the start.
//!
//! # Why *legal* is right
//! Invariant: each configuration has a legal sequence of invoked operations that ends in its state.
//! That sequence contains all used operations and all pure operations that are met. Each free
//! operation has a place in the sequence where it can be inserted without effect:
//!
//! - at a state that it does not change (rule 1), or
//! - just before a constant write, which erases the previous state (rule 2). This applies only to
//!   total operations, which are legal in every state.
//!
//! These insertions do not interfere with each other. At the end, all free operations are inserted,
//! and the result is returned as a linearization that can be replayed.
//!
//! # Why *illegal* is right
//! A configuration C *dominates* a configuration D (in the code, C is "at least" D) if they have
//! the same state, every operation that is unmet in C is unmet in D, every operation that is
//! available in D is available in C, and C has used no more of any kind than D. C can then copy
//! every step of D, and still dominates D afterward.
//!
//! Suppose that a legal linearization exists, and let J be its prefix up to the last operation that
//! a return has forced so far. The search always holds a configuration that dominates the one that
//! J produces, because it can copy each step of J. At the return of an operation x, there are three
//! cases:
//!
//! - If x is used, or is pure and met, nothing needs to be done.
//! - If x is free, either J already contains x, or J continues up to x. In the first case, the copy
//!   of the configuration in which x is no longer available dominates the result of J. In the
//!   second case, the steps that end by using x copy those of J.
//! - If x is unmet, only the second possibility applies. If x is pure, the steps end as soon as x
//!   is met.
//!
//! Each of the following rules only replaces a configuration by another that dominates it or can do
//! as much:
//!
//! 1. *Eager.* A pure operation, or a write that does not change the state, is met immediately. A
//!    linearization that has a pure operation later stays legal when that operation is moved here.
//!    A write is only marked as free.
//! 2. *Hiding.* When a constant write takes effect, all pending total operations become free.
//! 3. *Antichain.* A configuration is dropped if a kept configuration dominates it.
//! 4. *Earliest first.* If two available operations c1 and c2 are equal and c1 returns first, there
//!    is no need to try c2. A configuration that used c1 can use c2 wherever the other would later
//!    use c1, because c2 has already been invoked and returns later. The exception is when c1 is
//!    free and c2 is unmet, because using c2 then meets an obligation that using c1 does not. That
//!    exception does not apply to constant writes: after c1, c2 changes nothing and is met. An
//!    unknown operation need not be used while an equal known operation is available.
//! 5. *Idle steps.* A step is idle if it did not use a partial operation of known outcome, and met
//!    only total operations. An idle step can be left out before a constant write, because that
//!    write hides whatever the step met or used, and the step's operation stays available. A
//!    constant write is therefore never tried after an idle step, only in the configuration before
//!    that step.
//! 6. *Weakest first.* When no total operation is unmet, an unknown compare-and-set is preferred to
//!    an unknown constant write with the same result. The write stays unused, and can replace any
//!    later use of the compare-and-set. This does not apply to an append, or to any partial
//!    operation whose result depends on the state. [`Access`](crate::Access) must show that the
//!    result does not.
//! 7. *No loops.* A step that does not change the state is skipped, unless it uses the returning
//!    operation, or is a constant write that hides another operation.
//!
//! 8. *Indistinguishable states.* If the [model](crate::Model::quotient) maps a state to another
//!    that no operation of the partition can distinguish from it, the search uses the image
//!    instead. The same sequences are legal from both states, and lead to states with the same
//!    image. Every step of J can therefore be copied, and every witness is also valid for the real
//!    object.
//! 9. *Leads.* If total operations commute, most can wait until after the returning operation x. The
//!    [model](crate::Model::guide) names those that lead to x, or to another pending operation that is
//!    not total. A configuration that has set out for such another operation is *underway* until it
//!    meets one, and does not use a total x meanwhile: x could have come before those steps.
//!
//! Each rule can be switched off in [`Rules`], and the others remain correct without it, except
//! that rule 5 needs rule 2, and rules 7 and 9 need rule 1. The module `portfolio` describes what happens
//! when there are too many configurations.

mod antichain;
mod automaton;
mod engine;
mod front;
mod leads;
mod portfolio;
mod rules;
mod schedule;
mod slots;
pub(crate) mod tiny;
mod witness;

pub use engine::Shortage;
pub use rules::Rules;

pub(crate) use engine::{Limits, Outcome, Placed};
pub(crate) use portfolio::search;
pub(crate) use schedule::in_order;

/// The parts of the search that the streaming checker needs, which receives its events one at a
/// time.
pub(crate) mod streaming {
    pub(crate) use super::automaton::{Automaton, Living};
    pub(crate) use super::engine::Search;
    pub(crate) use super::front::{Front, Pending, Width};
}
