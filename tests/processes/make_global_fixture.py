#!/usr/bin/env python3
"""Writes the data directories of feature level 5 that released/global.rs opens.

    make_global_fixture.py PATH/TO/ringleader NAME

stores fixtures/NAME-east.tar.gz and fixtures/NAME-west.tar.gz, one node each. They share a partitioned global table.
East also has a user and a resource policy. Then east was cut off, and both took writes and deletes. Half of those
precede a clean stop, and the others are only in the log.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from make_backup_fixture import definition, write
from make_fixtures import EPOCH_S, OPENER, Cluster, Json, pack, wait_until

ARN = "arn:aws:dynamodb:east:000000000000:table/orders"
DENY = {"Effect": "Deny", "Action": "dynamodb:DeleteTable", "Resource": ARN}


def start(regions: dict[str, Cluster], *flags: str) -> None:
    urls = ",".join(f"{name}=http://127.0.0.1:{it.ports[0]}" for name, it in regions.items())
    for name, it in regions.items():
        (it.directory / "secret").write_text("s" * 32)
        it.start(0, f"--region={name}", f"--regions={urls}", "--replication-secret-file=secret", "--split-bytes=6000", *flags)


def diverge(east: Cluster, west: Cluster, first: int) -> None:
    """Leaves the ten keys from `first` on with the texts `-eewwwwaaa`."""
    write(east, "orders", range(first, first + 5), "e")
    time.sleep(0.1)
    write(west, "orders", range(first + 3, first + 7), "w")
    west.call("DeleteItem", TableName="orders", Key={"pk": {"N": str(first)}})


def fill(regions: dict[str, Cluster]) -> dict[str, Json]:
    east, west = regions.values()
    url = f"http://127.0.0.1:{east.ports[0]}"
    start(regions, "--bootstrap")
    east.call("CreateTable", **definition("orders"), ResourcePolicy=json.dumps({"Statement": {**DENY, "Principal": "*"}}))
    write(east, "orders", range(20), "a")
    for command in ["create-user ann", "put-policy careful -", "attach ann careful", "audit orders"]:
        arguments = [str(east.binary), "access", "--endpoint", url, *command.split()]
        subprocess.run(arguments, input=json.dumps({"Statement": DENY}).encode(), check=True)
    east.call("UpdateTable", TableName="orders", ReplicaUpdates=[{"Create": {"RegionName": "west"}}])
    wait_until("west has the items", lambda: west.ask("Scan", {"TableName": "orders"})[1].get("Count") == 20)
    # The tables split meanwhile.
    time.sleep(10)
    OPENER.open(f"{url}/ringleader/regions?action=cut", b"").close()
    diverge(east, west, 0)
    for it in regions.values():
        it.processes[0].terminate()
        it.processes[0].wait()
    start(regions)
    diverge(east, west, 10)
    scan = {"TableName": "orders", "ConsistentRead": True}
    return {name: {"settings": it.settings, "unix_s": EPOCH_S + 600, "scan": it.call("Scan", **scan)} for name, it in regions.items()}


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    fixtures = {name: Path(__file__).resolve().parent / "fixtures" / f"{sys.argv[2]}-{name}.tar.gz" for name in ["east", "west"]}
    if any(it.exists() for it in fixtures.values()):
        sys.exit("the fixture exists, and a fixture is never regenerated")
    with tempfile.TemporaryDirectory() as east, tempfile.TemporaryDirectory() as west:
        regions = {name: Cluster(Path(sys.argv[1]).resolve(), Path(it), 1, [0]) for name, it in zip(fixtures, [east, west])}
        try:
            recorded = fill(regions)
        finally:
            for it in regions.values():
                it.kill()
        for name, it in regions.items():
            pack(it.directory, recorded[name], fixtures[name])


if __name__ == "__main__":
    main()
