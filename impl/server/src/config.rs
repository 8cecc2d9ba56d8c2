//! The configuration of one node: a TOML file, overridden by [`Flags`].

pub(crate) mod access;
pub(crate) mod address;
pub(crate) mod admission;
pub(crate) mod agreed;
pub(crate) mod archive;
pub(crate) mod cache;
pub(crate) mod flags;
mod kv;
pub(crate) mod origin;
pub(crate) mod placement;
pub(crate) mod regions;
mod secret;
pub(crate) mod seeds;
mod threads;
pub(crate) mod tls;
pub(crate) mod toml_format;
pub(crate) mod web;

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

/// The lower limit for `checkpoint_bytes`. More frequent checkpoints would cost more than they
/// save.
const CHECKPOINT_BYTES_MIN: usize = 64 << 10;

/// The upper limit for `checkpoint_bytes`. With their overhead, one group's changes take up to
/// eight times that many bytes of memory.
const CHECKPOINT_BYTES_MAX: usize = 1 << 30;

/// The upper limit for `scrub_rate`. The scrub shares its thread with compaction, and must not hold
/// up compaction for long.
const SCRUB_RATE_MAX: u64 = 1 << 30;

/// The assumed bound on the error in a clock's rate. A crystal is off by about 200 parts per
/// million. A time daemon usually slews a clock by 1/2,000, and by at most 1/12 (chrony's default
/// limit).
const CLOCK_DRIFT_MAX: Drift = Drift { parts: 1, of: 10 };

/// The longest lease that any node may hold. Every node waits for this lease to expire, whatever
/// its own settings, so reads stay correct while nodes are configured differently.
///
/// Lengthening the lease takes two releases: the first must only wait longer, and the second may
/// use the longer lease.
const LEASE_MAX: Lease = Lease { span: Tick(200_000), drift: CLOCK_DRIFT_MAX };

/// The configuration of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "each is a setting")]
pub(crate) struct Config {
    /// The replica id of this node.
    pub(crate) id: u8,
    /// The directory that holds the node's log and tables.
    pub(crate) data_dir: PathBuf,
    /// The address on which the node listens for clients.
    pub(crate) api_address: Address,
    /// The address on which the node listens for its peers.
    pub(crate) peer_address: Address,
    /// The number of threads for TLS, HTTP and JSON. The default depends on the number of cores.
    pub(crate) frontend_threads: Option<usize>,
    /// The settings of a router's cache. Always `None` for a node.
    #[serde(skip)]
    pub(crate) cache: Option<cache::Settings>,
    /// How long a follower waits to hear from a leader before it campaigns. Random jitter of up to
    /// the same length is added.
    #[serde(default = "election_timeout_ms")]
    pub(crate) election_timeout_ms: u64,
    /// The longest interval between a leader's heartbeats.
    #[serde(default = "heartbeat_interval_ms")]
    pub(crate) heartbeat_interval_ms: u64,
    /// The number of bytes of changes after which a group's state is made durable. Until then, the
    /// changes are held in memory.
    ///
    /// The log holds about three times this many bytes, and a restart replays up to this many. A
    /// larger value makes writes cheaper when they are spread over gigabytes of tables.
    #[serde(default = "checkpoint_bytes")]
    pub(crate) checkpoint_bytes: usize,
    /// The memory for cached data. Ignored if `memory_bytes` is set.
    #[serde(default = "cache_bytes")]
    pub(crate) cache_bytes: usize,
    /// The memory for the store's caches and unflushed changes. The default is derived from
    /// `checkpoint_bytes` and `cache_bytes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) memory_bytes: Option<usize>,
    /// The storage engine for a new store. An existing store keeps its engine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) engine: Option<Engine>,
    /// The largest percentage of time that the LSM tree may spend on compaction.
    #[serde(default = "compaction_percent")]
    pub(crate) compaction_percent: u8,
    /// Writes that add data are refused while the disk has less free space than this. The default
    /// is derived from the size of the disk and from `checkpoint_bytes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) disk_reserve_bytes: Option<u64>,
    /// The rate of the background scrub, in bytes per second. 0 turns the scrub off.
    #[serde(default = "scrub_rate")]
    pub(crate) scrub_rate: u64,
    /// The region's name in resource names, and in the scope of signatures.
    #[serde(default = "region")]
    pub(crate) region: String,
    /// A file of access keys, in the form that AWS's tools read. Without it any client may do
    /// everything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) credentials: Option<PathBuf>,
    /// A file with the secret from which the users' keys are derived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) access_secret_file: Option<PathBuf>,
    /// For how many seconds cached keys and policies stay in use while they cannot be confirmed.
    #[serde(default = "access::grace")]
    pub(crate) access_grace: u64,
    /// The directory of the audit log. A node's default is `audit` in its data directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) audit_dir: Option<PathBuf>,
    /// The size limit of the audit log.
    #[serde(default = "access::audit_bytes")]
    pub(crate) audit_bytes: u64,
    /// What to do when the audit log is full.
    #[serde(default = "WhenFull::default")]
    pub(crate) audit_when_full: WhenFull,
    /// Whether the node serves clients itself, or only through routers.
    #[serde(default = "access::client_api")]
    pub(crate) client_api: bool,
    /// A file with the master key of encryption at rest: 64 hexadecimal digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) encryption_key_file: Option<PathBuf>,
    /// The nodes of other regions, for global tables: `NAME=URL`, once for each address.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) regions: Vec<String>,
    /// A file with the secret that all regions share.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) replication_secret_file: Option<PathBuf>,
    /// The authority that signed the API certificates of the other regions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) replication_authority: Option<PathBuf>,
    /// The maximum number of bytes of changes that a partition keeps for a region that is behind.
    #[serde(default = "regions::backlog_bytes")]
    pub(crate) replication_backlog_bytes: u64,
    /// The minimum time for which a global table keeps the timestamps of writes and deletes.
    #[serde(default = "regions::tombstone_seconds")]
    pub(crate) replication_tombstone_seconds: u64,
    /// An artificial delay of the messages between regions, in each direction, for testing
    /// applications.
    #[serde(default = "u64::default")]
    pub(crate) replication_delay_ms: u64,
    /// A file with a secret that all nodes of the cluster share. A peer or a repair must prove that it has
    /// the secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) peer_secret_file: Option<PathBuf>,
    /// The origins of web pages that may use the API without credentials, beside loopback origins.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) allowed_origins: Vec<String>,
    /// The version of AWS's wording to use in error messages.
    #[serde(default)]
    pub(crate) error_wording: ErrorWording,
    /// An artificial lag of global indexes behind their tables, for testing applications.
    #[serde(default)]
    pub(crate) index_lag_ms: u64,
    /// An artificial delay, in seconds, before an expired item is deleted, for testing
    /// applications.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ttl_delay: Option<u64>,
    /// Whether the node always uses its machine's clock, without checking it against its peers.
    /// `dev` and `local` set this, because all their nodes share one clock.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) machine_clock: bool,
    /// Whether the log is written through a `SparseDisk`. Only the databases of `local -inMemory`
    /// set this.
    #[serde(skip)]
    pub(crate) has_sparse_log: bool,
    /// Where the node writes a full flight recording, for `ringleader debug validate`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) flight_dir: Option<PathBuf>,
    /// The generation of admission control that throttles requests. All nodes use the same one.
    #[serde(default)]
    pub(crate) admission: AdmissionMode,
    /// The limits and periods of admission control.
    #[serde(default, skip_serializing_if = "Settings::is_default")]
    pub(crate) admission_settings: Settings,
    /// Whether a leader serves strong reads under a lease, which relies on bounded clock drift.
    /// Without leases, a majority confirms the leader for each read, and clocks do not matter.
    #[serde(default = "lease")]
    pub(crate) lease: bool,
    /// The ids of the initial members of the group. This list never changes, and defaults to all of
    /// `replicas`. A replica that is not listed starts empty, and waits until `ringleader members`
    /// adds it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) members: Option<BTreeSet<u8>>,
    /// The ids of the present or future replicas that hold a log but no tables. They vote and count
    /// toward commits, but never lead. A replica's kind never changes.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) log_replicas: BTreeSet<u8>,
    /// The number of replication groups over which the tables are spread. The groups have the same
    /// members, and each table lies entirely in one group. This number never changes.
    ///
    /// Each group has one leader, so several groups let the nodes share the work.
    #[serde(default = "groups")]
    pub(crate) groups: u32,
    /// The number of copies of the data. Home groups with fewer members grow as nodes join.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) copies: Option<u8>,
    /// The seeds: API or peer addresses through which this node joins its cluster, and finds it again.
    #[serde(default, deserialize_with = "seeds::deserialize")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) join: Vec<String>,
    /// For how many seconds an empty node tries to join. 0 means no limit.
    #[serde(default = "placement::join_timeout")]
    pub(crate) join_timeout: u64,
    /// The address at which other nodes reach a joining node, if it differs from `peer_address`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) advertise_address: Option<Address>,
    /// The node's failure domain. The replicas of a partition are kept in different zones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) zone: Option<String>,
    /// The node's share of the replicas, relative to the other nodes.
    #[serde(default = "placement::weight")]
    pub(crate) weight: u32,
    /// The size above which a table or partition is split. 0 turns splits by size off.
    #[serde(default = "placement::split_bytes")]
    pub(crate) split_bytes: u64,
    /// The sustained number of requests per second above which a table or partition is split. 0
    /// turns splits by load off. The default depends on the number of nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) split_load: Option<u64>,
    /// The number of items above which a busy partition switches from exact counts to estimates.
    #[serde(default = "placement::exact_count_items")]
    pub(crate) exact_count_items: u64,
    /// The number of seconds that a node may be silent before its replicas are replaced.
    #[serde(default = "placement::heal_after")]
    pub(crate) heal_after: u64,
    /// Whether replicas and leaders of partitions move to even out the nodes.
    #[serde(default = "placement::rebalance")]
    pub(crate) rebalance: bool,
    /// How long a request of Dynamo mode waits for its quorum.
    #[serde(default = "kv::timeout_ms")]
    pub(crate) kv_timeout_ms: u64,
    /// The size limit for the hints that a node keeps for other nodes.
    #[serde(default = "kv::hint_bytes")]
    pub(crate) kv_hint_bytes: u64,
    /// The rate limit for anti-entropy, range transfer and hints, in bytes per second and node.
    #[serde(default = "kv::repair_rate")]
    pub(crate) kv_repair_rate: u64,
    /// How long a tombstone is kept after every node has confirmed it.
    #[serde(default = "kv::tombstone_grace")]
    pub(crate) kv_tombstone_grace: u64,
    /// How long a draining node may be silent before it is dropped from the ring.
    #[serde(default = "kv::abandon_after")]
    pub(crate) kv_abandon_after: u64,
    /// The folder or `s3://BUCKET/PREFIX` for backups. All nodes must reach the same one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) archive: Option<String>,
    /// The buckets that exports and imports may name: `s3://NAME`, `NAME=LOCATION` or `*=FOLDER`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) buckets: Vec<String>,
    /// The address of an S3-compatible service, in place of AWS's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) s3_endpoint: Option<String>,
    /// The region of the S3 buckets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) s3_region: Option<String>,
    /// The rate limit for backups and exports, in bytes per second and node.
    #[serde(default = "archive::backup_rate")]
    pub(crate) backup_rate: u64,
    /// The bytes of changes that a partition keeps for an archive that is behind.
    #[serde(default = "archive::backlog_bytes")]
    pub(crate) archive_backlog_bytes: u64,
    /// The TLS settings for client connections. If they are present, clients must use `https`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) api_tls: Option<ApiTls>,
    /// The TLS settings for connections between nodes. If they are present, a peer without a
    /// certificate is refused. Either all nodes of a group have them, or none does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) peer_tls: Option<NodeTls>,
    /// Every replica that this node may need to contact, and this node itself.
    pub(crate) replicas: Vec<Replica>,
}

/// The data structure that holds the tables on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Engine {
    /// A log-structured merge tree.
    Lsm,
    /// A copy-on-write B-tree.
    Btree,
}

/// The version of AWS's error messages to imitate. AWS changes their text from time to time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
pub(crate) enum ErrorWording {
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

pub(crate) fn groups() -> u32 {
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

pub(crate) fn region() -> String {
    "local".to_owned()
}

/// A member of the group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Replica {
    /// The member's replica id.
    pub(crate) id: u8,
    /// The address at which this node reaches the member.
    pub(crate) address: String,
}

impl Config {
    /// Creates a configuration from the required settings, with the defaults for all others.
    pub(crate) fn new(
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

    /// Reads a configuration file, applies the flags, and validates the result.
    pub(crate) fn load(path: &Path, flags: &Flags) -> Result<Self, Failure> {
        Self::load_optional(Some(path), flags)
    }

    /// Loads and validates a configuration like `load`, but the file is optional.
    pub(crate) fn load_optional(path: Option<&Path>, flags: &Flags) -> Result<Self, Failure> {
        let unusable = |error: &dyn std::fmt::Display| {
            let source = path.map_or("without a file".into(), Path::to_string_lossy);
            Failure::Configuration(format!("configuration {source}: {error}"))
        };
        // Read the file here, because figment would treat a missing file as an empty one.
        let text =
            path.map(|it| files().read_text(it)).transpose().map_err(|error| unusable(&error))?;
        let text = text.unwrap_or_default();
        let bootstrap = flags.bootstrap;
        // Convert the flags to TOML. Flags that were not given are left out, and a path that is not
        // UTF-8 is an error.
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

    /// Loads the credentials and returns a signature verifier, or `None` if no credentials are
    /// configured.
    pub(crate) fn verifier(&self) -> Result<Option<Verifier>, Failure> {
        let Some(path) = &self.credentials else { return Ok(None) };
        let unusable = |error: String| {
            Failure::Configuration(format!("credentials {}: {error}", path.display()))
        };
        let text = files().read_text(path).map_err(|error| unusable(error.to_string()))?;
        let credentials = Credentials::parse(&text).map_err(unusable)?;
        Ok(Some(Verifier::new(credentials, self.region.clone()).with_issuer(self.issuer()?)))
    }

    /// Reads the secret that the nodes share, and trims the whitespace around it.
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

    /// Returns a warning if clients must sign their requests but the peer port accepts any
    /// connection.
    pub(crate) fn open_peer_port(&self) -> Option<String> {
        let is_open = self.peer_secret_file.is_none() && self.peer_tls.is_none();
        (is_open && !self.is_open()).then(|| {
            format!(
                "THE PEER PORT IS NOT PROTECTED: whoever reaches {} can read and change all data without \
                 credentials; set peer_secret_file or peer_tls on every node",
                self.peer_address
            )
        })
    }

    pub(crate) fn check(&self) -> Result<(), String> {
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
            // A duplicate is allowed with seeds, because this node may have moved to the address
            // that is listed for another.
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

    pub(crate) fn check_origins(&self) -> Result<(), String> {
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

    /// Returns the ids of the group's initial members.
    pub(crate) fn first_members(&self) -> BTreeSet<u8> {
        let all = || self.replicas.iter().map(|it| it.id).collect();
        self.members.clone().unwrap_or_else(all)
    }

    pub(crate) fn ttl_delay_ms(&self) -> u64 {
        self.ttl_delay.unwrap_or(0).saturating_mul(1_000)
    }

    /// Returns the tuning parameters that decide when a replica makes checkpoints.
    pub(crate) fn tuning(&self) -> Tuning {
        let usual = Tuning::default();
        let checkpoint_bytes = limit(Limit::Checkpoint, self.checkpoint_bytes);
        Tuning {
            checkpoint_bytes,
            held_back_bytes: limit(Limit::HeldBack, usual.held_back_bytes),
            // Write several base records between two checkpoints.
            base_interval_bytes: usual.base_interval_bytes.min(checkpoint_bytes / 8),
            ..usual
        }
    }

    /// Returns the configuration of this node's Raft replica.
    pub(crate) fn group(&self) -> group::Config {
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

    /// Derives the pre-vote window, the check-quorum timeout and the lease from the election
    /// timeout.
    ///
    /// A silent leader should be replaceable after one election timeout, so everything that
    /// protects it expires before then: the followers' pre-vote window after half the timeout, and
    /// the leader's lease. The exception is an election timeout below 245 ms. The followers' fixed
    /// promise to wait for `LEASE_MAX` then lasts longest.
    fn timing(&self) -> Timing {
        let election = self.election_timeout_ms * 1000;
        let evidence = (election / 2).max(self.heartbeat_interval_ms * 2000);
        let span = Tick(election * 2 / 3).min(LEASE_MAX.span);
        Timing {
            evidence: Some(Tick(evidence)),
            // After two election timeouts the other replicas have finished an election, so an
            // isolated leader should step down.
            quorum_timeout: Some(Tick(election * 2)),
            lease: self.lease.then_some(Lease { span, ..LEASE_MAX }),
            promise: Some(LEASE_MAX.wait()),
        }
    }

    /// Returns the addresses at which this node reaches its peers.
    pub(crate) fn peers(&self) -> BTreeMap<ReplicaId, String> {
        let others = self.replicas.iter().filter(|it| it.id != self.id);
        others.map(|it| (ReplicaId(it.id), it.address.clone())).collect()
    }
}

/// Returns whether the text is `*` or has the form of a browser's `Origin` header.
pub(crate) fn is_origin(text: &str) -> bool {
    let (scheme, host) = text.split_once("://").unwrap_or_default();
    let is_plain = host.chars().all(|it| it.is_ascii_graphic() && !"/*,".contains(it));
    text == "*" || !scheme.is_empty() && !host.is_empty() && is_plain
}

/// The exclusive upper bound for replica ids. The core stores them in a `ReplicaSet`, which has a
/// fixed capacity.
const ID_END: u8 = ReplicaSet::IDS;

/// Formats all of figment's errors as one line.
pub(crate) fn one_line(error: figment::Error) -> String {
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
