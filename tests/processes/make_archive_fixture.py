#!/usr/bin/env python3
"""Writes the archive that backups.rs restores.

    make_archive_fixture.py PATH/TO/ringleader NAME PORT

stores fixtures/NAME.tar.gz. It holds the folder `archive`, and the file `time`.

- `orders` has an index, a series with journals, and the backup `early` with the items a and b. At `time` it had
  a, b and c, and in the end b, c and d.
- `plain` has only a backup, and `gone` the system backup of its deletion. Both have the item a.
- The /kv table `carts` has a key with two siblings.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tarfile
import tempfile
import time
import urllib.request
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tooling" / "python"))

import launch


def fill(program: str, endpoint: str) -> str:
    """Returns the time at which `orders` had a, b and c."""

    def send(method: str, path: str, body: str, headers: dict[str, str]) -> None:
        request = urllib.request.Request(endpoint + path, body.encode(), headers, method=method)
        urllib.request.urlopen(request).close()

    def call(operation: str, table: str, **members: object) -> None:
        headers = {"X-Amz-Target": f"DynamoDB_20120810.{operation}", "Content-Type": "application/x-amz-json-1.0"}
        send("POST", "/", json.dumps({"TableName": table, **members}), headers)

    def put(table: str, key: str) -> None:
        call("PutItem", table, Item={"id": {"S": key}, "shop": {"S": "north"}, "price": {"N": "1.5"}})

    def back_up(*arguments: str) -> None:
        subprocess.run([program, "backup", "create", "--endpoint", endpoint, *arguments], check=True)

    index = {
        "IndexName": "by-shop",
        "KeySchema": [{"AttributeName": "shop", "KeyType": "HASH"}],
        "Projection": {"ProjectionType": "ALL"},
    }
    for table in ["orders", "plain", "gone"]:
        call(
            "CreateTable",
            table,
            BillingMode="PAY_PER_REQUEST",
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in ["id", "shop"]],
            GlobalSecondaryIndexes=[index],
            StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"},
        )
        put(table, "a")
    for table in ["orders", "gone"]:
        call("UpdateContinuousBackups", table, PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True})
    put("orders", "b")
    back_up("orders", "--name", "early")
    back_up("plain")
    call("DeleteTable", "gone")
    put("orders", "c")
    time.sleep(1)
    middle = f"{time.time():.3f}"
    time.sleep(1)
    put("orders", "d")
    call("DeleteItem", "orders", Key={"id": {"S": "a"}})
    for path, body in [("/kv/carts", ""), ("/kv/carts/ann", "milk"), ("/kv/carts/ann", "eggs")]:
        send("PUT", path, body, {})
    back_up("--kv", "carts")
    time.sleep(8)
    return middle


def main(program: str, name: str, port: str) -> None:
    with tempfile.TemporaryDirectory() as folder:
        with launch.dev(Path(program), Path(folder), port=int(port)):
            Path(folder, "time").write_text(fill(program, f"http://127.0.0.1:{port}"))
        with tarfile.open(Path(__file__).parent / "fixtures" / f"{name}.tar.gz", "w:gz") as tar:
            for part in ["archive", "time"]:
                tar.add(Path(folder, part), part)


if __name__ == "__main__":
    main(*sys.argv[1:])
