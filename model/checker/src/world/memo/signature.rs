//! All that a node has to say about its link to one other node, as a number.
//!
//! What comes of a link depends on the nodes at its ends only through what they say of messages. Many
//! states of a node say the same, so that what was worked out for one pair of nodes serves many.
//!
//! Messages keep coming while a world is explored. An opinion is therefore a list that grows, a stance for
//! each message, and a node *shares* it as far as it was asked. Who says something else of a later message
//! branches off; all others keep their number, and what was worked out under it.

use crate::world::network::{End, Ends, Settled};
use crate::world::protocol::{Concern, Protocol};
use crate::world::{NODES_MAX, World};
use ringleader_core::ids::ReplicaId;
use rustc_hash::FxHashMap;

/// What a node says of a message: its place in [`CONCERNS`] if it comes in, [`AWAITS`] if it went out, and
/// from [`GIST_FROM`] the number of its gist.
type Stance = u32;

const CONCERNS: [Concern; 4] = [Concern::Acts, Concern::Teaches, Concern::Answers, Concern::Spent];
const AWAITS: Stance = 4;
const GIST_FROM: u32 = 3;

struct Opinion {
    /// The bundle that waits for the disk.
    waiting: u32,
    /// By message.
    stances: Vec<Stance>,
}

/// All opinions, by number.
#[derive(Default)]
pub(in crate::world) struct Opinions {
    all: Vec<Opinion>,
    /// By what waits for the disk.
    roots: FxHashMap<u32, u32>,
    /// By opinion, message, and another stance than it has there.
    branches: FxHashMap<(u32, usize, Stance), u32>,
}

/// Which opinions a node shares, and how far.
#[derive(Clone, Copy, Default)]
pub(in crate::world) struct Shared {
    /// By the other node.
    pub(in crate::world) opinions: [u32; NODES_MAX],
    /// Of so many messages it was asked; nothing before it was asked at all.
    pub(in crate::world) messages: Option<u32>,
}

impl Opinions {
    fn add(all: &mut Vec<Opinion>, opinion: Opinion) -> u32 {
        all.push(opinion);
        u32::try_from(all.len() - 1).expect("fewer than 2^32 opinions")
    }

    /// That of a node which has said nothing yet.
    fn root(&mut self, waiting: u32) -> u32 {
        let blank = Opinion { waiting, stances: Vec::new() };
        *self.roots.entry(waiting).or_insert_with(|| Self::add(&mut self.all, blank))
    }

    /// That of a node which shares one up to message `first`, and says this of the following.
    fn follow(&mut self, mut number: u32, mut first: usize, mut stances: &[Stance]) -> u32 {
        loop {
            let known = &mut self.all[number as usize];
            let same =
                known.stances[first..].iter().zip(stances).take_while(|(a, b)| a == b).count();
            (first, stances) = (first + same, &stances[same..]);
            let Some(&stance) = stances.first().filter(|_| first < known.stances.len()) else {
                known.stances.extend(stances);
                return number;
            };
            number = *self.branches.entry((number, first, stance)).or_insert_with(|| {
                let Opinion { waiting, stances } = &self.all[number as usize];
                let branch = Opinion { waiting: *waiting, stances: stances[..first].to_vec() };
                Self::add(&mut self.all, branch)
            });
        }
    }
}

impl Ends for [&Opinion; 2] {
    fn concerns(&self, receiver: usize, message: u32) -> Concern {
        CONCERNS[(self[receiver].stances[message as usize] % AWAITS) as usize]
    }

    fn awaits(&self, sender: usize, message: u32) -> bool {
        self[sender].stances[message as usize] & AWAITS != 0
    }

    fn waiting(&self, sender: usize) -> u32 {
        self[sender].waiting
    }
}

impl<P: Protocol> World<P> {
    /// The opinions of a node about its links: of at least so many messages.
    pub(in crate::world) fn opinions(&self, node: u32, may_crash: bool, messages: u32) -> Shared {
        let sheet = self.sheet(node);
        let shared = sheet.shared[usize::from(may_crash)].lock();
        let mut shared = shared.expect("no thread panics while it asks");
        if shared.messages < Some(messages) {
            let asked = shared.messages.unwrap_or(0)..self.message_count();
            for other in (0..self.protocol.nodes()).filter(|&other| other != self.node(node).id.0) {
                let stances = self.stances(node, ReplicaId(other), may_crash, asked.clone());
                let mut all = self.opinions.write().expect("no thread panics while it adds one");
                let number = &mut shared.opinions[usize::from(other)];
                if asked.start == 0 {
                    *number = all.root(sheet.waiting[usize::from(other)]);
                }
                *number = all.follow(*number, asked.start as usize, &stances);
            }
            shared.messages = Some(asked.end);
        }
        *shared
    }

    fn stances(
        &self,
        node: u32,
        other: ReplicaId,
        may_crash: bool,
        messages: std::ops::Range<u32>,
    ) -> Vec<Stance> {
        if !self.bounds.collect {
            const _: () = assert!(matches!(CONCERNS[0], Concern::Acts));
            return vec![0; messages.len()];
        }
        let node = self.viewed(node);
        let stance = |message| {
            let concern = self.protocol.concerns(other, message, node, may_crash);
            let place = (0..).zip(CONCERNS).find(|(_, it)| *it == concern).expect("all are listed");
            let awaits = self.protocol.awaits(node, message, other, may_crash);
            let gist = || self.sayings.number(self.protocol.gist(message, node)) << GIST_FROM;
            place.0
                | (Stance::from(awaits) * AWAITS)
                | if concern == Concern::Teaches { gist() } else { 0 }
        };
        messages.map(|number| stance(self.messages.get(number))).collect()
    }

    fn message_count(&self) -> u32 {
        u32::try_from(self.messages.len()).expect("their numbers are words")
    }

    /// [`World::settle`] for ends that share these opinions, as far as the messages in question go.
    pub(in crate::world) fn settle_by_opinions(
        &self,
        bundles: [u32; 2],
        ends: [End; 2],
        opinions: [u32; 2],
    ) -> Settled {
        let known = self.opinions.read().expect("no thread panics while it adds one");
        self.sift(bundles, ends, &opinions.map(|it| &known.all[it as usize]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every list of up to four stances out of three, told at once or in two parts.
    #[test]
    fn an_opinion_begins_with_what_was_said_and_the_same_words_find_it_again() {
        let mut known = Opinions::default();
        let root = known.root(7);
        let list = |length, number: u32| (0..length).map(|at| number / 3_u32.pow(at) % 3).collect();
        let lists = (0..=4).flat_map(|length| (0..81).map(move |number| list(length, number)));
        let lists: Vec<Vec<Stance>> = lists.collect();
        let numbers: Vec<u32> = lists.iter().map(|it| known.follow(root, 0, it)).collect();
        for (list, &number) in lists.iter().zip(&numbers) {
            assert!(known.all[number as usize].stances.starts_with(list));
            for cut in 0..=list.len() {
                let begun = known.follow(root, 0, &list[..cut]);
                assert_eq!(known.follow(begun, cut, &list[cut..]), number);
            }
        }
        assert_eq!(known.all.len(), 81, "shorter lists share the numbers of longer ones");
        assert_ne!(known.root(8), root);
    }
}
