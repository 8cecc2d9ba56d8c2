//! The limits on encoded sizes, and the calculations that relate them.

/// The maximum payload of a frame between nodes: 7 MiB. This bounds how much memory one peer can
/// make another allocate. It also bounds how long a heartbeat can be stuck behind a frame, to 56 ms
/// at 1 Gbit/s, which is a fifth of the shortest election timeout. Only large transactions come
/// near the limit.
pub const FRAME_PAYLOAD_LENGTH_MAX: usize = 7 << 20;

/// The maximum length of an encoded command. It allows for a transaction with 4 MiB of items, along
/// with its conditions, names and framing. Encoding enlarges items by at most half, since each
/// one-byte value has a one-byte tag. A longer command is refused before it reaches the log.
pub const COMMAND_LENGTH_MAX: usize = 6 << 20;

/// The maximum length of an encoded query or answer of a state machine. The largest answer holds
/// the 4 MiB of items that one transaction can read. A page of query results is smaller.
pub const ANSWER_LENGTH_MAX: usize = 6 << 20;

/// The bytes that the encoding of an entry adds to its command: term (8), payload variant (4) and
/// length (8).
pub const ENTRY_OVERHEAD: usize = 20;

/// The bytes that the encoding of an append adds to its entries. In a message, these are variant
/// (4), term (8), previous entry (16), count (8) and commit index (8). A log record needs fewer:
/// version (1), variant (4), index (8) and count (8).
pub const APPEND_OVERHEAD: usize = 44;

/// An upper bound on the bytes that the encoding adds to a forwarded command or to its answer.
const FORWARD_OVERHEAD: usize = 64;

/// The maximum total length of the entries in one append, where each entry counts as its command
/// plus [`ENTRY_OVERHEAD`]. An append with a single entry may exceed it.
pub const ENTRIES_LENGTH_MAX: usize = (1 << 20) - APPEND_OVERHEAD;

/// The maximum length of a log record, which must be able to hold the longest append.
pub const RECORD_LENGTH_MAX: usize = FRAME_PAYLOAD_LENGTH_MAX;

/// The maximum length of an encoded message or write of a machine other than the replication group.
/// The limit is the same in every driver, and the simulator keeps segments of twice this length in
/// memory.
pub const MACHINE_VALUE_LENGTH_MAX: usize = 64 << 10;

// The largest command fits in an append of its own, in a record and in a forwarded request.
const _: () =
    assert!(COMMAND_LENGTH_MAX + ENTRY_OVERHEAD + APPEND_OVERHEAD <= FRAME_PAYLOAD_LENGTH_MAX);
const _: () = assert!(ENTRIES_LENGTH_MAX + APPEND_OVERHEAD <= RECORD_LENGTH_MAX);
const _: () = assert!(COMMAND_LENGTH_MAX + FORWARD_OVERHEAD <= FRAME_PAYLOAD_LENGTH_MAX);
const _: () = assert!(ANSWER_LENGTH_MAX + FORWARD_OVERHEAD <= FRAME_PAYLOAD_LENGTH_MAX);
