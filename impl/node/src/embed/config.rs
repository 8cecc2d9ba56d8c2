//! The settings of an embedded member, with their defaults and checks.

use super::error::Error;
use super::{directory, tls};
use crate::limits::ADDRESS_LENGTH_MAX;
use crate::peer::{Cluster, PeerTls};
use crate::start::{NodeOptions, Options};
use ring::digest::{Context, SHA256};
use ringleader_core::ids::{ReplicaId, Tick};
use ringleader_core::quorum::ReplicaSet;
use ringleader_replica::Tuning;
use ringleader_replica::embed::group_config;
use ringleader_wire::cluster::{ClusterId, FeatureLevel, Identity};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::TcpListener;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

/// A shorter secret could be guessed from one recorded handshake.
const SECRET_BYTES_MIN: usize = 16;
const ELECTION_TIMEOUTS: RangeInclusive<Duration> =
    Duration::from_millis(30)..=Duration::from_mins(1);
const SNAPSHOT_INTERVALS: RangeInclusive<usize> = 1 << 10..=1 << 30;

/// The settings of one member. [`Config::init`] and [`Member::start`](super::Member::start) check them.
#[derive(Clone)]
#[must_use]
pub struct Config {
    name: String,
    founders: Vec<String>,
    pub(super) id: u8,
    directory: PathBuf,
    addresses: BTreeMap<u8, String>,
    listen: Option<String>,
    secret: Option<Vec<u8>>,
    tls: Option<Result<PeerTls, String>>,
    election_timeout: Duration,
    pub(super) timeout: Duration,
    snapshot_interval: usize,
}

impl Config {
    /// The member `id` of the cluster `name`, with its data in `directory`.
    ///
    /// `founders` are the `HOST:PORT` addresses of the first members, whose ids count from 0. The name and
    /// the founders identify the cluster: every member gives the same ones for ever, whoever joins or
    /// leaves. A member that joins later also needs its own [`Config::address`].
    pub fn new(
        name: impl Into<String>,
        founders: impl IntoIterator<Item = impl Into<String>>,
        id: u8,
        directory: impl Into<PathBuf>,
    ) -> Self {
        Self {
            name: name.into(),
            founders: founders.into_iter().map(Into::into).collect(),
            id,
            directory: directory.into(),
            addresses: BTreeMap::new(),
            listen: None,
            secret: None,
            tls: None,
            election_timeout: Duration::from_millis(300),
            timeout: Duration::from_secs(10),
            snapshot_interval: Tuning::default().checkpoint_bytes,
        }
    }

    /// Says where a member is, this one included. It overrides the address of a founder, and the one that
    /// the member was added with.
    pub fn address(mut self, id: u8, address: impl Into<String>) -> Self {
        self.addresses.insert(id, address.into());
        self
    }

    /// Listens here, such as at `0.0.0.0:7000`, instead of at this member's address.
    pub fn listen(self, address: impl Into<String>) -> Self {
        Self { listen: Some(address.into()), ..self }
    }

    /// Accepts only members that have this secret, of at least 16 bytes. It does not encrypt. A member that
    /// listens beyond the loopback interface needs a secret or [`Config::tls`].
    pub fn secret(self, secret: impl Into<Vec<u8>>) -> Self {
        Self { secret: Some(secret.into()), ..self }
    }

    /// Encrypts all connections, and accepts only members with a certificate from `authority`. The arguments
    /// are PEM text. The certificate must name the host of this member's address.
    pub fn tls(
        self,
        authority: impl AsRef<[u8]>,
        certificate: impl AsRef<[u8]>,
        key: impl AsRef<[u8]>,
    ) -> Self {
        let tls = tls::from_pem(authority.as_ref(), certificate.as_ref(), key.as_ref());
        Self { tls: Some(tls.map_err(|error| format!("TLS: {error}"))), ..self }
    }

    /// How long a leader may be silent before it is replaced: from 30 ms to a minute, and 300 ms by default.
    pub fn election_timeout(self, election_timeout: Duration) -> Self {
        Self { election_timeout, ..self }
    }

    /// For how long a call is retried: 10 s by default. The last attempt may take 5 s more, and twice that
    /// for a membership change.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// After how many bytes of commands a snapshot is taken and the log is trimmed: from 1 KiB to 1 GiB, and
    /// 32 MiB by default.
    pub fn snapshot_interval(self, bytes: usize) -> Self {
        Self { snapshot_interval: bytes, ..self }
    }

    /// Creates the data directory. Call it once in a member's life, as a deliberate step, and never because
    /// the directory is missing: a member that has lost its data has forgotten its votes, and could undo
    /// acknowledged commands. Replace such a member by one with a new id.
    ///
    /// # Errors
    /// [`Error::AlreadyInitialized`], [`Error::Directory`] or [`Error::Config`].
    pub fn init(&self) -> Result<(), Error> {
        self.check().map_err(Error::Config)?;
        self.data_directory().create()
    }

    pub(super) fn check(&self) -> Result<(), String> {
        let (addresses, mut seen) = (self.all_addresses(), BTreeSet::new());
        if !(1..=ReplicaSet::IDS.into()).contains(&self.founders.len()) {
            return Err(format!("a cluster has 1 to {} founders", ReplicaSet::IDS));
        }
        for (id, address) in &addresses {
            check_member(id.0, address)?;
            if !seen.insert(address) {
                return Err(format!("two members have the address {address}"));
            }
        }
        if !addresses.contains_key(&ReplicaId(self.id)) {
            return Err(format!("member {} is no founder, so it needs an address", self.id));
        }
        if self.secret.as_ref().is_some_and(|secret| secret.len() < SECRET_BYTES_MIN) {
            return Err(format!("the secret has fewer than {SECRET_BYTES_MIN} bytes"));
        }
        if !ELECTION_TIMEOUTS.contains(&self.election_timeout) {
            return Err(format!("the election timeout is outside {ELECTION_TIMEOUTS:?}"));
        }
        if !SNAPSHOT_INTERVALS.contains(&self.snapshot_interval) {
            return Err(format!("the snapshot interval is outside {SNAPSHOT_INTERVALS:?} bytes"));
        }
        self.tls.clone().transpose().map(drop)
    }

    fn all_addresses(&self) -> BTreeMap<ReplicaId, String> {
        let founders = (0..=u8::MAX).zip(self.founders.iter().cloned());
        founders.chain(self.addresses.clone()).map(|(id, it)| (ReplicaId(id), it)).collect()
    }

    /// A hash of the name and the founders. Members that disagree on these never talk to each other.
    fn cluster_id(&self) -> [u8; 16] {
        let mut hash = Context::new(&SHA256);
        for text in std::iter::once(&self.name).chain(&self.founders) {
            hash.update(&(text.len() as u64).to_le_bytes());
            hash.update(text.as_bytes());
        }
        std::array::from_fn({
            let hash = hash.finish();
            move |at| hash.as_ref()[at]
        })
    }

    pub(super) fn data_directory(&self) -> directory::Directory<'_> {
        directory::Directory::new(&self.directory, self.cluster_id(), self.id)
    }

    /// Opens the peer port. The settings must have passed [`Config::check`].
    pub(super) fn bind(&self) -> Result<tokio::net::TcpListener, Error> {
        let address = self.listen.clone();
        let address = address.unwrap_or_else(|| self.all_addresses()[&ReplicaId(self.id)].clone());
        let failed = |error| Error::Failed(format!("cannot listen at {address}: {error}"));
        let resolved: Vec<_> =
            std::net::ToSocketAddrs::to_socket_addrs(&address).map_err(failed)?.collect();
        let is_guarded = self.secret.is_some() || self.tls.is_some();
        if !is_guarded && resolved.iter().any(|it| !it.ip().is_loopback()) {
            let why = format!("{address} is no loopback address, so it needs a secret or TLS");
            return Err(Error::Config(why));
        }
        let listener = TcpListener::bind(&resolved[..]).map_err(failed)?;
        listener.set_nonblocking(true).map_err(failed)?;
        tokio::net::TcpListener::from_std(listener).map_err(failed)
    }

    /// The node's options. The settings must have passed [`Config::check`].
    pub(super) fn node_options(&self, incarnation: u64) -> NodeOptions {
        let founders = (0..ReplicaSet::IDS).take(self.founders.len()).map(ReplicaId).collect();
        let micros = u64::try_from(self.election_timeout.as_micros()).expect("at most a minute");
        let (interval, default) = (self.snapshot_interval, Tuning::default());
        let options = Options {
            group: group_config(ReplicaId(self.id), founders, Tick(micros)),
            peers: self.all_addresses(),
            tls: self.tls.clone().and_then(Result::ok),
            tuning: Tuning {
                checkpoint_bytes: interval,
                held_back_bytes: interval.saturating_mul(8),
                ..default
            },
            incarnation,
            skew: None,
            evidence: Some(self.directory.clone()),
        };
        let id = ClusterId::from_bytes(self.cluster_id());
        let identity = Identity::new(Some(id), FeatureLevel::THIRD);
        NodeOptions::new(options, Cluster::fixed(identity, self.secret.as_deref()))
    }
}

pub(super) fn check_id(id: u8) -> Result<ReplicaId, String> {
    let ids = ReplicaSet::IDS;
    if id < ids { Ok(ReplicaId(id)) } else { Err(format!("member id {id} is not below {ids}")) }
}

pub(super) fn check_member(id: u8, address: &str) -> Result<ReplicaId, String> {
    let is_valid = |(host, port): (&str, &str)| {
        !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0)
    };
    if address.len() > ADDRESS_LENGTH_MAX || !address.rsplit_once(':').is_some_and(is_valid) {
        return Err(format!("the address `{address:.300}` is not of the form HOST:PORT"));
    }
    check_id(id)
}

/// It leaves out the secret.
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("name", &self.name)
            .field("id", &self.id)
            .field("directory", &self.directory)
            .field("addresses", &self.all_addresses())
            .finish_non_exhaustive()
    }
}
