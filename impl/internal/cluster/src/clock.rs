//! The wall-clock time, checked against the other nodes and against the monotonic clock.
//!
//! Each command carries the time of the node that proposes it. That time becomes the timestamp of
//! change records and request tokens, and decides what has expired, so it must not come from a
//! wrong clock. Each node therefore compares its clock with those of a few peers, and passes their
//! answers to a [`Timekeeper`], which decides which time to use. This module holds the process's
//! timekeeper.

mod accept;
mod compare;
pub mod reply;
mod saved;

pub use accept::{accept, document};
pub use compare::start;

use ringleader_protocols::clock::votes::{Moment, Timekeeper, other_time_ms};
use ringleader_protocols::clock::{SKEW_MAX_MS, hold_ms};
use ringleader_protocols::history::{Ground, may_discard};
use ringleader_system::faults::wall_offset_ms;
use ringleader_system::{self as system, since_boot_ms};
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};

/// An optional offset in milliseconds. Adding it to [`since_boot_ms`] gives a Unix time.
#[derive(Debug)]
struct Offset(AtomicI64);

impl Default for Offset {
    fn default() -> Self {
        Self(Self::NONE.into())
    }
}

impl Offset {
    const NONE: i64 = i64::MIN;

    fn get(&self) -> Option<i64> {
        Some(self.0.load(Relaxed)).filter(|&it| it != Self::NONE)
    }

    fn set(&self, offset: Option<i64>) {
        self.0.store(offset.unwrap_or(Self::NONE), Relaxed);
    }
}

/// The part of the [`Timekeeper`] that other threads read.
#[derive(Debug, Default)]
struct Offsets {
    /// The time that the cluster uses.
    used: Offset,
    /// The time that the clocks of most of the cluster's machines show.
    shown: Offset,
    /// See [`is_checked`].
    is_unchecked: AtomicBool,
}

/// A shared handle to the results of the clock comparisons. Another thread can read the node's time
/// through a clone.
#[derive(Clone, Debug, Default)]
pub struct Reference(Arc<Offsets>);

impl Reference {
    pub fn of_node() -> Self {
        findings(|it| it.reference.borrow().clone())
    }

    /// Makes [`unix_ms`] on the calling thread use this reference.
    pub fn adopt(self) {
        findings(|it| it.reference.replace(self));
    }
}

/// The node's clock state, which the comparisons with its peers update.
#[derive(Default)]
struct Findings {
    reference: RefCell<Reference>,
    keeper: Cell<Timekeeper>,
    /// A description of how the machines' clocks differ, while the running nodes are split between
    /// two times.
    disagreement: RefCell<Option<String>>,
}

thread_local! {
    /// The clock state of this thread. Only the protocol thread keeps its state up to date.
    /// Front-end threads share that thread's `Reference`.
    static FINDINGS: Findings = Findings::default();
}

fn findings<T>(work: impl FnOnce(&Findings) -> T) -> T {
    system::with_variable(&FINDINGS, work)
}

fn offsets<T>(work: impl FnOnce(&Offsets) -> T) -> T {
    findings(|it| work(&it.reference.borrow().0))
}

fn keeper() -> Timekeeper {
    findings(|it| it.keeper.get())
}

fn moment() -> Moment {
    Moment { now: since_boot_ms(), own_ms: own_ms() }
}

/// Applies `change` to the timekeeper, and publishes the result to the other threads.
fn update(change: impl FnOnce(&mut Timekeeper, Moment)) {
    let mut keeper = keeper();
    change(&mut keeper, moment());
    findings(|it| it.keeper.set(keeper));
    offsets(|it| {
        it.used.set(keeper.used());
        it.shown.set(keeper.shown());
        it.is_unchecked.store(!keeper.is_checked(), Relaxed);
    });
}

/// Returns the cluster's time, in milliseconds since 1970.
pub fn unix_ms() -> u64 {
    unix_us() / 1_000
}

/// Returns the cluster's time, in microseconds since 1970.
pub fn unix_us() -> u64 {
    let (own_us, used) = (own_us(), offsets(|it| it.used.get()));
    let other_ms = used.and_then(|it| other_time_ms(it, since_boot_ms(), own_us / 1_000));
    other_ms.map_or(own_us, |it| it.saturating_mul(1_000))
}

/// Returns the latest time that is certain to have passed, in milliseconds since 1970. All code
/// that deletes data because of its age uses this time.
pub fn expiry_ms() -> u64 {
    keeper().expiry_ms(moment())
}

/// Returns the size of the last jump of a hold-down period, and 0 outside such a period.
pub fn last_gap_ms() -> u64 {
    keeper().last_gap_ms()
}

/// Returns whether data that expires at `due_ms` may be deleted now.
pub fn has_expired(due_ms: u64) -> bool {
    may_discard(Ground::Expired { due_ms, expiry_ms: expiry_ms() })
}

/// Returns the time that most machines show, if it differs from the time that the cluster uses.
/// Clients probably have the machines' time too.
pub fn unfollowed_ms() -> Option<u64> {
    other_time_ms(offsets(|it| it.shown.get())?, since_boot_ms(), unix_ms())
}

/// Returns whether the node has no reason to distrust its time. If so, a stored timestamp that lies
/// far in the future must be wrong.
pub fn is_settled() -> bool {
    keeper().is_settled(since_boot_ms())
}

/// Describes a step of the machines' clocks that the cluster has not accepted yet, if there is one.
pub fn pending_step() -> Option<String> {
    let step_ms = keeper().clock()?.pending_step_ms()?;
    let (seconds, minutes) = (step_ms / 1_000, hold_ms(step_ms) / 60_000);
    Some(format!(
        "most clocks were set by {seconds:+} s, and the cluster keeps its previous time until that has lasted for {minutes} min"
    ))
}

/// Describes a jump in time whose hold-down period is still running, if there is one. Nothing
/// expires by the new time until that period ends.
pub fn held_gap() -> Option<String> {
    let seconds = keeper().clock()?.held_gap()? / 1_000;
    Some(format!(
        "the time has jumped by {seconds:+} s, and nothing expires by the new time until it is accepted"
    ))
}

/// Returns whether the node's time has been checked. This is `false` from startup until the node
/// has compared its clock or has found that it has no peer to ask, and again during a [`dispute`].
pub fn is_checked() -> bool {
    !offsets(|it| it.is_unchecked.load(Relaxed))
}

/// Describes the disagreement if peers have answered but no majority agrees on the time, so that
/// the clock counts as unchecked.
pub fn dispute() -> Option<String> {
    let offsets =
        findings(|it| it.disagreement.borrow().clone()).filter(|_| keeper().is_disputed())?;
    Some(format!(
        "the clocks of the running nodes disagree ({offsets}) and no majority settles it, so writes are refused"
    ))
}

/// The advice for the operator that accompanies every clock problem.
pub const REMEDY: &str = "correct the clocks that are wrong, or run `ringleader clock --accept` on a machine \
                                 whose clock is right";

/// Describes how far this machine's clock is from the cluster's time, unless the two agree.
pub fn deviation() -> Option<String> {
    Some(offset_ms()).filter(|it| it.unsigned_abs() > SKEW_MAX_MS).map(ahead)
}

/// Formats a difference between two clocks, for example as "3 s ahead".
fn ahead(ms: i64) -> String {
    let seconds = ms.unsigned_abs().saturating_add(500) / 1_000;
    format!("{seconds} s {}", if ms < 0 { "behind" } else { "ahead" })
}

/// How far the node's own clock is ahead of the reference, in the text format of Prometheus.
pub fn write_metrics(page: &mut ringleader_metrics::Page) {
    let help = "How far this clock is ahead of its peers'.";
    page.gauge("ringleader_clock_offset_milliseconds", help).value(offset_ms());
}

/// Returns the machine's clock, including any injected fault, in microseconds since 1970. This time
/// is not checked against the peers.
fn own_us() -> u64 {
    system::unix_us().saturating_add_signed(wall_offset_ms().saturating_mul(1_000))
}

fn own_ms() -> u64 {
    own_us() / 1_000
}

fn offset_ms() -> i64 {
    offsets(|it| it.used.get()).map_or(0, |used| moment().own().saturating_sub(used))
}
