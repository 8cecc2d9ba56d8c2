#!/usr/bin/env python3
"""Measures what an AWS client gets: signed HTTP, beside etcd's gRPC on equal data. It needs `etcd` and `nginx`.

    cargo build --profile dist --bin ringleader --example load
    benchmarks/cluster/signed_http.py

Measurements:
  puts      puts on 10,000 keys, at the leader and through all nodes, unsplit and split, and on a server
            that stores nothing
  features  the same on split tables with a stream, an index, transactions and admission, and on /kv
  latency   one client's puts, on the disk and in /dev/shm, and the disk alone
  links     puts with clear and with encrypted links between the nodes

The clusters of a measurement take turns. A ratio is the median of those of the rounds. The exit code is 1
if a check fails.
"""

from __future__ import annotations

import mmap
import os
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from itertools import chain
from pathlib import Path
from statistics import median, quantiles

from clusters import (
    FOUNDERS,
    BenchmarkError,
    Cluster,
    Etcd,
    Json,
    Ringleader,
    Signed,
    Stub,
    Tools,
)
from large_tables import Run, common_parser, failures, fill, show

KEYS = 10_000
# The table has 1.2 MB, so this makes eight partitions.
SPLIT = "split_bytes = 220000"
PARTITIONS = 8
BLOCK, BLOCKS = 4_096, 8_192
UNSPLIT, STUB = "unsplit, leader", "stores nothing"
# Admission control does all its work, but its limits are out of reach.
ADMISSION = ['admission = "global"', "[admission_settings]"] + [
    f"{limit}_units = 10000000" for limit in ("partition_read", "partition_write", "table", "node")
]


@dataclass
class Row:
    name: str
    cluster: Cluster
    options: tuple[object, ...] = ("--put",)
    everywhere: bool = False
    protocol: str = ""
    reports: list[Json] = field(default_factory=list)

    def median(self, figure: str) -> float:
        return float(median(it[figure] for it in self.reports))

    def ratio_to(self, other: Row) -> float:
        pairs = zip(self.reports, other.reports, strict=True)
        return float(median(a["per_second"] / b["per_second"] for a, b in pairs))


def compare(run: Run, title: str, rows: list[Row]) -> None:
    for turn in range(run.arguments.rounds):
        for row in rows[:: -1 if turn % 2 else 1]:
            options = [*row.options, "--seconds", run.arguments.seconds]
            row.reports.append(row.cluster.load(*options, everywhere=row.everywhere, protocol=row.protocol))
    peers = [it for it in rows if it.name in ("etcd", UNSPLIT, STUB)]
    table = {
        row.name: {
            "per second": row.median("per_second"),
            **{f"times {it.name}": row.ratio_to(it) for it in peers},
            "p50, ms": row.median("p50_us") / 1e3,
            "p99, ms": row.median("p99_us") / 1e3,
            "server CPU, µs": row.median("server_cpu_us"),
            **failures(row.cluster, row.reports),
        }
        for row in rows
    }
    show(title, table)
    is_clean = not any(it["elections"] or it["unknown outcomes"] for it in table.values())
    run.check(is_clean, "no election and no unknown outcome")


def start(run: Run, stack: ExitStack, *settings: str, table: str = "load") -> Signed:
    lines = [*run.arguments.setting, *settings]
    cluster = stack.enter_context(Signed("ringleader", run.tools, run.arguments.server, lines))
    fill(cluster, KEYS, "--table", table)
    if SPLIT in settings:
        cluster.await_partitions(PARTITIONS)
    return cluster


def start_etcd(run: Run, stack: ExitStack) -> Etcd:
    fill(etcd := stack.enter_context(Etcd(run.tools)), KEYS)
    return etcd


def puts(run: Run, stack: ExitStack) -> None:
    plain, threaded = start(run, stack), start(run, stack, "frontend_threads = 2")
    rows = [
        etcd := Row("etcd", start_etcd(run, stack)),
        unsplit := Row(UNSPLIT, plain),
        split := Row("split, all nodes", start(run, stack, SPLIT), everywhere=True),
        Row("unsplit, all nodes", plain, everywhere=True),
        Row("two front-end threads", threaded),
        Row(STUB, stack.enter_context(Stub(run.tools)), everywhere=True),
    ]
    before = threaded.leader_ticks()
    compare(run, f"Puts on {KEYS:,} keys", rows)
    protocol, process = (b - a for a, b in zip(before, threaded.leader_ticks(), strict=True))
    run.check((ratio := unsplit.ratio_to(etcd)) >= 2.5, f"{ratio:.2f} times etcd, at least 2.5")
    has_sha = "sha_ni" in Path("/proc/cpuinfo").read_text()
    goal, why = (2.6, "with") if has_sha else (2, "without")
    ratio = split.ratio_to(etcd)
    run.check(ratio >= goal, f"split: {ratio:.2f} times etcd, at least {goal} {why} SHA instructions")
    run.check((ratio := split.ratio_to(unsplit)) >= 0.7, f"split: {ratio:.2f} of unsplit, at least 0.7")
    run.check((ratio := protocol / process) <= 0.35, f"protocol thread: {ratio:.1%} of the leader, at most 35%")


def features(run: Run, stack: ExitStack) -> None:
    plain, split = start(run, stack), start(run, stack, SPLIT)
    for table in ("stream", "index"):
        fill(split, KEYS, "--table", table)
    split.await_partitions(4 * PARTITIONS)
    admitting = start(run, stack, SPLIT, *ADMISSION, table="provisioned")
    rows = [
        Row(UNSPLIT, plain),
        Row("stream", split, ("--put", "--table", "stream"), everywhere=True),
        Row("index", split, ("--put", "--table", "index"), everywhere=True),
        Row("transactions", split, ("--workload", "transact"), everywhere=True),
        Row("admission", admitting, ("--put", "--table", "provisioned"), everywhere=True),
        Row("/kv", start(run, stack), everywhere=True, protocol="kv"),
    ]
    compare(run, "Puts through all nodes", rows)


def durable_writes(run: Run) -> list[float]:
    """Writes blocks as a node's log does, and returns the milliseconds that each took."""
    with tempfile.NamedTemporaryFile(dir=run.arguments.directory) as file, mmap.mmap(-1, BLOCK) as block:
        file.write(bytes(BLOCK * BLOCKS))
        file.flush()
        os.fsync(file)
        direct, took = os.open(file.name, os.O_WRONLY | os.O_DIRECT | os.O_DSYNC), []
        for number in range(BLOCKS):
            begun = time.perf_counter()
            os.pwrite(direct, block, number * BLOCK)
            took.append((time.perf_counter() - begun) * 1e3)
        os.close(direct)
    return took


def latency(run: Run, stack: ExitStack) -> None:
    in_memory = replace(run, tools=Tools(run.tools.load, Path("/dev/shm")))
    ours = start(run, stack)
    clusters = {
        "ringleader": ours,
        "etcd": start_etcd(run, stack),
        "ringleader, no disk": start(in_memory, stack),
        "etcd, no disk": start_etcd(in_memory, stack),
    }
    compare(run, "One client's puts", [Row(name, it, ("--put", "--clients", 1)) for name, it in clusters.items()])
    with ThreadPoolExecutor(FOUNDERS) as pool:
        cuts = quantiles(chain.from_iterable(pool.map(durable_writes, [run] * FOUNDERS)), n=100)
    show("The disk alone", {"three writers": {"p50, ms": cuts[49], "p99, ms": cuts[98]}})


def links(run: Run, stack: ExitStack) -> None:
    """Uses the native protocol, because a cluster that checks signatures always has a secret."""
    secret = Path(stack.enter_context(tempfile.TemporaryDirectory()), "peer.secret")
    secret.write_text("the secret of a benchmark")
    rows = []
    for name, settings in (UNSPLIT, []), ("encrypted links", [f"peer_secret_file = '{secret}'"]):
        fill(cluster := stack.enter_context(Ringleader(name, run.tools, run.arguments.server, settings)), KEYS)
        rows.append(Row(name, cluster))
    compare(run, "Native puts", rows)


MEASUREMENTS: dict[str, Callable[[Run, ExitStack], None]] = {
    it.__name__: it for it in (puts, features, latency, links)
}


def main() -> None:
    parser = common_parser(__doc__)
    add = parser.add_argument
    add("--only", action="append", choices=list(MEASUREMENTS), help="may be repeated")
    add("--seconds", type=float, default=3, help="of each turn")
    add("--rounds", type=int, default=7)
    arguments = parser.parse_args()
    run = Run(arguments, Tools(arguments.load.resolve(), arguments.directory))
    for name in arguments.only or MEASUREMENTS:
        try:
            with ExitStack() as stack:
                MEASUREMENTS[name](run, stack)
        except BenchmarkError as error:
            run.check(False, f"{name}: {error}")
    sys.exit(1 if run.failed else 0)


if __name__ == "__main__":
    main()
