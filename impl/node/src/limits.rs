//! Every queue, buffer and wait of a node, with its reason.

use std::ops::{Range, RangeInclusive};
use std::time::Duration;

/// Inputs that wait for the driver: requests and reads from peers' sockets. Producers wait when
/// it is full, which pushes back into their sockets.
pub const INPUTS_MAX: usize = 1024;

/// Inputs handled before what they lead to is handed on. Larger batches only add latency.
pub const INPUT_BATCH_MAX: usize = 256;

/// Records of one replica that may be on their way to the disk. When the node has a quarter of it, the
/// driver takes no further input than completions.
pub const LOG_QUEUE_RECORDS_MAX: usize = 1 << 16;
const _: () = assert!(ringleader_replica::interpreter::WRITES_PENDING_MAX <= LOG_QUEUE_RECORDS_MAX);

/// Records on their way to the disk above which no further input is taken.
pub const LOG_BACKLOG_RECORDS_MAX: usize = LOG_QUEUE_RECORDS_MAX / 4;

/// Bytes on their way to the disk above which no further input is taken: a fraction of a second of
/// a disk that writes 200 MB/s.
pub const LOG_BACKLOG_BYTES_MAX: usize = 64 << 20;

/// When no input could be taken and no write has ended for so long, the disk has stalled: requests are
/// refused, and what peers say is dropped.
pub const LOG_STALL: Duration = Duration::from_secs(1);

/// Once a commit of the log has taken this long, a leader checks whether its followers' disks are ahead of its own.
pub(crate) const DISK_SUSPECT: Duration = Duration::from_millis(500);

/// A leader gives way once its followers have been ahead for this long within one commit. Disks that are all slow
/// seldom differ by so much, so their leaders do not circle.
pub(crate) const OVERTAKEN_MAX: Duration = Duration::from_millis(1_500);

/// Bytes that wait for one peer's socket; what does not fit is dropped, as on a network. Holds the
/// largest number of entries in flight (1,024) at 8 KiB each, and beyond that one of the longest frames.
pub const LINK_BUFFER_BYTES_MAX: usize = 8 << 20;

/// Bytes of answers that wait for room in that buffer. The work behind an answer is done, so an answer is dropped only if
/// its peer has asked for far more than it reads.
pub(crate) const LINK_ANSWER_BYTES_MAX: usize = 256 << 20;

/// Further bytes for heartbeats, votes and acknowledgements when that buffer is full: one of the longest
/// frames, by which the buffer may be overfull, and 1 MiB.
pub(crate) const LINK_RESERVE_BYTES: usize =
    ringleader_wire::limits::FRAME_PAYLOAD_LENGTH_MAX + (1 << 20);

/// Appends that wait to be read back from the log for peers that lag: what may be in flight to two
/// peers (1,024 entries in appends of 64). What does not fit is dropped; the leader asks again.
pub const STORED_READS_MAX: usize = 64;

/// A reader of old log entries keeps a segment of 16 MiB in memory; it goes after so long.
pub const STORED_READER_IDLE_MAX: Duration = Duration::from_secs(1);

/// Connections on the peer port that have not finished their handshake. Each accepted peer may have two more.
pub const INBOUND_CONNECTIONS_MAX: usize = 64;

/// A stranger on the peer port has so long to introduce itself.
pub const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

/// A dialer gives up on one step of a handshake after this. Each step is one round trip, apart from the acceptor's probe.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// An acceptor gives up on one step of the probe of a dialer's address after this.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The first lookup of a name is waited for this long: a resolver turns to its next server after 5 s. A lookup that takes
/// longer goes on, and serves a later attempt.
pub(crate) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// Each later lookup is waited for this long. Then the last good address is used.
pub(crate) const LOOKUP_GRACE: Duration = Duration::from_millis(100);

/// Time limits follow a link whose round trip is at least the first of these, and up to the second.
pub(crate) const ROUND_TRIP_MIN: Duration = Duration::from_millis(50);
pub(crate) const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

/// Longest wait before a node that does not know the cluster id asks its peers again.
pub(crate) const COMPARE_DELAY_MAX: Duration = Duration::from_secs(2);

/// Different rejections on the peer port that get a warning; further ones are logged at the debug level.
pub(crate) const WARNINGS_MAX: usize = 1024;

/// A leader that is to stop waits so long for a peer to take over: three election timeouts of 300 ms.
pub const HAND_OVER_MAX: Duration = Duration::from_secs(1);

/// Wait after a connection could not be accepted.
pub const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Room that a peer's connection reads into at once.
pub const READ_BUFFER_BYTES: usize = 64 << 10;

/// An attempt to connect to a peer is repeated after this: the kernel repeats one that was lost only after a second. A
/// distant peer gets more time.
pub const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// A connection to a peer breaks when sent data stays unacknowledged for so long. Left to itself
/// the kernel tries more and more seldom: after a minute without a network, once in a minute.
pub const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(1);

/// A connection is closed if bytes arrive for so long without ending a frame: the longest frame at 4 Mbit/s. A
/// frame's checksum is read last, so a damaged length would otherwise swallow all messages for hours.
pub(crate) const FRAME_TIMEOUT: Duration = Duration::from_secs(15);

/// Wait before the second attempt to connect; doubles with each further one.
pub const RECONNECT_DELAY_MIN: Duration = Duration::from_millis(25);

/// Longest wait between attempts to connect: a healed cut is noticed within an election timeout.
pub const RECONNECT_DELAY_MAX: Duration = Duration::from_millis(200);

/// A request that has reached no leader is refused after this: several elections, each at most two
/// election timeouts of 300 ms.
pub const LEADERLESS_MAX: Duration = Duration::from_secs(2);

/// While there is no leader to hand requests to, they are tried again this often.
pub const ROUTE_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// A request that has no answer after this is answered without one: a write as unknown.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Requests of this node's clients that are open at once in one group, in whatever state.
pub const CLIENT_REQUESTS_MAX: usize = 8192;

/// Effects of a [`crate::machine::Process`] that wait for its disk or its host, above which it takes no
/// further input: 64 MiB if all are messages of the greatest length.
pub const WAITING_EFFECTS_MAX: usize = 1024;

/// How often a leader looks whether the copy for a repair is ready, and tells who waits for it.
pub const REPAIR_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Either end of a repair gives up on the other after this silence: the leader's write may take
/// [`REQUEST_TIMEOUT`].
pub const REPAIR_SILENCE_MAX: Duration = REQUEST_TIMEOUT.saturating_mul(2);

/// Nodes that get a copy at once: a minority of the largest group. Each keeps a checkpoint's pages in use.
pub const REPAIRS_MAX: usize = 3;

/// To apply one batch of entries for longer is worth a warning: a third of the usual election timeout.
pub const SLOW_APPLY: Duration = Duration::from_millis(100);

/// For how long the host applies entries and answers reads before it takes inputs again: a tenth of the
/// usual heartbeat interval.
pub(crate) const APPLY_SLICE: Duration = Duration::from_millis(5);

/// Requests of this node's clients that are open at once in all groups. A few groups without a leader
/// leave room for the others.
pub(crate) const NODE_REQUESTS_MAX: usize = 8 * CLIENT_REQUESTS_MAX;

/// A request is refused after this if every node that it reached has no replica of the group. A group that
/// was just split off starts within this time.
pub(crate) const NO_REPLICA_MAX: Duration = Duration::from_millis(300);

/// A write waits for so long while the leader's store is behind, and is then refused. The wait slows its
/// client, which would otherwise retry at once.
pub(crate) const BEHIND_MAX: Duration = Duration::from_millis(500);

/// Nodes that a request tries in a row before it waits for [`ROUTE_RETRY_INTERVAL`].
pub(crate) const HOPS_MAX: usize = 8;

/// Leaders that a node remembers of groups without a local replica: about 4 MiB.
pub(crate) const LEADERS_CACHED_MAX: usize = 1 << 17;

/// Nodes whose addresses a node keeps.
pub(crate) const PEERS_MAX: usize = 4096;

/// Longest address of a node: a host name of 253 bytes and a port.
pub(crate) const ADDRESS_LENGTH_MAX: usize = 260;

/// Clients, such as routers, that are connected to the peer port at once.
pub(crate) const CLIENTS_MAX: usize = 256;

/// A call that has no answer after this ends as unknown. A service may make one request of its own.
pub const CALL_TIMEOUT: Duration = REQUEST_TIMEOUT.saturating_mul(2);

/// Calls that a node waits for in one service, and calls that one service runs at once.
pub(crate) const CALLS_MAX: usize = 8192;

/// Longest call, answer or one-way message.
pub const CALL_BYTES_MAX: usize = ringleader_wire::limits::COMMAND_LENGTH_MAX;

/// The streams of the log that are journals. The others belong to replicas.
pub const JOURNAL_STREAMS: Range<u64> = ringleader_replica::host::JOURNALS;

/// Threads that read from the store and the log for the host: so many reads may wait for the disk at once.
pub(crate) const READ_THREADS: usize = 4;

/// A task that waits for the store tries again after this, even if no job has completed.
pub const STORE_PROGRESS_MAX: Duration = Duration::from_millis(100);

/// The interval of [`ringleader_storage::store::Store::tick`].
pub(crate) const STORE_TICK: Duration = Duration::from_secs(1);

/// The service on which nodes report the state of their disks and relay frames. Its messages reach no listener.
pub const SPACE_SERVICE: u8 = u8::MAX;

/// The time between two measurements of the free space.
pub(crate) const SPACE_INTERVAL: RangeInclusive<Duration> =
    Duration::from_millis(20)..=Duration::from_millis(500);

/// A node whose disk is full measures it and tells its peers this often.
pub(crate) const FULL_INTERVAL: Duration = Duration::from_millis(200);

/// Peers believe a full disk for this long, so that a full node which has stopped blocks no writes.
pub(crate) const FULL_ANNOUNCED_FOR: Duration = Duration::from_secs(3);

/// How long a node that starts waits for the greeting of a peer that it has not found unreachable.
pub(crate) const GREETING_TIMEOUT: Duration = HANDSHAKE_TIMEOUT;

/// A request that takes this long is reported in the log. That is many times the latency of a healthy write in one region.
#[doc(hidden)]
pub const SLOW_REQUEST: Duration = Duration::from_millis(100);

/// A node logs at most one line about slow requests in this time.
#[doc(hidden)]
pub const SLOW_REQUEST_LOG_INTERVAL: Duration = Duration::from_secs(5);

/// A node asks the kernel at most this often how long the protocol thread has waited for a core. Each time costs a system call.
pub(crate) const SCHEDULER_SAMPLE_INTERVAL: Duration = Duration::from_millis(1);

/// How often a node grades its disk and its links, and checks its ways to its peers.
pub(crate) const WATCH_TICK: Duration = Duration::from_millis(250);

/// A node announces its grades after this many ticks, and whenever they change.
pub(crate) const ANNOUNCEMENT_TICKS: u32 = 2;

/// A node measures the round trip of a fast link after this many ticks, and that of a slow link at each tick.
pub(crate) const ECHO_TICKS: u32 = 8;

/// An echo counts as lost after this many ticks. An earlier release returns none.
pub(crate) const ECHO_LOST_TICKS: u32 = 20;

/// A peer from which nothing has come for this many ticks is mute: three announcements are missing.
pub(crate) const MUTE_TICKS: u32 = 7;

/// A connection that seems to carry nothing is replaced after this many ticks.
pub(crate) const REDIAL_TICKS_MIN: u32 = 4;

/// That wait doubles while the replacements do no better, up to this many ticks.
pub(crate) const REDIAL_TICKS_MAX: u32 = 64;

/// The connection for snapshots counts as stuck if no part has been acknowledged for this many ticks.
pub(crate) const SNAPSHOT_STUCK_TICKS: u32 = 20;

/// If a link stalls twice within this many ticks, requests avoid it for as many more.
pub(crate) const STALL_TICKS: u32 = 120;

/// A detour ends after this many ticks without a ping or its answer.
pub(crate) const DETOUR_TICKS: u32 = 4;

/// For how many ticks a detour is sought to a node whose address is unknown.
pub(crate) const WANTED_TICKS: u32 = 20;

/// Peers to which a detour is sought in one tick.
pub(crate) const PINGS_PER_TICK: usize = 64;

/// A grade fails after 1.5 s of slow samples, and is sound again after 10 s of quick ones.
pub(crate) const GRADING: ringleader_core::host::fitness::Grading =
    ringleader_core::host::fitness::Grading { strikes: 6, probation: 40 };

/// A commit of the log is quick below the first of these, and slow from the second on, which is longer than the usual
/// election timeout. Disks that are alike seldom differ by so much.
pub(crate) const DISK_QUICK: Duration = Duration::from_millis(150);
pub(crate) const DISK_SLOW: Duration = Duration::from_millis(400);

/// A store hangs if requests have waited this long without any of its reads ending.
pub(crate) const STORE_HUNG: Duration = Duration::from_secs(2);

/// A flush counts as waiting once it has taken this long and the store is full.
pub(crate) const FLUSH_MAX: Duration = Duration::from_secs(20);

/// An idle disk whose last commit was not quick is measured again after this many ticks.
pub(crate) const DISK_PROBE_TICKS: u32 = 8;

/// A leader that gives up its group holds back writes for at most the first of these, and tries again after the second.
pub(crate) const YIELD_MAX: Duration = Duration::from_secs(4);
pub(crate) const YIELD_REST: Duration = Duration::from_secs(20);

/// Groups that a node begins to give up in one tick. Each transfer wakes its group.
pub(crate) const YIELDS_PER_TICK: usize = 64;
