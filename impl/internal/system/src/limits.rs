//! The server's limits and timeouts, each with the reason for its value.

use ringleader_wire::limits::ANSWER_LENGTH_MAX;
use std::time::Duration;

/// The maximum size of a request's line and headers together, as on AWS. An SDK sends less than 4
/// KiB.
pub const HEAD_BYTES_MAX: usize = 16 << 10;

/// The size of the buffer into which a request's line and headers are read.
pub const HEADER_BYTES_MAX: usize = 64 << 10;

/// The timeout for a client's TLS handshake, which takes two round trips.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a connection may wait for the headers of its next request before it is closed. This is
/// longer than SDKs keep idle connections in their pools.
pub const HEADER_TIMEOUT: Duration = Duration::from_mins(2);

/// How long a stopping node waits for the requests in progress. This is long enough for many
/// elections, and shorter than supervisors wait before they kill a process.
pub const DRAIN_MAX: Duration = Duration::from_secs(3);

/// The timeout for receiving a body. It allows for 16 MB at 4 Mbit/s.
pub const BODY_TIMEOUT: Duration = Duration::from_secs(35);

/// How often a leader checks for background work after it has found none. This determines how long
/// a global index may lag behind an idle table, and how long an item may outlive its TTL.
pub const MAINTENANCE_INTERVAL: Duration = Duration::from_millis(50);

/// The maximum size of one part of a batch. Each part is a separate command or response, and is
/// small enough for other requests to run between the parts.
pub const BATCH_PART_BYTES_MAX: usize = 2 << 20;

/// The maximum length of a request body, as the API defines it.
pub const BODY_LENGTH_MAX: usize = 16 << 20;

/// How much of an oversized body is read and discarded before the connection is closed.
pub const BODY_DISCARDED_MAX: usize = 4 * BODY_LENGTH_MAX;

/// The size of the units in which the memory of request bodies is counted.
pub const BODY_UNIT_LENGTH: usize = 64 << 10;

/// The total number of units for the bodies of requests in progress, which comes to 256 MiB. The
/// first unit of each body is not counted, so that long bodies cannot lock out short ones.
/// [`CONNECTIONS_MAX`] limits those first units to another 256 MiB.
pub const BODY_UNITS_MAX: usize = (256 << 20) / BODY_UNIT_LENGTH;

/// The number of bodies that may be read to the end when no units are left. They take up to 64 MiB
/// more.
pub const BODY_RESERVES: usize = 4;

/// The number of maximum-size items that the responses in progress may hold, which comes to 250
/// MiB. The limit applies once to eventually consistent reads, and once more to all other requests.
pub const ANSWER_ITEMS_MAX: usize = 640;

/// The maximum total size of the long responses that clients have not read yet. Beyond it, the
/// slowest readers are disconnected.
pub const UNSENT_BYTES_MAX: usize = 256 << 20;

/// How long a connection must have been idle before it may be closed to make room for a new one.
pub const CROWDED_IDLE_MIN: Duration = Duration::from_secs(1);

/// How long clients' tasks may run before the replicas get a turn: a tenth of the usual heartbeat interval.
pub const CLIENT_SLICE: Duration = Duration::from_millis(5);

/// How long a request waits for memory for its body or its response. This equals the timeout of the
/// requests that hold the memory.
pub const BODY_ROOM_TIMEOUT: Duration = ringleader_node::limits::REQUEST_TIMEOUT;

/// The maximum number of open client connections. At the limit, an idle connection is closed to
/// admit a new one. The buffers take 32 MiB at 8 KiB per connection, and 256 MiB if each has grown
/// to hold the longest headers.
pub const CONNECTIONS_MAX: usize = 4096;

/// The maximum number of requests in progress on one native connection.
pub const NATIVE_REQUESTS_MAX: usize = 1024;

/// The maximum number of requests on one native connection that run in their own task. Each of them
/// may produce a long response.
pub const NATIVE_TASKS_MAX: usize = 256;

/// A native connection accepts no further request while it has this many bytes of responses to
/// write.
pub const NATIVE_ANSWERS_BYTES_MAX: usize = 1 << 20;

/// The size of a native connection's read buffer, which holds several hundred small requests.
pub const NATIVE_READ_BYTES: usize = 64 << 10;

/// The maximum number of native requests longer than [`BODY_UNIT_LENGTH`] that are in memory at
/// once. At the maximum length they take 252 MiB.
pub const NATIVE_LONG_REQUESTS_MAX: usize = 36;

/// The default of `cache_bytes`.
pub const CACHE_BYTES: usize = 64 << 20;

/// The factor in the default memory budget, which is `cache_bytes` plus this many times
/// `checkpoint_bytes`.
pub const MEMORY_PER_CHECKPOINT_BYTE: usize = 8;

/// The smallest memory budget of the store.
pub const MEMORY_BYTES_MIN: usize = 1 << 20;

/// The size of one part of a snapshot that is sent to another replica. A part is read or written
/// within 2 ms, so that requests can run between the parts.
pub const SNAPSHOT_PART_BYTES: usize = 256 << 10;

/// The maximum number of replicas in one group.
pub const REPLICAS_MAX: usize = 7;

// A part of a batch must fit into one command or response, even if it ends with a packed item of
// the maximum size.
const _: () = assert!(BATCH_PART_BYTES_MAX + (1 << 20) <= ANSWER_LENGTH_MAX);
// The pool must be large enough for a body of the maximum length.
const _: () = assert!(BODY_LENGTH_MAX / BODY_UNIT_LENGTH <= BODY_UNITS_MAX);

/// The maximum number of home groups. Each has a tree with its own cache.
pub const GROUPS_MAX: u32 = 64;

/// The largest input that is processed inline on the protocol thread. Parsing this many bytes takes
/// at most 2 ms.
pub const INLINE_BYTES_MAX: usize = 16 << 10;

/// The most work that an entry's expressions or a page may take on the protocol thread. It equals
/// unpacking 16,000 values, which takes under a millisecond, or a page of 150 items of 1 KB.
pub const INLINE_WORK_MAX: usize = 16 << 10;

/// The number of worker threads for longer inputs. The protocol thread and each front-end thread
/// have this many each.
pub(crate) const WORKERS_MAX: usize = 2;

/// The largest input that a front-end thread gives to its own workers. Longer inputs go to the
/// protocol thread's workers.
pub(crate) const OWN_WORK_BYTES_MAX: usize = 256 << 10;

/// How often a node checks whether the cluster id can be assigned and the feature level raised.
pub const IDENTITY_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The pause after a failure to write `node.toml`.
pub const IDENTITY_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The number of file descriptors that are not available for clients. They cover 64 connections on
/// the peer port with a probe for each, the links to peers, repairs, listeners, the log's files and
/// the runtime itself.
pub(crate) const DESCRIPTORS_RESERVED: u64 = 192;

/// The additional descriptors for each home group: one for a log reader and one for a repair
/// connection.
pub(crate) const DESCRIPTORS_PER_GROUP: u64 = 2;

/// The descriptors that the runtime of one front-end thread needs.
pub(crate) const DESCRIPTORS_PER_THREAD: usize = 4;

/// The maximum number of connections from a node to each other region.
pub const REGION_CONNECTIONS_MAX: usize = 24;

/// The store gets one in this many of the process's descriptors, but at most `STORE_FILES_MAX`.
pub(crate) const DESCRIPTORS_PER_STORE_FILE: u64 = 8;
pub(crate) const STORE_FILES_MAX: u64 = 512;

/// The minimum number of client connections. A node without enough descriptors for these does not
/// start.
pub const CONNECTIONS_MIN: usize = 16;

/// The minimum length of a shared secret, in bytes.
pub const PEER_SECRET_LENGTH_MIN: usize = 16;
