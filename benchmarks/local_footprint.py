#!/usr/bin/env python3
"""Measures what `ringleader local -inMemory` takes when many access keys are used in turn. It needs Linux.

Usage: local_footprint.py PROGRAM

Each of 50 keys creates a table with an index, a stream and a time to live. Then the keys take turns, and each writes an
item and reads it back, for 20 rounds. At last the program is left alone for 30 s.
"""

import http.client
import json
import os
import statistics
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

KEYS = [f"key{number}" for number in range(50)]
ROUNDS = 20
IDLE_SECONDS = 30
TABLE = {
    "TableName": "songs",
    "BillingMode": "PAY_PER_REQUEST",
    "AttributeDefinitions": [{"AttributeName": it, "AttributeType": "S"} for it in ("id", "genre")],
    "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
    "StreamSpecification": {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
    "GlobalSecondaryIndexes": [
        {
            "IndexName": "by-genre",
            "KeySchema": [{"AttributeName": "genre", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "ALL"},
        }
    ],
}


def call(connection: http.client.HTTPConnection, key: str, operation: str, **request: object) -> Any:
    """Sends a request with an access key, and returns the answer."""
    headers = {
        "X-Amz-Target": f"DynamoDB_20120810.{operation}",
        "X-Amz-Date": "20260101T000000Z",
        "Authorization": f"AWS4-HMAC-SHA256 Credential={key}/20260101/us-east-1/dynamodb/aws4_request, "
        "SignedHeaders=host, Signature=0",
    }
    connection.request("POST", "/", json.dumps(request).encode(), headers)
    response = connection.getresponse()
    answer = json.loads(response.read())
    if response.status != http.HTTPStatus.OK:
        sys.exit(f"{operation} failed: {answer}")
    return answer


def peak_resident_bytes(process: Path) -> int:
    """The most memory that a process has had, with the pages of its program."""
    return int((process / "status").read_text().partition("VmHWM:")[2].split()[0]) * 1024


def file_bytes(process: Path) -> int:
    """The room that the databases of a process take in their temporary directories."""
    locks = [it.resolve() for it in (process / "fd").iterdir()]
    folders = [it.parent for it in locks if it.name == "owner.lock"]
    return sum(file.stat().st_blocks * 512 for folder in folders for file in folder.rglob("*"))


def cpu_seconds(process: Path) -> tuple[float, float]:
    """The processor time of a process, and that of its children that have ended."""
    ticks = [int(it) for it in (process / "stat").read_text().rpartition(")")[2].split()[11:15]]
    return sum(ticks[:2]) / os.sysconf("SC_CLK_TCK"), sum(ticks[2:]) / os.sysconf("SC_CLK_TCK")


def measure(process: Path, connection: http.client.HTTPConnection) -> None:
    """Runs the workload, and prints the figures."""
    starts, turns = [], []
    for key in KEYS:
        begun = time.monotonic()
        call(connection, key, "CreateTable", **TABLE)
        starts.append(time.monotonic() - begun)
        expiry = {"Enabled": True, "AttributeName": "until"}
        call(connection, key, "UpdateTimeToLive", TableName="songs", TimeToLiveSpecification=expiry)
    for number in range(ROUNDS):
        for key in KEYS:
            name = {"id": {"S": f"song {number}"}}
            item = {**name, "genre": {"S": key}, "text": {"S": "la" * 500}, "until": {"N": str(int(time.time()) + 3600)}}
            begun = time.monotonic()
            call(connection, key, "PutItem", TableName="songs", Item=item)
            if call(connection, key, "GetItem", TableName="songs", Key=name).get("Item") != item:
                sys.exit(f"{key} does not read its own item")
            turns.append(time.monotonic() - begun)
    time.sleep(2)
    before, _ = cpu_seconds(process)
    time.sleep(IDLE_SECONDS)
    after, of_children = cpu_seconds(process)
    children = sum(len(it.read_text().split()) for it in process.glob("task/*/children"))
    print(f"peak resident memory  {peak_resident_bytes(process) / 1e6:.0f} MB")
    print(f"files in memory       {file_bytes(process) / 1e6:.0f} MB")
    print(f"child processes       {children} running, {of_children:.2f} s of processor time in ended ones")
    print(f"idle                  {100 * (after - before) / IDLE_SECONDS:.2f} % of a core")
    print(f"a key's first request {statistics.median(starts) * 1e3:.0f} ms (median)")
    print(f"a put and a get       {statistics.median(turns) * 1e3:.1f} ms (median)")


def main(program: str) -> None:
    """Starts the program, measures it, and stops it."""
    command = [program, "local", "-inMemory", "-host", "127.0.0.1", "-port", "0", "--stop-with-stdin"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as server:
        assert server.stdout is not None
        address = server.stdout.readline().strip().rpartition("http://")[2]
        measure(Path(f"/proc/{server.pid}"), http.client.HTTPConnection(address, timeout=60))


if __name__ == "__main__":
    match sys.argv[1:]:
        case [program]:
            main(program)
        case _:
            sys.exit(__doc__)
