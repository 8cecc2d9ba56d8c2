#!/usr/bin/env python3
"""Measures eventually consistent reads of one key through a router, with and without its cache.

    cargo build --profile dist --bin ringleader --example load
    benchmarks/cluster/hot_key.py

Three nodes run with admission control and its default limits. The exit code is 1 if a check fails.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median

from clusters import (
    FOUNDERS,
    BenchmarkError,
    Json,
    Ringleader,
    Signed,
    Tools,
    fetch,
    free_addresses,
)
from large_tables import DIST, Run, fill, show

# A partition admits 3,000 units a second, and each read costs half of one.
PARTITION_READS = 6_000
CACHE = ["--cache-bytes", "100000000"]


@dataclass
class Router:
    """A stand-alone router, and what the load on it has reported."""

    cluster: Ringleader
    address: str
    pid: int
    reports: list[Json] = field(default_factory=list)

    def read(self, seconds: float) -> None:
        command = [self.cluster.tools.load, self.cluster.protocol, self.address, "--servers", self.pid]
        command += ["--workload", "eventual", "--keys", 1, "--seconds", seconds]
        before, (idle, total) = table_reads(self.cluster), machine_ticks()
        done = subprocess.run([str(it) for it in command], capture_output=True, text=True, check=False)
        if done.returncode:
            raise BenchmarkError(done.stderr)
        idle_after, total_after = machine_ticks()
        more = {"table_reads": table_reads(self.cluster) - before, "idle": (idle_after - idle) / (total_after - total)}
        self.reports.append(json.loads(done.stdout) | more)

    def median(self, figure: str) -> float:
        return float(median(it[figure] for it in self.reports))

    def sum(self, figure: str) -> float:
        return float(sum(it[figure] for it in self.reports))


def machine_ticks() -> tuple[int, int]:
    """The time that all cores have been idle, and their whole time."""
    ticks = [int(it) for it in Path("/proc/stat").read_text().split()[1:9]]
    return ticks[3] + ticks[4], sum(ticks)


def table_reads(cluster: Ringleader) -> float:
    """The reads that the table's leaders have served."""
    lines = (line for node in cluster.clients[:FOUNDERS] for line in fetch(node, "/metrics").splitlines())
    return sum(float(it.split()[-1]) for it in lines if it.startswith("ringleader_table_reads_total{"))


def start_router(cluster: Ringleader, flags: list[str]) -> Router:
    address = free_addresses(1)[0]
    keys = ["--credentials", str(cluster.directory / "credentials")] if isinstance(cluster, Signed) else []
    cluster.spawn([cluster.server, "router", "--join", cluster.peers[0], "--api-address", address, *keys, *flags])
    cluster.wait_for("the router", lambda: fetch(address, "/readyz"), 60)
    return Router(cluster, address, cluster.processes[-1].pid)


def measure(run: Run, cluster: Ringleader) -> None:
    fill(cluster, 1)
    plain, cached = start_router(cluster, []), start_router(cluster, CACHE)
    for router in (plain, cached):
        for _ in range(run.arguments.rounds):
            router.read(run.arguments.seconds)
    columns = {
        name: {
            "reads per second": router.median("per_second"),
            "times the partition's limit": router.median("per_second") / PARTITION_READS,
            "refusals": router.sum("failed"),
            "p99, ms": router.median("p99_us") / 1e3,
            "router CPU, µs": router.median("server_cpu_us"),
            "machine idle, %": router.median("idle") * 100,
        }
        for name, router in [("no cache", plain), ("cache", cached)]
    }
    show(f"One key, {cluster.name}", columns)
    refusals = {str(it["first_failure"]) for it in plain.reports}
    run.check(all("Throughput" in it or "Throttling" in it for it in refusals), "throttled without the cache")
    run.check(not cached.sum("failed"), "no refusal with it")
    ratio, idle = cached.median("per_second") / PARTITION_READS, cached.median("idle")
    run.check(ratio >= 10 or idle < 0.05, f"{ratio:.1f} times the limit, {idle:.0%} idle: at least 10, or under 5%")
    seen, served = cached.sum("table_reads"), cached.sum("per_second") * run.arguments.seconds
    run.check(0 < seen < served / 100, f"the table saw {seen:,.0f} of {served:,.0f} reads, under 1%")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--server", type=Path, default=DIST / "ringleader")
    add("--load", type=Path, default=DIST / "examples/load")
    add("--seconds", type=float, default=4, help="of each round")
    add("--rounds", type=int, default=3)
    add("--directory", type=Path, help="where the data is")
    arguments = parser.parse_args()
    run = Run(arguments, Tools(arguments.load.resolve(), arguments.directory))
    for name, kind in [("signed HTTP", Signed), ("native", Ringleader)]:
        try:
            with kind(name, run.tools, arguments.server, ['admission = "global"']) as cluster:
                measure(run, cluster)
        except BenchmarkError as error:
            run.check(False, f"{name}: {error}")
    sys.exit(1 if run.failed else 0)


if __name__ == "__main__":
    main()
