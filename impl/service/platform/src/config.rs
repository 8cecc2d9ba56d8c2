//! The configuration of one node: a TOML file, overridden by [`Flags`].

pub mod access;
pub mod address;
pub mod admission;
pub mod agreed;
pub mod archive;
pub mod cache;
pub mod flags;
mod kv;
pub mod origin;
pub mod placement;
pub mod regions;
mod secret;
pub mod seeds;
mod threads;
pub mod tls;
pub mod toml_format;
pub mod web;

use crate::auth::credentials::Credentials;
use crate::auth::signature::Verifier;
use crate::config::admission::{AdmissionMode, Settings};
use crate::config::flags::Flags;
use crate::config::tls::{ApiTls, NodeTls};
use crate::config::toml_format::Toml;
use crate::exit::Failure;
use crate::limits::{
    CACHE_BYTES, GROUPS_MAX, MEMORY_BYTES_MIN, PEER_SECRET_LENGTH_MIN, REPLICAS_MAX,
};
use crate::system::{Limit, files, limit};
use access::WhenFull;
use address::Address;
use figment::Figment;
use figment::providers::Format;
use ringleader_core::group::{self, Drift, Lease, Timing};
use ringleader_core::ids::{ReplicaId, Tick};
use ringleader_core::quorum::ReplicaSet;
use ringleader_replica::Tuning;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Checkpoints that come more often cost more than what they save.
const CHECKPOINT_BYTES_MIN: usize = 64 << 10;

/// Changes of one group, with their overhead, take up to eight times as many bytes of memory.
const CHECKPOINT_BYTES_MAX: usize = 1 << 30;

/// The scrub shares its thread with compaction, which must not wait for long.
const SCRUB_RATE_MAX: u64 = 1 << 30;

/// How far the rates of clocks may be off. Crystals are off by 200 parts in a million; a daemon that
/// corrects the time may bend a clock by a twelfth at most (the default of chrony), by 1/2,000 usually.
const CLOCK_DRIFT_MAX: Drift = Drift { parts: 1, of: 10 };

/// No node has a longer lease, and every node waits this one out: so reads stay right while nodes differ in
/// their settings. To lengthen it takes two releases, of which the first only waits longer.
const LEASE_MAX: Lease = Lease { span: Tick(200_000), drift: CLOCK_DRIFT_MAX };

/// The configuration of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "each is a setting")]
pub struct Config {
    /// This node's replica.
    pub id: u8,
    /// Where its log and tree are.
    pub data_dir: PathBuf,
    /// Where clients are served.
    pub api_address: Address,
    /// Where peers' frames arrive.
    pub peer_address: Address,
    /// Threads for TLS, HTTP and JSON. If absent, the number of cores decides.
    pub frontend_threads: Option<usize>,
    /// Only a router has a cache.
    #[serde(skip)]
    pub cache: Option<cache::Settings>,
    /// A follower campaigns after hearing from no leader for this long, plus as much jitter.
    #[serde(default = "election_timeout_ms")]
    pub election_timeout_ms: u64,
    /// A leader speaks at least this often.
    #[serde(default = "heartbeat_interval_ms")]
    pub heartbeat_interval_ms: u64,
    /// The state of a group is made durable after so many bytes of changes, which are in memory until then;
    /// the log holds about three times as many, and a restart applies up to so many again. Writes spread
    /// over tables of gigabytes cost less with more.
    #[serde(default = "checkpoint_bytes")]
    pub checkpoint_bytes: usize,
    /// Memory for cached data. It counts only if `memory_bytes` is absent.
    #[serde(default = "cache_bytes")]
    pub cache_bytes: usize,
    /// The memory for the store's caches and unflushed changes. If absent, it follows from the two settings
    /// above.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<usize>,
    /// The storage engine. An existing store keeps its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub engine: Option<Engine>,
    /// The largest share of the time that the LSM tree's compaction works, in percent.
    #[serde(default = "compaction_percent")]
    pub compaction_percent: u8,
    /// Writes that add data are refused while less than this is free on the disk. If absent, it follows
    /// from the size of the disk and from `checkpoint_bytes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_reserve_bytes: Option<u64>,
    /// The bytes a second that the background scrub verifies. With 0 there is none.
    #[serde(default = "scrub_rate")]
    pub scrub_rate: u64,
    /// The region's name in resource names, and in the scope of signatures.
    #[serde(default = "region")]
    pub region: String,
    /// A file of access keys, in the form that AWS's tools read. Without it any client may do
    /// everything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<PathBuf>,
    /// A file with the secret from which the users' keys are derived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access_secret_file: Option<PathBuf>,
    /// For how long users are served by keys and policies that cannot be confirmed.
    #[serde(default = "access::grace")]
    pub access_grace: u64,
    /// The directory of the audit log. A node's default is `audit` in its data directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audit_dir: Option<PathBuf>,
    /// The bound on the audit log.
    #[serde(default = "access::audit_bytes")]
    pub audit_bytes: u64,
    /// What a full audit log does.
    #[serde(default = "WhenFull::default")]
    pub audit_when_full: WhenFull,
    /// Whether the node serves clients itself, or only through routers.
    #[serde(default = "access::client_api")]
    pub client_api: bool,
    /// A file with the master key of encryption at rest: 64 hexadecimal digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption_key_file: Option<PathBuf>,
    /// The nodes of other regions, for global tables: `NAME=URL`, once for each address.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub regions: Vec<String>,
    /// A file with the secret that all regions share.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication_secret_file: Option<PathBuf>,
    /// The authority that signed the API certificates of the other regions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication_authority: Option<PathBuf>,
    /// The changes that a partition keeps for a region that is behind.
    #[serde(default = "regions::backlog_bytes")]
    pub replication_backlog_bytes: u64,
    /// The least time for which a global table keeps the stamps of writes and deletes.
    #[serde(default = "regions::tombstone_seconds")]
    pub replication_tombstone_seconds: u64,
    /// Delays messages between regions on purpose, in each direction, to test an application.
    #[serde(default = "u64::default")]
    pub replication_delay_ms: u64,
    /// A file with a secret that all nodes of the cluster share. A peer or a repair must prove that it has
    /// the secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_secret_file: Option<PathBuf>,
    /// The origins of web pages that may use the API without credentials, beside loopback origins.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allowed_origins: Vec<String>,
    /// Which of AWS's wordings error messages follow.
    #[serde(default)]
    pub error_wording: ErrorWording,
    /// How long global indexes lag behind their tables on purpose, to test applications.
    #[serde(default)]
    pub index_lag_ms: u64,
    /// For how many seconds an expired item stays on purpose, to test applications.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_delay: Option<u64>,
    /// Whether the node goes by its machine's clock, however that is set. `dev` and `local` have only that one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub machine_clock: bool,
    /// Only a database of `local -inMemory` has one.
    #[serde(skip)]
    pub has_sparse_log: bool,
    /// Where the node writes a full flight recording, for `ringleader debug validate`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flight_dir: Option<PathBuf>,
    /// Which generation of admission control throttles requests. All nodes have the same.
    #[serde(default)]
    pub admission: AdmissionMode,
    /// Its limits and periods.
    #[serde(default, skip_serializing_if = "Settings::is_default")]
    pub admission_settings: Settings,
    /// Whether a confirmed leader answers strong reads alone for a while, which rests on the rates of
    /// clocks. Otherwise a majority confirms it for each, and no clock matters.
    #[serde(default = "lease")]
    pub lease: bool,
    /// The ids of the members with which the group began, which never change; all replicas if it is
    /// not said. A replica that is not among them starts empty and waits until it is added
    /// (`ringleader members`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members: Option<BTreeSet<u8>>,
    /// The ids of those replicas, present or future, that hold a log and no tables: they vote and their
    /// copies count, but they never lead. A replica's kind never changes.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub log_replicas: BTreeSet<u8>,
    /// Over how many replication groups of these members the tables are spread, each table whole in one.
    /// It never changes. One group has one leader; with several the nodes share the work.
    #[serde(default = "groups")]
    pub groups: u32,
    /// Home groups with fewer members than this grow as nodes join.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copies: Option<u8>,
    /// The seeds: API or peer addresses through which this node joins its cluster, and finds it again.
    #[serde(default, deserialize_with = "seeds::deserialize")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub join: Vec<String>,
    /// For how many seconds an empty node tries to join. With 0 there is no limit.
    #[serde(default = "placement::join_timeout")]
    pub join_timeout: u64,
    /// Where other nodes reach a node that joins, if not at its `peer_address`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advertise_address: Option<Address>,
    /// The node's failure domain. The replicas of a partition are kept in different zones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The node's share of the replicas, relative to the other nodes.
    #[serde(default = "placement::weight")]
    pub weight: u32,
    /// A table or partition that is larger than this splits. With 0 none does.
    #[serde(default = "placement::split_bytes")]
    pub split_bytes: u64,
    /// A table or partition that keeps getting more requests a second than this splits. With 0 none does.
    /// If absent, it depends on the number of nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub split_load: Option<u64>,
    /// A busy partition with more items than this estimates its counts.
    #[serde(default = "placement::exact_count_items")]
    pub exact_count_items: u64,
    /// After how many seconds of silence the replicas of a node are replaced.
    #[serde(default = "placement::heal_after")]
    pub heal_after: u64,
    /// Whether replicas and leaders of partitions move to even out the nodes.
    #[serde(default = "placement::rebalance")]
    pub rebalance: bool,
    /// How long a request of Dynamo mode waits for its quorum.
    #[serde(default = "kv::timeout_ms")]
    pub kv_timeout_ms: u64,
    /// The bound on the hints that a node keeps for others.
    #[serde(default = "kv::hint_bytes")]
    pub kv_hint_bytes: u64,
    /// The bytes a second that a node may move for anti-entropy, range transfer and hints.
    #[serde(default = "kv::repair_rate")]
    pub kv_repair_rate: u64,
    /// How long a tombstone is kept after every node has confirmed it.
    #[serde(default = "kv::tombstone_grace")]
    pub kv_tombstone_grace: u64,
    /// How long a node that is being drained may be silent before the ring gives it up.
    #[serde(default = "kv::abandon_after")]
    pub kv_abandon_after: u64,
    /// The folder or `s3://BUCKET/PREFIX` for backups. All nodes must reach the same one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<String>,
    /// The buckets that exports and imports may name: `s3://NAME`, `NAME=LOCATION` or `*=FOLDER`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub buckets: Vec<String>,
    /// The address of an S3-compatible service, in place of AWS's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_endpoint: Option<String>,
    /// The region of the S3 buckets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_region: Option<String>,
    /// The bytes a second that a node copies for backups and exports.
    #[serde(default = "archive::backup_rate")]
    pub backup_rate: u64,
    /// The bytes of changes that a partition keeps for an archive that is behind.
    #[serde(default = "archive::backlog_bytes")]
    pub archive_backlog_bytes: u64,
    /// Encrypts the clients' connections: they use `https`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_tls: Option<ApiTls>,
    /// Encrypts what nodes say to each other, and takes no peer without a certificate. All nodes of a
    /// group have it, or none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_tls: Option<NodeTls>,
    /// Every replica that this node may have to speak to, this node included.
    pub replicas: Vec<Replica>,
}

/// The data structure that holds the tables on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Engine {
    /// A log-structured merge tree.
    Lsm,
    /// A copy-on-write B-tree.
    Btree,
}

/// AWS changes the text of its error messages now and then.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
pub enum ErrorWording {
    /// The newest wording.
    #[default]
    #[serde(rename = "latest")]
    Latest,
    /// The wording of May 2026.
    #[serde(rename = "2026-05")]
    #[value(name = "2026-05")]
    May2026,
}

pub(crate) fn election_timeout_ms() -> u64 {
    300
}

pub(crate) fn heartbeat_interval_ms() -> u64 {
    50
}

pub fn groups() -> u32 {
    1
}

pub(crate) fn lease() -> bool {
    true
}

pub(crate) fn checkpoint_bytes() -> usize {
    Tuning::default().checkpoint_bytes
}

pub(crate) fn cache_bytes() -> usize {
    CACHE_BYTES
}

fn compaction_percent() -> u8 {
    50
}

fn scrub_rate() -> u64 {
    4 << 20
}

pub fn region() -> String {
    "local".to_owned()
}

/// A member of the group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Replica {
    /// Its replica id.
    pub id: u8,
    /// Where this node reaches it.
    pub address: String,
}

impl Config {
    /// A configuration with these required settings, and the defaults for all others.
    pub fn new(
        id: u8,
        data_dir: PathBuf,
        (api_address, peer_address): (Address, Address),
        replicas: Vec<Replica>,
    ) -> Self {
        Self {
            id,
            data_dir,
            api_address,
            peer_address,
            election_timeout_ms: election_timeout_ms(),
            heartbeat_interval_ms: heartbeat_interval_ms(),
            checkpoint_bytes: checkpoint_bytes(),
            cache_bytes: cache_bytes(),
            memory_bytes: None,
            engine: None,
            compaction_percent: compaction_percent(),
            disk_reserve_bytes: None,
            scrub_rate: scrub_rate(),
            region: region(),
            credentials: None,
            regions: Vec::new(),
            replication_secret_file: None,
            replication_authority: None,
            replication_backlog_bytes: regions::backlog_bytes(),
            replication_tombstone_seconds: regions::tombstone_seconds(),
            replication_delay_ms: u64::default(),
            frontend_threads: None,
            cache: None,
            exact_count_items: placement::exact_count_items(),
            access_secret_file: None,
            access_grace: access::grace(),
            audit_dir: None,
            audit_bytes: access::audit_bytes(),
            audit_when_full: WhenFull::default(),
            client_api: access::client_api(),
            encryption_key_file: None,
            peer_secret_file: None,
            allowed_origins: Vec::new(),
            error_wording: ErrorWording::default(),
            index_lag_ms: 0,
            ttl_delay: None,
            machine_clock: false,
            has_sparse_log: false,
            flight_dir: None,
            admission: AdmissionMode::Off,
            admission_settings: Settings::default(),
            lease: lease(),
            members: None,
            log_replicas: BTreeSet::new(),
            groups: groups(),
            copies: None,
            join: Vec::new(),
            join_timeout: placement::join_timeout(),
            advertise_address: None,
            zone: None,
            weight: placement::weight(),
            split_bytes: placement::split_bytes(),
            split_load: None,
            heal_after: placement::heal_after(),
            rebalance: placement::rebalance(),
            kv_timeout_ms: kv::timeout_ms(),
            kv_hint_bytes: kv::hint_bytes(),
            kv_repair_rate: kv::repair_rate(),
            kv_tombstone_grace: kv::tombstone_grace(),
            kv_abandon_after: kv::abandon_after(),
            archive: None,
            buckets: Vec::new(),
            s3_endpoint: None,
            s3_region: None,
            backup_rate: archive::backup_rate(),
            archive_backlog_bytes: archive::backlog_bytes(),
            api_tls: None,
            peer_tls: None,
            replicas,
        }
    }

    /// Reads a configuration file, and checks what it comes to with these flags.
    pub fn load(path: &Path, flags: &Flags) -> Result<Self, Failure> {
        Self::load_optional(Some(path), flags)
    }

    /// The same for a node that may have only flags.
    pub fn load_optional(path: Option<&Path>, flags: &Flags) -> Result<Self, Failure> {
        let unusable = |error: &dyn std::fmt::Display| {
            let source = path.map_or("without a file".into(), Path::to_string_lossy);
            Failure::Configuration(format!("configuration {source}: {error}"))
        };
        // Read here, because figment takes a file that is missing for an empty one.
        let text =
            path.map(|it| files().read_text(it)).transpose().map_err(|error| unusable(&error))?;
        let text = text.unwrap_or_default();
        let bootstrap = flags.bootstrap;
        // A flag that was not given is no line of it; a path that is no UTF-8 cannot be one.
        let flags = toml::to_string(flags).map_err(|error| unusable(&error))?;
        let settings = Figment::new().merge(Toml::string(&text)).merge(Toml::string(&flags));
        let config = Self::extract(settings.clone(), bootstrap)
            .map_err(|error| unusable(&one_line(*error)))?;
        let config =
            config.in_cluster(|name| settings.contains(name)).map_err(|it| unusable(&it))?;
        config.check().map_err(|error| unusable(&error))?;
        config.verifier()?;
        config.peer_secret()?;
        config.replication_secrets().map_err(Failure::Configuration)?;
        config
            .replication_authority
            .as_deref()
            .map(tls::client)
            .transpose()
            .map_err(|it| unusable(&it))?;
        config.accepted_secrets()?;
        config.api_tls.as_ref().map(ApiTls::load).transpose()?;
        config.peer_tls.as_ref().map(NodeTls::load).transpose()?;
        Ok(config)
    }

    /// What checks signatures, if requests must be signed.
    pub fn verifier(&self) -> Result<Option<Verifier>, Failure> {
        let Some(path) = &self.credentials else { return Ok(None) };
        let unusable = |error: String| {
            Failure::Configuration(format!("credentials {}: {error}", path.display()))
        };
        let text = files().read_text(path).map_err(|error| unusable(error.to_string()))?;
        let credentials = Credentials::parse(&text).map_err(unusable)?;
        Ok(Some(Verifier::new(credentials, self.region.clone()).with_issuer(self.issuer()?)))
    }

    /// The secret that the nodes share, without the white space around it.
    pub(crate) fn peer_secret(&self) -> Result<Option<Vec<u8>>, Failure> {
        let Some(path) = &self.peer_secret_file else { return Ok(None) };
        let unusable = |error: String| {
            Failure::Configuration(format!("peer_secret_file {}: {error}", path.display()))
        };
        let bytes = files().read(path).map_err(|error| unusable(error.to_string()))?;
        let secret = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).trim_ascii();
        if secret.len() < PEER_SECRET_LENGTH_MIN {
            return Err(unusable(format!("a secret has at least {PEER_SECRET_LENGTH_MIN} bytes")));
        }
        Ok(Some(secret.to_vec()))
    }

    /// Says so if clients must sign, but the peer port takes any connection.
    pub fn open_peer_port(&self) -> Option<String> {
        let is_open = self.peer_secret_file.is_none() && self.peer_tls.is_none();
        (is_open && !self.is_open()).then(|| {
            format!(
                "THE PEER PORT IS NOT PROTECTED: whoever reaches {} can read and change all data without \
                 credentials; set peer_secret_file or peer_tls on every node",
                self.peer_address
            )
        })
    }

    pub fn check(&self) -> Result<(), String> {
        self.check_access()?;
        self.check_threads()?;
        self.check_regions()?;
        kv::check(self)?;
        archive::check(self)?;
        let ids: BTreeMap<u8, &str> =
            self.replicas.iter().map(|it| (it.id, it.address.as_str())).collect();
        if ids.len() != self.replicas.len() {
            return Err("replicas: an id occurs twice".to_owned());
        }
        if self.replicas.len() > REPLICAS_MAX {
            let count = self.replicas.len();
            return Err(format!("replicas: {count} are more than the limit of {REPLICAS_MAX}"));
        }
        if let Some(id) = ids.keys().find(|&&id| id >= ID_END) {
            return Err(format!("replicas: id {id} is not below {ID_END}"));
        }
        if !ids.contains_key(&self.id) {
            return Err(format!("id: {} is not among the replicas", self.id));
        }
        let mut addresses: BTreeMap<&str, u8> = BTreeMap::new();
        for (&id, &address) in &ids {
            let (host, port) = address.rsplit_once(':').unwrap_or_default();
            if host.is_empty() || port.parse::<u16>().is_err() {
                return Err(format!("replicas: the address {address:?} of {id} is not HOST:PORT"));
            }
            // With seeds, this node may have moved to the listed address of another.
            if let Some(other) = addresses.insert(address, id).filter(|_| self.join.is_empty()) {
                return Err(format!("replicas: {other} and {id} have the same address {address}"));
            }
        }
        if let Some(id) = self.first_members().iter().find(|&&id| id >= ID_END) {
            return Err(format!("members: id {id} is not below {ID_END}"));
        }
        if self.first_members().is_empty() {
            return Err("members: the list is empty".to_owned());
        }
        if let Some(id) = self.log_replicas.iter().find(|&&id| id >= ID_END) {
            return Err(format!("log_replicas: id {id} is not below {ID_END}"));
        }
        if self.first_members().is_subset(&self.log_replicas) {
            return Err("log_replicas: no member is left to hold the tables".to_owned());
        }
        if !(CHECKPOINT_BYTES_MIN..=CHECKPOINT_BYTES_MAX).contains(&self.checkpoint_bytes) {
            let found = self.checkpoint_bytes;
            return Err(format!(
                "checkpoint_bytes: {found} is not between {CHECKPOINT_BYTES_MIN} and {CHECKPOINT_BYTES_MAX}"
            ));
        }
        if let Some(found) = self.memory_bytes.filter(|&bytes| bytes < MEMORY_BYTES_MIN) {
            return Err(format!("memory_bytes: {found} is below {MEMORY_BYTES_MIN}"));
        }
        if self.scrub_rate > SCRUB_RATE_MAX {
            return Err(format!("scrub_rate: {} is above {SCRUB_RATE_MAX}", self.scrub_rate));
        }
        if !(1..=100).contains(&self.compaction_percent) {
            let found = self.compaction_percent;
            return Err(format!("compaction_percent: {found} is not between 1 and 100"));
        }
        if !(1..=GROUPS_MAX).contains(&self.groups) {
            return Err(format!("groups: {} is not between 1 and {GROUPS_MAX}", self.groups));
        }
        if self.data_dir.as_os_str().is_empty() {
            return Err("data_dir: it is empty".to_owned());
        }
        let is_plain = |it: char| it.is_ascii_graphic() && !"/:,".contains(it);
        if self.region.is_empty() || !self.region.chars().all(is_plain) {
            return Err(format!("region: {:?} is no name such as \"us-east-1\"", self.region));
        }
        self.admission_settings.check()?;
        self.check_origins()?;
        self.check_placement()?;
        self.check_ports()?;
        self.check_times()
    }

    pub fn check_origins(&self) -> Result<(), String> {
        match self.allowed_origins.iter().find(|it| !is_origin(it)) {
            Some(origin) => Err(format!(
                "allowed_origins: {origin:?} is neither \"*\" nor SCHEME://HOST with an optional port"
            )),
            None => Ok(()),
        }
    }

    fn check_ports(&self) -> Result<(), String> {
        for (name, address) in
            [("api_address", &self.api_address), ("peer_address", &self.peer_address)]
        {
            if address.port() == 0 {
                return Err(format!("{name}: port 0 would be another one at each start"));
            }
        }
        if self.api_address == self.peer_address {
            return Err(format!("api_address: {} is the peer_address too", self.api_address));
        }
        Ok(())
    }

    fn check_times(&self) -> Result<(), String> {
        if self.heartbeat_interval_ms == 0 || self.election_timeout_ms > 60_000 {
            return Err(
                "heartbeat_interval_ms: at least 1; election_timeout_ms: at most 60000".to_owned()
            );
        }
        if self.heartbeat_interval_ms * 2 > self.election_timeout_ms {
            return Err(format!(
                "election_timeout_ms: {} is less than two heartbeats of {} ms",
                self.election_timeout_ms, self.heartbeat_interval_ms
            ));
        }
        Ok(())
    }

    /// The members with which the group began.
    pub fn first_members(&self) -> BTreeSet<u8> {
        let all = || self.replicas.iter().map(|it| it.id).collect();
        self.members.clone().unwrap_or_else(all)
    }

    pub fn ttl_delay_ms(&self) -> u64 {
        self.ttl_delay.unwrap_or(0).saturating_mul(1_000)
    }

    /// When the replica makes checkpoints.
    pub fn tuning(&self) -> Tuning {
        let usual = Tuning::default();
        let checkpoint_bytes = limit(Limit::Checkpoint, self.checkpoint_bytes);
        Tuning {
            checkpoint_bytes,
            held_back_bytes: limit(Limit::HeldBack, usual.held_back_bytes),
            // Several in the records that come between two checkpoints.
            base_interval_bytes: usual.base_interval_bytes.min(checkpoint_bytes / 8),
            ..usual
        }
    }

    /// The replica's part of it.
    pub fn group(&self) -> group::Config {
        let voters = self.first_members().into_iter().map(ReplicaId).collect();
        let usual = group::Config::new(ReplicaId(self.id), voters);
        let entries_max = usize::try_from(usual.append_entries_max).unwrap_or(usize::MAX);
        group::Config {
            append_entries_max: limit(Limit::AppendEntries, entries_max) as u64,
            election_timeout: Tick(self.election_timeout_ms * 1000),
            heartbeat_interval: Tick(self.heartbeat_interval_ms * 1000),
            timing: self.timing(),
            log_replicas: self.log_replicas.iter().copied().map(ReplicaId).collect(),
            ..usual
        }
    }

    /// A leader that fell silent is replaced after an election timeout. Until then everything about
    /// it has run out: what followers heard from it, after half of that, and its lease. (With less
    /// than 245 ms the promise is what takes longest.)
    fn timing(&self) -> Timing {
        let election = self.election_timeout_ms * 1000;
        let evidence = (election / 2).max(self.heartbeat_interval_ms * 2000);
        let span = Tick(election * 2 / 3).min(LEASE_MAX.span);
        Timing {
            evidence: Some(Tick(evidence)),
            // An election has ended by then: a leader that is alone knows nothing better.
            quorum_timeout: Some(Tick(election * 2)),
            lease: self.lease.then_some(Lease { span, ..LEASE_MAX }),
            promise: Some(LEASE_MAX.wait()),
        }
    }

    /// Where this node reaches its peers.
    pub fn peers(&self) -> BTreeMap<ReplicaId, String> {
        let others = self.replicas.iter().filter(|it| it.id != self.id);
        others.map(|it| (ReplicaId(it.id), it.address.clone())).collect()
    }
}

/// Whether the text can equal the `Origin` header of a browser, or stands for all of them.
pub fn is_origin(text: &str) -> bool {
    let (scheme, host) = text.split_once("://").unwrap_or_default();
    let is_plain = host.chars().all(|it| it.is_ascii_graphic() && !"/*,".contains(it));
    text == "*" || !scheme.is_empty() && !host.is_empty() && is_plain
}

/// Replica ids are members of a small set in the core.
const ID_END: u8 = ReplicaSet::IDS;

/// All of figment's complaints in one line.
pub fn one_line(error: figment::Error) -> String {
    let complaints: Vec<String> = error
        .into_iter()
        .map(|error| match error.path.join(".") {
            setting if setting.is_empty() => error.kind.to_string(),
            setting => format!("{setting}: {}", error.kind),
        })
        .collect();
    complaints.join("; ").replace('\n', " ")
}

#[cfg(test)]
mod fuzz;

#[cfg(test)]
mod reference;

#[cfg(test)]
mod tests;
