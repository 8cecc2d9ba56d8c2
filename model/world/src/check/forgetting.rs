//! Uses random runs to test the assumption that a *forgotten* message, one that the world has
//! dropped as obsolete, can have no further effect.
//!
//! A run keeps every message that its world has forgotten, and delivers some of them in each later
//! state. Such a delivery must either leave the receiver and the history unchanged, or have the
//! same result as a few deliveries of messages that the world still has. Any replies are added to
//! the forgotten messages.
//!
//! The same runs test that no code reads what [`Protocol::tidy`] has erased. Whenever it erases something, the node must
//! offer the same events with and without that, and each event must have the same result.

use super::audit::{STALE_WALKS_MAX, Taken, choose, repeat};
use super::kept::Refusal;
use crate::report::counterexample::{name_event, tell};
use crate::world::clock::Clocks;
use crate::world::node::{Node, NodeEvent, Outbox};
use crate::world::protocol::{Concern, Protocol};
use crate::world::{Action, State, World};
use ringleader_core::ids::{ReplicaId, Tick};
use ringleader_engine::search::random::Random;
use rustc_hash::FxHashSet;
use stateright::Model;

const STEPS: usize = 80;
/// The number of older forgotten messages to try in each state, in addition to those that the last
/// step forgot.
const OLDER_TRIED: usize = 3;
/// The maximum number of world steps that may reproduce the effect of one forgotten message: a
/// request, its write, and the reply.
const DETOUR_MAX: usize = 3;
/// A duration longer than any timeout in a model.
const LONG_AFTER: Tick = Tick(1 << 20);

/// Returns an error if the random runs find that something which the world has forgotten still has an effect.
pub(super) fn test<P: Protocol>(world: &World<P>) -> Result<(), Refusal<P>> {
    let random = &mut Random::new(1);
    if !world.bounds().collect {
        return Ok(());
    }
    let world = world.with_all_promises();
    repeat((world.audit_walks, STALE_WALKS_MAX), &mut |taken| {
        Walk { world: &world, state: world.first_state(), forgotten: Vec::new() }
            .take(taken, random)
    })
}

/// A random run.
struct Walk<'w, P: Protocol> {
    world: &'w World<P>,
    state: State,
    /// The deliveries of all messages that the world has forgotten in this run. Each comes with the delivery to blame
    /// for that, which for the reply to a forgotten message is that message's.
    forgotten: Vec<(Action, Action)>,
}

impl<P: Protocol> Walk<'_, P> {
    fn take(mut self, taken: &mut Taken, random: &mut Random) -> Result<(), Refusal<P>> {
        let (world, mut tried) = (self.world, 0);
        for id in 0..world.protocol().nodes() {
            let mut out = Outbox::default();
            Node::first_start(world.protocol(), ReplicaId(id), &mut out);
            self.note_forgotten(self.deliveries(id, out), None);
        }
        for _ in 0..STEPS {
            let older: Vec<_> = (0..OLDER_TRIED.min(tried)).map(|_| random.below(tried)).collect();
            let new = std::mem::replace(&mut tried, self.forgotten.len())..self.forgotten.len();
            for at in older.into_iter().chain(new) {
                self.deliver(&self.forgotten[at].clone())?;
            }
            let Some((action, next)) = choose(world, &self.state, random) else { break };
            if taken.insert((self.state.clone(), action.clone())) && world.tidies() {
                self.test_tidy(&action, &next)?;
            }
            let mut known = self.sent_by(&action);
            // With prompt clocks, a delivery removes its message.
            known.extend(
                world
                    .arrivals(&self.state)
                    .filter(|it| *it != action || !world.protocol().clocks().is_prompt()),
            );
            self.state = next;
            self.note_forgotten(known, None);
        }
        Ok(())
    }

    /// Returns a delivery action for each message that node `id` has sent.
    fn deliveries(&self, id: u8, out: Outbox<P>) -> Vec<Action> {
        out.sends
            .into_iter()
            .map(|(to, message)| self.world.arrival_of(id, to.0, message).0)
            .collect()
    }

    /// Returns a delivery action for each message that `action` sends in the current state.
    fn sent_by(&self, action: &Action) -> Vec<Action> {
        let Self { world, state, .. } = self;
        let Some((id, what)) = world.node_event(state, action) else { return Vec::new() };
        let node = world.nodes_of(state)[usize::from(id.0)];
        self.deliveries(id.0, node.after(world.protocol(), &what, world.fsync_of(state, action)).1)
    }

    /// Records as forgotten each of these deliveries that the current state does not offer.
    fn note_forgotten(&mut self, deliveries: Vec<Action>, blamed: Option<&Action>) {
        let left: Vec<_> = self.world.arrivals(&self.state).collect();
        for delivery in deliveries {
            if !left.contains(&delivery)
                && self.forgotten.iter().all(|it| it.0 != delivery)
                && !self.has_no_gist(&delivery)
            {
                let blamed = blamed.unwrap_or(&delivery).clone();
                self.forgotten.push((delivery, blamed));
            }
        }
    }

    /// Returns whether the protocol declares that a message changes its receiver only in ways that
    /// do not matter. A few steps are not enough to test that claim.
    fn has_no_gist(&self, delivery: &Action) -> bool {
        let Self { world, state, .. } = self;
        let Some((to, NodeEvent::Deliver { from, message })) = world.node_event(state, delivery)
        else {
            return false;
        };
        let (seen, protocol) = (world.snapshot(state), world.protocol());
        let receiver = (seen.nodes[usize::from(to.0)], seen.views[usize::from(to.0)]);
        world.concern((from, &message), receiver, world.crashes_left(state) > 0) == Concern::Teaches
            && protocol.gist(&message, receiver).is_none()
    }

    /// Checks that delivering a forgotten message has no new effect. Does not advance the current
    /// state.
    fn deliver(&mut self, (delivery, blamed): &(Action, Action)) -> Result<(), Refusal<P>> {
        let (Some(to), Some(next)) = (delivery.subject(), self.world.moved(&self.state, delivery))
        else {
            return Ok(());
        };
        let wanted = self.lasting(&next, to);
        if self.lasting(&self.state, to) == wanted {
            self.note_forgotten(self.sent_by(delivery), Some(blamed));
            return Ok(());
        }
        if self.can_reach(&|it| self.lasting(it, to) == wanted) {
            return Ok(());
        }
        let step = tell(self.world, &self.state, delivery);
        let Some((_, NodeEvent::Deliver { message, .. })) =
            self.world.node_event(&self.state, blamed)
        else {
            unreachable!("only messages are forgotten")
        };
        Err(Refusal::Message(message, format!("{step} ({})", step.notes.join("; "))))
    }

    /// Checks that the node which takes `action`, and so reaches `next`, does not miss what `tidy` erases there.
    fn test_tidy(&self, action: &Action, next: &State) -> Result<(), Refusal<P>> {
        let Self { world, state, .. } = self;
        let (protocol, fsync) = (world.protocol(), world.fsync_of(state, action));
        let Some((id, event)) = world.node_event(state, action) else { return Ok(()) };
        let tidied = |mut node: Node<P>| {
            protocol.tidy(&mut node);
            node
        };
        let whole = world.nodes_of(state)[usize::from(id.0)].after(protocol, &event, fsync).0;
        let tidy = tidied(whole.clone());
        if tidy == whole {
            return Ok(());
        }
        let own_events = |node: &Node<P>| -> Vec<_> {
            let requests = protocol.requests(world.ghost_of(next), node).into_iter();
            let timers = node.armed().filter(|&it| protocol.may_fire(&node.machine, it));
            let chores = protocol.chores(node).into_iter().map(NodeEvent::Chore);
            let requests = requests.map(|(id, request)| NodeEvent::Request { id, request });
            let persist = (!node.pending.is_empty()).then_some(NodeEvent::Persist);
            requests.chain(timers.map(NodeEvent::Fire)).chain(chores).chain(persist).collect()
        };
        let arrivals = world.arrivals(next).filter(|it| it.subject() == Some(id.0));
        let arrivals: Vec<_> =
            arrivals.filter_map(|it| Some(world.node_event(next, &it)?.1)).collect();
        let offered = [own_events(&whole), own_events(&tidy)];
        let result = |node: &Node<P>, event| {
            let (after, out) = node.after(protocol, event, fsync);
            (tidied(after), out.sends, out.events)
        };
        let mut events = offered.iter().flatten().chain(&arrivals);
        let differing = events.find(|&it| {
            offered[0].contains(it) != offered[1].contains(it)
                || result(&whole, it) != result(&tidy, it)
        });
        differing.map_or(Ok(()), |it| {
            Err(Refusal::Tidy(name_event(protocol, &[(id, it.clone())]).to_string()))
        })
    }

    /// Returns the parts of a state that are compared: the history, and node `id` without the
    /// messages that wait for its disk. With clocks, the node is first advanced far into the
    /// future. A repeated message may renew a timeout, but that only makes the node ignore more for
    /// a while.
    fn lasting(&self, state: &State, id: u8) -> (Node<P>, &P::Ghost) {
        let (protocol, node) = (self.world.protocol(), self.world.nodes_of(state)[usize::from(id)]);
        let mut node = node.without_sends(&|_, _| true);
        if protocol.clocks() != Clocks::Off {
            node = node.long_after(LONG_AFTER);
        }
        (node, self.world.ghost_of(state))
    }

    /// Returns whether a few deliveries and writes lead from the current state to one that
    /// satisfies `is_wanted`.
    fn can_reach(&self, is_wanted: &dyn Fn(&State) -> bool) -> bool {
        let (mut level, mut seen, mut actions) =
            (vec![self.state.clone()], FxHashSet::default(), Vec::new());
        for _ in 0..DETOUR_MAX {
            for state in std::mem::take(&mut level) {
                self.world.actions(&state, &mut actions);
                let steps = actions.drain(..).filter(|it| {
                    matches!(it, Action::Deliver { .. } | Action::Hear { .. } | Action::Persist(_))
                });
                level.extend(
                    steps
                        .filter_map(|it| self.world.moved(&state, &it))
                        .filter(|it| seen.insert(it.clone())),
                );
            }
            if level.iter().any(is_wanted) {
                return true;
            }
        }
        false
    }
}
