#!/usr/bin/env python3
"""Measures what a put costs as a cluster grows. All nodes are real processes on this machine.

    cargo build --profile dist --bin ringleader --example load
    benchmarks/cluster/growth.py

Each cluster has about 8 partitions and 256 clients for every three nodes. The clients send signed puts to all
nodes. One cluster runs at a time. The exit code is 1 if a check fails.
"""

from __future__ import annotations

import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from math import sqrt
from pathlib import Path
from statistics import NormalDist, median

from clusters import FOUNDERS, BenchmarkError, Json, Signed, Tools, cpu_ticks, fetch
from large_tables import Run, common_parser, failures, fill, note, show

# These are for every three nodes.
PARTITIONS, CLIENTS = 8, 256

ITEM_BYTES = 119
PARTITION_ITEMS = 500

# A cluster has settled when no partition has changed for this many seconds.
SETTLED_SECONDS = 8

# Groups fall asleep within this many seconds of their last write.
SLEEP_SECONDS = 5


@dataclass(frozen=True)
class Counters:
    """What a cluster has used so far. CPU times are in seconds, by node."""

    time: float
    cpu: list[float]
    protocol_cpu: list[float]
    network_bytes: int

    @staticmethod
    def of(cluster: Signed) -> Counters:
        ticks = [cpu_ticks(f"{it.pid}/task/{it.pid}") for it in cluster.processes]
        sent = int(Path("/sys/class/net/lo/statistics/tx_bytes").read_text())
        protocol = [it / os.sysconf("SC_CLK_TCK") for it in ticks]
        return Counters(time.monotonic(), cluster.cpu_seconds(), protocol, sent)


def rates(cluster: Signed, seconds: float) -> tuple[list[float], list[float], float]:
    """Waits, and returns the cores that each node and each protocol thread used, and the bytes sent per second."""
    before = Counters.of(cluster)
    time.sleep(seconds)
    after = Counters.of(cluster)
    took = after.time - before.time
    return (
        [(b - a) / took for a, b in zip(before.cpu, after.cpu, strict=True)],
        [(b - a) / took for a, b in zip(before.protocol_cpu, after.protocol_cpu, strict=True)],
        (after.network_bytes - before.network_bytes) / took,
    )


def keys_for(partitions: int) -> int:
    """The number of keys that gives about this many partitions.

    Partitions split in halves, so any count but a power of two needs the right share of them to exceed the limit.
    """
    halves = 1 << partitions.bit_length() - 1
    if halves == partitions:
        return partitions * PARTITION_ITEMS * 3 // 4
    deviations = NormalDist().inv_cdf(partitions / halves - 1)
    return round(halves * (PARTITION_ITEMS + deviations * sqrt(PARTITION_ITEMS)))


def settle(cluster: Signed) -> int:
    """Waits until no partition splits or moves, and returns their number."""

    def placement() -> list[tuple[object, ...]]:
        listed = json.loads(fetch(cluster.clients[0], "/ringleader/partitions"))
        return [(it["id"], it["leader"], it["replicas"]) for it in listed["partitions"]]

    def count() -> int | None:
        before = placement()
        for _ in range(SETTLED_SECONDS):
            time.sleep(1)
            if placement() != before:
                return None
        return len(before)

    return cluster.wait_for("the partitions to settle", count, 600)


def loaded(cluster: Signed, keys: int, seconds: float) -> tuple[Json, Json]:
    """Loads a cluster once, and returns the report of the load generator and the figures."""
    clients = CLIENTS * cluster.size // FOUNDERS
    options = ("--put", "--keys", keys, "--clients", clients, "--seconds", seconds)
    with ThreadPoolExecutor(1) as pool:
        loading = pool.submit(cluster.load, *options, everywhere=True)
        time.sleep(seconds * 0.3)
        cores, protocol_cores, bytes_sent = rates(cluster, seconds * 0.7)
        report = loading.result()
    puts = report["per_second"]
    return report, {
        "puts per second": puts,
        "CPU per put, µs": report["server_cpu_us"],
        "bytes sent per put": bytes_sent / puts,
        "bytes written per put": report["server_disk_bytes"],
        "busiest node, times an equal share": max(cores) / sum(cores) * cluster.size,
        "busiest protocol thread per put, µs": max(protocol_cores) / puts * 1e6,
    }


def measure(run: Run, nodes: int) -> Json:
    arguments, keys = run.arguments, keys_for(PARTITIONS * nodes // FOUNDERS)
    settings = [f"split_bytes = {PARTITION_ITEMS * ITEM_BYTES}", *arguments.setting]
    with Signed(f"{nodes} nodes", run.tools, arguments.server, settings, size=nodes) as cluster:
        for address in cluster.clients[:nodes]:

            def readiness(address: str = address) -> str:
                return fetch(address, "/readyz")

            cluster.wait_for("a node to be ready", readiness, 120)
        fill(cluster, keys)
        partitions = settle(cluster)
        note(f"{cluster.name}: {partitions} partitions")
        earlier_elections = cluster.elections()
        rounds = [loaded(cluster, keys, arguments.seconds) for _ in range(arguments.rounds)]
        failed = failures(cluster, [report for report, _ in rounds])
        failed["elections"] -= earlier_elections
        time.sleep(SLEEP_SECONDS)
        cores, _, bytes_sent = rates(cluster, arguments.seconds)
    return {
        "partitions": partitions,
        **{name: median(figures[name] for _, figures in rounds) for name in rounds[0][1]},
        "idle: % of a core per node": 100 * sum(cores) / nodes,
        "idle: bytes sent per node and second": bytes_sent / nodes,
        **failed,
    }


def main() -> None:
    parser = common_parser(__doc__)
    add = parser.add_argument
    add("--nodes", type=int, nargs="+", default=[3, 9, 27], help="the sizes of the clusters")
    add("--seconds", type=float, default=6, help="of each round")
    add("--rounds", type=int, default=3)
    arguments = parser.parse_args()
    if min(arguments.nodes) < FOUNDERS:
        parser.error(f"a cluster has at least {FOUNDERS} nodes")
    run, rows = Run(arguments, Tools(arguments.load.resolve(), arguments.directory)), {}
    for nodes in arguments.nodes:
        try:
            rows[nodes] = measure(run, nodes)
        except BenchmarkError as error:
            run.check(False, str(error))
    show("Signed puts through all nodes", {f"{nodes} nodes": row for nodes, row in rows.items()})
    is_clean = not any(it["elections"] or it["unknown outcomes"] for it in rows.values())
    run.check(is_clean, "no election and no unknown outcome")
    if 9 in rows and 27 in rows:
        ratio = rows[27]["CPU per put, µs"] / rows[9]["CPU per put, µs"]
        run.check(ratio <= 1.5, f"CPU per put on 27 nodes: {ratio:.2f} times that on 9, at most 1.5")
    sys.exit(1 if run.failed else 0)


if __name__ == "__main__":
    main()
