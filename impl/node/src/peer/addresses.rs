//! The addresses of other nodes, both those from the configuration and those learned at run time.

use crate::limits::{ADDRESS_LENGTH_MAX, PEERS_MAX};
use ringleader_core::ids::ReplicaId;
use ringleader_protocols::host::NodeId;
use ringleader_storage::store::Store;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

/// The prefix of a learned address's key in the store. The node's id follows it.
const RECORD_PREFIX: &[u8] = b"na";

/// A node's address book. Until [`Addresses::allow_moves`] is called, a configured address takes
/// precedence over a learned one, because it may lead through a proxy.
#[derive(Default)]
pub(crate) struct Addresses {
    configured: RefCell<BTreeMap<NodeId, String>>,
    may_move: Cell<bool>,
    learned: RefCell<BTreeMap<NodeId, String>>,
    /// The store in which learned addresses are saved for the next start.
    store: RefCell<Option<Store>>,
}

impl Addresses {
    pub(crate) fn configured(addresses: BTreeMap<ReplicaId, String>) -> Self {
        let configured = addresses.into_iter().map(|(id, address)| (id.into(), address)).collect();
        Self { configured: RefCell::new(configured), ..Self::default() }
    }

    /// Adds this node's own address. A node that has joined the cluster needs this, because it is
    /// not among the configured nodes.
    pub(crate) fn with_own(mut self, id: NodeId, address: String) -> Self {
        self.configured.get_mut().insert(id, address);
        self
    }

    /// Loads the addresses that earlier runs have saved in `store`, and saves newly learned
    /// addresses there from now on.
    pub(crate) fn keep_in(&self, store: &Store) {
        for (key, address) in store.records() {
            if let Some(Ok(id)) = key.strip_prefix(RECORD_PREFIX).map(TryInto::try_into)
                && let Ok(address) = String::from_utf8(address)
            {
                self.learned.borrow_mut().insert(NodeId(u64::from_be_bytes(id)), address);
            }
        }
        self.store.replace(Some(store.clone()));
    }

    /// Sets this node's own address, and allows learned addresses to replace the configured ones.
    /// Returns the configured addresses of the other nodes.
    pub(crate) fn allow_moves(&self, id: NodeId, address: String) -> Vec<String> {
        self.may_move.set(true);
        let mut configured = self.configured.replace([(id, address)].into());
        configured.remove(&id);
        for (&node, address) in &configured {
            self.learned.borrow_mut().entry(node).or_insert_with(|| address.clone());
        }
        configured.into_values().collect()
    }

    pub(crate) fn may_move(&self) -> bool {
        self.may_move.get()
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<String> {
        self.configured.borrow().get(&node).or(self.learned.borrow().get(&node)).cloned()
    }

    /// Returns every node that has an address, in ascending order.
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        let mut nodes: Vec<_> =
            self.configured.borrow().keys().chain(self.learned.borrow().keys()).copied().collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    /// Sets or removes a learned address. Returns whether that changed anything.
    pub(crate) fn set(&self, node: NodeId, address: Option<String>) -> bool {
        let mut learned = self.learned.borrow_mut();
        if self.configured.borrow().contains_key(&node) || learned.get(&node) == address.as_ref() {
            return false;
        }
        let is_full = learned.len() >= PEERS_MAX && !learned.contains_key(&node);
        if address.as_ref().is_some_and(|it| is_full || it.len() > ADDRESS_LENGTH_MAX) {
            tracing::warn!(node = node.0, "ignored an address: it is too long, or one too many");
            return false;
        }
        if let Some(store) = &*self.store.borrow() {
            let key = [RECORD_PREFIX, &node.0.to_be_bytes()].concat();
            store.set_record(&key, address.as_ref().map(String::as_bytes));
            store.request_flush();
        }
        match address {
            Some(address) => learned.insert(node, address),
            None => learned.remove(&node),
        };
        true
    }

    /// Drops the reference to the store, so that its files can close.
    pub(crate) fn close(&self) {
        self.store.take();
    }
}

impl std::fmt::Debug for Addresses {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_map()
            .entries(self.configured.borrow().iter())
            .entries(self.learned.borrow().iter())
            .finish()
    }
}
