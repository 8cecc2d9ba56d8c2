//! Ordered links, which work like TCP connections: each message arrives once, and in the order in which it was sent.
//!
//! A bundle is then a queue for each direction, and a delivery takes its first message. A crash or a stop breaks the
//! connections of a node, so that some of the messages on each arrive and the rest are lost. The last message of a
//! broken connection has the bit [`BREAK`]. A new connection may overtake a broken one.

use super::network::{EMPTY, link, pairs};
use super::step::Outcome;
use super::{Action, State, World};
use crate::world::protocol::Protocol;

/// The bit of a bundle's entry that marks the last message of a broken connection.
pub(super) const BREAK: u32 = 1 << 31;

/// The bit of a delivery's `message` from which on it numbers the connection, oldest first. [`Action::code`] leaves that
/// out, because the receiver cannot tell.
pub(super) const CONNECTION_FROM: u32 = 22;
const _: () = assert!(1 << CONNECTION_FROM == super::action::DETAILS_MAX);

fn connections(queue: &[u32]) -> impl Iterator<Item = &[u32]> {
    queue.split_inclusive(|it| it & BREAK != 0)
}

impl<P: Protocol> World<P> {
    pub(crate) fn is_ordered(&self) -> bool {
        self.extras.link_capacity.is_some()
    }

    /// Puts the entries of a bundle into their one canonical order. An unordered network is a set.
    pub(super) fn arrange(&self, bundle: &mut Vec<u32>) {
        if self.is_ordered() {
            bundle.sort_by_key(|it| it & 1);
        } else {
            bundle.sort_unstable();
            bundle.dedup();
        }
    }

    /// Returns the entries on their way from one node to another, oldest first.
    pub(crate) fn queue(&self, state: &State, from: u8, to: u8) -> &[u32] {
        let bundle = self.bundles.get(state.links[link(from, to)]);
        let (up, down) = bundle.split_at(bundle.partition_point(|it| it & 1 == 0));
        if from < to { up } else { down }
    }

    /// Changes the queue from one node to another.
    fn edit(&self, state: &mut State, from: u8, to: u8, change: impl FnOnce(&mut Vec<u32>)) {
        let mut bundle = self.queue(state, from, to).to_vec();
        change(&mut bundle);
        bundle.extend(self.queue(state, to, from));
        self.arrange(&mut bundle);
        state.links[link(from, to)] = self.number_bundle(&bundle);
    }

    /// Appends the delivery of each connection's first message, and the loss of what is left of a broken connection.
    pub(super) fn ordered_actions(&self, state: &State, actions: &mut Vec<Action>) {
        for (from, to) in
            pairs(self.protocol.nodes()).flat_map(|(low, high)| [(low, high), (high, low)])
        {
            let queue = self.queue(state, from, to);
            for (nth, connection) in (0..).zip(connections(queue)) {
                let message = (connection[0] & !BREAK) >> 1 | nth << CONNECTION_FROM;
                actions.push(Action::Deliver { from, to, message });
            }
            actions.extend(
                queue.iter().any(|it| it & BREAK != 0).then_some(Action::Lose { from, to }),
            );
        }
    }

    /// Returns the messages that [`Action::Lose`] takes from a queue.
    pub(crate) fn doomed(&self, state: &State, from: u8, to: u8) -> Vec<&super::Message<P>> {
        let mut connections = connections(self.queue(state, from, to));
        let message = |it: &u32| self.messages.get((it & !BREAK) >> 1);
        connections.next().unwrap_or_default().iter().map(message).collect()
    }

    pub(super) fn lose(&self, state: &mut State, from: u8, to: u8) {
        let count = self.doomed(state, from, to).len();
        self.edit(state, from, to, |queue| drop(queue.drain(..count)));
    }

    /// Does to the queues what a step of node `id` does before it sends, and returns the outcome without its messages
    /// to stopped nodes. Returns `None` if the step must wait, because it sends on a link that is full.
    pub(super) fn before_sends(
        &self,
        state: &mut State,
        (id, action): (u8, &Action),
        mut outcome: Outcome,
    ) -> Option<Outcome> {
        let is_fault = matches!(action, Action::Crash(_) | Action::Stop(_));
        for other in (0..self.protocol.nodes()).filter(|&it| it != id) {
            let sent = &mut outcome.sends[usize::from(other)];
            if self.has_stopped(state, other) {
                *sent = EMPTY;
            }
            let is_full = self.queue(state, id, other).len() >= self.extras.link_capacity?.into();
            if *sent != EMPTY && is_full && !is_fault {
                self.audit.note_full_link();
                return None;
            }
            if is_fault {
                let sever =
                    |queue: &mut Vec<u32>| queue.last_mut().into_iter().for_each(|it| *it |= BREAK);
                self.edit(state, id, other, sever);
                self.edit(
                    state,
                    other,
                    id,
                    if *action == Action::Stop(id) { Vec::clear } else { sever },
                );
            }
        }
        if let Action::Deliver { from, message, .. } = *action {
            let older = connections(self.queue(state, from, id))
                .take((message >> CONNECTION_FROM) as usize);
            let at = older.map(<[u32]>::len).sum();
            self.edit(state, from, id, |queue| _ = queue.remove(at));
        }
        Some(outcome)
    }
}
