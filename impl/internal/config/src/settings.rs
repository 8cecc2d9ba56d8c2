//! Every setting of a node or a router, with its help text, its flag, its type and its default.
//!
//! This is the only declaration of a setting in the code, and [`settings!`] explains the syntax. A new setting also
//! needs a row in `docs/reference/configuration.md`, which a test compares with this file.

use super::access::{GRACE_MIN, WhenFull};
use super::address::Address;
use super::admission::{self, AdmissionMode};
use super::declaration::{setting_type, setting_value, settings};
use super::tls::{ApiTls, NodeTls};
use super::{Engine, ErrorWording, Replica, cache, seeds};
use ringleader_protocols::control::NodeInfo;
use ringleader_replica::Tuning;
use ringleader_system::limits::CACHE_BYTES;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::PathBuf;

settings! {
    required {
        /// The id of a listed member of a cluster that an earlier release founded.
        #[arg(long, value_name = "N", env = "RINGLEADER_ID")]
        id: u8,
        /// The directory of the node's log and tables.
        #[arg(long, value_name = "DIRECTORY", env = "RINGLEADER_DATA_DIR")]
        data_dir: PathBuf,
        /// The address at which the node listens for clients.
        #[arg(long, value_name = "HOST:PORT", env = "RINGLEADER_API_ADDRESS")]
        api_address: Address,
        /// The address at which the node listens for other nodes.
        #[arg(long, value_name = "HOST:PORT", env = "RINGLEADER_PEER_ADDRESS")]
        peer_address: Address,
        /// Every replica that this node may have to reach, including its own.
        #[arg(skip)]
        replicas: Vec<Replica>,
    }

    nodes {
        // A follower adds a random delay of up to the same length.
        /// How long a follower waits for a leader before it starts an election.
        #[arg(long, value_name = "MS", env = "RINGLEADER_ELECTION_TIMEOUT_MS")]
        election_timeout_ms: u64 = 300,
        /// How often a leader sends heartbeats.
        #[arg(long, value_name = "MS", env = "RINGLEADER_HEARTBEAT_INTERVAL_MS")]
        heartbeat_interval_ms: u64 = 50,
        // The changes stay in memory until then. The log holds about three times as many bytes, and a restart applies
        // up to this many again. A larger value makes writes cheaper if they are spread over gigabytes.
        /// After how many bytes of commands the tables are flushed to disk.
        #[arg(long, value_name = "BYTES", env = "RINGLEADER_CHECKPOINT_BYTES")]
        checkpoint_bytes: usize = Tuning::default().checkpoint_bytes,
        /// The memory for cached data, if `--memory-bytes` is not set.
        #[arg(long, value_name = "BYTES", env = "RINGLEADER_CACHE_BYTES")]
        cache_bytes: usize = CACHE_BYTES,
        // By default the budget follows from the two settings above.
        /// The memory for all caches and unflushed changes together.
        #[arg(long, value_name = "BYTES", env = "RINGLEADER_MEMORY_BYTES")]
        memory_bytes: usize,
        /// The storage engine of a new store.
        #[arg(long, value_name = "ENGINE", env = "RINGLEADER_ENGINE")]
        engine: Engine,
        /// The largest share of the time that compaction works.
        #[arg(long, value_name = "1..100", env = "RINGLEADER_COMPACTION_PERCENT")]
        compaction_percent: u8 = 50,
        // By default the reserve follows from the size of the disk and from `checkpoint_bytes`.
        /// Refuse writes that add data while less than this is free on the disk; 0 never does.
        #[arg(long, value_name = "BYTES", env = "RINGLEADER_DISK_RESERVE_BYTES")]
        disk_reserve_bytes: u64,
        /// The bytes a second that the background scrub verifies; 0 turns it off.
        #[arg(long, value_name = "BYTES", env = "RINGLEADER_SCRUB_RATE")]
        scrub_rate: u64 = 4 << 20,
        /// The region in resource names and signatures.
        #[arg(long, value_name = "NAME", env = "RINGLEADER_REGION")]
        region: String = "local".to_owned(),
        /// Whether the node serves clients itself, or only through routers.
        #[arg(long, value_name = "true|false", env = "RINGLEADER_CLIENT_API")]
        client_api: bool = true,
        /// A file with the master key of encryption at rest: 64 hexadecimal digits.
        #[arg(long, value_name = "FILE", env = "RINGLEADER_ENCRYPTION_KEY_FILE")]
        encryption_key_file: PathBuf,
        /// The nodes of other regions, for global tables: `NAME=URL`, once for each address.
        #[omit_if = "Vec::is_empty"]
        #[arg(long, value_name = "NAME=URL,...", env = "RINGLEADER_REGIONS", value_delimiter = ',')]
        regions: Vec<String> = Vec::new(),
        /// A file with the secret that all regions share.
        #[arg(long, value_name = "FILE", env = "RINGLEADER_REPLICATION_SECRET_FILE")]
        replication_secret_file: PathBuf,
        /// The authority that signed the API certificates of the other regions.
        #[arg(long, value_name = "FILE", env = "RINGLEADER_REPLICATION_AUTHORITY")]
        replication_authority: PathBuf,
        /// How many bytes of changes a partition keeps for a region that is behind.
        #[arg(long, value_name = "BYTES", env = "RINGLEADER_REPLICATION_BACKLOG_BYTES")]
        replication_backlog_bytes: u64 = 256 << 20,
        /// The minimum time for which a global table keeps the timestamps of writes and deletes.
        #[arg(long, value_name = "SECONDS", env = "RINGLEADER_REPLICATION_TOMBSTONE_SECONDS")]
        replication_tombstone_seconds: u64 = 60,
        /// Delay messages between regions on purpose, in each direction, to test an application.
        #[arg(long, value_name = "MS", env = "RINGLEADER_REPLICATION_DELAY_MS")]
        replication_delay_ms: u64 = 0,
        /// Delay global indexes on purpose, to test an application.
        #[arg(long, value_name = "MS", env = "RINGLEADER_INDEX_LAG_MS")]
        index_lag_ms: u64 = 0,
        /// How many seconds an expired item is kept on purpose, to test an application.
        #[arg(skip)]
        ttl_delay: u64,
        /// Whether the node trusts its machine's clock however that is set. `dev` and `local` have no other clock to
        /// compare with.
        #[omit_if = "std::ops::Not::not"]
        #[arg(skip)]
        machine_clock: bool = false,
        /// Write a full flight recording to this directory, for `ringleader debug validate`.
        #[arg(long, value_name = "DIRECTORY", env = "RINGLEADER_FLIGHT_DIR")]
        flight_dir: PathBuf,
        /// Throttle requests that exceed the capacity of their tables.
        #[arg(long, value_name = "MODE", env = "RINGLEADER_ADMISSION")]
        admission: AdmissionMode = AdmissionMode::Off,
        /// The limits and periods of admission control.
        #[omit_if = "admission::Settings::is_default"]
        #[arg(skip)]
        admission_settings: admission::Settings = admission::Settings::default(),
        // A lease gives stale reads if the leader's machine is paused together with its clock, so only an operator
        // can choose it. Without a lease, a majority confirms each strong read.
        /// Whether a leader serves strong reads under a lease, without a round of messages.
        #[arg(long, value_name = "true|false", env = "RINGLEADER_LEASE")]
        lease: bool = false,
        /// The ids of the listed members with which the cluster began; all replicas by default. They never change.
        #[arg(skip)]
        members: BTreeSet<u8>,
        /// The ids of the listed members that hold a log and no tables. They never change.
        #[omit_if = "BTreeSet::is_empty"]
        #[arg(skip)]
        log_replicas: BTreeSet<u8> = BTreeSet::new(),
        // The number never changes. Each group has one leader, so with several groups the nodes share the work.
        /// Over how many replication groups the tables are spread.
        #[arg(long, value_name = "N", env = "RINGLEADER_GROUPS")]
        groups: u32 = 1,
        /// How many copies of the data a new cluster keeps; 3 by default. `ringleader settings` changes it later.
        #[arg(long, value_name = "N", env = "RINGLEADER_COPIES")]
        copies: u8,
        // They vote and count toward write quorums, but never lead.
        /// How many of the copies hold only the log, and no tables.
        #[arg(long, value_name = "N", env = "RINGLEADER_LOG_COPIES")]
        log_copies: u8,
        /// Join the cluster, and find it again, through these API or peer addresses or DNS names.
        #[omit_if = "Vec::is_empty"]
        #[arg(long, value_name = "ADDRESS,...", env = "RINGLEADER_JOIN")]
        #[serde(default, deserialize_with = "seeds::deserialize_given")]
        join: Vec<String> = Vec::new(),
        // The default allows for a cluster that is starting at the same time.
        /// How long an empty node waits for its cluster, or for `init`; 0 waits without a limit.
        #[arg(long, value_name = "SECONDS", env = "RINGLEADER_JOIN_TIMEOUT")]
        join_timeout: u64 = 30,
        /// Where other nodes reach a node that joins, if not at its peer address.
        #[arg(long, value_name = "HOST:PORT", env = "RINGLEADER_ADVERTISE_ADDRESS")]
        advertise_address: Address,
        // Kubernetes sets an empty variable for a label that is missing.
        /// The node's failure domain. An empty value is ignored.
        #[arg(long, value_name = "NAME", env = "RINGLEADER_ZONE")]
        #[serde(skip_serializing_if = "is_blank")]
        zone: String,
        /// The node's share of the replicas; 100 by default.
        #[arg(long, value_name = "N", env = "RINGLEADER_WEIGHT")]
        weight: u32 = NodeInfo::DEFAULT_WEIGHT,
        /// Split a table or partition that is larger than this; 0 never does.
        #[arg(long, value_name = "BYTES", env = "RINGLEADER_SPLIT_BYTES")]
        split_bytes: u64 = 10_000_000_000,
        // The default depends on the number of nodes.
        /// Split a table or partition that keeps getting more requests a second than this; 0 never does.
        #[arg(long, value_name = "N", env = "RINGLEADER_SPLIT_LOAD")]
        split_load: u64,
        // The default is about as many small items as the default cache holds.
        /// A busy partition with more items than this estimates its counts.
        #[arg(long, value_name = "COUNT", env = "RINGLEADER_EXACT_COUNT_ITEMS")]
        exact_count_items: u64 = 250_000,
        // The default is long enough for a reboot.
        /// Replace the replicas of a node that has been silent for this long.
        #[arg(long, value_name = "SECONDS", env = "RINGLEADER_HEAL_AFTER")]
        heal_after: u64 = 300,
        /// Whether replicas and leaders of partitions move to even out the nodes.
        #[arg(long, value_name = "true|false", env = "RINGLEADER_REBALANCE")]
        rebalance: bool = true,
        /// How long a request of Dynamo mode waits for its quorum.
        #[arg(long, value_name = "MS", env = "RINGLEADER_KV_TIMEOUT_MS")]
        kv_timeout_ms: u64 = 3_000,
        /// The maximum size of the hints that a node keeps for other nodes.
        #[arg(long, value_name = "BYTES", env = "RINGLEADER_KV_HINT_BYTES")]
        kv_hint_bytes: u64 = 1 << 30,
        /// The bytes a second that a node may move for anti-entropy, range transfer and hints.
        #[arg(long, value_name = "BYTES", env = "RINGLEADER_KV_REPAIR_RATE")]
        kv_repair_rate: u64 = 16 << 20,
        /// How long a tombstone is kept after every node has confirmed it.
        #[arg(long, value_name = "SECONDS", env = "RINGLEADER_KV_TOMBSTONE_GRACE")]
        kv_tombstone_grace: u64 = 3_600,
        /// How long a node that is being drained may be silent before the ring abandons the node.
        #[arg(long, value_name = "SECONDS", env = "RINGLEADER_KV_ABANDON_AFTER")]
        kv_abandon_after: u64 = 600,
        /// The folder or `s3://BUCKET/PREFIX` for backups. All nodes must reach the same one.
        #[arg(long, value_name = "LOCATION", env = "RINGLEADER_ARCHIVE")]
        archive: String,
        /// The buckets that exports and imports may name: `s3://NAME`, `NAME=LOCATION` or `*=FOLDER`.
        #[omit_if = "Vec::is_empty"]
        #[arg(long, value_name = "BUCKET,...", env = "RINGLEADER_BUCKETS", value_delimiter = ',')]
        buckets: Vec<String> = Vec::new(),
        /// The address of an S3-compatible service, in place of AWS's.
        #[arg(long, value_name = "URL", env = "RINGLEADER_S3_ENDPOINT")]
        s3_endpoint: String,
        /// The region of the S3 buckets.
        #[arg(long, value_name = "NAME", env = "RINGLEADER_S3_REGION")]
        s3_region: String,
        /// The bytes a second that a node copies for backups and exports.
        #[arg(long, value_name = "BYTES", env = "RINGLEADER_BACKUP_RATE")]
        backup_rate: u64 = 32 << 20,
        /// How many bytes of changes a partition keeps for an archive that is behind.
        #[arg(long, value_name = "BYTES", env = "RINGLEADER_ARCHIVE_BACKLOG_BYTES")]
        archive_backlog_bytes: u64 = 1 << 30,
    }

    nodes_and_routers {
        /// Threads for TLS, HTTP and JSON; 0 for none. The default depends on the number of cores.
        #[arg(long, value_name = "COUNT", env = "RINGLEADER_FRONTEND_THREADS")]
        frontend_threads: usize,
        /// A file of access keys, in the form that AWS's tools read. Without it, any client may do everything.
        #[arg(long, value_name = "FILE", env = "RINGLEADER_CREDENTIALS")]
        credentials: PathBuf,
        /// A file with the secret from which the users' keys are derived.
        #[arg(long, value_name = "FILE", env = "RINGLEADER_ACCESS_SECRET_FILE")]
        access_secret_file: PathBuf,
        // A healthy server takes this long to notice a revocation, so the default adds nothing to that time.
        /// How long the server goes on using keys and policies while it cannot confirm them.
        #[arg(long, value_name = "SECONDS", env = "RINGLEADER_ACCESS_GRACE")]
        access_grace: u64 = GRACE_MIN,
        /// The directory of the audit log. By default a node uses `audit` in its data directory, and a router writes
        /// the records to standard error.
        #[arg(long, value_name = "DIRECTORY", env = "RINGLEADER_AUDIT_DIR")]
        audit_dir: PathBuf,
        /// The maximum size of the audit log.
        #[arg(long, value_name = "BYTES", env = "RINGLEADER_AUDIT_BYTES")]
        audit_bytes: u64 = 64 << 20,
        /// What to do when the audit log is full.
        #[arg(long, value_name = "ACTION", env = "RINGLEADER_AUDIT_WHEN_FULL")]
        audit_when_full: WhenFull = WhenFull::Keep,
        /// A file with the secret that all nodes share. It authenticates and encrypts their links.
        #[arg(long, value_name = "FILE", env = "RINGLEADER_PEER_SECRET_FILE")]
        peer_secret_file: PathBuf,
        /// Allow ports beyond loopback that authenticate nobody, and `http` URLs of other regions.
        #[arg(long, value_name = "true|false", env = "RINGLEADER_INSECURE")]
        insecure: bool = false,
        /// Let web pages of these origins use the API without credentials; `*` allows all.
        #[omit_if = "Vec::is_empty"]
        #[arg(long, value_name = "ORIGIN,...", env = "RINGLEADER_ALLOWED_ORIGINS", value_delimiter = ',')]
        allowed_origins: Vec<String> = Vec::new(),
        /// Which of AWS's wordings error messages follow.
        #[arg(long, value_name = "WORDING", env = "RINGLEADER_ERROR_WORDING")]
        error_wording: ErrorWording = ErrorWording::Latest,
        /// The certificate and key with which clients are served over `https`.
        #[arg(skip)]
        api_tls: ApiTls,
        /// The certificates that every peer must present. Either all nodes have this setting or none does.
        #[arg(skip)]
        peer_tls: NodeTls,
    }

    routers {
        /// The peer or API addresses of some nodes, or a DNS name for them. One that answers is enough.
        #[arg(long, value_name = "HOST:PORT,...", env = "RINGLEADER_JOIN")]
        #[serde(default, deserialize_with = "seeds::deserialize")]
        #[serde(skip_serializing_if = "Vec::is_empty")]
        pub join: Vec<String>,
        /// How long to wait for the cluster at the start: 10 by default; 0 waits without a limit.
        #[arg(long, value_name = "SECONDS", env = "RINGLEADER_JOIN_TIMEOUT")]
        pub join_timeout: Option<u64>,
        /// The address at which the router listens for clients.
        #[arg(long, value_name = "HOST:PORT", env = "RINGLEADER_API_ADDRESS")]
        pub api_address: Option<Address>,
        /// Memory for a write-through cache of items and query results; none by default.
        #[arg(long, value_name = "BYTES", env = "RINGLEADER_ROUTER_CACHE_BYTES")]
        pub cache_bytes: Option<u64>,
        /// For how long the cache may miss a write that did not pass this router: 5 by default.
        #[arg(long, value_name = "SECONDS", env = "RINGLEADER_ROUTER_CACHE_TTL")]
        pub cache_ttl: Option<u64>,
    }
}

impl Config {
    /// Returns a configuration with these required settings, and the defaults for all others.
    pub fn new(
        id: u8,
        data_dir: PathBuf,
        (api_address, peer_address): (Address, Address),
        replicas: Vec<Replica>,
    ) -> Self {
        let given = Flags {
            id: Some(id),
            data_dir: Some(data_dir),
            api_address: Some(api_address),
            peer_address: Some(peer_address),
            replicas: Some(replicas),
            ..Flags::default()
        };
        given.try_into().expect("all required settings are given")
    }
}

#[expect(clippy::ref_option, reason = "the form that serde takes")]
fn is_blank(value: &Option<String>) -> bool {
    value.as_ref().is_none_or(String::is_empty)
}
