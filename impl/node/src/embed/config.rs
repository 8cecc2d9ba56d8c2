//! The settings of an embedded member, with their defaults and checks.

use super::agreement::identity;
use super::directory;
use super::error::Error;
use crate::limits::ADDRESS_LENGTH_MAX;
use crate::peer::{Cluster, FIRST_CLIENT, PeerTls};
use crate::start::{NodeOptions, Options};
use ring::digest::{Context, SHA256};
use ringleader_core::host::NodeId;
use ringleader_core::ids::{ReplicaId, Tick};
use ringleader_core::quorum::ReplicaSet;
use ringleader_replica::Tuning;
use ringleader_replica::embed::{Lineage, Origin, group_config};
use ringleader_replica::flight::Replay;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::TcpListener;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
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
    pub(super) id: u64,
    /// Whether it was made by [`Config::joining`].
    joins: bool,
    directory: PathBuf,
    addresses: BTreeMap<u64, String>,
    listen: Option<String>,
    secret: Option<Vec<u8>>,
    tls: Option<Result<PeerTls, String>>,
    election_timeout: Duration,
    pub(super) timeout: Duration,
    snapshot_interval: usize,
    pub(super) version: u64,
    pub(super) compare_interval: Duration,
}

impl Config {
    /// The member `id` of the cluster `name`, with its data in `directory`.
    ///
    /// `founders` are the `HOST:PORT` addresses of the first members, whose ids count from 0. The name and
    /// the founders identify the cluster: every member gives the same ones for ever, whoever joins or
    /// leaves. For a member that joins later, use [`Config::joining`].
    pub fn new(
        name: impl Into<String>,
        founders: impl IntoIterator<Item = impl Into<String>>,
        id: u8,
        directory: impl Into<PathBuf>,
    ) -> Self {
        Self {
            name: name.into(),
            founders: founders.into_iter().map(Into::into).collect(),
            id: id.into(),
            joins: false,
            directory: directory.into(),
            addresses: BTreeMap::new(),
            listen: None,
            secret: None,
            tls: None,
            election_timeout: Duration::from_millis(300),
            timeout: Duration::from_secs(10),
            snapshot_interval: Tuning::default().checkpoint_bytes,
            version: 0,
            compare_interval: Duration::from_secs(1),
        }
    }

    /// A member that is no founder, and that the others reach at `address`. Its id is any number below 2^63 that the
    /// cluster has never used. It waits until a member calls [`add_voter`](super::Member::add_voter) or
    /// [`add_learner`](super::Member::add_learner) for it.
    pub fn joining(
        name: impl Into<String>,
        founders: impl IntoIterator<Item = impl Into<String>>,
        id: u64,
        address: impl Into<String>,
        directory: impl Into<PathBuf>,
    ) -> Self {
        let addresses = [(id, address.into())].into();
        Self { id, addresses, joins: true, ..Self::new(name, founders, 0, directory) }
    }

    /// [`Config::member_address`] for an id below 256.
    pub fn address(self, id: u8, address: impl Into<String>) -> Self {
        self.member_address(id.into(), address)
    }

    /// Says where a member is, this one included. It overrides the address of a founder, and the one that the member was
    /// added with. A member with an id from 64 on also tells its address to those that it reaches, and that then counts.
    pub fn member_address(mut self, id: u64, address: impl Into<String>) -> Self {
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
    #[cfg(feature = "tls")]
    pub fn tls(
        self,
        authority: impl AsRef<[u8]>,
        certificate: impl AsRef<[u8]>,
        key: impl AsRef<[u8]>,
    ) -> Self {
        let tls = super::tls::from_pem(authority.as_ref(), certificate.as_ref(), key.as_ref());
        Self { tls: Some(tls.map_err(|error| format!("TLS: {error}"))), ..self }
    }

    /// How long a leader may be silent before it is replaced: from 30 ms to a minute, and 300 ms by default.
    pub fn election_timeout(self, election_timeout: Duration) -> Self {
        Self { election_timeout, ..self }
    }

    /// For how long a call is retried: 10 s by default, and at least 2 s for a command or a read. The last attempt may
    /// take 5 s more, and twice that for a membership change. A query that has begun to run is never interrupted.
    /// A command that was sent, and a linearizable read, do not time out while this member applies the commands in front of them.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// After how many bytes of commands a snapshot is taken and the log is trimmed: from 1 KiB to 1 GiB, and
    /// 32 MiB by default.
    pub fn snapshot_interval(self, bytes: usize) -> Self {
        Self { snapshot_interval: bytes, ..self }
    }

    /// The version of the application in this process, which is 0 by default. The member announces it to the cluster, and
    /// [`apply_requiring`](super::Member::apply_requiring) fails while some member has a lower one than it requires. Raise the version
    /// whenever a release adds a command or changes what one does.
    pub fn version(self, version: u64) -> Self {
        Self { version, ..self }
    }

    /// How often the members compare the [digests](super::StateMachine::digest) of their states while this member leads and
    /// commands arrive: at most every second by default. Raise it if a digest reads the whole state.
    pub fn compare_interval(self, compare_interval: Duration) -> Self {
        Self { compare_interval, ..self }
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

    /// [`Config::init`] for a founder of a new cluster whose first state is that of a
    /// [`backup`](super::Member::backup). Give every founder the same file. The new cluster may have any name and founders,
    /// and no member of the old one can join it.
    ///
    /// # Errors
    /// Those of [`Config::init`]. [`Error::Config`] also says that the backup is missing or damaged.
    pub fn init_from(&self, backup: impl AsRef<Path>) -> Result<(), Error> {
        self.check().map_err(Error::Config)?;
        if self.origin() != Origin::Founder {
            let why = "only a founder starts from a backup; a member that joins gets its state from the leader";
            return Err(Error::Config(why.to_owned()));
        }
        self.data_directory().create_from(backup.as_ref(), self.founders())
    }

    /// The origin of this member's directory, if that is empty.
    pub(super) fn origin(&self) -> Origin {
        if self.id < self.founders.len() as u64 { Origin::Founder } else { Origin::Joiner }
    }

    pub(super) fn check(&self) -> Result<(), String> {
        let (addresses, mut seen) = (self.all_addresses(), BTreeSet::new());
        if !(1..=ReplicaSet::IDS.into()).contains(&self.founders.len()) {
            return Err(format!("a cluster has 1 to {} founders", ReplicaSet::IDS));
        }
        for (&id, address) in &addresses {
            check_member(id, address)?;
            if !seen.insert(address) {
                return Err(format!("two members have the address {address}"));
            }
        }
        if !addresses.contains_key(&self.id) {
            return Err(format!("member {} is no founder, so it needs an address", self.id));
        }
        if self.joins && self.id < self.founders.len() as u64 {
            return Err(format!(
                "{} is the id of a founder, so no member can join with it",
                self.id
            ));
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

    /// The addresses of the founders and those that were given. A joining member may have the address of a founder
    /// that it replaces.
    fn all_addresses(&self) -> BTreeMap<u64, String> {
        let is_replaced = |it: &String| self.joins && self.addresses.get(&self.id) == Some(it);
        let founders = (0..).zip(self.founders.iter().cloned()).filter(|(_, it)| !is_replaced(it));
        founders.chain(self.addresses.clone()).collect()
    }

    /// The addresses that were given for other members with ids from 64 on.
    pub(super) fn joined_addresses(&self) -> impl Iterator<Item = (NodeId, String)> {
        let all = self.addresses.iter().map(|(&id, address)| (NodeId(id), address.clone()));
        all.filter(|(node, _)| node.0 != self.id && node.configured().is_none())
    }

    /// The ids that this member's cluster may have.
    pub(super) fn lineage(&self, origin: Origin, is_on_disk: bool) -> Lineage {
        // Members whose states are of different kinds could not exchange snapshots, so they must not connect.
        let mut settings = self.cluster_id();
        settings[15] ^= u8::from(is_on_disk);
        Lineage { settings, origin }
    }

    /// The slots of the founders.
    pub(super) fn founders(&self) -> ReplicaSet {
        (0..ReplicaSet::IDS).take(self.founders.len()).map(ReplicaId).collect()
    }

    /// A hash of the name and the founders. Members that disagree on these never talk to each other.
    pub(super) fn cluster_id(&self) -> [u8; 16] {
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
        let address = address.unwrap_or_else(|| self.all_addresses()[&self.id].clone());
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
    pub(super) fn node_options(
        &self,
        incarnation: u64,
        lineage: Lineage,
        final_id: Option<[u8; 16]>,
    ) -> NodeOptions {
        let (id, mut addresses) = (NodeId(self.id), self.all_addresses());
        let joined = id.configured().is_none().then(|| addresses.remove(&self.id)).flatten();
        let configured = |(id, address)| Some((NodeId(id).configured()?, address));
        let micros = u64::try_from(self.election_timeout.as_micros()).expect("at most a minute");
        let (interval, default) = (self.snapshot_interval, Tuning::default());
        let options = Options {
            group: group_config(
                id.configured().unwrap_or(ReplicaId(0)),
                self.founders(),
                Tick(micros),
            ),
            peers: addresses.into_iter().filter_map(configured).collect(),
            tls: self.tls.clone().and_then(Result::ok),
            tuning: Tuning {
                checkpoint_bytes: interval,
                held_back_bytes: interval.saturating_mul(8),
                // Checking the recording tests this library, and would slow down the application's debug builds.
                replay: Replay::OnRequest,
                ..default
            },
            incarnation,
            skew: None,
            evidence: Some(self.directory.clone()),
        };
        let identity = identity(final_id.unwrap_or(lineage.provisional()));
        let cluster = Cluster::embedded(identity, lineage, self.secret.as_deref());
        let options = NodeOptions::new(options, cluster);
        NodeOptions { joined: joined.map(|address| (id, address)), ..options }
    }
}

pub(super) fn check_member(id: u64, address: &str) -> Result<(), String> {
    let is_valid = |(host, port): (&str, &str)| {
        !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0)
    };
    if address.len() > ADDRESS_LENGTH_MAX || !address.rsplit_once(':').is_some_and(is_valid) {
        return Err(format!("the address `{address:.300}` is not of the form HOST:PORT"));
    }
    if NodeId(id) < FIRST_CLIENT {
        Ok(())
    } else {
        Err(format!("member id {id} is not below 2^63"))
    }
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
