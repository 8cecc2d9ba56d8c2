#!/usr/bin/env python3
"""Measures Ringleader on large tables and with many groups, beside etcd on equal data.

    apt-get install etcd-server nginx-light
    cargo build --profile dist --bin ringleader --example load
    benchmarks/cluster/large_tables.py --baseline OLD/ringleader
    benchmarks/cluster/large_tables.py puts --engine lsm --engine btree

Measurements:
  small     puts and strong reads on 10,000 keys, in turns with an earlier build
  puts      uniform puts on 3 million keys after a restart, with the bytes written; then the latency of puts
            and strong reads at fractions of capacity, in turns with nginx, which stores nothing
  memory    uniform puts on 10 million keys, with the peak of resident memory
  catch-up  a new replica of a 3 GB table, under steady writes; it needs 25 GB of disk
  idle      the processor time of 5,000 idle groups

Each system has three nodes and default settings, and 256 clients send to its leader. Except in `small`,
only one system runs at a time, so that the background work of one does not slow the other. Elections
and unknown outcomes are counted from the first write on. The exit code is 1 if a check fails.
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field
from itertools import chain
from pathlib import Path

import tails
from clusters import (
    FOUNDERS,
    BenchmarkError,
    Cluster,
    Etcd,
    Json,
    Ringleader,
    Stub,
    Tools,
)

ROOT = Path(__file__).resolve().parents[2]
DIST = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "dist"
MIB = 1 << 20

# What a node may use beside its memory budget.
MEMORY_OVERHEAD = 256 * MIB

# What a put of 100 bytes may write on all nodes together.
PUT_BYTES_MAX = 3_000

# The table of `catch-up`, and the writes during the copy.
COPIED_BYTES = 3_000_000_000
COPIED_VALUE_BYTES = 4_000
STEADY_PUTS_PER_SECOND = 1_000

# `idle` makes its groups by splitting a table at this size.
SPLIT_BYTES = 4_096


@dataclass
class Run:
    arguments: argparse.Namespace
    tools: Tools
    failed: list[str] = field(default_factory=list)

    def scaled(self, size: int) -> int:
        return max(1, round(size * float(self.arguments.scale)))

    def ours(self, *settings: str) -> Iterator[Ringleader]:
        for engine in self.arguments.engine or [None]:
            name = f"ringleader, {engine}" if engine else "ringleader"
            lines = [*settings, *self.arguments.setting]
            lines += [f'engine = "{engine}"'] if engine else []
            yield Ringleader(name, self.tools, self.arguments.server, lines)

    def everybody(self) -> Iterator[Cluster]:
        yield from self.ours()
        if not self.arguments.no_etcd:
            yield Etcd(self.tools)

    def check(self, holds: bool, what: str) -> None:
        print(f"{'pass' if holds else 'FAIL'}: {what}", flush=True)
        if not holds:
            self.failed.append(what)


def note(text: str) -> None:
    print(f"[{time.strftime('%T')}] {text}", file=sys.stderr, flush=True)


def show(title: str, rows: dict[str, Json]) -> None:
    """Prints a Markdown table with a column for each system."""

    def cell(value: object) -> str:
        if isinstance(value, float) and value < 100:
            return f"{value:.2f}"
        return f"{value:,.0f}" if isinstance(value, int | float) else str(value)

    print(f"\n| {title} | {' | '.join(rows)} |\n|{'---|' * (len(rows) + 1)}")
    for name in dict.fromkeys(name for row in rows.values() for name in row):
        cells = (cell(row.get(name, "")) for row in rows.values())
        print(f"| {name} | {' | '.join(cells)} |")
    print(flush=True)


def failures(cluster: Cluster, reports: Sequence[Json]) -> Json:
    unknown = sum(report["unknown"] for report in reports)
    for first in {report["first_failure"] for report in reports} - {None}:
        note(f"{cluster.name}: a failure was {first}")
    return {
        "elections": cluster.elections(),
        "unknown outcomes": unknown,
        "refusals": sum(report["failed"] for report in reports) - unknown,
    }


def fill(cluster: Cluster, keys: int, *options: object) -> Json:
    note(f"{cluster.name}: storing {keys:,} keys")
    begun = time.monotonic()
    report = cluster.load("--fill-only", "--keys", keys, *options)
    note(f"{cluster.name}: stored them in {time.monotonic() - begun:.0f} s")
    return report


def overwrite(cluster: Cluster, keys: int, seconds: float) -> tuple[Json, list[Json]]:
    """Stores every key, restarts the cluster, and overwrites keys uniformly. Returns a row and the generator's reports."""
    filled = fill(cluster, keys)
    elections, earlier_peak = cluster.elections(), cluster.peak_resident_bytes()
    cluster.restart()
    full = cluster.load("--put", "--keys", keys, "--seconds", seconds)
    row = {
        "puts per second": full["per_second"],
        "server CPU per put, µs": full["server_cpu_us"],
        "bytes written per put": full["server_disk_bytes"],
        **{f"of those, {kind}": share * full["server_disk_bytes"] for kind, share in cluster.written_shares().items()},
        "files of a node, MiB": cluster.disk_bytes(0) / MIB,
        "peak resident memory, MiB": max(earlier_peak, cluster.peak_resident_bytes()) / MIB,
        "elections": elections,
    }
    if isinstance(cluster, Ringleader):
        row["memory budget, MiB"] = cluster.metric("ringleader_store_memory_budget_bytes") / MIB
        row["store, MiB"] = cluster.metric("ringleader_store_disk_bytes") / MIB
    return row, [filled, full]


def add_failures(row: Json, cluster: Cluster, reports: Sequence[Json]) -> Json:
    """Completes a row of `overwrite`, which has counted the elections before the restart."""
    found = failures(cluster, reports)
    return row | found | {"elections": row["elections"] + found["elections"]}


def measure_tails(run: Run, cluster: Cluster, keys: int, row: Json) -> list[tails.Series]:
    """Measures latency at fractions of the capacities in `row`. nginx gets the same rates as Ringleader."""
    with ExitStack() as stack:
        stubs = [stack.enter_context(Stub(run.tools))] if isinstance(cluster, Ringleader) else []
        found = []
        for workload, capacity, seconds in [
            ("put", row["puts per second"], run.arguments.seconds / 3),
            ("get", row["strong reads per second"], run.arguments.seconds / 6),
        ]:
            note(f"{cluster.name}: the latency of {workload}s")
            options = ["--keys", keys, "--seconds", seconds]
            found += tails.measure([cluster, *stubs], workload, capacity, run.arguments.rounds, options)
        return found


def puts(run: Run) -> None:
    keys, rows = run.scaled(3_000_000), {}
    all_series: list[tails.Series] = []
    baselines = [Ringleader("baseline", run.tools, it) for it in filter(None, [run.arguments.baseline])]
    for cluster in chain(baselines, run.everybody()):
        with cluster:
            # This is long enough for several rounds of compaction, so that none of their bytes are left for later.
            row, reports = overwrite(cluster, keys, 3 * run.arguments.seconds)
            reports.append(cluster.load("--workload", "get", "--keys", keys, "--seconds", run.arguments.seconds / 3))
            row["strong reads per second"] = reports[-1]["per_second"]
            if cluster not in baselines and run.arguments.rounds:
                all_series += measure_tails(run, cluster, keys, row)
            reports += [report for it in all_series if it.cluster is cluster for report in it.reports]
            rows[cluster.name] = add_failures(row, cluster, reports)
    show(f"Uniform keys among {keys:,}", rows)
    tails.show(all_series)
    at_half_load = (it for it in all_series if (it.workload, it.load) == ("put", "1/2"))
    check_puts(run, rows, {it.cluster.name: it.median_ms("p99.9") for it in at_half_load})


def check_puts(run: Run, rows: dict[str, Json], tails_ms: dict[str, float]) -> None:
    etcd, baseline = rows.pop("etcd", None), rows.pop("baseline", None)
    for name, row in rows.items():
        written = row["bytes written per put"]
        run.check(written <= PUT_BYTES_MAX, f"{name}: {written:,.0f} bytes for a put, at most {PUT_BYTES_MAX:,}")
        for peer, title, least in [(etcd, "etcd", 2.5), (baseline, "the baseline", 0.95)]:
            if peer:
                ratio = row["puts per second"] / peer["puts per second"]
                run.check(ratio >= least, f"{name}: {ratio:.2f} times {title}, at least {least}")
        if "etcd" in tails_ms:
            ours, theirs = tails_ms[name], tails_ms["etcd"]
            run.check(ours <= theirs, f"{name}: p99.9 at half load {ours:.1f} ms, at most etcd's {theirs:.1f}")
        run.check(row["elections"] == 0, f"{name}: no election")
        run.check(row["unknown outcomes"] == 0, f"{name}: no unknown outcome")


def memory(run: Run) -> None:
    keys, rows = run.scaled(10_000_000), {}
    for cluster in run.everybody():
        with cluster:
            row, reports = overwrite(cluster, keys, run.arguments.seconds)
            rows[cluster.name] = add_failures(row, cluster, reports)
    show(f"Uniform puts on {keys:,} keys", rows)
    rows.pop("etcd", None)
    for name, row in rows.items():
        over = row["peak resident memory, MiB"] - row["memory budget, MiB"]
        limit = MEMORY_OVERHEAD // MIB
        run.check(over <= limit, f"{name}: budget {over:+.0f} MiB, at most +{limit}")
        run.check(row["elections"] == 0, f"{name}: no election")


def small(run: Run) -> None:
    with ExitStack() as stack:
        clusters = [stack.enter_context(it) for it in run.everybody()]
        if run.arguments.baseline:
            baseline = Ringleader("baseline", run.tools, run.arguments.baseline)
            clusters.append(stack.enter_context(baseline))
        for title, options in [("Puts", ["--put"]), ("Strong reads", [])]:
            size = [
                "--keys",
                run.scaled(10_000),
                "--seconds",
                run.arguments.seconds / 10,
            ]
            rates: dict[str, list[float]] = {it.name: [] for it in clusters}
            for turn in range(run.arguments.rounds):
                for cluster in clusters[:: -1 if turn % 2 else 1]:
                    report = cluster.load(*options, *size)
                    if report["failed"]:
                        note(f"{cluster.name}: a failure was {report['first_failure']}")
                    rates[cluster.name].append(report["per_second"])
            rows: dict[str, Json] = {}
            for name, own in rates.items():
                rows[name] = {
                    "per second, median": statistics.median(own),
                    "slowest round": min(own),
                    "fastest round": max(own),
                }
                for other in [it for it in ("baseline", "etcd") if it in rates]:
                    ratios = (a / b for a, b in zip(own, rates[other], strict=True))
                    rows[name][f"times {other}"] = statistics.median(ratios)
            show(f"{title} on {run.scaled(10_000):,} keys", rows)
            for name, row in rows.items():
                if name.startswith("ringleader") and "baseline" in rows:
                    ratio = row["times baseline"]
                    what = f"{name}: {ratio:.2f} times the baseline, at least 0.9"
                    run.check(ratio >= 0.9, what)


def catch_up(run: Run) -> None:
    keys = run.scaled(COPIED_BYTES // COPIED_VALUE_BYTES)
    size = ["--value-bytes", COPIED_VALUE_BYTES]
    rate = max(50, run.scaled(STEADY_PUTS_PER_SECOND))
    writes = ["--put", "--keys", keys, *size, "--rate", rate, "--seconds", 5]
    rows = {}
    for cluster in run.everybody():

        def add(cluster: Cluster = cluster) -> float:
            begun = time.monotonic()
            cluster.add_replica(run.arguments.patience)
            return time.monotonic() - begun

        with cluster, ThreadPoolExecutor(1) as pool:
            filled = fill(cluster, keys, *size)
            adding = pool.submit(add)
            reports = [cluster.load(*writes)]
            while not adding.done():
                reports.append(cluster.load(*writes))
            try:
                seconds: float | str = adding.result()
            except BenchmarkError as error:
                note(str(error))
                seconds = "never"
            rows[cluster.name] = {
                "seconds to catch up": seconds,
                "files of the new node, MiB": cluster.disk_bytes(FOUNDERS) / MIB,
                "puts per second": statistics.mean(it["per_second"] for it in reports),
                "worst p99 of 5 s, ms": max(it["p99_us"] for it in reports) / 1e3,
                "peak resident memory, MiB": cluster.peak_resident_bytes() / MIB,
            } | failures(cluster, [filled, *reports])
            if isinstance(cluster, Ringleader):
                copied = cluster.metric("ringleader_store_disk_bytes", FOUNDERS)
                has_all = seconds != "never" and copied >= keys * COPIED_VALUE_BYTES
                run.check(has_all, f"{cluster.name}: the new replica has caught up")
    megabytes = keys * COPIED_VALUE_BYTES / 1e6
    show(f"A new replica of {megabytes:,.0f} MB, under {rate:,} puts a second", rows)


def split_into(cluster: Ringleader, groups: int, patience: float) -> int:
    """Grows a table until it has so many partitions, and waits until it stops splitting."""
    deadline = time.monotonic() + patience
    keys, count = groups * 3, 0
    while count < groups:
        fill(cluster, keys, "--value-bytes", SPLIT_BYTES // 4)
        changed = time.monotonic()
        while time.monotonic() < changed + 15:
            if time.monotonic() > deadline:
                raise BenchmarkError(f"{count:,} partitions after {patience:.0f} s")
            time.sleep(3)
            if (found := cluster.partitions()) != count:
                count, changed = found, time.monotonic()
                note(f"{cluster.name}: {count:,} partitions")
        keys += keys // 4 + 1
    return count


def idle(run: Run) -> None:
    rows = {}
    for cluster in run.ours(f"split_bytes = {SPLIT_BYTES}"):
        with cluster:
            empty = cluster.peak_resident_bytes()
            groups = split_into(cluster, run.scaled(5_000), run.arguments.patience)
            before, begun = cluster.cpu_seconds(), time.monotonic()
            time.sleep(run.arguments.seconds)
            used = max(
                b - a for a, b in zip(before, cluster.cpu_seconds(), strict=True)
            )
            percent = 100 * used / (time.monotonic() - begun)
            grown = cluster.peak_resident_bytes() - empty
            rows[cluster.name] = {
                "groups": groups,
                "busiest node, % of a core": percent,
                "growth of peak memory per group, KiB": grown / groups / 1024,
            }
            run.check(
                percent < 5, f"{cluster.name}: {percent:.1f} % of a core, under 5"
            )
    show("Idle groups", rows)


MEASUREMENTS: dict[str, Callable[[Run], None]] = {
    "small": small,
    "puts": puts,
    "memory": memory,
    "catch-up": catch_up,
    "idle": idle,
}


def common_parser(description: str | None) -> argparse.ArgumentParser:
    """Returns a parser with the options that name the programs, the settings and the place of the data."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--server", type=Path, default=DIST / "ringleader")
    add("--load", type=Path, default=DIST / "examples/load")
    add("--setting", action="append", default=[], help="a line of the configuration")
    add("--directory", type=Path, help="where the data is")
    return parser


def parse() -> argparse.Namespace:
    parser = common_parser(__doc__)
    add = parser.add_argument
    add("measurements", nargs="*", metavar="MEASUREMENT", help="default: all")
    add("--baseline", type=Path, help="the earlier build that `small` and `puts` compare with")
    add("--engine", action="append", choices=["lsm", "btree"], help="may be repeated")
    add("--no-etcd", action="store_true", help="measure only Ringleader")
    add("--seconds", type=float, default=30, help="of load; `small` and `puts` use multiples and fractions")
    add("--rounds", type=int, default=5, help="of each measurement in `small`, and of each latency in `puts`")
    add("--patience", type=float, default=900, help="seconds for a copy or all splits")
    add("--scale", type=float, default=1, help="multiplies all sizes, for a quick try")
    arguments = parser.parse_args()
    for name in set(arguments.measurements) - set(MEASUREMENTS):
        parser.error(f"{name} is not one of {', '.join(MEASUREMENTS)}")
    for program in filter(None, [arguments.server, arguments.load, arguments.baseline]):
        if not program.is_file():
            parser.error(f"{program} does not exist")
    return arguments


def main() -> None:
    arguments = parse()
    run = Run(arguments, Tools(arguments.load.resolve(), arguments.directory))
    for name in arguments.measurements or MEASUREMENTS:
        try:
            MEASUREMENTS[name](run)
        except BenchmarkError as error:
            run.check(False, f"{name}: {error}")
    sys.exit(1 if run.failed else 0)


if __name__ == "__main__":
    main()
