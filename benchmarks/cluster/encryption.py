#!/usr/bin/env python3
"""Compares the throughput of encrypted and unencrypted clusters in one run.

    cargo build --profile dist --bin ringleader --example load
    benchmarks/cluster/encryption.py

An encrypted node uses the B-tree. So the ratio to the default, an LSM tree, is what a user pays, and the
ratio to an unencrypted B-tree is the cost of the cipher. `small` has 10,000 keys, and the clusters take
turns. `large` has 3 million, and one cluster runs at a time. The exit code is 1 if encryption costs more
than 15 % of the default's throughput, or if a measurement fails.
"""

from __future__ import annotations

import argparse
import secrets
import statistics
import sys
import tempfile
from collections import defaultdict
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from clusters import BenchmarkError, Json, Ringleader, Tools
from large_tables import DIST, Run, failures, fill, show

KEYS = {"small": 10_000, "large": 3_000_000}
LOADS = {"puts": ["--put"], "strong reads": []}
RATIO_MIN = 0.85


def measure(
    clusters: Sequence[Ringleader], keys: int, rounds: int, seconds: float
) -> dict[str, Json]:
    """Fills the clusters and loads them in turns. Returns the median rates."""
    with ExitStack() as stack:
        reports = {it.name: [fill(stack.enter_context(it), keys)] for it in clusters}
        rows: dict[str, Json] = defaultdict(dict)
        for load, options in LOADS.items():
            for turn in range(rounds):
                for cluster in clusters[:: -1 if turn % 2 else 1]:
                    size = ["--keys", keys, "--seconds", seconds]
                    reports[cluster.name].append(cluster.load(*options, *size))
            for name, own in reports.items():
                rates = [it["per_second"] for it in own[-rounds:]]
                rows[name][f"{load} per second"] = statistics.median(rates)
        for cluster in clusters:
            is_encrypted = (cluster.directory / "data-0/store.encrypted").exists()
            if is_encrypted != (cluster.name == "encrypted"):
                raise BenchmarkError(f"{cluster.name} has the wrong kind of store")
            rows[cluster.name] |= failures(cluster, reports[cluster.name])
        return rows


def compare(run: Run, size: str, key_file: str) -> None:
    arguments, keys = run.arguments, run.scaled(KEYS[size])
    settings = {"default": [], "encrypted": [f"encryption_key_file = '{key_file}'"]}
    if not arguments.no_btree:
        settings["B-tree"] = ['engine = "btree"']
    clusters = (
        Ringleader(name, run.tools, arguments.server, lines)
        for name, lines in settings.items()
    )
    if size == "small":
        rows = measure(list(clusters), keys, arguments.rounds, arguments.seconds / 10)
    else:
        rows = {}
        for cluster in clusters:
            rows |= measure([cluster], keys, 1, arguments.seconds)
    for load in LOADS:
        rate = f"{load} per second"
        for name, row in rows.items():
            if not row[rate]:
                raise BenchmarkError(f"{name} has answered no {load}")
            row[f"encrypted {load}, ratio"] = rows["encrypted"][rate] / row[rate]
    show(f"{keys:,} keys", rows)
    for load in LOADS:
        ratio = rows["default"][f"encrypted {load}, ratio"]
        what = f"{load}: {ratio:.2f} times the default, at least {RATIO_MIN}"
        run.check(ratio >= RATIO_MIN, what)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--only", choices=list(KEYS), help="default: both sizes")
    add("--server", type=Path, default=DIST / "ringleader")
    add("--load", type=Path, default=DIST / "examples/load")
    add("--no-btree", action="store_true", help="leave out the unencrypted B-tree")
    add("--seconds", type=float, default=30, help="of load; a tenth in `small`")
    add("--rounds", type=int, default=5, help="turns of each cluster in `small`")
    add("--scale", type=float, default=1, help="multiplies all sizes, for a quick try")
    add("--directory", type=Path, help="where the data is; `large` needs 10 GB")
    arguments = parser.parse_args()
    for program in (arguments.server, arguments.load):
        if not program.is_file():
            parser.error(f"{program} does not exist")
    run = Run(arguments, Tools(arguments.load.resolve(), arguments.directory))
    with tempfile.NamedTemporaryFile("w") as key:
        print(secrets.token_hex(32), file=key, flush=True)
        for size in [arguments.only] if arguments.only else KEYS:
            try:
                compare(run, size, key.name)
            except BenchmarkError as error:
                run.check(False, f"{size}: {error}")
    sys.exit(1 if run.failed else 0)


if __name__ == "__main__":
    main()
