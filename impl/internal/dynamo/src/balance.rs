//! Measures how evenly three placement schemes spread keys, and how many keys move when a node
//! joins.

use ringleader_protocols::dynamo::{Member, Ring, SLOTS, mix};
use ringleader_protocols::host::NodeId;

/// A way to assign keys to nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Scheme {
    /// The hash of the key modulo the number of nodes.
    Modulo,
    /// A ring with as many tokens as the server uses, at random positions.
    RandomTokens,
    /// The ring that the server builds.
    AllocatedTokens,
}

/// The result for one scheme. Every slot of the ring stands for an equal share of the keys.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Balance {
    /// The number of copies on the fullest node, relative to an equal share.
    pub fullest: f64,
    /// The number of copies on the emptiest node, relative to an equal share.
    pub emptiest: f64,
    /// The share of all copies that change node when one more node joins.
    pub moved: f64,
    /// The share of all copies that the new node takes.
    pub taken: f64,
}

/// Measures a scheme for a cluster of equal nodes, which are assigned to `zones` zones round-robin.
#[must_use]
pub fn measure(scheme: Scheme, nodes: u32, zones: u32, replicas: u32) -> Balance {
    let mut ring = Ring::default();
    let mut before = Ring::default();
    for id in (0..=u64::from(nodes)).filter(|_| scheme != Scheme::Modulo) {
        before.clone_from(&ring);
        let member = Member::new(NodeId(id), 0, &(id % u64::from(zones.max(1))).to_string(), 100);
        if scheme == Scheme::AllocatedTokens {
            ring.allocate(member);
        } else {
            let slot = |nth| u16::try_from(mix(mix(0, id), nth) >> 48).unwrap_or(0);
            ring.insert(member, (0..Ring::TOKENS.into()).map(slot));
        }
    }
    let replicas = replicas.min(nodes);
    let owners = |ring: &Ring, nodes: u32, slot: u16| match scheme {
        Scheme::Modulo => {
            (0..replicas).map(|nth| NodeId(((u32::from(slot) + nth) % nodes).into())).collect()
        }
        Scheme::RandomTokens | Scheme::AllocatedTokens => {
            ring.preference_list(slot, replicas as usize)
        }
    };
    let mut held = vec![0_u32; nodes as usize];
    let (mut moved, mut taken) = (0_u32, 0_u32);
    for slot in 0..=u16::MAX {
        let old: Vec<NodeId> = owners(&before, nodes, slot);
        for node in &old {
            held[usize::try_from(node.0).unwrap_or(0)] += 1;
        }
        for node in owners(&ring, nodes + 1, slot) {
            moved += u32::from(!old.contains(&node));
            taken += u32::from(node.0 == u64::from(nodes));
        }
    }
    let share = |copies: u32| f64::from(copies) / f64::from(SLOTS) / f64::from(replicas);
    let relative = |copies: Option<&u32>| share(copies.copied().unwrap_or(0)) * f64::from(nodes);
    Balance {
        fullest: relative(held.iter().max()),
        emptiest: relative(held.iter().min()),
        moved: share(moved),
        taken: share(taken),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allocated_tokens_balance_a_hundred_nodes() {
        let balance = measure(Scheme::AllocatedTokens, 100, 1, 3);
        println!("{balance:?}");
        assert!(balance.fullest <= 1.05, "{balance:?}");
        assert!((0.95..1.05).contains(&(balance.taken * 101.0)), "{balance:?}");
        assert!(balance.moved <= balance.taken, "keys moved between old nodes: {balance:?}");
        assert!(measure(Scheme::RandomTokens, 100, 1, 3).fullest > 1.1);
        assert!(measure(Scheme::Modulo, 100, 1, 1).moved > 0.98);
    }
}
