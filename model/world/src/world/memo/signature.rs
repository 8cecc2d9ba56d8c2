//! Link signatures: how a node classifies each message on its link to one peer, as an id.
//!
//! Which messages are obsolete depends on the two nodes only through this classification. Many node
//! states have the same signature, so one computed result serves many pairs of nodes.
//!
//! New messages are discovered during the search, so a signature is a growing list with one class
//! per message. A node shares a signature up to the last message that it has classified. If a node
//! classifies a later message differently, it branches off to a new signature. The other nodes keep
//! the old id and its cached results.

use crate::world::network::{End, Ends, Settled};
use crate::world::protocol::{Concern, Protocol};
use crate::world::{NODES_MAX, World};
use ringleader_core::ids::ReplicaId;
use rustc_hash::FxHashMap;

/// A node's classification of a message, as bit fields. The low bits index [`CONCERNS`], for when
/// the node receives the message. The [`AWAITS`] bit applies when the node sent it. The bits from
/// [`GIST_FROM`] up hold the id of its gist.
type MessageClass = u32;

const CONCERNS: [Concern; 4] = [Concern::Acts, Concern::Teaches, Concern::Answers, Concern::Spent];
const AWAITS: MessageClass = 4;
const GIST_FROM: u32 = 3;

struct Signature {
    /// The bundle that waits for the disk.
    waiting: u32,
    /// The class of each message, indexed by message id.
    classes: Vec<MessageClass>,
}

/// All signatures, by number.
#[derive(Default)]
pub(in crate::world) struct Signatures {
    all: Vec<Signature>,
    /// The root signature for each bundle that waits for the disk.
    roots: FxHashMap<u32, u32>,
    /// The branch to take from a signature when a node gives a message a different class, keyed by
    /// signature, message and that class.
    branches: FxHashMap<(u32, usize, MessageClass), u32>,
}

/// The link signatures of one node state, and how many messages they cover.
#[derive(Clone, Copy, Default)]
pub(in crate::world) struct Shared {
    /// The signature of the link to each other node, indexed by that node's id.
    pub(in crate::world) signatures: [u32; NODES_MAX],
    /// The number of messages that the node has classified, or `None` if its signatures have not
    /// been requested yet.
    pub(in crate::world) messages: Option<u32>,
}

impl Signatures {
    fn add(all: &mut Vec<Signature>, signature: Signature) -> u32 {
        all.push(signature);
        u32::try_from(all.len() - 1).expect("fewer than 2^32 signatures")
    }

    /// Returns the signature of a node that has not classified any message yet.
    fn root(&mut self, waiting: u32) -> u32 {
        let blank = Signature { waiting, classes: Vec::new() };
        *self.roots.entry(waiting).or_insert_with(|| Self::add(&mut self.all, blank))
    }

    /// Returns the signature of a node that agrees with signature `number` on all messages before
    /// `first`, and gives the following messages these `classes`.
    fn follow(&mut self, mut number: u32, mut first: usize, mut classes: &[MessageClass]) -> u32 {
        loop {
            let known = &mut self.all[number as usize];
            let same =
                known.classes[first..].iter().zip(classes).take_while(|(a, b)| a == b).count();
            (first, classes) = (first + same, &classes[same..]);
            let Some(&class) = classes.first().filter(|_| first < known.classes.len()) else {
                known.classes.extend(classes);
                return number;
            };
            number = *self.branches.entry((number, first, class)).or_insert_with(|| {
                let Signature { waiting, classes } = &self.all[number as usize];
                let branch = Signature { waiting: *waiting, classes: classes[..first].to_vec() };
                Self::add(&mut self.all, branch)
            });
        }
    }
}

impl Ends for [&Signature; 2] {
    fn concerns(&self, receiver: usize, message: u32) -> Concern {
        CONCERNS[(self[receiver].classes[message as usize] % AWAITS) as usize]
    }

    fn awaits(&self, sender: usize, message: u32) -> bool {
        self[sender].classes[message as usize] & AWAITS != 0
    }

    fn waiting(&self, sender: usize) -> u32 {
        self[sender].waiting
    }
}

impl<P: Protocol> World<P> {
    /// Returns a node state's link signatures, extended to cover at least `messages` messages.
    pub(in crate::world) fn signatures(&self, node: u32, may_crash: bool, messages: u32) -> Shared {
        let facts = self.facts(node);
        let shared = facts.shared[usize::from(may_crash)].lock();
        let mut shared = shared.expect("no thread panics while it asks");
        if shared.messages < Some(messages) {
            let asked = shared.messages.unwrap_or(0)..self.message_count();
            for other in (0..self.protocol.nodes()).filter(|&other| other != self.node(node).id.0) {
                let classes = self.classes(node, ReplicaId(other), may_crash, asked.clone());
                let mut all = self.signatures.write().expect("no thread panics while it adds one");
                let number = &mut shared.signatures[usize::from(other)];
                if asked.start == 0 {
                    *number = all.root(facts.waiting[usize::from(other)]);
                }
                *number = all.follow(*number, asked.start as usize, &classes);
            }
            shared.messages = Some(asked.end);
        }
        *shared
    }

    fn classes(
        &self,
        node: u32,
        other: ReplicaId,
        may_crash: bool,
        messages: std::ops::Range<u32>,
    ) -> Vec<MessageClass> {
        if !self.bounds.collect {
            const _: () = assert!(matches!(CONCERNS[0], Concern::Acts));
            return vec![0; messages.len()];
        }
        let node = self.viewed(node);
        let class = |message| {
            let concern = self.concern((other, message), node, may_crash);
            let place = (0..).zip(CONCERNS).find(|(_, it)| *it == concern).expect("all are listed");
            let awaits = self.protocol.awaits(node, message, other, may_crash);
            let gist = || self.gist_ids.number(self.protocol.gist(message, node)) << GIST_FROM;
            place.0
                | (MessageClass::from(awaits) * AWAITS)
                | if concern == Concern::Teaches { gist() } else { 0 }
        };
        messages.map(|number| class(self.messages.get(number))).collect()
    }

    fn message_count(&self) -> u32 {
        u32::try_from(self.messages.len()).expect("their numbers are words")
    }

    /// Like [`World::settle`], but classifies messages by the two ends' signatures, which must
    /// cover all messages in the bundles.
    pub(in crate::world) fn settle_by_signatures(
        &self,
        bundles: [u32; 2],
        ends: [End; 2],
        signatures: [u32; 2],
    ) -> Settled {
        let known = self.signatures.read().expect("no thread panics while it adds one");
        self.sift(bundles, ends, &signatures.map(|it| &known.all[it as usize]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tries every list of up to four classes with three possible values each, added both all at
    /// once and in two parts.
    #[test]
    fn a_signature_starts_with_its_classes_and_equal_lists_share_a_number() {
        let mut known = Signatures::default();
        let root = known.root(7);
        let list = |length, number: u32| (0..length).map(|at| number / 3_u32.pow(at) % 3).collect();
        let lists = (0..=4).flat_map(|length| (0..81).map(move |number| list(length, number)));
        let lists: Vec<Vec<MessageClass>> = lists.collect();
        let numbers: Vec<u32> = lists.iter().map(|it| known.follow(root, 0, it)).collect();
        for (list, &number) in lists.iter().zip(&numbers) {
            assert!(known.all[number as usize].classes.starts_with(list));
            for cut in 0..=list.len() {
                let begun = known.follow(root, 0, &list[..cut]);
                assert_eq!(known.follow(begun, cut, &list[cut..]), number);
            }
        }
        assert_eq!(known.all.len(), 81, "shorter lists share the numbers of longer ones");
        assert_ne!(known.root(8), root);
    }
}
