//! The events in the queue of a run, and their payloads.

/// A scheduled event. To keep the type small, large payloads are stored separately in slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scheduled {
    /// A message reaches a node.
    Arrives { slot: u32 },
    /// A busy node resumes.
    Resumes { node: u8, incarnation: u32 },
    /// A timer of a node may be due.
    Wakes { node: u8, incarnation: u32 },
    /// The write in flight is done.
    Written { node: u8, incarnation: u32 },
    /// A client begins its next operation, or tries again.
    Asks { client: u8, attempt: u32 },
    /// A client's request reaches a node.
    Asked { client: u8, attempt: u32, node: u8 },
    /// An answer reaches a client.
    Answered { slot: u32 },
    /// A client's request times out.
    TimesOut { client: u8, attempt: u32 },
    /// A fault of the plan begins.
    Fault { number: u32 },
    /// A fault of the plan ends.
    Ends { number: u32 },
    /// A node starts again, if it is still down.
    Starts { node: u8 },
    /// The periodic check of whether the phase is over.
    Poll,
}

/// The payloads of scheduled events.
#[derive(Debug)]
pub(crate) struct Slots<T> {
    slots: Vec<Option<T>>,
    free: Vec<u32>,
}

impl<T> Default for Slots<T> {
    fn default() -> Self {
        Self { slots: Vec::new(), free: Vec::new() }
    }
}

impl<T> Slots<T> {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.slots.iter().flatten()
    }

    pub(crate) fn put(&mut self, thing: T) -> u32 {
        if let Some(slot) = self.free.pop() {
            self.slots[slot as usize] = Some(thing);
            return slot;
        }
        self.slots.push(Some(thing));
        u32::try_from(self.slots.len() - 1).expect("few messages are on their way at once")
    }

    /// # Panics
    /// Panics if the slot is empty. Each payload may be taken only once.
    pub(crate) fn take(&mut self, slot: u32) -> T {
        self.free.push(slot);
        self.slots[slot as usize].take().expect("a slot is taken once")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_is_used_again() {
        let mut slots = Slots::default();
        let first = slots.put('a');
        assert_eq!((slots.put('b'), slots.take(first), slots.put('c')), (1, 'a', first));
    }
}
