//! The server's limits and timeouts, each with the reason for its value.

use ringleader_wire::limits::ANSWER_LENGTH_MAX;
use std::time::Duration;

/// Bytes of a request's line and headers together, as AWS allows. Those of an SDK are below 4 KiB.
pub const HEAD_BYTES_MAX: usize = 16 << 10;

/// The buffer into which they are read.
pub const HEADER_BYTES_MAX: usize = 64 << 10;

/// Wait for a client that begins an encrypted connection to finish with that: two round trips.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Wait for the headers of the next request on a connection; then it is closed. Longer than SDKs
/// keep idle connections in their pools between two uses.
pub const HEADER_TIMEOUT: Duration = Duration::from_mins(2);

/// A node that stops waits so long for the requests that it has begun: many elections, and less than
/// what supervisors wait before they kill.
pub const DRAIN_MAX: Duration = Duration::from_secs(3);

/// Wait for a body: 16 MB at 4 Mbit/s.
pub const BODY_TIMEOUT: Duration = Duration::from_secs(35);

/// A leader that had nothing to do of its own accord looks again after this: how long a global index
/// may lag behind an idle table, and an item outlive its time.
pub const MAINTENANCE_INTERVAL: Duration = Duration::from_millis(50);

/// Bytes of one part of a batch, which is a command or an answer of its own: small enough for others
/// to come between.
pub const BATCH_PART_BYTES_MAX: usize = 2 << 20;

/// Longest request body, as the API defines it.
pub const BODY_LENGTH_MAX: usize = 16 << 20;

/// Of a body that is too long, so much is read and thrown away; then the connection is closed.
pub const BODY_DISCARDED_MAX: usize = 4 * BODY_LENGTH_MAX;

/// Bodies of requests in progress are counted in units of so many bytes.
pub const BODY_UNIT_LENGTH: usize = 64 << 10;

/// Units of bodies in progress: 256 MiB of them. The first unit of a body is free, so that long bodies
/// cannot keep short ones out: [`CONNECTIONS_MAX`] bounds those, to as much again.
pub const BODY_UNITS_MAX: usize = (256 << 20) / BODY_UNIT_LENGTH;

/// Bodies that may be read to their end while no unit is left: 64 MiB more.
pub const BODY_RESERVES: usize = 4;

/// Items of the largest size that answers in progress may hold: 250 MiB, for eventual reads and again for
/// all other requests.
pub const ANSWER_ITEMS_MAX: usize = 640;

/// Bytes of long answers that wait for their clients. Beyond that the slowest readers are disconnected.
pub const UNSENT_BYTES_MAX: usize = 256 << 20;

/// When no further connection fits, one that has been idle for so long is closed.
pub const CROWDED_IDLE_MIN: Duration = Duration::from_secs(1);

/// How long clients' tasks may run before the replicas get a turn: a tenth of the usual heartbeat interval.
pub const CLIENT_SLICE: Duration = Duration::from_millis(5);

/// Wait for such units: as long as the requests that hold them wait for their answers.
pub const BODY_ROOM_TIMEOUT: Duration = ringleader_node::limits::REQUEST_TIMEOUT;

/// Connections of clients that are open at once; an idle one is closed for one more. With
/// 8 KiB of buffers each: 32 MiB; with buffers as large as the longest headers: 256 MiB.
pub const CONNECTIONS_MAX: usize = 4096;

/// Requests of one connection of the native protocol that are open at once.
pub const NATIVE_REQUESTS_MAX: usize = 1024;

/// Those of them that have a task of their own. Each may end with a long answer.
pub const NATIVE_TASKS_MAX: usize = 256;

/// With so many bytes of answers to write, such a connection takes no further request.
pub const NATIVE_ANSWERS_BYTES_MAX: usize = 1 << 20;

/// Bytes that such a connection reads at once: some hundred small requests.
pub const NATIVE_READ_BYTES: usize = 64 << 10;

/// Requests of the native protocol of more than [`BODY_UNIT_LENGTH`] that are in memory at once: 252 MiB
/// of the longest.
pub const NATIVE_LONG_REQUESTS_MAX: usize = 36;

/// The default of `cache_bytes`.
pub(crate) const CACHE_BYTES: usize = 64 << 20;

/// Without `memory_bytes`, the budget is `cache_bytes` plus this many times `checkpoint_bytes`.
pub const MEMORY_PER_CHECKPOINT_BYTE: usize = 8;

/// The smallest memory budget of the store.
pub const MEMORY_BYTES_MIN: usize = 1 << 20;

/// Bytes of one part of a state on its way to another replica: read and written within 2 ms each, so that
/// requests come between.
pub const SNAPSHOT_PART_BYTES: usize = 256 << 10;

/// Replicas of one group.
pub const REPLICAS_MAX: usize = 7;

// A part of a batch must fit into one command or response, even if it ends with a packed item of
// the maximum size.
const _: () = assert!(BATCH_PART_BYTES_MAX + (1 << 20) <= ANSWER_LENGTH_MAX);
// The pool must be large enough for a body of the maximum length.
const _: () = assert!(BODY_LENGTH_MAX / BODY_UNIT_LENGTH <= BODY_UNITS_MAX);

/// The maximum number of home groups. Each has a tree with its own cache.
pub(crate) const GROUPS_MAX: u32 = 64;

/// Work on at most so many bytes is done on the protocol thread. Parsing them takes 2 ms at worst.
pub const INLINE_BYTES_MAX: usize = 16 << 10;

/// The number of worker threads for longer inputs. The protocol thread and each front-end thread
/// have this many each.
pub(crate) const WORKERS_MAX: usize = 2;

/// The largest input that a front-end thread gives to its own workers. Longer inputs go to the
/// protocol thread's workers.
pub(crate) const OWN_WORK_BYTES_MAX: usize = 256 << 10;

/// How often a node looks whether the cluster id and the feature level can be settled.
pub const IDENTITY_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Wait after `node.toml` could not be written.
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

/// Connections from a node to each other region.
pub const REGION_CONNECTIONS_MAX: usize = 24;

/// The store gets one in this many of the process's descriptors, but at most `STORE_FILES_MAX`.
pub(crate) const DESCRIPTORS_PER_STORE_FILE: u64 = 8;
pub(crate) const STORE_FILES_MAX: u64 = 512;

/// A node that cannot have so many client connections does not start.
pub const CONNECTIONS_MIN: usize = 16;

/// The minimum length of a shared secret, in bytes.
pub(crate) const PEER_SECRET_LENGTH_MIN: usize = 16;
