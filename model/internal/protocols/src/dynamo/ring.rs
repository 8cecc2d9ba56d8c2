//! The ring of Dynamo mode: weighted virtual nodes on 65,536 slots, and zone-aware preference lists.
//!
//! A token owns the slots after the previous token, up to and including its own. Slots are also the
//! leaves of the Merkle trees, so no leaf is split between owners. The preference lists are the
//! same as those of `keyspace::ring::TokenRing`, but are computed without
//! visiting every token.
//!
//! Tokens are not placed at random. For each new token, a few candidate positions are tried, and
//! the one that best balances the nodes' loads for replication factors one, two and three is
//! chosen.
//!
//! Source: `DeCandia` et al. 2007, sections 4.2 and 4.3; Lambov, CASSANDRA-7032.

use super::blob::{mix, pick};
use crate::host::NodeId;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

/// The number of positions on the ring.
pub const SLOTS: u32 = 1 << 16;

/// The highest replication factor that token allocation balances for.
const RANKS: usize = 3;

/// The number of segments that allocation considers for each token.
const CANDIDATES: u64 = 32;

/// A node of the ring.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Member {
    /// The node's id.
    pub node: NodeId,
    /// The id of the node's store, or 0 if that is not known yet.
    pub store: u64,
    /// The node's failure domain.
    pub zone: String,
    /// The node's relative capacity. The default is 100.
    pub weight: u32,
}

impl Member {
    /// A member with a weight of at least 1.
    #[must_use]
    pub fn new(node: NodeId, store: u64, zone: &str, weight: u32) -> Self {
        Self { node, store, zone: zone.into(), weight: weight.max(1) }
    }
}

/// Members and their tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Ring {
    pub(super) members: Vec<Member>,
    /// Each token's slot and the index of its member, sorted by slot.
    tokens: Vec<(u16, usize)>,
    /// The number of distinct zones.
    zones: usize,
}

/// The number of slots that a node holds at replication factors one, two and three.
type Load = [f64; RANKS];

impl Ring {
    /// The number of tokens for a node of weight 100.
    pub const TOKENS: u32 = 64;

    /// The members, in the order in which they joined.
    #[must_use]
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// A member by its id.
    #[must_use]
    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.node == node)
    }

    /// The tokens, in order.
    pub fn tokens(&self) -> impl Iterator<Item = (u16, NodeId)> {
        self.tokens.iter().map(|&(slot, member)| (slot, self.members[member].node))
    }

    /// The first `count` distinct nodes clockwise from a slot: one per zone first, then the others.
    #[must_use]
    pub fn preference_list(&self, slot: u16, count: usize) -> Vec<NodeId> {
        let start = self.tokens.partition_point(|token| token.0 < slot);
        self.walk(start, count).into_iter().map(|member| self.members[member].node).collect()
    }

    fn walk(&self, start: usize, count: usize) -> Vec<usize> {
        let count = count.min(self.members.len());
        let zones = count.min(self.zones);
        let mut list: Vec<usize> = Vec::with_capacity(count + 1);
        let mut spread = 0; // The first `spread` of the list are in distinct zones.
        for step in 0..self.tokens.len() {
            let member = self.tokens[(start + step) % self.tokens.len()].1;
            if list.contains(&member) {
                continue;
            }
            let zone = &self.members[member].zone;
            if spread < zones && list[..spread].iter().all(|it| self.members[*it].zone != *zone) {
                list.insert(spread, member);
                spread += 1;
            } else {
                list.push(member);
            }
            if spread == zones && list.len() >= count {
                break;
            }
        }
        list.truncate(count);
        list
    }

    /// Adds a member with tokens at the given slots. A slot that already has a token keeps its
    /// owner.
    ///
    /// # Panics
    /// If the node is a member already.
    pub fn insert(&mut self, member: Member, slots: impl IntoIterator<Item = u16>) {
        assert!(self.member(member.node).is_none(), "{:?} is already in the ring", member.node);
        self.members.push(member);
        self.count_zones();
        for slot in slots {
            if let Err(at) = self.tokens.binary_search_by_key(&slot, |token| token.0) {
                self.tokens.insert(at, (slot, self.members.len() - 1));
            }
        }
    }

    /// Removes a member and its tokens.
    pub fn remove(&mut self, node: NodeId) {
        let Some(index) = self.members.iter().position(|it| it.node == node) else { return };
        self.members.remove(index);
        self.tokens.retain(|token| token.1 != index);
        self.tokens.iter_mut().filter(|token| token.1 > index).for_each(|token| token.1 -= 1);
        self.count_zones();
    }

    fn count_zones(&mut self) {
        self.zones = self.members.iter().map(|it| &it.zone).collect::<BTreeSet<_>>().len();
    }

    /// Adds a member and chooses its tokens. The same ring and member give the same tokens.
    pub fn allocate(&mut self, member: Member) {
        let count = (Self::TOKENS * member.weight.min(1600) / 100).max(16);
        let slot = |position: u32| u16::try_from(position % SLOTS).unwrap_or(0);
        let Some(largest) = (0..self.tokens.len()).max_by_key(|at| self.length(*at)) else {
            self.insert(member, (1..=count).map(|nth| slot(nth * SLOTS / count - 1)));
            return;
        };
        let first = self.tokens[largest].0.wrapping_sub(slot(self.length(largest) / 2));
        self.insert(member, [first]);
        let new = self.members.len() - 1;
        let mut loads = vec![[0.0; RANKS]; self.members.len()];
        for at in 0..self.tokens.len() {
            credit(&mut loads, &self.walk(at, RANKS), f64::from(self.length(at)));
        }
        for nth in 2..=count {
            let seed = mix(self.members[new].node.0, nth.into());
            let grown = f64::from(nth) / f64::from(count);
            let Some((token, changes)) = self.best_token(&loads, seed, grown) else { continue };
            let at = self.tokens.partition_point(|it| it.0 < token);
            self.tokens.insert(at, (token, new));
            for (member, change) in changes {
                (0..RANKS).for_each(|rank| loads[member][rank] += change[rank]);
            }
        }
    }

    /// Finds the best next token for the newest member, which is the candidate that increases the
    /// sum of squared loads the least. Returns that token and the load changes that it causes.
    /// `grown` is the fraction of its final share that the member should hold with this token.
    fn best_token(
        &mut self,
        loads: &[Load],
        seed: u64,
        grown: f64,
    ) -> Option<(u16, Vec<(usize, Load)>)> {
        let new = self.members.len() - 1;
        let mut best = None;
        let mut lowest = f64::INFINITY;
        for candidate in 0..CANDIDATES {
            // Pick the segment by a random slot, which favors long segments.
            let probe = pick(mix(seed, candidate), SLOTS as usize);
            let at =
                self.tokens.partition_point(|it| usize::from(it.0) < probe) % self.tokens.len();
            let length = self.length(at);
            if length < 2 {
                continue;
            }
            let effects = self.effects_of_token(at);
            for eighths in 1..8 {
                let taken = (length * eighths / 8).max(1);
                let change = |(member, fixed, per_slot): &(usize, Load, Load)| {
                    (
                        *member,
                        core::array::from_fn(|it| fixed[it] + per_slot[it] * f64::from(taken)),
                    )
                };
                let mut cost = 0.0;
                for (member, change) in effects.iter().map(change) {
                    let change: Load = change;
                    let weight = f64::from(self.members[member].weight);
                    let weight = if member == new { weight * grown } else { weight };
                    for (rank, replicas) in [1.0, 2.0, 3.0].into_iter().enumerate() {
                        let growth = change[rank] * (2.0 * loads[member][rank] + change[rank]);
                        cost += growth / weight / replicas;
                    }
                }
                if cost < lowest {
                    lowest = cost;
                    let back = u16::try_from(length - taken).unwrap_or(0);
                    let slot = self.tokens[at].0.wrapping_sub(back);
                    best = Some((slot, effects.iter().map(change).collect()));
                }
            }
        }
        best
    }

    /// Computes how a token of the newest member inside segment `at` would change each member's
    /// load. Each change has a fixed part, from the segments before `at`, and a part per slot that
    /// the token takes over.
    fn effects_of_token(&mut self, at: usize) -> Vec<(usize, Load, Load)> {
        let (new, count) = (self.members.len() - 1, self.tokens.len());
        self.tokens.insert(at, (0, new));
        let lists = (0..=count).map(|back| self.walk(at + count + 1 - back, RANKS));
        let lists: Vec<_> = lists.take_while(|list| list.contains(&new)).take(count).collect();
        self.tokens.remove(at);
        let mut effects: Vec<(usize, Load, Load)> = Vec::new();
        for (back, after) in lists.iter().enumerate() {
            let segment = (at + count - back) % count;
            for (list, sign) in [(&self.walk(segment, RANKS), -1.0), (after, 1.0)] {
                for (position, member) in list.iter().enumerate() {
                    let index =
                        effects.iter().position(|it| it.0 == *member).unwrap_or_else(|| {
                            effects.push((*member, [0.0; RANKS], [0.0; RANKS]));
                            effects.len() - 1
                        });
                    let (_, fixed, per_slot) = &mut effects[index];
                    let (load, slots) =
                        if back == 0 { (per_slot, 1) } else { (fixed, self.length(segment)) };
                    load[position..].iter_mut().for_each(|it| *it += sign * f64::from(slots));
                }
            }
        }
        effects
    }

    /// Returns the number of slots that the token at index `at` owns.
    fn length(&self, at: usize) -> u32 {
        let previous = self.tokens[(at + self.tokens.len() - 1) % self.tokens.len()].0;
        u32::from(self.tokens[at].0.wrapping_sub(previous).wrapping_sub(1)) + 1
    }

    /// Returns the fraction of all keys that each node holds in a table with `n` replicas. The
    /// fractions add up to `n`.
    #[must_use]
    pub fn shares(&self, n: usize) -> BTreeMap<NodeId, f64> {
        let mut shares: BTreeMap<_, _> = self.members.iter().map(|it| (it.node, 0.0)).collect();
        for at in 0..self.tokens.len() {
            for member in self.walk(at, n) {
                let share = shares.entry(self.members[member].node).or_default();
                *share += f64::from(self.length(at)) / f64::from(SLOTS);
            }
        }
        shares
    }
}

fn credit(loads: &mut [Load], list: &[usize], slots: f64) {
    for (position, member) in list.iter().enumerate() {
        loads[*member][position..].iter_mut().for_each(|load| *load += slots);
    }
}
