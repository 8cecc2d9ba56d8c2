//! The settings of a node that can be given on its command line. A setting without a flag is taken
//! from the environment, or else from the file. Members, replicas and TLS can be set only in the
//! file.

use super::access::WhenFull;
use super::address::Address;
use super::{Engine, ErrorWording};
use crate::config::admission::AdmissionMode;
use serde::Serialize;
use std::path::PathBuf;

/// Returns whether a value is absent or empty. Kubernetes sets a variable to the empty string if
/// the label that it comes from is missing.
#[expect(clippy::ref_option, reason = "the form that serde takes")]
fn is_blank(value: &Option<String>) -> bool {
    value.as_ref().is_none_or(String::is_empty)
}

/// The flags for a node's settings. Each has the same name as in the file, and is `None` unless it
/// was given.
#[derive(Clone, Debug, Default, clap::Args, Serialize)]
#[command(
    next_help_heading = "Settings (flags override the environment, which overrides the file)"
)]
pub(crate) struct Flags {
    /// The id of a listed member.
    #[arg(long, value_name = "N", env = "RINGLEADER_ID", hide = true)]
    id: Option<u8>,
    /// The directory of the node's log and tables.
    #[arg(long, value_name = "DIRECTORY", env = "RINGLEADER_DATA_DIR")]
    data_dir: Option<PathBuf>,
    /// The address on which the node listens for clients.
    #[arg(long, value_name = "HOST:PORT", env = "RINGLEADER_API_ADDRESS")]
    api_address: Option<Address>,
    /// The address on which the node listens for other nodes.
    #[arg(long, value_name = "HOST:PORT", env = "RINGLEADER_PEER_ADDRESS")]
    peer_address: Option<Address>,
    /// How long a follower waits for a leader before it starts an election.
    #[arg(long, value_name = "MS", env = "RINGLEADER_ELECTION_TIMEOUT_MS")]
    election_timeout_ms: Option<u64>,
    /// How often a leader sends heartbeats.
    #[arg(long, value_name = "MS", env = "RINGLEADER_HEARTBEAT_INTERVAL_MS")]
    heartbeat_interval_ms: Option<u64>,
    /// After how many bytes of commands the tables are flushed to disk.
    #[arg(long, value_name = "BYTES", env = "RINGLEADER_CHECKPOINT_BYTES")]
    checkpoint_bytes: Option<usize>,
    /// The memory for cached data, if `--memory-bytes` is not set.
    #[arg(long, value_name = "BYTES", env = "RINGLEADER_CACHE_BYTES")]
    cache_bytes: Option<usize>,
    /// The memory for all caches and unflushed changes together.
    #[arg(long, value_name = "BYTES", env = "RINGLEADER_MEMORY_BYTES")]
    memory_bytes: Option<usize>,
    /// The folder or `s3://BUCKET/PREFIX` for backups. All nodes must reach the same one.
    #[arg(long, value_name = "LOCATION", env = "RINGLEADER_ARCHIVE")]
    archive: Option<String>,
    /// The buckets that exports and imports may name: `s3://NAME`, `NAME=LOCATION` or `*=FOLDER`.
    #[arg(long, value_name = "BUCKET,...", env = "RINGLEADER_BUCKETS", value_delimiter = ',')]
    buckets: Option<Vec<String>>,
    /// The address of an S3-compatible service, in place of AWS's.
    #[arg(long, value_name = "URL", env = "RINGLEADER_S3_ENDPOINT")]
    s3_endpoint: Option<String>,
    /// The region of the S3 buckets.
    #[arg(long, value_name = "NAME", env = "RINGLEADER_S3_REGION")]
    s3_region: Option<String>,
    /// The bytes a second that a node copies for backups and exports.
    #[arg(long, value_name = "BYTES", env = "RINGLEADER_BACKUP_RATE")]
    backup_rate: Option<u64>,
    /// The bytes of changes that a partition keeps for an archive that is behind.
    #[arg(long, value_name = "BYTES", env = "RINGLEADER_ARCHIVE_BACKLOG_BYTES")]
    archive_backlog_bytes: Option<u64>,
    /// The storage engine of a new store.
    #[arg(long, value_name = "ENGINE", env = "RINGLEADER_ENGINE")]
    engine: Option<Engine>,
    /// The largest percentage of time that may be spent on compaction.
    #[arg(long, value_name = "1..100", env = "RINGLEADER_COMPACTION_PERCENT")]
    compaction_percent: Option<u8>,
    /// Refuse writes that add data while less than this is free on the disk; 0 never does.
    #[arg(long, value_name = "BYTES", env = "RINGLEADER_DISK_RESERVE_BYTES")]
    disk_reserve_bytes: Option<u64>,
    /// The bytes a second that the background scrub verifies; 0 turns it off.
    #[arg(long, value_name = "BYTES", env = "RINGLEADER_SCRUB_RATE")]
    scrub_rate: Option<u64>,
    /// The region in resource names and signatures.
    #[arg(long, value_name = "NAME", env = "RINGLEADER_REGION")]
    region: Option<String>,
    /// A file of access keys, in the form that AWS's tools read.
    #[arg(long, value_name = "FILE", env = "RINGLEADER_CREDENTIALS")]
    credentials: Option<PathBuf>,
    /// A file with the secret from which the users' keys are derived.
    #[arg(long, value_name = "FILE", env = "RINGLEADER_ACCESS_SECRET_FILE")]
    access_secret_file: Option<PathBuf>,
    /// How long cached keys and policies stay in use while they cannot be confirmed.
    #[arg(long, value_name = "SECONDS", env = "RINGLEADER_ACCESS_GRACE")]
    access_grace: Option<u64>,
    /// Threads for TLS, HTTP and JSON; 0 for none. The default depends on the number of cores.
    #[arg(long, value_name = "COUNT", env = "RINGLEADER_FRONTEND_THREADS")]
    frontend_threads: Option<usize>,
    /// The directory of the audit log. A node's default is `audit` in its data directory.
    #[arg(long, value_name = "DIRECTORY", env = "RINGLEADER_AUDIT_DIR")]
    audit_dir: Option<PathBuf>,
    /// The size limit of the audit log.
    #[arg(long, value_name = "BYTES", env = "RINGLEADER_AUDIT_BYTES")]
    audit_bytes: Option<u64>,
    /// What to do when the audit log is full.
    #[arg(long, value_name = "ACTION", env = "RINGLEADER_AUDIT_WHEN_FULL")]
    audit_when_full: Option<WhenFull>,
    /// Whether the node serves clients itself, or only through routers.
    #[arg(long, value_name = "true|false", env = "RINGLEADER_CLIENT_API")]
    client_api: Option<bool>,
    /// A file with the master key of encryption at rest: 64 hexadecimal digits.
    #[arg(long, value_name = "FILE", env = "RINGLEADER_ENCRYPTION_KEY_FILE")]
    encryption_key_file: Option<PathBuf>,
    /// The nodes of other regions, for global tables: `NAME=URL`, once for each address.
    #[arg(long, value_name = "NAME=URL,...", env = "RINGLEADER_REGIONS", value_delimiter = ',')]
    regions: Option<Vec<String>>,
    /// A file with the secret that all regions share.
    #[arg(long, value_name = "FILE", env = "RINGLEADER_REPLICATION_SECRET_FILE")]
    replication_secret_file: Option<PathBuf>,
    /// The authority that signed the API certificates of the other regions.
    #[arg(long, value_name = "FILE", env = "RINGLEADER_REPLICATION_AUTHORITY")]
    replication_authority: Option<PathBuf>,
    /// The most bytes of changes that a partition keeps for a region that is behind.
    #[arg(long, value_name = "BYTES", env = "RINGLEADER_REPLICATION_BACKLOG_BYTES")]
    replication_backlog_bytes: Option<u64>,
    /// The minimum time for which a global table keeps the timestamps of writes and deletes.
    #[arg(long, value_name = "SECONDS", env = "RINGLEADER_REPLICATION_TOMBSTONE_SECONDS")]
    replication_tombstone_seconds: Option<u64>,
    /// Delay messages between regions on purpose, in each direction, to test an application.
    #[arg(long, value_name = "MS", env = "RINGLEADER_REPLICATION_DELAY_MS")]
    replication_delay_ms: Option<u64>,
    /// A file with the secret that all nodes share.
    #[arg(long, value_name = "FILE", env = "RINGLEADER_PEER_SECRET_FILE")]
    peer_secret_file: Option<PathBuf>,
    /// Let web pages of these origins use the API without credentials; `*` allows all.
    #[arg(
        long,
        value_name = "ORIGIN,...",
        env = "RINGLEADER_ALLOWED_ORIGINS",
        value_delimiter = ','
    )]
    allowed_origins: Option<Vec<String>>,
    /// The version of AWS's wording to use in error messages.
    #[arg(long, value_name = "WORDING", env = "RINGLEADER_ERROR_WORDING")]
    error_wording: Option<ErrorWording>,
    /// Delay global indexes on purpose, to test an application.
    #[arg(long, value_name = "MS", env = "RINGLEADER_INDEX_LAG_MS")]
    index_lag_ms: Option<u64>,
    /// Write a full flight recording to this directory, for `ringleader debug validate`.
    #[arg(long, value_name = "DIRECTORY", env = "RINGLEADER_FLIGHT_DIR")]
    flight_dir: Option<PathBuf>,
    /// Throttle requests that exceed the capacity of their tables.
    #[arg(long, value_name = "MODE", env = "RINGLEADER_ADMISSION")]
    admission: Option<AdmissionMode>,
    /// The number of replication groups over which the tables are spread.
    #[arg(long, value_name = "N", env = "RINGLEADER_GROUPS")]
    groups: Option<u32>,
    /// How many copies of the data a new cluster keeps; 3 by default. `ringleader settings` changes it later.
    #[arg(long, value_name = "N", env = "RINGLEADER_COPIES")]
    copies: Option<u8>,
    /// Join the cluster, and find it again, through these API or peer addresses or DNS names.
    #[arg(long, value_name = "ADDRESS,...", env = "RINGLEADER_JOIN")]
    join: Option<Vec<String>>,
    /// How long an empty node waits for its cluster, or for `init`; 0 waits without a limit.
    #[arg(long, value_name = "SECONDS", env = "RINGLEADER_JOIN_TIMEOUT")]
    join_timeout: Option<u64>,
    /// Whether `serve` was given `--bootstrap`.
    #[arg(skip)]
    #[serde(skip)]
    pub(crate) bootstrap: bool,
    /// The address at which other nodes reach a joining node, if not its peer address.
    #[arg(long, value_name = "HOST:PORT", env = "RINGLEADER_ADVERTISE_ADDRESS")]
    advertise_address: Option<Address>,
    /// The node's failure domain. An empty value is ignored.
    #[arg(long, value_name = "NAME", env = "RINGLEADER_ZONE")]
    #[serde(skip_serializing_if = "is_blank")]
    zone: Option<String>,
    /// The node's share of the replicas; 100 by default.
    #[arg(long, value_name = "N", env = "RINGLEADER_WEIGHT")]
    weight: Option<u32>,
    /// Split a table or partition that is larger than this; 0 never does.
    #[arg(long, value_name = "BYTES", env = "RINGLEADER_SPLIT_BYTES")]
    split_bytes: Option<u64>,
    /// Split a table or partition that keeps getting more requests a second than this; 0 never does.
    #[arg(long, value_name = "N", env = "RINGLEADER_SPLIT_LOAD")]
    split_load: Option<u64>,
    /// Estimate the counts of a busy partition that has more items than this.
    #[arg(long, value_name = "COUNT", env = "RINGLEADER_EXACT_COUNT_ITEMS")]
    exact_count_items: Option<u64>,
    /// Replace the replicas of a node that has been silent for this long.
    #[arg(long, value_name = "SECONDS", env = "RINGLEADER_HEAL_AFTER")]
    heal_after: Option<u64>,
    /// Whether replicas and leaders of partitions move to even out the nodes.
    #[arg(long, value_name = "true|false", env = "RINGLEADER_REBALANCE")]
    rebalance: Option<bool>,
    /// How long a request of Dynamo mode waits for its quorum.
    #[arg(long, value_name = "MS", env = "RINGLEADER_KV_TIMEOUT_MS")]
    kv_timeout_ms: Option<u64>,
    /// The size limit for the hints that a node keeps for other nodes.
    #[arg(long, value_name = "BYTES", env = "RINGLEADER_KV_HINT_BYTES")]
    kv_hint_bytes: Option<u64>,
    /// The bytes a second that a node may move for anti-entropy, range transfer and hints.
    #[arg(long, value_name = "BYTES", env = "RINGLEADER_KV_REPAIR_RATE")]
    kv_repair_rate: Option<u64>,
    /// How long a tombstone is kept after every node has confirmed it.
    #[arg(long, value_name = "SECONDS", env = "RINGLEADER_KV_TOMBSTONE_GRACE")]
    kv_tombstone_grace: Option<u64>,
    /// How long a draining node may be silent before it is dropped from the ring.
    #[arg(long, value_name = "SECONDS", env = "RINGLEADER_KV_ABANDON_AFTER")]
    kv_abandon_after: Option<u64>,
    /// Whether a leader serves strong reads under a lease, without a round of messages.
    #[arg(long, value_name = "true|false", env = "RINGLEADER_LEASE")]
    lease: Option<bool>,
}
