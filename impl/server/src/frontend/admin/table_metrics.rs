//! The metrics of tables. A node reports the partitions that it leads, so a sum over all nodes counts each
//! partition once.

use ringleader_node::Node;
use ringleader_state::NodeState;
use std::fmt::Write as _;

/// The name, the type and the meaning of each metric, in the order of the values in [`text`].
const METRICS: [(&str, &str, &str); 4] = [
    ("ringleader_table_bytes", "gauge", "The size of the items of a partition."),
    ("ringleader_table_items", "gauge", "The items of a partition."),
    ("ringleader_table_reads_total", "counter", "Reads that the partition's leader has served."),
    ("ringleader_table_writes_total", "counter", "Writes that the partition's leader has applied."),
];

/// Returns the metrics in the Prometheus text format. The names of tables and indexes need no
/// escaping.
pub(super) fn text(node: &Node<NodeState>) -> String {
    let mut rows = Vec::new();
    node.with_host(|host| {
        for group in host.groups() {
            let replica = host.replica(group).filter(|it| it.group().is_leader());
            let Some(state) = replica.and_then(|it| it.readable_eventually()) else { continue };
            let held = state.tables().partitions().into_iter();
            for info in held.filter(|it| it.placement.owned.is_some() && !it.is_deleted) {
                let source = &info.placement.source;
                let index = source.index.as_ref().map_or("", |it| it.as_str());
                let table = info.name.as_str();
                let labels = format!("table=\"{table}\",index=\"{index}\",partition=\"{group}\"");
                let (reads, writes) = state.tables().requests(source);
                rows.push((labels, [info.bytes, info.items, reads, writes]));
            }
        }
    });
    let mut text = String::new();
    for (at, (name, kind, meaning)) in METRICS.iter().enumerate().filter(|_| !rows.is_empty()) {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "# HELP {name} {meaning}\n# TYPE {name} {kind}");
        for (labels, values) in &rows {
            let _ = writeln!(text, "{name}{{{labels}}} {}", values[at]);
        }
        text.push('\n');
    }
    text
}
