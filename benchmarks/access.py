#!/usr/bin/env python3
"""Compares the throughput of a user with a LeadingKeys policy and of a key from the credentials file.

    cargo build --profile dist --bin ringleader
    benchmarks/access.py

It needs wrk and boto3. Both keys send the same requests, signed beforehand, to the leader of one
three-node cluster. They take turns, and a ratio is the median of the ratios of the rounds. The exit
code is 1 if the policy costs more than 3 %, or if a request fails.
"""

from __future__ import annotations

import argparse
import json
import re
import secrets
import shutil
import statistics
import subprocess
import sys
import urllib.error
from collections.abc import Callable
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent / "cluster"))

import signing
from backups import TABLE
from clusters import BenchmarkError, Json, Ringleader, Tools
from large_tables import DIST, Run, show

KEYS = 1_000
RATIO_MIN = 0.97
POLICY = {
    "Version": "2012-10-17",
    "Statement": {
        "Effect": "Allow",
        "Action": "dynamodb:*",
        "Resource": "arn:aws:dynamodb:*:*:table/orders",
        "Condition": {"ForAllValues:StringLike": {"dynamodb:LeadingKeys": "${aws:username}#*"}},
    },
}
# The reads find what the puts have written.
LOADS = ("PutItem", "GetItem", "Query")

# These sign with `signing.KEY`.
call: Callable[[str, str, Json], bytes] = signing.call
write_script: Callable[[Path, str, list[Json], str], Path] = signing.write_script


def request(operation: str, key: str) -> Json:
    members: dict[str, Json] = {
        "PutItem": {"Item": {"id": {"S": key}, "v": {"S": "v" * 100}}},
        "GetItem": {"Key": {"id": {"S": key}}, "ConsistentRead": True},
        "Query": {"KeyConditionExpression": "id = :k", "ExpressionAttributeValues": {":k": {"S": key}}},
    }
    return {"TableName": "orders", **members[operation]}


def create_user(cluster: Ringleader, url: str) -> Json:
    """Returns the key of a user who is confined to the keys that begin with `ann#`."""

    def access(*words: str) -> Json:
        flags = ["--json", f"--endpoint={url}", f"--credentials={cluster.directory / 'credentials'}"]
        command = [str(cluster.server), "access", *words, *flags]
        return dict(json.loads(subprocess.check_output(command, input=json.dumps(POLICY), text=True)))

    access("put-policy", "tenants", "-")
    access("create-user", "ann")
    access("attach", "ann", "tenants")
    issued = access("create-key", "ann")
    signing.KEY = {name: issued[name.removeprefix("aws_")] for name in signing.KEY}
    try:
        call(url, "GetItem", request("GetItem", "bob#1"))
    except urllib.error.HTTPError as error:
        if b"AccessDeniedException" in error.read():
            return signing.KEY
    raise BenchmarkError("the policy does not confine the user")


def load(run: Run, cluster: Ringleader, operation: str, key: Json) -> tuple[float, float]:
    """The requests per second, and the nodes' microseconds of CPU time per request."""
    signing.KEY, url = key, f"http://{cluster.leader()}/"
    bodies = [request(operation, f"ann#{it}") for it in range(KEYS)]
    script = write_script(cluster.directory / "load.lua", operation, bodies, url)
    flags = ["-t1", f"-c{run.arguments.connections}", f"-d{run.arguments.seconds}s", f"-s{script}"]
    before = sum(cluster.cpu_seconds())
    report = subprocess.check_output(["wrk", *flags, url], text=True)
    found = re.search(r"([1-9]\d*) requests in.*Requests/sec:\s*([\d.]+)", report, re.DOTALL)
    if not found or "Non-2xx" in report or "Socket errors" in report:
        raise BenchmarkError(f"{operation} has failed:\n{report}")
    return float(found[2]), 1e6 * (sum(cluster.cpu_seconds()) - before) / int(found[1])


def compare(run: Run, cluster: Ringleader) -> None:
    url, root = f"http://{cluster.leader()}/", signing.KEY
    call(url, "CreateTable", {"TableName": "orders", **TABLE})
    keys = {"root": root, "user": create_user(cluster, url)}
    for operation in LOADS:
        load(run, cluster, operation, root)  # Warm-up.
        rounds: dict[str, list[tuple[float, float]]] = {name: [] for name in keys}
        for turn in range(run.arguments.rounds):
            for name in list(keys)[:: -1 if turn % 2 else 1]:
                rounds[name].append(load(run, cluster, operation, keys[name]))
        rows = {
            name: {
                "requests per second": statistics.median(it[0] for it in own),
                "CPU time per request, µs": statistics.median(it[1] for it in own),
            }
            for name, own in rounds.items()
        }
        show(operation, rows)
        ratios = [ours[0] / base[0] for ours, base in zip(rounds["user"], rounds["root"], strict=True)]
        ratio, spread = statistics.median(ratios), f"{min(ratios):.3f} to {max(ratios):.3f}"
        run.check(ratio >= RATIO_MIN, f"{operation}: {ratio:.3f} times the root ({spread}), at least {RATIO_MIN}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--server", type=Path, default=DIST / "ringleader")
    add("--seconds", type=int, default=2, help="of each turn")
    add("--rounds", type=int, default=10, help="turns of each key")
    add("--connections", type=int, default=64)
    add("--directory", type=Path, help="where the data is")
    arguments = parser.parse_args()
    for program in (arguments.server, "wrk"):
        if not shutil.which(program):
            parser.error(f"{program} does not exist")
    if min(arguments.seconds, arguments.rounds, arguments.connections) < 1:
        parser.error("--seconds, --rounds and --connections must be positive")
    run = Run(arguments, Tools(Path("wrk"), arguments.directory))
    cluster = Ringleader("ringleader", run.tools, arguments.server)
    files = {"credentials": signing.CREDENTIALS, "access_secret_file": secrets.token_hex(32)}
    files["peer_secret_file"] = secrets.token_hex(32)
    for name, text in files.items():
        (cluster.directory / name).write_text(text)
    cluster.settings = [f"{name} = {json.dumps(str(cluster.directory / name))}" for name in files]
    try:
        with cluster:
            compare(run, cluster)
    except BenchmarkError as error:
        run.check(False, str(error))
    sys.exit(1 if run.failed else 0)


if __name__ == "__main__":
    main()
