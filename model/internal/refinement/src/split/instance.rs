//! The sorts and the constants of `split.proof` for one run, and how nodes, groups and tokens are numbered in them.

use super::PROTOCOL;
use anyhow::{Context, Result};
use ringleader_database_models::partition::{Holder, Walk};
use ringleader_proof::Structure;
use ringleader_protocols::host::{GroupId, InitialConfig, Member};
use ringleader_protocols::keyspace::range::Token;
use ringleader_protocols::keyspace::{Descriptor, Epoch};

/// The maximum number of nodes in a model or a walk.
const HOSTS: u64 = 4;
/// The number of abstract nodes. Each stands for one store of a real node, and a real node loses
/// its disk at most once.
pub(super) const NODES: usize = 8;
/// The tokens of the abstract keys. They include both sides of every split point in the models.
pub(super) const TOKENS: [u128; 12] = Walk::TOKENS;

pub(super) fn node((id, store): Holder) -> u64 {
    (store - 1) * HOSTS + id.0
}

pub(super) fn group(id: GroupId) -> u64 {
    id.0 - GroupId::FIRST_PARTITION.0
}

pub(super) fn group_id(group: u64) -> GroupId {
    GroupId(GroupId::FIRST_PARTITION.0 + group)
}

/// Returns the last abstract key whose token is not greater than `token`.
pub(super) fn key(token: u128) -> u64 {
    TOKENS.iter().skip(1).filter(|it| **it <= token).count() as u64
}

pub(super) fn index(element: u64) -> usize {
    usize::try_from(element).expect("a run is short")
}

/// Returns, for each node, the serial number of its storage replica among these members, or 0 if it
/// has none.
pub(super) fn peer_ids(members: &[Member]) -> [u64; NODES] {
    let mut peer_ids = [0; NODES];
    for member in members.iter().filter(|it| !it.is_log_replica()) {
        peer_ids[index(node((member.node, member.store)))] = member.serial;
    }
    peer_ids
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Order {
    parent: u64,
    child: u64,
    cut: u64,
    epoch: u64,
    pub(super) peer_ids: [u64; NODES],
}

impl Order {
    pub(super) fn new(
        parent: GroupId,
        (epoch, cut): (Epoch, Token),
        initial_config: &InitialConfig,
    ) -> Self {
        let peer_ids = peer_ids(&initial_config.roster.members);
        Self {
            parent: group(parent),
            child: group(initial_config.group),
            cut: key(cut.0),
            epoch: epoch.0,
            peer_ids,
        }
    }
}

/// The structure for one run. Split orders are added as the run commits them, which is safe because
/// no action reads an order's constants before then.
#[derive(Clone)]
pub(super) struct Instance {
    first_serials: [u64; NODES],
    orders: Vec<Order>,
}

impl Instance {
    pub(super) fn new(first_serials: [u64; NODES]) -> Self {
        // A sort must not be empty, so start with a dummy order that is never given, for a group
        // that is never created.
        let unused = Order {
            parent: 0,
            child: Walk::SPLITS_MAX + 1,
            cut: 0,
            epoch: 0,
            peer_ids: [0; NODES],
        };
        Self { first_serials, orders: vec![unused] }
    }

    pub(super) fn find(&self, order: &Order) -> Option<u64> {
        self.orders.iter().position(|it| it == order).map(|it| it as u64)
    }

    /// Adds a new order, and returns its element of the sort `order`. Fails if the axioms exclude
    /// that order.
    pub(super) fn add(&mut self, order: Order) -> Result<u64> {
        self.orders.push(order);
        PROTOCOL.check_axioms(self).context("the control plane breaks its rules")?;
        Ok(self.orders.len() as u64 - 1)
    }

    /// Returns the number of groups that may exist so far.
    pub(super) fn groups(&self) -> u64 {
        self.orders[1..].iter().map(|it| it.child).max().unwrap_or(0) + 1
    }
}

impl Structure for Instance {
    fn size(&self, sort: &str) -> u64 {
        match sort {
            "node" => NODES as u64,
            "group" => self.groups(),
            "key" => TOKENS.len() as u64,
            "order" => self.orders.len() as u64,
            // No action or axiom quantifies over the other sorts.
            _ => u64::MAX,
        }
    }

    fn constant(&self, name: &str, arguments: &[u64]) -> u64 {
        let order = || &self.orders[index(arguments[0])];
        match name {
            "first" | "first_image" => 0,
            "first_epoch" => Descriptor::WHOLE.epoch.0,
            "first_serial" => self.first_serials[index(arguments[0])],
            "parent" => order().parent,
            "child" => order().child,
            "cut" => order().cut,
            "old_epoch" => order().epoch,
            "new_epoch" => order().epoch + 1,
            "seat" => order().peer_ids[index(arguments[1])],
            _ => panic!("the abstract split has no constant `{name}`"),
        }
    }

    fn describe(&self, sort: &str, value: u64) -> String {
        match sort {
            "node" if value >= HOSTS => format!("{} with a new disk", value - HOSTS),
            "group" => group_id(value).to_string(),
            "key" => TOKENS[index(value)].to_string(),
            _ => value.to_string(),
        }
    }
}
