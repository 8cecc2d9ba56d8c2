#!/usr/bin/env python3
"""Writes the data directory with sampled counts that released/counts.rs opens.

    make_counts_fixture.py PATH/TO/ringleader NAME

stores fixtures/NAME.tar.gz, with one node. The counts of the table `stored` were sampled at a clean stop. Those of `logged`
were sampled at the kill that followed, so only the log says so.
"""

from __future__ import annotations

import sys
import tempfile
import time
from pathlib import Path

from make_backup_fixture import definition, write
from make_fixtures import EPOCH_S, Cluster, pack

BATCH = 25


def fill(cluster: Cluster, table: str, *flags: str) -> int:
    """Starts the node, and adds items until their count is an estimate. Returns their true number."""
    cluster.start(0, *flags)
    cluster.call("CreateTable", **definition(table))
    items = 0
    while cluster.call("DescribeTable", TableName=table)["Table"]["ItemCount"] == items:
        time.sleep(0.1)
        write(cluster, table, range(items, items + BATCH), "")
        items += BATCH
        assert items < 10_000, "the counts stay exact"
    return items


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    fixture = Path(__file__).resolve().parent / "fixtures" / f"{sys.argv[2]}.tar.gz"
    if fixture.exists():
        sys.exit("the fixture exists, and a fixture is never regenerated")
    with tempfile.TemporaryDirectory() as directory:
        cluster = Cluster(Path(sys.argv[1]).resolve(), Path(directory), 1, [0])
        config = cluster.directory / "0.toml"
        config.write_text("exact_count_items = 50\n" + config.read_text())
        try:
            items = {"stored": fill(cluster, "stored", "--bootstrap")}
            cluster.processes[0].terminate()
            cluster.processes[0].wait()
            items["logged"] = fill(cluster, "logged")
        finally:
            cluster.kill()
        pack(cluster.directory, {"settings": cluster.settings, "unix_s": EPOCH_S + 600, "items": items}, fixture)


if __name__ == "__main__":
    main()
