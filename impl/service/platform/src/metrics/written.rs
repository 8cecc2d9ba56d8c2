//! The bytes that a node has written to its disk, by their purpose.

use ringleader_node::Node;
use ringleader_state::NodeState;
use ringleader_storage::store::Store;

const NAME: &str = "ringleader_disk_written_bytes_total";

/// Returns the counters in Prometheus's text format. A router has no disk, and so no counters.
pub fn text(node: &Node<NodeState>) -> String {
    let Some((log, store)) = node.log_traffic().zip(node.store().map(Store::stats)) else {
        return String::new();
    };
    let kinds = [
        ("log", log.record_bytes),
        ("log_padding", log.padding_bytes),
        ("log_preparation", log.preparation_bytes),
        ("flush", store.flush_written_bytes),
        ("compaction", store.compaction_written_bytes),
    ];
    let series = kinds.map(|(kind, bytes)| format!("{NAME}{{kind=\"{kind}\"}} {bytes}\n")).concat();
    format!(
        "# HELP {NAME} Bytes written to the log and to the store.\n# TYPE {NAME} counter\n{series}\n"
    )
}
