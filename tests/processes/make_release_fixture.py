#!/usr/bin/env python3
"""Writes the data directories of a release that released/recovered.rs opens.

    make_release_fixture.py PATH/TO/ringleader COMMIT

stores fixtures/COMMIT-east.tar.gz and fixtures/COMMIT-west.tar.gz, which are two regions with the global table `orders`.

East had three nodes. It has tables that took every kind of command, a user with a key and a policy, and an archive in
data-0/archive with a backup and a series of `orders`. It lost nodes 1 and 2, and was recovered on node 0. data-1 is the
directory of a lost node that has not learned of the recovery. In the end, east was cut off from west, both took more
writes, and both were killed.
"""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from make_backup_fixture import definition, write
from make_fixtures import (
    EPOCH_S,
    NODES,
    OPENER,
    Cluster,
    Json,
    pack,
    wait_until,
    workload,
)
from make_global_fixture import diverge

READER = {"Statement": {"Effect": "Allow", "Action": "dynamodb:GetItem", "Resource": "arn:aws:dynamodb:*:*:table/orders"}}
SECRET = "s" * 32
ITEMS = 20


def start(regions: dict[str, Cluster], name: str, nodes: list[int], *flags: str) -> None:
    urls = ",".join(f"{region}=http://127.0.0.1:{it.ports[0]}" for region, it in regions.items())
    (regions[name].directory / "secret").write_text(SECRET)
    always = ["--replication-secret-file=secret", "--archive=data-0/archive", "--split-bytes=6000"]
    for node in nodes:
        regions[name].start(node, f"--region={name}", f"--regions={urls}", *always, *flags)


def command(cluster: Cluster, line: str, stdin: str = "") -> str:
    name, *arguments = line.split()
    endpoint = ["--endpoint", f"http://127.0.0.1:{cluster.ports[0]}"]
    run = [str(cluster.binary), name, *endpoint, *arguments]
    return subprocess.run(run, cwd=cluster.directory, input=stdin, stdout=subprocess.PIPE, text=True, check=True).stdout


def found_with_a_user(regions: dict[str, Cluster]) -> Json:
    """Founds east with signatures and the true time, which a key needs. Then switches signatures off and stops the nodes."""
    east = regions["east"]
    clock = east.directory / "clock.toml"
    later = clock.read_text()
    clock.write_text("number = 1\n")
    (east.directory / "keys").write_text("[default]\naws_access_key_id = A\naws_secret_access_key = right\n")
    start(regions, "east", NODES, "--bootstrap", "--credentials=keys", "--access-secret-file=secret")
    # The control plane starts meanwhile.
    time.sleep(10)
    for line in ["create-user ann", "put-policy reader -", "attach ann reader"]:
        command(east, f"access --credentials keys {line}", json.dumps(READER))
    key = json.loads(command(east, "access --credentials keys create-key ann --json"))
    command(east, "settings --credentials keys --set signatures=false")
    time.sleep(3)
    for process in east.processes.values():
        process.terminate()
        process.wait()
    clock.write_text(later)
    # Without its last time, a node believes the new one.
    for saved in east.directory.glob("data-*/clock.json"):
        saved.unlink()
    return dict(key)


def wait_for_text(cluster: Cluster, text: str) -> None:
    def has_all() -> bool:
        items = cluster.ask("Scan", {"TableName": "orders"})[1].get("Items", [])
        return [it["text"]["S"][0] for it in items] == [text] * ITEMS

    wait_until(f"all items have the text {text}", has_all)


def lose_the_majority(east: Cluster) -> None:
    for node in NODES[1:]:
        lost = east.processes.pop(node)
        lost.kill()
        lost.wait()
    shutil.rmtree(east.directory / "data-2")
    # Node 3 is in the configuration, but has never run.
    command(east, "recover --lost 1,2,3 --yes")


def record(cluster: Cluster, reads: list[tuple[str, Json]]) -> Json:
    for table in cluster.call("ListTables")["TableNames"]:
        indexes = cluster.call("DescribeTable", TableName=table)["Table"].get("GlobalSecondaryIndexes", [])
        reads.append(("Scan", {"TableName": table, "ConsistentRead": True}))
        reads += [("Scan", {"TableName": table, "IndexName": it["IndexName"]}) for it in indexes]
    answers = [{"operation": name, "request": it, "answer": cluster.call(name, **it)} for name, it in reads]
    return {"settings": cluster.settings, "unix_s": EPOCH_S + 600, "reads": answers}


def fill(regions: dict[str, Cluster]) -> dict[str, Json]:
    east, west = regions.values()
    key = found_with_a_user(regions)
    start(regions, "east", NODES)
    start(regions, "west", [0], "--bootstrap")
    east.call("CreateTable", **definition("orders"))
    workload(east, ["songs"])
    east.call("UpdateContinuousBackups", TableName="orders", PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True})
    write(east, "orders", range(ITEMS), "b")
    east.call("UpdateTable", TableName="orders", ReplicaUpdates=[{"Create": {"RegionName": "west"}}])
    wait_for_text(west, "b")
    backup = {"BackupArn": east.call("CreateBackup", TableName="orders", BackupName="early")["BackupDetails"]["BackupArn"]}
    wait_until("the backup is done", lambda: "AVAILABLE" in str(east.call("DescribeBackup", **backup)))
    # The tables split meanwhile.
    time.sleep(10)

    lose_the_majority(east)
    write(east, "orders", range(ITEMS), "a")
    wait_for_text(west, "a")
    OPENER.open(f"http://127.0.0.1:{east.ports[0]}/ringleader/regions?action=cut", b"").close()
    for first in [0, 10]:
        diverge(east, west, first)
    users = json.loads(command(east, "access list --json"))
    return {"east": {**record(east, [("DescribeBackup", backup)]), "users": users, "key": key}, "west": record(west, [])}


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    binary, folder = Path(sys.argv[1]).resolve(), Path(__file__).resolve().parent / "fixtures"
    fixtures = {name: folder / f"{sys.argv[2]}-{name}.tar.gz" for name in ["east", "west"]}
    if any(it.exists() for it in fixtures.values()):
        sys.exit("the fixture exists, and a fixture is never regenerated")
    with tempfile.TemporaryDirectory() as east, tempfile.TemporaryDirectory() as west:
        regions = {"east": Cluster(binary, Path(east), 1, NODES), "west": Cluster(binary, Path(west), 1, [0])}
        try:
            recorded = fill(regions)
        finally:
            for it in regions.values():
                it.kill()
        for name, it in regions.items():
            pack(it.directory, recorded[name], fixtures[name])


if __name__ == "__main__":
    main()
