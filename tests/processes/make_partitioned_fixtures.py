#!/usr/bin/env python3
"""Writes the data directories that `released/partitioned.rs` opens.

    make_partitioned_fixtures.py PATH/TO/ringleader NAME

runs a three-node cluster of that binary on each engine, and stores it as
fixtures/NAME-partitions-ENGINE.tar.gz. A cluster is killed while it holds:

- a table in several partitions, with a stream and a partitioned global index;
- transactions across groups whose coordinator has died, both committed and undecided ones;
- `/kv` keys with siblings, and hints for node 2.

The same binary then recovers a copy of the directories, and its answers go into recorded.json.
Existing fixtures are never regenerated.
"""

from __future__ import annotations

import contextlib
import http.client
import itertools
import json
import shutil
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from pathlib import Path
from typing import Any

from make_fixtures import (
    NODES,
    OPENER,
    Cluster,
    Json,
    attributes,
    index,
    pack,
    schema,
    wait_until,
)

TABLES = ["ledger", "orders"]
KEYS = ["/kv/carts/siblings", "/kv/carts/hinted"]
WORKERS = 12
ROUTER = 3


def start(binary: Path, directory: Path, engine: str, *arguments: str) -> Cluster:
    cluster = Cluster(binary, directory, 1, NODES)
    # A stand-alone router has no clock that can be set, so the nodes keep theirs.
    (directory / "clock.toml").write_text("number = 1\n")
    for node in NODES:
        cluster.start(node, "--engine", engine, *arguments)
    return cluster


def route(cluster: Cluster, method: str, path: str, body: bytes | None = None) -> Any:
    url = f"http://127.0.0.1:{cluster.ports[0]}{path}"
    with OPENER.open(urllib.request.Request(url, body, method=method)) as answer:
        return json.load(answer)


def order(key: str, number: int) -> Json:
    return {"pk": {"S": key}, "colour": {"S": f"{key}-{number % 3}"}}


def fill(cluster: Cluster) -> None:
    common = {"BillingMode": "PAY_PER_REQUEST", "KeySchema": schema("pk")}
    definitions = attributes(pk="S")
    cluster.call(
        "CreateTable", TableName="ledger", AttributeDefinitions=definitions, **common
    )
    cluster.call(
        "CreateTable",
        TableName="orders",
        AttributeDefinitions=attributes(pk="S", colour="S"),
        GlobalSecondaryIndexes=[index("by-colour", ["colour"], "ALL")],
        StreamSpecification={
            "StreamEnabled": True,
            "StreamViewType": "NEW_AND_OLD_IMAGES",
        },
        **common,
    )
    for number in range(60):
        item = order(f"fill-{number}", number) | {"padding": {"S": "x" * 500}}
        cluster.call("PutItem", TableName="orders", Item=item)

    def has_split() -> bool:
        found = route(cluster, "GET", "/ringleader/partitions")["partitions"]
        sources = [it["index"] for it in found if it["table"] == "orders"]
        return sources.count(None) >= 3 and sources.count("by-colour") >= 3

    wait_until("the table and its index have split", has_split)
    cluster.settle()
    route(cluster, "PUT", "/kv/carts", b"{}")
    for value in [b"one", b"two"]:
        route(cluster, "PUT", f"{KEYS[0]}?w=3", value)


def leave_hints(cluster: Cluster) -> None:
    cluster.processes[2].kill()
    for value in [b"three", b"four"]:
        route(cluster, "PUT", f"{KEYS[1]}?sloppy=true", value)
    wait_until(
        "node 0 holds hints",
        lambda: route(cluster, "GET", "/ringleader/kv")["hint_bytes"] > 0,
    )
    # This waits for the elections.
    cluster.call("Scan", TableName="orders", ConsistentRead=True)


def kill_during_transactions(cluster: Cluster) -> None:
    addresses = ["--join", f"127.0.0.1:{cluster.peer_ports[0]}"]
    addresses += ["--api-address", f"127.0.0.1:{cluster.ports[ROUTER]}"]
    router = subprocess.Popen(
        [cluster.binary, "router", *addresses],
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
    )
    cluster.processes[ROUTER] = router
    assert router.stdout and b"ready" in router.stdout.readline()
    commits = threading.Semaphore(0)

    def work(key: str) -> None:
        with contextlib.suppress(OSError, http.client.HTTPException):
            for number in itertools.count():
                item = order(key, number) | {"n": {"N": str(number)}}
                puts = [{"Put": {"TableName": it, "Item": item}} for it in TABLES]
                request = {"TransactItems": puts}
                if cluster.ask("TransactWriteItems", request, ROUTER)[0] == 200:
                    commits.release()

    for worker in range(WORKERS):
        threading.Thread(target=work, args=[f"worker-{worker}"]).start()
    for _ in range(5 * WORKERS):
        assert commits.acquire(timeout=60)
    router.kill()
    # What the router has sent is committed by then, and recovery has not begun.
    time.sleep(0.4)
    cluster.kill()


def record(cluster: Cluster) -> Json | None:
    """The cluster's answers, unless its recovery met no committed or no undecided transaction."""
    cluster.call("Scan", TableName="orders", ConsistentRead=True)
    cluster.settle()
    logs = "".join(it.read_text() for it in cluster.directory.glob("?.log"))
    if "decision=Commit" not in logs or "decision=Abort" not in logs:
        return None
    scans: list[Json] = [{"TableName": it, "ConsistentRead": True} for it in TABLES]
    scans.append({"TableName": "orders", "IndexName": "by-colour"})
    arn = cluster.call("DescribeTable", TableName="orders")["Table"]["LatestStreamArn"]
    pages = []
    stream = cluster.call("DescribeStream", StreamArn=arn)["StreamDescription"]
    for shard in stream["Shards"]:
        iterator = cluster.call(
            "GetShardIterator",
            StreamArn=arn,
            ShardId=shard["ShardId"],
            ShardIteratorType="TRIM_HORIZON",
        )
        records = cluster.call("GetRecords", **iterator)["Records"]
        pages.append((iterator["ShardIterator"], [it["dynamodb"] for it in records]))
    return {
        "settings": cluster.settings,
        "unix_s": int(time.time()),
        "reads": [
            {"operation": "Scan", "request": it, "answer": cluster.call("Scan", **it)}
            for it in scans
        ],
        "stream": arn,
        "records": [it for _, records in pages for it in records],
        "iterator": [pages[0][0], len(pages[0][1])],
        "keys": [(it, sorted(route(cluster, "GET", it)["values"])) for it in KEYS],
    }


def make(binary: Path, archive: Path, engine: str) -> bool:
    with tempfile.TemporaryDirectory() as name:
        original, copy = Path(name, "original"), Path(name, "copy")
        original.mkdir()
        small = ["--split-bytes", "12000", "--checkpoint-bytes", "65536"]
        cluster = start(binary, original, engine, "--bootstrap", *small)
        try:
            fill(cluster)
            leave_hints(cluster)
            kill_during_transactions(cluster)
            shutil.copytree(original, copy)
            cluster = start(binary, copy, engine)
            recorded = record(cluster)
        finally:
            cluster.kill()
        if recorded is not None:
            pack(original, recorded, archive)
        return recorded is not None


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    binary, fixtures = Path(sys.argv[1]).resolve(), Path(__file__).parent / "fixtures"
    for engine in ["lsm", "btree"]:
        archive = fixtures.resolve() / f"{sys.argv[2]}-partitions-{engine}.tar.gz"
        if archive.exists():
            sys.exit(f"{archive} exists, and a fixture is never regenerated")
        if not any(make(binary, archive, engine) for _ in range(10)):
            sys.exit("no attempt left both kinds of unfinished transactions")


if __name__ == "__main__":
    main()
