//! The network: the messages in flight between each pair of nodes.
//!
//! The messages of one pair, in both directions, form an interned *bundle*. Each of the two nodes
//! decides for itself which of them are obsolete.

use super::journal::Origin;
use super::ordered::BREAK;
use super::{Message, NODES_MAX, World};
use crate::world::protocol::{Concern, Protocol};
use ringleader_core::ids::ReplicaId;

/// The maximum number of links, one for each pair of nodes.
pub(super) const LINKS_MAX: usize = NODES_MAX * (NODES_MAX - 1) / 2;

/// The id of the bundle in flight on each link, indexed by [`link`].
pub(super) type Links = [u32; LINKS_MAX];

/// The two ends of each link, the lower first, in the order of [`link`].
pub(super) const ENDS: [(u8, u8); LINKS_MAX] = {
    let (mut ends, mut at) = ([(0, 1); LINKS_MAX], 1);
    while at < LINKS_MAX {
        let (low, high) = ends[at - 1];
        ends[at] = if low + 1 < high { (low + 1, high) } else { (0, high + 1) };
        at += 1;
    }
    ends
};

/// The id of the empty bundle.
pub(super) const EMPTY: u32 = 0;

/// One end of a link: a node's id, and the interned id of its state.
#[derive(Clone, Copy)]
pub(super) struct End {
    pub(super) id: u8,
    pub(super) node: u32,
}

/// The result of removing obsolete messages from a link after a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Settled {
    /// The bundle that remains in flight.
    pub(super) bundle: u32,
    /// For each end, lower end first, the bundle of messages in its [`Ends::waiting`] that no
    /// longer need to be sent.
    pub(super) needless: [u32; 2],
}

/// The way in which the two ends of a link, 0 and 1, classify the messages between them.
pub(super) trait Ends {
    /// Returns the receiver's result of [`Protocol::concerns`].
    fn concerns(&self, receiver: usize, message: u32) -> Concern;
    /// Returns the sender's result of [`Protocol::awaits`].
    fn awaits(&self, sender: usize, message: u32) -> bool;
    /// Returns the bundle of messages to the other end that wait for the sender's disk, encoded as
    /// if the sender were the lower end.
    fn waiting(&self, sender: usize) -> u32;
}

/// Whether a message is kept, replaced or dropped.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Stays,
    /// The message is replaced by its [`Protocol::gist`].
    Shrinks,
    Goes,
}

/// Decides what happens to one entry of a bundle.
fn fate(ends: &impl Ends, it: u32) -> Fate {
    let (sender, message) = ((it & 1) as usize, it >> 1);
    match ends.concerns(1 - sender, message) {
        Concern::Acts => Fate::Stays,
        Concern::Teaches | Concern::Answers if ends.awaits(sender, message) => Fate::Stays,
        Concern::Teaches => Fate::Shrinks,
        Concern::Answers | Concern::Spent => Fate::Goes,
    }
}

/// An `Ends` that calls the protocol directly on the two node states.
struct Asked<'w, P: Protocol> {
    world: &'w World<P>,
    ends: [End; 2],
    may_crash: bool,
}

impl<P: Protocol> Ends for Asked<'_, P> {
    fn concerns(&self, receiver: usize, message: u32) -> Concern {
        let Self { world, ends, may_crash } = *self;
        if !world.bounds.collect {
            return Concern::Acts;
        }
        let (from, to) = (ReplicaId(ends[1 - receiver].id), world.viewed(ends[receiver].node));
        world.concern((from, world.messages.get(message)), to, may_crash)
    }

    fn awaits(&self, sender: usize, message: u32) -> bool {
        let Self { world, ends, may_crash } = *self;
        let (from, to) = (world.viewed(ends[sender].node), ReplicaId(ends[1 - sender].id));
        world.protocol.awaits(from, world.messages.get(message), to, may_crash)
    }

    fn waiting(&self, sender: usize) -> u32 {
        self.world.facts(self.ends[sender].node).waiting[usize::from(self.ends[1 - sender].id)]
    }
}

/// Returns the index of the link between two nodes. Links are ordered by their higher end, so a
/// smaller world uses a prefix of the indexes.
#[inline]
pub(super) fn link(one: u8, other: u8) -> usize {
    let (low, high) = (usize::from(one.min(other)), usize::from(one.max(other)));
    high * (high - 1) / 2 + low
}

/// Returns the two ends of each link in a world of `nodes` nodes.
pub(super) fn pairs(nodes: u8) -> impl Iterator<Item = (u8, u8)> {
    ENDS.into_iter().take_while(move |&(_, high)| high < nodes)
}

/// Encodes a message as a bundle entry: the message's id, and one bit for its direction. A bundle
/// therefore contains no node names, and equal messages form equal bundles on any link.
pub(super) fn bundled(message: u32, from: u8, to: u8) -> u32 {
    message << 1 | u32::from(from > to)
}

/// Decodes a bundle entry on the link between `low` and `high` into its sender, receiver and
/// message id.
#[inline]
pub(super) fn unbundled(it: u32, (low, high): (u8, u8)) -> (u8, u8, u32) {
    let (from, to) = std::hint::select_unpredictable(it & 1 == 0, (low, high), (high, low));
    (from, to, (it & !BREAK) >> 1)
}

/// Returns how many messages a signature must classify to cover every message in a bundle.
pub(super) fn spoken_of(bundle: &[u32]) -> u32 {
    bundle.last().map_or(0, |it| (it >> 1) + 1)
}

impl<P: Protocol> World<P> {
    /// Returns the sender, receiver and id of each message in flight.
    pub(super) fn deliveries(
        &self,
        links: &Links,
    ) -> impl Iterator<Item = (u8, u8, u32)> + use<'_, P> {
        pairs(self.protocol.nodes()).zip(*links).flat_map(|(ends, bundle)| {
            self.bundles.get(bundle).iter().map(move |&it| unbundled(it, ends))
        })
    }

    /// Merges the bundle that was in flight on a link with the bundle just sent on it, and drops
    /// obsolete messages.
    pub(super) fn settle(&self, bundles: [u32; 2], ends: [End; 2], may_crash: bool) -> Settled {
        self.known.settled.get_or_compute((bundles, ends.map(|end| end.node), may_crash), || {
            self.sift(bundles, ends, &Asked { world: self, ends, may_crash })
        })
    }

    /// Does the work of `settle`, using `said` to classify the messages.
    pub(super) fn sift(&self, bundles: [u32; 2], ends: [End; 2], said: &impl Ends) -> Settled {
        let [before, sent] = bundles.map(|it| &self.bundles.get(it)[..]);
        let fate = |said, it| {
            let fate = fate(said, it);
            self.audit.note_forgetting(fate != Fate::Stays);
            fate
        };
        let stays = |&it: &u32| match fate(said, it) {
            Fate::Stays => Some(it),
            Fate::Shrinks => {
                let receiver = ends[1 - (it & 1) as usize];
                self.gist(receiver.node, it >> 1).map(|gist| gist << 1 | it & 1)
            }
            Fate::Goes => None,
        };
        let mut left = Vec::with_capacity(before.len() + sent.len());
        for it in before.iter().chain(sent) {
            left.extend(stays(it));
        }
        self.arrange(&mut left);
        let number = |messages: &[u32], (likely, its): (u32, &[u32])| match messages {
            [] => EMPTY,
            _ if messages == its => likely,
            _ => self.number_bundle(messages),
        };
        let bundle = number(&left, (bundles[0], before));
        let needless = [0, 1].map(|sender: u32| {
            let waiting = said.waiting(sender as usize);
            if waiting == EMPTY {
                return EMPTY;
            }
            let messages = self.bundles.get(waiting);
            // The network is a set, so a waiting message is redundant if an equal one is already in
            // flight.
            let is_needless = |it: u32| fate(said, it) == Fate::Goes || left.contains(&it);
            let needless: Vec<u32> =
                messages.iter().copied().filter(|it| is_needless(it | sender)).collect();
            number(&needless, (waiting, messages))
        });
        Settled { bundle, needless }
    }

    /// Returns the gist of a message whose receiver classifies it as [`Concern::Teaches`].
    pub(super) fn gist(&self, node: u32, message: u32) -> Option<u32> {
        self.known.gists.get_or_compute([node, message], || {
            let gist = self.protocol.gist(self.messages.get(message), self.viewed(node))?;
            Some(self.number_message(gist, Origin::Gist { node, message }))
        })
    }

    /// Returns a bundle with one entry removed.
    pub(super) fn taken_from(&self, bundle: u32, message: u32) -> u32 {
        let left = self.bundles.get(bundle).iter().copied().filter(|&it| it != message);
        self.number_bundle(&left.collect::<Vec<_>>())
    }

    /// Groups a node's sends into one bundle per receiver. `bundle` encodes a message id and its
    /// receiver as a bundle entry, and `origin` gives the journal entry for the n-th message.
    pub(super) fn bundles_of(
        &self,
        bundle: impl Fn(u32, u8) -> u32,
        sends: impl IntoIterator<Item = (ReplicaId, Message<P>)>,
        origin: impl Fn(u32) -> Origin<'static>,
    ) -> [u32; NODES_MAX] {
        let mut bundles: [Vec<u32>; NODES_MAX] = Default::default();
        for (nth, (to, message)) in (0..).zip(sends) {
            let message = bundle(self.number_message(message, origin(nth)), to.0);
            bundles[usize::from(to.0)].push(message);
        }
        bundles.map(|mut bundle| {
            self.arrange(&mut bundle);
            if bundle.is_empty() { EMPTY } else { self.number_bundle(&bundle) }
        })
    }

    /// Returns the id of the bundle with the same messages in the opposite directions.
    pub(super) fn flipped(&self, bundle: u32) -> u32 {
        *self.known.flipped.get_or_fill(bundle as usize, || {
            let mut messages: Vec<u32> = self.bundles.get(bundle).iter().map(|it| it ^ 1).collect();
            self.arrange(&mut messages);
            self.number_bundle(&messages)
        })
    }
}
