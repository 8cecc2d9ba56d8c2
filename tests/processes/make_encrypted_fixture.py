#!/usr/bin/env python3
"""Writes the encrypted node and archive that encryption_at_rest.rs opens.

    make_encrypted_fixture.py PATH/TO/ringleader NAME

stores fixtures/encrypted-NAME.tar.gz. The master key is the digit 1, 64 times. The tables `orders` and `/kv/carts` each
have the key planted-0 in the store and in a backup, and planted-1 only in the log. There is also a crash dump.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tooling" / "python"))

import launch

OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def fill(program: Path, folder: Path) -> None:
    api, peer = launch.new_address(), launch.new_address()
    (folder / "key").write_text("1" * 64)
    settings = f'id = 0\narchive = "archive"\nencryption_key_file = "key"\n{launch.replicas([peer])}'
    launch.configure(folder / "0.toml", "data-0", api, peer, settings)

    @contextmanager
    def running(*flags: str) -> Iterator[subprocess.Popen[bytes]]:
        with launch.serve(program, folder / "0.toml", folder / "0.log", *flags) as node:
            try:
                time.sleep(5)
                yield node
            finally:
                node.terminate()

    def send(method: str, path: str, body: str = "", operation: str = "") -> bytes:
        headers = {"x-amz-target": f"DynamoDB_20120810.{operation}"}
        with OPENER.open(urllib.request.Request(f"http://{api}{path}", body.encode(), headers, method=method)) as answer:
            return bytes(answer.read())

    def call(operation: str, **request: object) -> None:
        send("POST", "/", json.dumps({"TableName": "orders", **request}), operation)

    def plant(key: str) -> None:
        call("PutItem", Item={"id": {"S": key}, "text": {"S": "planted"}})
        send("PUT", f"/kv/carts/{key}", "planted")

    with running("--bootstrap"):
        call(
            "CreateTable",
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )
        send("PUT", "/kv/carts", '{"n": 1, "r": 1, "w": 1}')
        plant("planted-0")
        (folder / "data-0/group-0-1.flight").write_bytes(send("GET", "/ringleader/flight"))
        for table in (["orders"], ["--kv", "carts"]):
            subprocess.run([program, "backup", "create", "--endpoint", api, *table], check=True)
    with running() as node:
        plant("planted-1")
        node.kill()


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    fixture = Path(__file__).resolve().parent / "fixtures" / f"encrypted-{sys.argv[2]}.tar.gz"
    if fixture.exists():
        sys.exit(f"{fixture} exists, and a fixture is never regenerated")
    with tempfile.TemporaryDirectory() as folder:
        fill(Path(sys.argv[1]).resolve(), Path(folder))
        owner = ["--owner=0", "--group=0", "--numeric-owner"]
        subprocess.run(["tar", *owner, "-czf", fixture, "data-0", "archive"], cwd=folder, check=True)


if __name__ == "__main__":
    main()
