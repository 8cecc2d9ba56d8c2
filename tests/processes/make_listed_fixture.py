"""Writes the data directories of three listed members, of which node 2 is a log replica.

    PYTHONPATH=tooling/python python3 tests/processes/make_listed_fixture.py PROGRAM ARCHIVE

`fixtures/v8-log-replica.tar.gz` comes from commit 3d75ac93, the last release that had `--bootstrap`. The table `small`
stays in the home group, and `large` has split. `released/listed.rs` opens the fixture.
"""

import json
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path
from typing import Any

import launch

SETTINGS = "log_replicas = [2]\nsplit_bytes = 8000\nelection_timeout_ms = 1000\n"
ITEMS = {"small": 2, "large": 40}


def ask(address: str, path: str, operation: str = "", **request: object) -> Any:
    """Returns the answer, or None if the request fails."""
    body = json.dumps(request).encode() if operation else None
    headers = {"X-Amz-Target": f"DynamoDB_20120810.{operation}"}
    try:
        with urllib.request.urlopen(urllib.request.Request(f"http://{address}{path}", body, headers)) as answer:
            return json.load(answer)
    except OSError:
        return None


def call(address: str, operation: str, **request: object) -> None:
    launch.wait_for(operation, lambda: ask(address, "/", operation, **request) is not None)


def fill(address: str) -> None:
    key = {"KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}]}
    types = {"AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}]}
    for table, count in ITEMS.items():
        call(address, "CreateTable", TableName=table, BillingMode="PAY_PER_REQUEST", **key, **types)
        for number in range(count):
            call(address, "PutItem", TableName=table, Item={"id": {"S": str(number)}, "text": {"S": "x" * 300}})
    launch.wait_for("splits", lambda: ask(address, "/ringleader/partitions"), lambda it: it and it["partitions"][2:])
    launch.wait_for("health", lambda: ask(address, "/ringleader/health"), lambda it: it and it["survives"] == 1)


def make(program: Path, archive: Path, folder: Path) -> None:
    apis, peers = ([launch.new_address() for _ in range(3)] for _ in range(2))
    nodes = []
    try:
        for node, (api, peer) in enumerate(zip(apis, peers, strict=True)):
            config = folder / f"{node}.toml"
            launch.configure(config, f"data-{node}", api, peer, f"id = {node}\n{SETTINGS}{launch.replicas(peers)}")
            nodes.append(launch.serve_until_ready(program, config, folder / f"{node}.log", "--bootstrap"))
        fill(apis[0])
    finally:
        for process in nodes:
            process.kill()
            process.wait()
    subprocess.run(["tar", "-czSf", archive.resolve(), "data-0", "data-1", "data-2"], cwd=folder, check=True)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as name:
        make(Path(sys.argv[1]), Path(sys.argv[2]), Path(name))
