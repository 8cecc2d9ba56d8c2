//! What an operator should do about each kind of problem. For each kind, a test causes the problem, applies its remedy, and sees
//! the problem end.

/// Each entry holds an area, some kinds of problem in that area, and their remedy.
const REMEDIES: &[(&str, &[&str], &str)] = &[
    (
        "nodes",
        &["no_leader", "control_plane_down"],
        "start the nodes that are down; if a majority is gone for good, run `ringleader recover`",
    ),
    (
        "nodes",
        &["nodes_silent"],
        "start the node, or repair its network; if it is gone for good, add a node and run `ringleader drain --node ID` for the old one",
    ),
    ("nodes", &["nodes_dead"], "start the node, or add a node to take over its replicas"),
    (
        "nodes",
        &["nodes_not_ready"],
        "read the reason at `/readyz` of that node; a new node waits until you start or drain the nodes that are down",
    ),
    (
        "copies",
        &["short_of_copies"],
        "start the nodes that are down; with too few nodes that have room, add one or run `ringleader settings --set copies=N`; otherwise wait for the copies",
    ),
    (
        "copies",
        &["draining"],
        "wait; if nothing moves, add a node with room, or run `ringleader drain --cancel --node ID`",
    ),
    (
        "disk",
        &["disk_full", "disk_low"],
        "enlarge the disk, delete data, or add a node with room; if the node holds no replica any more, `ringleader drain --node ID` also ends this",
    ),
    (
        "disk",
        &["disk_stalled"],
        "repair the disk or take other work off it; otherwise add a node and run `ringleader drain --node ID` for this one",
    ),
    (
        "clock",
        &["clocks_disagree", "clock_step", "clock_doubted", "clock_differs"],
        ringleader_cluster::clock::REMEDY,
    ),
    (
        "restart",
        &["next_start"],
        "correct this while the nodes run, and stop none until then: they reload certificates, secrets and credentials, and `ringleader config check` checks a node's files",
    ),
    (
        "restart",
        &["certificate_expiring"],
        "replace the files of the certificates, which needs no restart",
    ),
    ("network", &["link_broken"], "repair the network between the two, also for large packets"),
    (
        "ring",
        &["ring_no_quorum", "ring_short_of_copies", "ring_transferring", "ring_absent", "hints"],
        "start the nodes that are down; if one is gone for good, add a node and run `ringleader drain --node ID` for the old one",
    ),
    (
        "regions",
        &["replication_failing"],
        "start the other region or repair the connection to it; after `ringleader region cut`, run `ringleader region restore`",
    ),
    (
        "regions",
        &["replica_lost"],
        "bring that region's data back, or delete its replica with `UpdateTable` and add it again",
    ),
    (
        "archive",
        &["archive_failing"],
        "make the archive reachable and writable again; `ringleader backup status` shows the error",
    ),
    (
        "archive",
        &["archive_gap"],
        "nothing can fill the gap, and it leaves with the recovery period; to drop the history before it now, switch point-in-time recovery off and on",
    ),
    (
        "archive",
        &["archive_shared"],
        "give each running cluster its own `archive`; then, or if the other cluster is gone, restart the leader of home group 0",
    ),
    (
        "archive",
        &["backup_lost"],
        "bring its files or its master key back, or remove it with `DeleteBackup`",
    ),
    (
        "consistency",
        &["rebuilding"],
        "wait, and start the nodes and regions that are down, because the comparison needs them",
    ),
    (
        "consistency",
        &["replicas_differ"],
        "stop the node that differs, run `ringleader repair` for it, start it, and run `ringleader check`",
    ),
    (
        "consistency",
        &["index_differs"],
        "repair any replicas that differ, delete the named items and write them again, and run `ringleader check`",
    ),
    (
        "consistency",
        &["regions_differ"],
        "write the named items again in the region that is right, and run `ringleader check`",
    ),
    ("consistency", &["store_kept"], "run `ringleader recover`"),
    (
        "consistency",
        &["mended"],
        "nothing is wrong any more; `ringleader check` clears this notice",
    ),
    (
        "security",
        &["audit_full"],
        "make the directory of the audit log writable, and collect and remove its older files",
    ),
    (
        "security",
        &["keys_differ"],
        "give every node the cluster's `encryption_key_file`, and restart those that had another or none",
    ),
];

/// Returns the area and the remedy of a kind of problem.
pub(super) fn of(kind: &str) -> (&'static str, &'static str) {
    let found = REMEDIES.iter().find(|(_, kinds, _)| kinds.contains(&kind));
    let (area, _, remedy) = found.expect("every kind of problem has a remedy");
    (area, remedy)
}
