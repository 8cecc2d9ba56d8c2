//! Bounds on the work and on the answer of one command or read.
//!
//! Work is measured in the units of [`PackedItem::weight`](ringleader_item::PackedItem::weight). A
//! bound that affects the result of a command is part of that command version's semantics, and must
//! not change.

/// The maximum total size of the stored items in one answer. An answer must fit in one frame of at
/// most 6 MiB, and this leaves room for the rest of the message.
pub(crate) const ANSWER_ITEM_BYTES_MAX: usize = (6 << 20) - (128 << 10);

/// The maximum work of a write transaction. It is refused before a further part would exceed this. Only
/// transactions on hundreds of thousands of tiny values come close.
pub(crate) const TRANSACTION_WORK_MAX: usize = 2_000_000;

/// The work of a filter after which a page ends early. It takes a worker at most a few tenths of a
/// second, so that no page times out.
pub(crate) const PAGE_WORK_MAX: usize = 4_000_000;

/// After writing this many bytes of global index entries, a command leaves the rest to the outbox.
pub(crate) const INLINE_INDEX_BYTES_MAX: usize = 8 << 20;

/// The outbox length at which writes that would add another entry are throttled.
pub(crate) const OUTBOX_ENTRIES_MAX: u64 = 100_000;

/// A background command stops after processing this many bytes of items.
pub(crate) const BACKGROUND_BYTES_MAX: usize = 1 << 20;

/// The maximum number of outbox entries that one command propagates.
pub(crate) const PROPAGATED_MAX: u32 = 256;

/// The maximum number of keys that one command of a background task processes.
pub(crate) const TASK_KEYS_MAX: u32 = 512;

/// After replacing this many bytes of items, a load or a batch from another region leaves the rest
/// to a later command.
pub(crate) const REPLACED_BYTES_MAX: usize = 2 << 20;
