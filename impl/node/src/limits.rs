//! The limits on a node's queues, buffers and waits, each with its rationale.

use std::ops::{Range, RangeInclusive};
use std::time::Duration;

/// The capacity of the driver's input channel, which carries requests and the frames read from
/// peers' sockets. Producers wait when it is full, which applies backpressure to their sockets.
pub(crate) const INPUTS_MAX: usize = 1024;

/// The maximum number of inputs that the driver handles before it carries out the resulting
/// actions. Larger batches only add latency.
pub(crate) const INPUT_BATCH_MAX: usize = 256;

/// The maximum number of one replica's records that may be waiting for the disk. Once the node as a
/// whole has a quarter of this number, the driver handles completions but takes no further input.
pub(crate) const LOG_QUEUE_RECORDS_MAX: usize = 1 << 16;
const _: () = assert!(ringleader_replica::interpreter::WRITES_PENDING_MAX <= LOG_QUEUE_RECORDS_MAX);

/// The number of records waiting for the disk above which the driver takes no further input.
pub(crate) const LOG_BACKLOG_RECORDS_MAX: usize = LOG_QUEUE_RECORDS_MAX / 4;

/// The number of bytes waiting for the disk above which the driver takes no further input. A disk
/// that writes 200 MB/s needs a fraction of a second for this amount.
pub const LOG_BACKLOG_BYTES_MAX: usize = 64 << 20;

/// The disk counts as stalled once the backlog has blocked input for this long without any write
/// completing. Requests are then refused, and messages from peers are dropped.
pub(crate) const LOG_STALL: Duration = Duration::from_secs(1);

/// Once a commit of the log has taken this long, a leader checks whether its followers' disks are ahead of its own.
pub(crate) const DISK_SUSPECT: Duration = Duration::from_millis(500);

/// A leader gives way once its followers have been ahead of it for this long during a single log
/// commit. Disks that are all slow seldom differ by this much, so leadership does not keep moving
/// between them.
pub(crate) const OVERTAKEN_MAX: Duration = Duration::from_millis(1_500);

/// The maximum number of bytes that wait for one peer's socket. Frames that do not fit are dropped,
/// as a network would drop them. The buffer holds the maximum number of entries in flight (1,024)
/// at 8 KiB each, and may exceed this limit by one frame of the maximum length.
pub const LINK_BUFFER_BYTES_MAX: usize = 8 << 20;

/// The maximum number of bytes of answers that wait for room in a link's buffer. The work for an
/// answer has already been done, so an answer is dropped only if the peer requests far more than it
/// reads.
pub(crate) const LINK_ANSWER_BYTES_MAX: usize = 256 << 20;

/// Extra room for heartbeats, votes and acknowledgments when a link's buffer is full. It is 1 MiB
/// plus one frame of the maximum length, by which the buffer may already exceed its limit.
pub(crate) const LINK_RESERVE_BYTES: usize =
    ringleader_wire::limits::FRAME_PAYLOAD_LENGTH_MAX + (1 << 20);

/// The maximum number of connections on the peer port that have not finished their handshake. Each
/// accepted peer may have two more.
pub const INBOUND_CONNECTIONS_MAX: usize = 64;

/// The time that a new connection on the peer port is given to identify itself.
pub(crate) const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

/// The dialer's timeout for one step of a handshake. Each step takes one round trip, apart from the
/// acceptor's probe.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// The acceptor's timeout for one step of probing a dialer's address.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// How long to wait for the first lookup of a name. This allows for a resolver that moves on to its
/// next server after 5 s. A lookup that takes longer continues in the background, and its result is
/// used by a later attempt.
pub(crate) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// How long to wait for each later lookup of a name, before falling back to the last good address.
pub(crate) const LOOKUP_GRACE: Duration = Duration::from_millis(100);

/// Time limits are extended for a link whose round-trip time is at least this long. Round-trip
/// times are capped at `ROUND_TRIP_MAX` for this purpose.
pub(crate) const ROUND_TRIP_MIN: Duration = Duration::from_millis(50);
pub(crate) const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

/// Longest wait before a node that does not know the cluster id asks its peers again.
pub(crate) const COMPARE_DELAY_MAX: Duration = Duration::from_secs(2);

/// The number of distinct rejections on the peer port that are logged as warnings. Further ones are
/// logged at debug level.
pub(crate) const WARNINGS_MAX: usize = 1024;

/// How long a stopping leader waits for a peer to take over. This is about three election timeouts
/// of 300 ms.
pub(crate) const HAND_OVER_MAX: Duration = Duration::from_secs(1);

/// The delay after a failure to accept a connection.
pub(crate) const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The buffer space for one read from a peer's connection.
pub(crate) const READ_BUFFER_BYTES: usize = 64 << 10;

/// The timeout after which an attempt to connect to a peer is repeated. The kernel would repeat a
/// lost attempt only after a second. A distant peer gets more time.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// A connection to a peer is closed when sent data stays unacknowledged for this long. The kernel's
/// own retransmissions back off exponentially: after a minute without a network, it retries only
/// once a minute.
pub(crate) const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(1);

/// A connection is closed if bytes keep arriving for this long without completing a frame. This is
/// enough for the longest frame at 4 Mbit/s. A frame's checksum is read last, so a corrupted length
/// could otherwise swallow all messages for hours.
pub(crate) const FRAME_TIMEOUT: Duration = Duration::from_secs(15);

/// The delay before the second attempt to connect. It doubles with each further attempt.
pub(crate) const RECONNECT_DELAY_MIN: Duration = Duration::from_millis(25);

/// The longest delay between attempts to connect. It is short enough that the end of a network
/// partition is noticed within an election timeout.
pub(crate) const RECONNECT_DELAY_MAX: Duration = Duration::from_millis(200);

/// How long a request may go without reaching a leader before it is refused. This allows for
/// several elections, each of which takes at most two election timeouts of 300 ms.
pub(crate) const LEADERLESS_MAX: Duration = Duration::from_secs(2);

/// The interval at which requests are retried while no leader can be reached.
pub(crate) const ROUTE_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// How long a request waits for its answer. A write that times out has an unknown outcome.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum number of open requests from this node's clients to one group, in any stage.
pub const CLIENT_REQUESTS_MAX: usize = 8192;

/// The number of a [`crate::machine::Process`]'s effects that may wait for its disk or its host
/// before it stops taking input. They take 64 MiB if all are messages of the maximum length.
pub const WAITING_EFFECTS_MAX: usize = 1024;

/// How often a leader checks whether a repair snapshot is ready, and tells the waiting node that it
/// is still being prepared.
pub(crate) const REPAIR_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long either side of a repair tolerates silence from the other before giving up. It allows
/// for the leader's write, which may take [`REQUEST_TIMEOUT`].
pub(crate) const REPAIR_SILENCE_MAX: Duration = REQUEST_TIMEOUT.saturating_mul(2);

/// The maximum number of nodes that receive a repair snapshot at once, which is a minority of the
/// largest group. Each transfer keeps a checkpoint's pages in use.
pub(crate) const REPAIRS_MAX: usize = 3;

/// A warning is logged if applying one batch of entries takes longer than this, which is a third of
/// the usual election timeout.
pub(crate) const SLOW_APPLY: Duration = Duration::from_millis(100);

/// How long the host applies entries and answers reads before it takes inputs again. This is a
/// tenth of the usual heartbeat interval.
pub(crate) const APPLY_SLICE: Duration = Duration::from_millis(5);

/// The maximum number of open requests from this node's clients across all groups. It is large
/// enough that a few groups without a leader leave room for the others.
pub(crate) const NODE_REQUESTS_MAX: usize = 8 * CLIENT_REQUESTS_MAX;

/// A request is refused after this time if none of the nodes that it reached has a replica of the
/// group. A group that was just created by a split starts within this time.
pub(crate) const NO_REPLICA_MAX: Duration = Duration::from_millis(300);

/// How long a write waits while the leader's store is behind, before it is refused. The wait slows
/// down the client, which would otherwise retry at once.
pub(crate) const BEHIND_MAX: Duration = Duration::from_millis(500);

/// The number of long reads, such as pages of scans, that a node works on at once, in all and for
/// one table. The second is small because each of them can keep a core busy.
pub(crate) const LONG_READS_MAX: usize = 16;
pub(crate) const LONG_READS_PER_TABLE: usize = 2;

/// While a node has short requests, a long read keeps its turn for several times as long as it has
/// worked. That leaves one table's long reads about a sixteenth of the cores. With many cores, the
/// smallest factor still keeps the protocol thread mostly free.
pub(crate) fn long_read_pause_factor(cores: usize) -> u32 {
    (32 / u32::try_from(cores).unwrap_or(u32::MAX)).clamp(4, 16)
}

/// The longest pause after a long read. A node that has had no short request for as long makes none.
pub(crate) const LONG_READ_PAUSE_MAX: Duration = Duration::from_millis(100);

/// How long a long read waits for its turn before it is refused. That leaves it time to finish
/// within [`REQUEST_TIMEOUT`].
pub(crate) const LONG_READ_WAIT_MAX: Duration = Duration::from_secs(3);

/// The number of nodes that a request tries in a row before it waits for `ROUTE_RETRY_INTERVAL`.
pub(crate) const HOPS_MAX: usize = 8;

/// The maximum number of cached leaders of groups that have no local replica. A full cache takes
/// about 4 MiB.
pub(crate) const LEADERS_CACHED_MAX: usize = 1 << 17;

/// The maximum number of nodes whose addresses a node keeps.
pub(crate) const PEERS_MAX: usize = 4096;

/// The maximum length of a node's address: a host name of 253 bytes and a port.
pub(crate) const ADDRESS_LENGTH_MAX: usize = 260;

/// The maximum number of clients, such as routers, that are connected to the peer port at once.
pub(crate) const CLIENTS_MAX: usize = 256;

/// How long a call waits for its answer before it ends with an unknown outcome. This leaves time
/// for the service to make one request of its own.
pub(crate) const CALL_TIMEOUT: Duration = REQUEST_TIMEOUT.saturating_mul(2);

/// The maximum number of outgoing calls that a node has open for one service, and also of incoming
/// calls that one service runs at once.
pub(crate) const CALLS_MAX: usize = 8192;

/// The maximum length of a call, an answer or a one-way message.
pub const CALL_BYTES_MAX: usize = ringleader_wire::limits::COMMAND_LENGTH_MAX;

/// The streams of the log that are journals. The others belong to replicas.
pub(crate) const JOURNAL_STREAMS: Range<u64> = ringleader_replica::host::JOURNALS;

/// The number of threads that read from the store and the log for the host, and therefore the
/// number of reads that can wait for the disk at once.
pub(crate) const READ_THREADS: usize = 4;

/// The longest time that a task waits for the store before it tries again, even if no job has
/// completed.
pub(crate) const STORE_PROGRESS_MAX: Duration = Duration::from_millis(100);

/// The interval of [`ringleader_storage::store::Store::tick`].
pub(crate) const STORE_TICK: Duration = Duration::from_secs(1);

/// The service on which nodes report the state of their disks and relay frames. Its messages reach no listener.
pub(crate) const SPACE_SERVICE: u8 = u8::MAX;

/// The range of intervals between two measurements of the free disk space.
pub(crate) const SPACE_INTERVAL: RangeInclusive<Duration> =
    Duration::from_millis(20)..=Duration::from_millis(500);

/// How long the log must have had no work before its receipt is synced. Writes that follow each other
/// more closely than this never wait for that sync.
pub(crate) const LOG_IDLE: Duration = Duration::from_secs(1);

/// How often a node whose disk is full measures its free space and notifies its peers.
pub(crate) const FULL_INTERVAL: Duration = Duration::from_millis(200);

/// How long a peer's report of a full disk stays valid. The report expires so that a full node that
/// has stopped does not block writes.
pub(crate) const FULL_ANNOUNCED_FOR: Duration = Duration::from_secs(3);

/// How long a starting node waits for a peer's greeting, unless it has found the peer to be
/// unreachable.
pub(crate) const GREETING_TIMEOUT: Duration = HANDSHAKE_TIMEOUT;

/// A request that takes this long is reported in the log. That is many times the latency of a healthy write in one region.
pub const SLOW_REQUEST: Duration = Duration::from_millis(100);

/// The minimum interval between two log lines about slow requests.
pub const SLOW_REQUEST_LOG_INTERVAL: Duration = Duration::from_secs(5);

/// The minimum interval between two queries to the kernel about how long the protocol thread has
/// waited for a core. Each query costs a system call.
pub(crate) const SCHEDULER_SAMPLE_INTERVAL: Duration = Duration::from_millis(1);

/// The length of a tick: the interval at which a node rates the health of its disk and links, and
/// checks its routes to its peers.
pub(crate) const WATCH_TICK: Duration = Duration::from_millis(250);

/// The number of ticks between a node's announcements of its health. A change is announced at once.
pub(crate) const ANNOUNCEMENT_TICKS: u32 = 2;

/// The number of ticks between round-trip measurements of a fast link. A slow link is measured at
/// every tick.
pub(crate) const ECHO_TICKS: u32 = 8;

/// The number of ticks after which an echo counts as lost. Nodes of an earlier release never answer
/// an echo.
pub(crate) const ECHO_LOST_TICKS: u32 = 20;

/// The number of ticks without any frame from a peer after which it counts as mute. By then, three
/// announcements have been missed.
pub(crate) const MUTE_TICKS: u32 = 7;

/// The number of ticks after which a connection that seems to deliver nothing is replaced.
pub(crate) const REDIAL_TICKS_MIN: u32 = 4;

/// The upper limit on the ticks before a connection is replaced. The wait doubles each time that a
/// replacement delivers nothing either.
pub(crate) const REDIAL_TICKS_MAX: u32 = 64;

/// The connection for snapshots counts as stuck if no part has been acknowledged for this many ticks.
pub(crate) const SNAPSHOT_STUCK_TICKS: u32 = 20;

/// If a link stalls twice within this many ticks, requests avoid it for the same number of ticks.
pub(crate) const STALL_TICKS: u32 = 120;

/// The number of ticks without a ping or a pong after which a relay is no longer used.
pub(crate) const RELAY_ROUTE_TICKS: u32 = 4;

/// The number of ticks for which a node searches for a relay to a peer whose address is unknown.
pub(crate) const WANTED_TICKS: u32 = 20;

/// The maximum number of peers for which a node searches for a relay in one tick.
pub(crate) const PINGS_PER_TICK: usize = 64;

/// The rule for health levels: a disk or link is rated as failed after 1.5 s of slow samples, and
/// as healthy again after 10 s of quick samples.
pub(crate) const GRADING: ringleader_protocols::host::replica_health::Grading =
    ringleader_protocols::host::replica_health::Grading { strikes: 6, probation: 40 };

/// A log commit counts as quick if it takes less than this, and as slow if it takes at least
/// `DISK_SLOW`, which is longer than the usual election timeout. The gap between the two is wide
/// because similar disks seldom differ by that much.
pub(crate) const DISK_QUICK: Duration = Duration::from_millis(150);
pub(crate) const DISK_SLOW: Duration = Duration::from_millis(400);

/// The store counts as hung if requests have waited this long without any of its reads completing.
pub(crate) const STORE_HUNG: Duration = Duration::from_secs(2);

/// While the store is full, the time that a flush takes beyond this limit counts as waiting for the
/// disk.
pub(crate) const FLUSH_MAX: Duration = Duration::from_secs(20);

/// The number of ticks after which an idle disk is probed again if its last commit was not quick.
pub(crate) const DISK_PROBE_TICKS: u32 = 8;

/// The longest time that an unhealthy leader holds back writes to transfer its leadership. If the
/// transfer fails, the next attempt starts `YIELD_REST` after the previous one began.
pub(crate) const YIELD_MAX: Duration = Duration::from_secs(4);
pub(crate) const YIELD_REST: Duration = Duration::from_secs(20);

/// The maximum number of leadership transfers that an unhealthy node starts in one tick. Each
/// transfer wakes its group.
pub(crate) const YIELDS_PER_TICK: usize = 64;
