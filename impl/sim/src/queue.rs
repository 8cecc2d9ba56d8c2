//! The event queue, ordered by virtual time and then by insertion.

use std::cmp::Ordering;
use std::collections::{BinaryHeap, VecDeque};

#[derive(Debug)]
struct Entry<H> {
    /// The entry's time in the upper half, and its sequence number in the lower half. A single
    /// number can be compared without a branch, which the processor would mispredict half of the
    /// time.
    order: u128,
    what: H,
}

impl<H> Entry<H> {
    fn new(at: u64, number: u64, what: H) -> Self {
        Self { order: u128::from(at) << 64 | u128::from(number), what }
    }

    fn at(&self) -> u64 {
        u64::try_from(self.order >> 64).expect("the upper half")
    }
}

impl<H> PartialEq for Entry<H> {
    fn eq(&self, other: &Self) -> bool {
        self.order == other.order
    }
}

impl<H> Eq for Entry<H> {}

impl<H> Ord for Entry<H> {
    /// Reverses the order, so that the max-heap yields the earliest entry first.
    fn cmp(&self, other: &Self) -> Ordering {
        other.order.cmp(&self.order)
    }
}

impl<H> PartialOrd for Entry<H> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }

    /// Compares directly, without going through an [`Ordering`]. This is the method that the heap
    /// calls.
    fn le(&self, other: &Self) -> bool {
        other.order <= self.order
    }
}

/// The event queue.
#[derive(Debug)]
pub(crate) struct Queue<H> {
    heap: BinaryHeap<Entry<H>>,
    /// The entries that were scheduled with `arrange_in_order`, earliest first.
    in_order: VecDeque<Entry<H>>,
    arranged: u64,
}

impl<H> Default for Queue<H> {
    fn default() -> Self {
        Self { heap: BinaryHeap::new(), in_order: VecDeque::new(), arranged: 0 }
    }
}

impl<H> Queue<H> {
    pub(crate) fn arrange(&mut self, at: u64, what: H) {
        self.arranged += 1;
        self.heap.push(Entry::new(at, self.arranged, what));
    }

    /// Schedules an event that is no earlier than any previous event scheduled with this method,
    /// such as a timeout of fixed length. These events bypass the heap. Most are obsolete by the
    /// time they are due, and would only make the heap deeper.
    pub(crate) fn arrange_in_order(&mut self, at: u64, what: H) {
        assert!(self.in_order.back().is_none_or(|last| last.at() <= at), "later than those before");
        self.arranged += 1;
        self.in_order.push_back(Entry::new(at, self.arranged, what));
    }

    pub(crate) fn pop(&mut self) -> Option<(u64, H)> {
        // The order is reversed, so the greater entry is the earlier entry.
        let entry = if self.in_order.front() > self.heap.peek() {
            self.in_order.pop_front()
        } else {
            self.heap.pop()
        };
        entry.map(|entry| (entry.at(), entry.what))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_earlier_happens_first_and_then_what_was_arranged_first() {
        let mut queue = Queue::default();
        for (at, number) in [(5, 1), (3, 2), (5, 3), (1, 4)] {
            queue.arrange(at, number);
        }
        for (at, number) in [(2, 5), (5, 6)] {
            queue.arrange_in_order(at, number);
        }
        let order: Vec<_> = std::iter::from_fn(|| queue.pop()).collect();
        let expected = [(1, 4), (2, 5), (3, 2), (5, 1), (5, 3), (5, 6)];
        assert_eq!(order, expected);
    }
}
