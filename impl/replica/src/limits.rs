//! Every bound of the interpreter, with its reason.

use ringleader_core::ids::Tick;

/// Requests that one replica may have open. A leader that is cut off never learns the fate of its
/// writes: this bounds what it keeps for them, about 1 KiB each with the command in the log.
pub const OPEN_REQUESTS_MAX: usize = 8192;

/// Entries applied in one step, so that replaying a long log does not keep a replica from
/// answering its leader: 1,024 puts take some 5 ms, a tenth of a heartbeat interval.
pub const APPLY_ENTRIES_MAX: u64 = 1024;

/// Applied entries kept in memory for peers that lag: three seconds of 20,000 writes a second.
pub const WINDOW_ENTRIES_MAX: usize = 1 << 16;

/// The part of that window that is kept even if no peer is known to lack it, in case a follower
/// becomes leader. A small window also stays in the processor's cache.
pub const WINDOW_ENTRIES_MIN: usize = 1 << 10;

/// The part of that window that a sleeping replica keeps.
pub(crate) const WINDOW_ENTRIES_IDLE: usize = 4;

/// Bytes of commands kept for the same purpose.
pub const WINDOW_BYTES_MAX: usize = 32 << 20;

/// One position is recorded per this many entries, which bounds how many a read has to skip. At 16
/// bytes each, 100 million entries cost 25 MB.
pub const POSITION_STRIDE: u64 = 64;

/// A reader of the log continues from its position if the next record is at most this far ahead.
/// Seeking skips no more than this, because a replica records a position whenever the log has grown by as much.
pub const SKIPPED_BYTES_MAX: u64 = 4 << 20;

/// A checkpoint starts after this many bytes of commands. That bounds what a restart must apply
/// again, and what the log holds beyond the needs of peers.
pub const CHECKPOINT_BYTES: usize = 32 << 20;

/// A base is written after this many bytes. With four per 16 MiB segment, little more than one
/// unneeded segment is kept.
pub const BASE_INTERVAL_BYTES: usize = 4 << 20;

/// A base takes 20 bytes for each unapplied entry. With more entries than this, as after a restart
/// with a large `checkpoint_bytes`, it might not fit in a record and is skipped. The next one
/// serves as well.
pub const BASE_ENTRIES_MAX: u64 = 1 << 18;

/// A learner or a snapshot receiver counts as stalled when this many bytes of commands are applied
/// without any progress of its own: half a minute of 10,000 writes a second of 1 KB. Until then the
/// leader keeps the log and the checkpoint that the peer needs.
pub const HELD_BACK_BYTES: usize = 256 << 20;

/// Snapshot parts that one step reads while it skips to where a receiver resumes. Four parts of 256 KiB
/// take about 2 ms.
pub(crate) const SNAPSHOT_PARTS_PER_STEP: u32 = 4;

/// The growth of the log is judged against at least this limit, because even the smallest write takes
/// a whole block.
pub(crate) const STALLED_LOG_BYTES_MIN: u64 = 1 << 20;

/// After a pause of writes that did not let a membership change begin, there is no other for this many
/// election timeouts. A change that cannot succeed then delays writes for less than a tenth of the time.
pub(crate) const WRITE_PAUSE_BACKOFF: u64 = 10;

/// A timer that fires more than this after its deadline is late: the thread was busy or paused. The
/// node's event loop has a resolution of one millisecond.
pub const LATE_MAX: Tick = Tick(10_000);

/// Time to read the sockets after that, before a late election timer fires: two heartbeats that
/// waited in the sockets are read in well under a millisecond, a peer that was busy for the same
/// reason needs a little longer.
pub const LATE_GRACE: Tick = Tick(50_000);

/// A checkpoint or a base is also due when the node's log has grown by this multiple of its
/// interval. Small writes take a block each, and other groups write to the same log.
pub const LOG_PER_CHECKPOINT: u64 = 4;

/// A replica marks its progress this often within the interval of a checkpoint. After a flush that the store has begun,
/// the replica's next checkpoint comes early by at most this fraction of the interval.
pub(crate) const CHECKPOINT_MARKS: u64 = 64;

/// After an apply was pending, so many further entries are prefetched. Prefetching decodes a command a second
/// time, which a table that fits in memory need not pay for.
pub(crate) const PREFETCH_ENTRIES: u64 = 1 << 14;

/// How far prefetching runs ahead of the last applied entry.
pub(crate) const PREFETCH_AHEAD: u64 = 2048;

/// With more bytes of unapplied entries than this, a leader refuses writes and a follower takes no further
/// entries.
pub(crate) const UNAPPLIED_BYTES_MAX: usize = 32 << 20;

/// The same bound while the node's store is full.
pub(crate) const UNAPPLIED_BYTES_WHILE_FULL: usize = 1 << 20;

/// The memory that an unapplied entry takes beside its command.
pub(crate) const UNAPPLIED_ENTRY_OVERHEAD: usize = 64;

/// A replica's records are relocated when the log has grown beyond them by this multiple of the checkpoint
/// interval. A busy replica releases its records well before that.
pub(crate) const LOG_PER_RELOCATION: u64 = 12;

/// A replica with a log of at most this length is relocated sooner, so that an idle group does not keep segments
/// from being reused. The shared log must have grown by two checkpoint intervals, plus this much per replica.
pub(crate) const RELOCATION_BYTES_TINY: u64 = 64 << 10;

/// A longer log is not relocated at first if its group has a leader, who will soon trim it.
pub(crate) const RELOCATION_BYTES_CHEAP: u64 = 16 << 20;

/// The unacknowledged bytes of entries at which a leader stops sending to a follower, and at which all groups together
/// stop sending to a node. Each running read of the log adds one append, and a connection buffers 8 MiB.
pub(crate) const INFLIGHT_BYTES_MAX: usize = 4 << 20;

/// An append of this length is too costly to repeat with every heartbeat. A group with less than this in flight does
/// not wait for the window of a node, unless its follower is already paced.
pub(crate) const BULKY_APPEND_BYTES: usize = 64 << 10;

/// A node whose window is full and that acknowledges nothing gets one further append this often.
pub(crate) const FULL_WINDOW_PROBE_INTERVAL: Tick = Tick(500_000);

/// Peers for which a host reads old entries at once. Each reader holds a record and up to 1 MiB of the log in memory.
pub(crate) const LOG_READERS_MAX: usize = 4;

/// Appends that wait to be read for one such peer: as many as may be in flight to it. The leader asks again
/// for those that do not fit.
pub(crate) const LOG_READS_MAX: usize = 32;

/// An unused reader of old entries is dropped after this.
pub(crate) const LOG_READER_IDLE: Tick = Tick(1_000_000);

/// A replica sends its peer list at most this often.
pub(crate) const PEER_LIST_INTERVAL: Tick = Tick(20_000);

/// The parent's leader campaigns for a new group this often, until its peers have started their replicas.
pub(crate) const FIRST_CAMPAIGN_INTERVAL: Tick = Tick(10_000);

/// It does so at most this many times, and then waits for election timeouts like any other replica.
pub(crate) const FIRST_CAMPAIGNS_MAX: u8 = 50;
