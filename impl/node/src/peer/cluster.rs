//! What a node knows about its cluster: the id, the feature level and the shared secret.

use super::tls::PeerTls;
use ring::hmac;
use ringleader_replica::embed::Lineage;
use ringleader_wire::cluster::{ClusterId, FeatureLevel, Identity, Proof};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use tokio::sync::{Notify, watch};

/// The text from which the lookup password is derived. It is shorter than any handshake's transcript.
const LOOKUP: &[u8] = b"peer address";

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
    /// For an embedded member, the cluster ids that it may have. Such a member starts with a
    /// provisional id rather than with none.
    lineage: Cell<Option<Lineage>>,
}

impl Cluster {
    /// Creates a view from the stored identity. If a secret is given, only peers that have it are
    /// accepted, and the connections to them are encrypted.
    #[must_use]
    pub fn new(identity: Identity, secret: Option<&[u8]>) -> Self {
        Self(Rc::new(Shared {
            identity: watch::Sender::new(identity),
            changed: Notify::new(),
            secrets: RefCell::new(secret.into_iter().map(key).collect()),
            tls: RefCell::default(),
            lineage: Cell::new(None),
        }))
    }

    /// Creates the view of an embedded member, whose cluster's feature level never rises.
    pub(crate) fn embedded(identity: Identity, lineage: Lineage, secret: Option<&[u8]>) -> Self {
        let cluster = Self::new(identity, secret);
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
        identity.cluster.is_some()
            && (self.is_embedded() || identity.level >= FeatureLevel::SUPPORTED)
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

    pub(crate) fn has_secret(&self) -> bool {
        !self.0.secrets.borrow().is_empty()
    }

    /// Returns the password with which this process asks a node's API port for that node's peer
    /// address, or `None` if no secret is configured. The password is good for nothing else.
    #[must_use]
    pub fn lookup_password(&self) -> Option<Proof> {
        self.prove(LOOKUP)
    }

    /// Returns whether `password` is the [`Self::lookup_password`] of an accepted secret.
    #[must_use]
    pub fn is_lookup_password(&self, password: Proof) -> bool {
        self.is_proven(LOOKUP, Some(password))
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
