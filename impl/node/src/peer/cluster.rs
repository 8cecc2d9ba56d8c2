//! What a node knows about its cluster: the id, the feature level, the shared secret, and which level each
//! peer supports.

use super::tls::PeerTls;
use ring::hmac;
use ringleader_core::ids::ReplicaId;
use ringleader_core::quorum::ReplicaSet;
use ringleader_protocols::host::NodeId;
use ringleader_replica::embed::Lineage;
use ringleader_wire::cluster::{ClusterId, FeatureLevel, Identity, Proof};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use tokio::sync::{Notify, watch};

/// A node's view of its cluster. Clones share it, and stay on the node's thread.
///
/// The node learns the cluster's identity from the peers that it accepts. The node's owner adds the
/// identity that the log records by calling [`Cluster::learn`], and persists each change for the
/// next start.
#[derive(Clone, Debug)]
pub struct Cluster(Rc<Shared>);

#[derive(Debug)]
struct Shared {
    identity: watch::Sender<Identity>,
    /// Notified when the identity changes. The `watch` channel is not used for this, because it
    /// wakes its receivers in a random order, which a simulation cannot reproduce.
    changed: Notify,
    /// The shared secrets. The node authenticates itself with the first, and accepts a peer that
    /// has any of them.
    secrets: RefCell<Vec<hmac::Key>>,
    /// TLS settings that override those with which the node started.
    tls: RefCell<Option<PeerTls>>,
    /// The highest level that each peer has reported.
    supported: RefCell<BTreeMap<ReplicaId, FeatureLevel>>,
    /// The number of open connections with peers of feature level 1.
    old_connections: Cell<usize>,
    /// The level that the cluster is expected to reach.
    final_level: Cell<FeatureLevel>,
    /// For an embedded member, the cluster ids that it may have. Such a member starts with a
    /// provisional id rather than with none.
    lineage: Cell<Option<Lineage>>,
}

impl Cluster {
    /// Creates a view from the stored identity. If a secret is given, only peers that have it are
    /// accepted.
    #[must_use]
    pub fn new(identity: Identity, secret: Option<&[u8]>) -> Self {
        Self(Rc::new(Shared {
            identity: watch::Sender::new(identity),
            changed: Notify::new(),
            secrets: RefCell::new(secret.into_iter().map(key).collect()),
            tls: RefCell::default(),
            supported: RefCell::default(),
            old_connections: Cell::new(0),
            final_level: Cell::new(FeatureLevel::SUPPORTED),
            lineage: Cell::new(None),
        }))
    }

    /// Creates the view of an embedded member, whose cluster's feature level never rises.
    pub(crate) fn embedded(identity: Identity, lineage: Lineage, secret: Option<&[u8]>) -> Self {
        let cluster = Self::new(identity, secret);
        cluster.0.final_level.set(identity.level);
        cluster.0.lineage.set(Some(lineage));
        cluster
    }

    pub(crate) fn is_embedded(&self) -> bool {
        self.0.lineage.get().is_some()
    }

    /// Returns this node's identity merged with `theirs`, or `None` if `theirs` belongs to another
    /// cluster.
    pub(crate) fn merged_with(&self, theirs: Identity) -> Option<Identity> {
        let ours = self.identity();
        let mut merged = ours.merged(theirs);
        if let (Some(lineage), Some(own), Some(other)) =
            (self.0.lineage.get(), ours.cluster, theirs.cluster)
        {
            let id = lineage.meet(own.to_bytes(), other.to_bytes())?;
            merged.cluster = Some(ClusterId::from_bytes(id));
        } else if are_foreign(ours, theirs) {
            return None;
        }
        Some(merged)
    }

    /// Replaces the secret for new connections. Peers may also have one of the `accepted` secrets.
    pub fn set_secrets(&self, own: &[u8], accepted: &[Vec<u8>]) {
        let all = [own].into_iter().chain(accepted.iter().map(Vec::as_slice));
        self.0.secrets.replace(all.map(key).collect());
    }

    /// Replaces the certificate and the authority for new connections.
    pub fn set_tls(&self, tls: PeerTls) {
        self.0.tls.replace(Some(tls));
    }

    pub(crate) fn tls(&self) -> Option<PeerTls> {
        self.0.tls.borrow().clone()
    }

    /// Returns the cluster id and the feature level, as far as they are known.
    #[must_use]
    pub fn identity(&self) -> Identity {
        *self.0.identity.borrow()
    }

    /// Returns whether the cluster id is known and the feature level is the highest that this
    /// release supports.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        let identity = self.identity();
        identity.cluster.is_some() && identity.level >= self.0.final_level.get()
    }

    /// Returns a receiver that is notified of each change of the identity.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<Identity> {
        self.0.identity.subscribe()
    }

    /// Waits until the identity differs from `known`.
    pub(crate) async fn changed_from(&self, known: Identity) {
        while self.identity() == known {
            self.0.changed.notified().await;
        }
    }

    /// Merges `identity` into the known identity. Returns `false` and changes nothing if it belongs
    /// to another cluster.
    #[must_use]
    pub fn learn(&self, identity: Identity) -> bool {
        let Some(merged) = self.merged_with(identity) else { return false };
        self.0.identity.send_if_modified(|known| std::mem::replace(known, merged) != merged);
        self.0.changed.notify_waiters();
        true
    }

    /// Returns whether each of `peers` has reported that it supports `level`, and no node of the
    /// first release is connected, whether as a member or as a learner.
    #[must_use]
    pub fn is_supported_by(&self, peers: ReplicaSet, level: FeatureLevel) -> bool {
        let supported = self.0.supported.borrow();
        let supports = |peer| supported.get(&peer).is_some_and(|&it| it >= level);
        self.0.old_connections.get() == 0 && peers.iter().all(supports)
    }

    /// Records the highest level that a peer supports. Only configured nodes are recorded, because
    /// a node that has joined supports the level at which it joined.
    pub(crate) fn note_support(&self, peer: NodeId, level: FeatureLevel) {
        if let Some(peer) = peer.configured() {
            self.0.supported.borrow_mut().insert(peer, level);
        }
    }

    /// Registers a connection that had no handshake. Returns `None` if this node does not allow
    /// such connections, because it has a secret or is above feature level 1.
    pub(crate) fn admit_old(&self, peer: NodeId) -> Option<OldConnection> {
        let peer = peer.configured()?;
        if !self.0.secrets.borrow().is_empty() || self.identity().level > FeatureLevel::FIRST {
            return None;
        }
        self.0.supported.borrow_mut().remove(&peer);
        self.0.old_connections.set(self.0.old_connections.get() + 1);
        Some(OldConnection(self.clone()))
    }

    /// Returns a proof that this node has the secret, or `None` if no secret is configured.
    pub(crate) fn prove(&self, transcript: &[u8]) -> Option<Proof> {
        let tag = hmac::sign(self.0.secrets.borrow().first()?, transcript);
        Some(tag.as_ref().try_into().expect("a tag has 32 bytes"))
    }

    /// Returns whether `proof` shows that the other end has an accepted secret, or neither end has
    /// a secret.
    pub(crate) fn is_proven(&self, transcript: &[u8], proof: Option<Proof>) -> bool {
        let secrets = self.0.secrets.borrow();
        proof.map_or(secrets.is_empty(), |proof| {
            secrets.iter().any(|it| hmac::verify(it, transcript, &proof).is_ok())
        })
    }
}

fn key(secret: &[u8]) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, secret)
}

/// Returns whether both identities have a cluster id and the ids differ.
pub(crate) fn are_foreign(one: Identity, other: Identity) -> bool {
    one.cluster.zip(other.cluster).is_some_and(|(one, other)| one != other)
}

/// An open connection with a peer of feature level 1. It keeps this node from raising the level.
#[derive(Debug)]
pub(crate) struct OldConnection(Cluster);

impl Drop for OldConnection {
    fn drop(&mut self) {
        let count = &self.0.0.old_connections;
        count.set(count.get() - 1);
    }
}

/// Waits until a connection without a handshake must close, because the cluster's feature level has
/// risen. Never returns for a connection that had a handshake.
pub(crate) async fn outdated(old: Option<&OldConnection>) {
    let Some(OldConnection(cluster)) = old else { return std::future::pending().await };
    // This cannot fail, because the sender lives as long as `cluster`.
    let _ = cluster.changes().wait_for(|it| it.level > FeatureLevel::FIRST).await;
}
