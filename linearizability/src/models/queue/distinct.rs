//! Decides a queue whose values are distinct, in about the time it takes to sort its operations.
//!
//! Such a history is linearizable if and only if none of these happens (Henzinger, Sezgin and Vafeiadis,
//! "Aspect-oriented linearizability proofs", 2013):
//!
//! 1. A value is dequeued that was not enqueued by then, or is dequeued twice.
//! 2. A dequeue finds the queue empty, although some value is certainly in it at each of its moments.
//! 3. One value is enqueued strictly before another, and dequeued strictly after it, or never.
//!
//! An unordered queue has only the first two rules. A dequeue of unknown outcome can take a value that
//! no dequeue returned. The value whose enqueue returned first is in the way of the most operations, so
//! it gets the dequeue that was invoked first, and so on.
//!
//! If a value is repeated, its enqueues and dequeues are paired in the order of their invocations. That
//! is a guess, so it can only show that a history is legal.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fmt::Write as _;

use super::{QueueCall, Taken};
use crate::history::Operation;
use crate::model::{Refutation, Solution};

/// A time after all others.
const NEVER: u64 = u64::MAX;

/// The earliest and the latest moment at which something can happen.
#[derive(Clone, Copy)]
struct Span {
    from: u64,
    to: u64,
}

/// A value's stay in the queue.
#[derive(Clone, Copy)]
struct Stay {
    enqueue: usize,
    dequeue: Option<usize>,
    enters: Span,
    leaves: Span,
}

/// The positions of the operations that break a rule, and a sentence about them.
type Broken = (Vec<usize>, String);

struct Traffic<'a> {
    operations: &'a [Operation<QueueCall>],
    /// Sorted by the latest moment at which the value enters.
    stays: Vec<Stay>,
    /// The dequeues that found the queue empty.
    empties: Vec<usize>,
    /// Whether the pairs of enqueues and dequeues are the only possible ones.
    is_certain: bool,
}

/// Returns `None` if the values are not distinct, and the guess for their pairs fails.
pub(crate) fn solve<A>(
    operations: &[Operation<A>],
    call: impl Fn(&A) -> QueueCall,
    is_fifo: bool,
) -> Option<Solution<A>> {
    let calls: Vec<_> = operations.iter().map(|it| it.with_action(call(&it.action))).collect();
    let refute = |(positions, reason)| Refutation { positions, reason, action: None };
    Some(decide(&calls, is_fifo)?.map_err(refute))
}

fn decide(
    operations: &[Operation<QueueCall>],
    is_fifo: bool,
) -> Option<Result<Vec<(u64, usize)>, Broken>> {
    let is_blind = |it: &Operation<_>| it.action == QueueCall::Dequeue { taken: Taken::Unknown };
    if operations
        .iter()
        .any(|it| it.returned.unwrap_or(it.invoked) == NEVER || it.is_known() && is_blind(it))
    {
        return None;
    }
    let mut all = Traffic { operations, stays: Vec::new(), empties: Vec::new(), is_certain: true };
    if let Err(broken) = all.pair() {
        return Some(Err(broken));
    }
    let order = all.linearize(is_fifo);
    (order.is_ok() || all.is_certain).then_some(order)
}

impl Traffic<'_> {
    fn span(&self, at: usize) -> Span {
        let operation = &self.operations[at];
        Span { from: operation.invoked, to: operation.returned.unwrap_or(NEVER) }
    }

    fn stay(&self, enqueue: usize, dequeue: Option<usize>) -> Stay {
        let enters = self.span(enqueue);
        let leaves = dequeue.map_or(Span { from: NEVER, to: NEVER }, |at| self.span(at));
        Stay {
            enqueue,
            dequeue,
            enters: Span { to: enters.to.min(leaves.to), ..enters },
            leaves: Span { from: leaves.from.max(enters.from), ..leaves },
        }
    }

    /// Pairs the enqueues with the dequeues, and checks rule 1.
    fn pair(&mut self) -> Result<(), Broken> {
        let operations = self.operations;
        let (mut named, mut blind) = (Vec::with_capacity(operations.len()), Vec::new());
        for (at, it) in operations.iter().enumerate() {
            match it.action {
                QueueCall::Enqueue { value } => named.push((value, false, it.invoked, at)),
                QueueCall::Dequeue { taken: Taken::Value(value) } if it.is_known() => {
                    named.push((value, true, it.invoked, at));
                }
                QueueCall::Dequeue { taken: Taken::Nothing } if it.is_known() => {
                    self.empties.push(at);
                }
                QueueCall::Dequeue { taken: Taken::Nothing } => {}
                QueueCall::Dequeue { taken: Taken::Unknown } => blind.push((it.invoked, at)),
                // In a history that was cut short, a dequeue may take only its own value, or none.
                QueueCall::Dequeue { taken: Taken::Value(_) } => self.is_certain = false,
            }
        }
        named.sort_unstable();
        for own in named.chunk_by(|one, other| one.0 == other.0) {
            let (enqueues, dequeues) = own.split_at(own.partition_point(|it| !it.1));
            self.is_certain &= enqueues.len() <= 1;
            for (number, &(.., dequeue)) in dequeues.iter().enumerate() {
                if let Some(&(.., enqueue)) = enqueues.get(number) {
                    self.stays.push(self.stay(enqueue, Some(dequeue)));
                    continue;
                }
                let some = enqueues.iter().take(2).chain(dequeues[..number].iter().take(2));
                let reason = if enqueues.is_empty() {
                    "{0} took a value that was never enqueued; operations that failed do not count."
                } else {
                    "With {0}, that value has left the queue more often than it was enqueued."
                };
                let positions = [dequeue].into_iter().chain(some.map(|it| it.3)).collect();
                return Err((positions, reason.to_owned()));
            }
            for &(.., enqueue) in &enqueues[dequeues.len()..] {
                if operations[enqueue].is_known() {
                    self.stays.push(self.stay(enqueue, None));
                }
            }
        }
        self.stays.sort_unstable_by_key(|it| it.enters.to);
        blind.sort_unstable();
        let mut blind = blind.into_iter().map(|(_, at)| at);
        for at in 0..self.stays.len() {
            if self.stays[at].dequeue.is_none() {
                self.stays[at] = self.stay(self.stays[at].enqueue, blind.next());
            }
        }
        Ok(())
    }

    /// Returns a moment for each operation that takes effect. Equal moments are in a legal order.
    fn linearize(&self, is_fifo: bool) -> Result<Vec<(u64, usize)>, Broken> {
        if let Some(it) = self.stays.iter().find(|it| it.leaves.to < it.enters.from) {
            let positions = it.dequeue.into_iter().chain([it.enqueue]).collect();
            return Err((positions, "{0} returned before {1} was invoked.".to_owned()));
        }
        let empties = self.empty_moments()?;
        let order =
            if is_fifo { self.first_in_first_out()? } else { (0..self.stays.len()).collect() };
        // A value stays between two empty moments, and leaves before the first that it must.
        let period = |stay: &Stay| empties.partition_point(|(time, _)| *time <= stay.enters.to);
        let mut stays: Vec<_> = order.iter().map(|at| (period(&self.stays[*at]), *at)).collect();
        stays.sort_by_key(|(period, _)| *period);
        let mut stays = stays.into_iter().peekable();
        let mut placed = Vec::with_capacity(self.operations.len());
        let (mut start, mut blind) = (0, Vec::new());
        for (period, empty) in empties.iter().map(Some).chain([None]).enumerate() {
            let (mut entered, mut left) = (start, start);
            while let Some((_, at)) = stays.next_if(|(its, _)| *its == period) {
                let stay = self.stays[at];
                (entered, left) = if is_fifo { (entered, left) } else { (start, start) };
                entered = entered.max(stay.enters.from);
                left = left.max(stay.leaves.from).max(entered);
                placed.push((entered, stay.enqueue));
                match stay.dequeue {
                    // In an unordered queue, these must not take a value that another dequeue returns.
                    Some(at) if !is_fifo && stay.leaves.to == NEVER => blind.push(at),
                    Some(at) if left < NEVER => placed.push((left, at)),
                    _ => {}
                }
            }
            if let Some(&(time, at)) = empty {
                placed.extend(blind.drain(..).chain([at]).map(|at| (time, at)));
                start = time;
            }
        }
        Ok(placed)
    }

    /// Checks rule 2, and returns the first moment at which each dequeue can have found the queue empty.
    fn empty_moments(&self) -> Result<Vec<(u64, usize)>, Broken> {
        // Between the ends of each span, some value is certainly in the queue.
        let mut filled: Vec<Span> = Vec::new();
        for it in self.stays.iter().filter(|it| it.enters.to < it.leaves.from) {
            match filled.last_mut() {
                Some(last) if it.enters.to < last.to => last.to = last.to.max(it.leaves.from),
                _ => filled.push(Span { from: it.enters.to, to: it.leaves.from }),
            }
        }
        let moment = |at: &usize| {
            let from = self.span(*at).from;
            let before = filled[..filled.partition_point(|it| it.from < from)].last();
            (before.map_or(from, |it| it.to.max(from)), *at)
        };
        let mut moments: Vec<_> = self.empties.iter().map(moment).collect();
        let late = moments.iter().filter(|(time, at)| self.span(*at).to < *time);
        if let Some((_, at)) = late.min_by_key(|(_, at)| self.span(*at).to) {
            return Err(self.never_empty(*at));
        }
        moments.sort_unstable();
        Ok(moments)
    }

    /// Names values whose stays together cover a dequeue that found the queue empty.
    fn never_empty(&self, empty: usize) -> Broken {
        let Span { from: mut now, to } = self.span(empty);
        let mut broken = (vec![empty], "The queue was never empty while {0} ran.".to_owned());
        let mut stays = self.stays.iter().peekable();
        while now <= to {
            let entered = std::iter::from_fn(|| stays.next_if(|it| it.enters.to < now));
            let longest = entered.max_by_key(|it| it.leaves.from).expect("a stay covers it");
            let _ = write!(
                broken.1,
                "\nIt held a value from the return of {{{}}} until ",
                broken.0.len()
            );
            broken.0.push(longest.enqueue);
            Self::name_departure(longest, &mut broken);
            now = longest.leaves.from;
        }
        broken
    }

    /// Ends a sentence with the first moment at which a value can have left.
    fn name_departure(stay: &Stay, (positions, reason): &mut Broken) {
        let Some(dequeue) = stay.dequeue else {
            return reason.push_str("the end, since no dequeue took that value.");
        };
        let _ = write!(reason, "the invocation of {{{}}}", positions.len());
        positions.push(dequeue);
        reason.push_str(if stay.leaves.to == NEVER {
            ", since other values need all earlier dequeues of unknown outcome."
        } else {
            "."
        });
    }

    /// Checks rule 3, and returns an order in which the values can both enter and leave.
    fn first_in_first_out(&self) -> Result<Vec<usize>, Broken> {
        let stays = &self.stays;
        let sorted = |key: fn(&Stay) -> u64| {
            let mut order: Vec<_> = stays.iter().map(key).zip(0_usize..).collect();
            order.sort_unstable();
            order.into_iter().peekable()
        };
        let (mut arrivals, mut deadlines) =
            (sorted(|it| it.enters.from), sorted(|it| it.leaves.to));
        let (mut order, mut is_placed) =
            (Vec::with_capacity(stays.len()), vec![false; stays.len()]);
        // The values that may enter next, because no other must enter before them.
        let mut ready = BinaryHeap::new();
        for (at, oldest) in stays.iter().enumerate() {
            while !is_placed[at] {
                while let Some((_, next)) = arrivals.next_if(|(from, _)| *from <= oldest.enters.to)
                {
                    ready.push(Reverse((stays[next].leaves.from, next)));
                }
                while deadlines.next_if(|(_, it)| is_placed[*it]).is_some() {}
                let Reverse((leaves, next)) = ready.pop().expect("the oldest is ready");
                let (deadline, urgent) = *deadlines.peek().expect("the oldest is not placed");
                if deadline < leaves {
                    let Stay { enqueue, dequeue, .. } = stays[urgent];
                    let reason = "{0} returned before {1} was invoked, so its value is ahead in the \
                        queue.\nBut {2} had returned while that value was still there, which was until ";
                    let positions = [oldest.enqueue, enqueue].into_iter().chain(dequeue).collect();
                    let mut broken = (positions, reason.to_owned());
                    Self::name_departure(oldest, &mut broken);
                    return Err(broken);
                }
                is_placed[next] = true;
                order.push(next);
            }
        }
        Ok(order)
    }
}
