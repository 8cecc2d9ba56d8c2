//! All limits of the replica and the host, each with the reason for its value.

use ringleader_core::ids::Tick;

/// The maximum number of requests that one replica may have open. A leader that is cut off never
/// learns the outcome of its writes, so this limit bounds the memory that they hold: about 1 KiB
/// each, including the command in the log.
pub const OPEN_REQUESTS_MAX: usize = 8192;

/// The maximum number of entries applied in one step, so that a replica that replays a long log
/// still answers its leader. 1,024 puts take about 5 ms, a tenth of a heartbeat interval.
pub const APPLY_ENTRIES_MAX: u64 = 1024;

/// The maximum number of applied entries that are kept in memory for lagging peers. This window
/// covers three seconds at 20,000 writes a second.
pub(crate) const WINDOW_ENTRIES_MAX: usize = 1 << 16;

/// The number of applied entries that are kept in memory even if no peer is known to lack them, in
/// case this follower becomes the leader. A window this small also fits in the processor's cache.
pub(crate) const WINDOW_ENTRIES_MIN: usize = 1 << 10;

/// The number of applied entries that a sleeping replica keeps in memory.
pub(crate) const WINDOW_ENTRIES_IDLE: usize = 4;

/// The maximum total size of the applied commands that are kept in memory for lagging peers.
pub(crate) const WINDOW_BYTES_MAX: usize = 32 << 20;

/// A log position is recorded once per this many entries, which bounds how many entries a read has
/// to skip. At 16 bytes per position, 100 million entries cost 25 MB.
pub(crate) const POSITION_STRIDE: u64 = 64;

/// A log reader reads on from its current position, instead of seeking, if the next record that it
/// needs is at most this far ahead. After a seek it also skips at most this many bytes, because a
/// replica records a position whenever the log has grown by this much.
pub(crate) const SKIPPED_BYTES_MAX: u64 = 4 << 20;

/// A checkpoint starts after this many bytes of commands. This bounds how much a restart must apply
/// again, and how much the log holds beyond what peers need.
pub(crate) const CHECKPOINT_BYTES: usize = 32 << 20;

/// A base record is written after this many bytes. That makes four base records per 16 MiB segment,
/// so the log keeps little more than one unneeded segment.
pub(crate) const BASE_INTERVAL_BYTES: usize = 4 << 20;

/// The maximum number of unapplied entries for which a base record is written. Each such entry
/// takes 20 bytes, so a larger base record might exceed the record size limit. This can happen
/// after a restart with a large `checkpoint_bytes`. Skipping a base record is harmless, because the
/// next one serves the same purpose.
pub const BASE_ENTRIES_MAX: u64 = 1 << 18;

/// A learner or a snapshot receiver counts as stalled if it makes no progress while the leader
/// applies this many bytes of commands. That is half a minute at 10,000 writes of 1 KB a second.
/// Until then the leader keeps the log and the checkpoint that the peer needs.
pub(crate) const HELD_BACK_BYTES: usize = 256 << 20;

/// The number of snapshot parts that one step reads while skipping ahead to the part where a
/// receiver resumes. Four parts of 256 KiB take about 2 ms.
pub(crate) const SNAPSHOT_PARTS_PER_STEP: u32 = 4;

/// The minimum growth of the log at which a peer counts as stalled. A small configured limit would
/// be reached too soon, because even the smallest write takes a whole block.
pub(crate) const STALLED_LOG_BYTES_MIN: u64 = 1 << 20;

/// The number of election timeouts to wait before pausing writes again, after a pause that did not
/// let a membership change begin. A change that cannot succeed thus delays writes for less than a
/// tenth of the time.
pub(crate) const WRITE_PAUSE_BACKOFF: u64 = 10;

/// A timer counts as late if it fires more than this long after its deadline, which means that the
/// thread was busy or paused. The node's event loop has a resolution of one millisecond.
pub(crate) const LATE_MAX: Tick = Tick(10_000);

/// The extra delay before a late election timer fires, which gives the node time to read its
/// sockets. Reading two heartbeats that waited in the sockets takes well under a millisecond, but a
/// peer that was stalled for the same reason needs a little longer to send.
pub(crate) const LATE_GRACE: Tick = Tick(50_000);

/// A checkpoint or a base record is also due when the node's log has grown by this multiple of its
/// interval. The log can grow much faster than a replica's commands, because each small write takes
/// a whole block and other groups write to the same log.
pub(crate) const LOG_PER_CHECKPOINT: u64 = 4;

/// The number of times that a replica marks its progress during one checkpoint interval. After a
/// flush that the store began, the replica's next checkpoint comes early by at most the distance
/// between two marks.
pub(crate) const CHECKPOINT_MARKS: u64 = 64;

/// The number of entries that are prefetched after an entry has had to wait for the disk.
/// Prefetching is not always on because it decodes each command a second time, which is wasted on a
/// table that fits in memory.
pub(crate) const PREFETCH_ENTRIES: u64 = 1 << 14;

/// How far prefetching runs ahead of the last applied entry.
pub(crate) const PREFETCH_AHEAD: u64 = 2048;

/// The limit on the bytes of unapplied entries. Above it, a leader refuses writes and a follower
/// accepts no further entries.
pub(crate) const UNAPPLIED_BYTES_MAX: usize = 32 << 20;

/// A leader refuses writes while its unapplied entries would take longer than this to apply. It is
/// a fifth of the time after which a write has an unknown outcome.
pub(crate) const UNAPPLIED_TIME_MAX: Tick = Tick(1_000_000);

/// The limit on a follower's bytes of unapplied entries while the node's store is full.
pub(crate) const UNAPPLIED_BYTES_WHILE_FULL: usize = 1 << 20;

/// The memory that an unapplied entry takes in addition to its command.
pub(crate) const UNAPPLIED_ENTRY_OVERHEAD: usize = 64;

/// A replica's records are relocated when the log has grown beyond them by this multiple of the checkpoint
/// interval. A busy replica releases its records well before that.
pub(crate) const LOG_PER_RELOCATION: u64 = 12;

/// A replica whose log has at most this many bytes is relocated sooner, so that an idle group does
/// not keep segments from being reused. The relocation happens once the shared log has grown by two
/// checkpoint intervals, plus this many bytes per replica.
pub(crate) const RELOCATION_BYTES_TINY: u64 = 64 << 10;

/// The relocation of a log larger than this is postponed if its group has a leader, because the
/// leader will soon trim the log.
pub(crate) const RELOCATION_BYTES_CHEAP: u64 = 16 << 20;

/// The limit on unacknowledged bytes of entries. It applies both to one leader sending to one
/// follower, and to all groups together sending to one node. Each running log read may add one
/// append beyond the limit, which leaves room in a connection's 8 MiB buffer.
pub(crate) const INFLIGHT_BYTES_MAX: usize = 4 << 20;

/// The size from which an append is too costly to repeat with every heartbeat. A group with fewer
/// bytes than this in flight does not wait for a node's window, unless its follower is already
/// paced.
pub(crate) const BULKY_APPEND_BYTES: usize = 64 << 10;

/// The interval at which a node gets one further append while its window is full and it
/// acknowledges nothing.
pub(crate) const FULL_WINDOW_PROBE_INTERVAL: Tick = Tick(500_000);

/// The maximum number of peers for which a host reads old entries at the same time. Each reader
/// holds a record and up to 1 MiB of the log in memory.
pub(crate) const LOG_READERS_MAX: usize = 4;

/// The maximum number of appends that may be queued for one log reader. It equals the number of
/// appends that may be in flight to a peer. Further reads are dropped, and the leader requests them
/// again.
pub(crate) const LOG_READS_MAX: usize = 32;

/// The time after which an unused reader of old entries is dropped.
pub(crate) const LOG_READER_IDLE: Tick = Tick(1_000_000);

/// The minimum time between two transmissions of a replica's peer list.
pub(crate) const PEER_LIST_INTERVAL: Tick = Tick(20_000);

/// After a fork, the parent group's leader campaigns in the new group at this interval, until its
/// peers have started their replicas.
pub(crate) const FIRST_CAMPAIGN_INTERVAL: Tick = Tick(10_000);

/// The maximum number of early campaigns in a newly forked group. After that the replica waits for
/// election timeouts like any other.
pub(crate) const FIRST_CAMPAIGNS_MAX: u8 = 50;
