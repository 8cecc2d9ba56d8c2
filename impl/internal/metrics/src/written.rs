//! The bytes that a node has written to its disk, by their purpose.

use crate::Page;
use ringleader_group_state::NodeState;
use ringleader_node::Node;
use ringleader_storage::store::Store;

const NAME: &str = "ringleader_disk_written_bytes_total";

/// Adds the counters to the page. A router has no disk, and so no counters.
pub fn write_metrics(node: &Node<NodeState>, page: &mut Page) {
    let Some((log, store)) = node.log_traffic().zip(node.store().map(Store::stats)) else {
        return;
    };
    let kinds = [
        ("log", log.record_bytes),
        ("log_padding", log.padding_bytes),
        ("log_preparation", log.preparation_bytes),
        ("flush", store.flush_written_bytes),
        ("compaction", store.compaction_written_bytes),
    ];
    let mut written = page.counter(NAME, "Bytes written to the log and to the store.");
    for (kind, bytes) in kinds {
        written.sample(&[("kind", kind)], bytes);
    }
}
