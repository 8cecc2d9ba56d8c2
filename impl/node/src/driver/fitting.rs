//! Shortens a peer's message whose entries would not fit in one record of this node's log.
//!
//! A replica stores the entries of a message as one record, and a leader sends up to 1 MiB of entries at once. That fits in
//! the default segments, but not in the short segments that the simulator uses.

use ringleader_core::group::Message;
use ringleader_wire::Command;
use ringleader_wire::limits::APPEND_OVERHEAD;
use ringleader_wire::record::entry_length;

/// Keeps the first entries that fit in `record_bytes_max`, and at least one. The protocol accepts any prefix of the
/// entries, and the peer sends the rest again.
pub(super) fn fit_to_record(message: &mut Message<Command>, record_bytes_max: usize) {
    let (Message::Append { entries, .. } | Message::Pulled { entries, .. }) = message else {
        return;
    };
    let mut bytes = APPEND_OVERHEAD;
    let fitting = entries.iter().take_while(|entry| {
        bytes += entry_length(entry);
        bytes <= record_bytes_max
    });
    entries.truncate(fitting.count().max(1));
}
