#!/usr/bin/env python3
"""Measures the replication lag of a global table at half load, with and without a delay between the regions.

    cargo build --profile dist --bin ringleader
    benchmarks/replication.py

It needs wrk. Two regions of three nodes run on this machine. Full load is the rate of puts that one
region takes while it replicates without a delay. At half of that, a probe writes a counter every 10 ms
and polls it in the other region. A write's lag runs from its acknowledgement to the answer of the first
strong read that shows it or a later one. The exit code is 1 if p99 exceeds one round trip plus 100 ms.
"""

import argparse
import http.client
import json
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tooling" / "python"))

import launch

HERE = Path(__file__).resolve().parent
PROBE = {"k": {"S": "probe"}}
ALLOWANCE_MS = 100

# Gives each request of wrk the next time of a fixed schedule.
PACING = """
local ffi = require("ffi")
ffi.cdef("int clock_gettime(int, long *);")
local clock, due = ffi.new("long[2]"), nil
delay = function()
  ffi.C.clock_gettime(1, clock)
  local now = tonumber(clock[0]) * 1e3 + tonumber(clock[1]) / 1e6
  due = (due or now) + 1e3 / RATE
  return math.max(due - now, 0)
end
"""


class Node:
    def __init__(self, port: int) -> None:
        self.port = port
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)

    def call(self, operation: str, **body: Any) -> Any:
        headers = {"X-Amz-Target": f"DynamoDB_20120810.{operation}"}
        self.connection.request("POST", "/", json.dumps({"TableName": "load", **body}).encode(), headers)
        response = self.connection.getresponse()
        if response.status != 200:
            sys.exit(f"{operation} has failed: {response.read().decode()}")
        return json.load(response)

    def leads(self) -> bool:
        self.connection.request("GET", "/ringleader/status")
        return bool(json.load(self.connection.getresponse())["role"] == "leader")


@contextmanager
def regions(arguments: argparse.Namespace, delay: int) -> Iterator[tuple[Node, Node]]:
    """The leaders of two new regions that share an empty table."""
    flags = ["--regions=east,west", "--no-encryption", f"--replication-delay-ms={delay}"]
    with (
        tempfile.TemporaryDirectory(dir=arguments.directory) as data,
        launch.dev(Path(arguments.server), Path(data), *flags, port=arguments.port) as started,
    ):
        nodes = [Node(it.port) for it in started]
        call = nodes[0].call
        call(
            "CreateTable",
            AttributeDefinitions=[{"AttributeName": "k", "AttributeType": "S"}],
            KeySchema=[{"AttributeName": "k", "KeyType": "HASH"}],
            BillingMode="PAY_PER_REQUEST",
        )
        call("PutItem", Item={**PROBE, "count": {"N": "0"}})
        call("UpdateTable", ReplicaUpdates=[{"Create": {"RegionName": "west"}}])
        launch.wait_for(
            "the replica is active", lambda: call("DescribeTable")["Table"]["Replicas"][0]["ReplicaStatus"] == "ACTIVE"
        )
        east, west = filter(Node.leads, nodes)
        yield east, west


def load(node: Node, seconds: int, rate: float | None = None) -> float:
    """Returns the puts per second that were reached."""
    with tempfile.NamedTemporaryFile("w", suffix=".lua") as script:
        script.write((HERE / "cluster" / "put.lua").read_text() + (PACING.replace("RATE", str(rate)) if rate else ""))
        script.flush()
        command = ["wrk", "-t1", "-c64", f"-d{seconds}s", f"-s{script.name}", f"http://127.0.0.1:{node.port}/"]
        report = subprocess.check_output(command, text=True)
    found = re.search(r"Requests/sec:\s*([1-9][\d.]*)", report)
    if not found or "Non-2xx" in report or "Socket errors" in report:
        sys.exit(f"the load has failed:\n{report}")
    return float(found[1])


def measure(east: Node, west: Node, seconds: int, rate: float) -> tuple[float, list[float]]:
    """The rate that was reached, and the lag of each write of the probe in milliseconds."""
    written: list[float] = []
    seen: list[float] = []

    def write() -> None:
        while not loading.done():
            due = time.monotonic() + 0.01
            east.call("PutItem", Item={**PROBE, "count": {"N": str(len(written) + 1)}})
            written.append(time.monotonic())
            time.sleep(max(due - time.monotonic(), 0))

    with ThreadPoolExecutor(2) as threads:
        loading = threads.submit(load, east, seconds, rate)
        writing, deadline = threads.submit(write), time.monotonic() + seconds + 15
        while not writing.done() or len(seen) < len(written):
            if time.monotonic() > deadline:
                sys.exit(f"replication does not keep up with {rate:.0f} puts a second")
            count = int(west.call("GetItem", Key=PROBE, ConsistentRead=True)["Item"]["count"]["N"])
            seen += [time.monotonic()] * (count - len(seen))
            time.sleep(0.002)
        writing.result()
        return loading.result(), [1e3 * max(end - start, 0) for start, end in zip(written, seen, strict=True)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--server", type=Path, default=HERE.parent / "target" / "dist" / "ringleader")
    add("--seconds", type=int, default=15, help="of each measurement")
    add("--delays", type=int, nargs="+", default=[0, 50, 100], help="in milliseconds, in each direction")
    add("--port", type=int, default=8700, help="the first of six")
    add("--directory", type=Path, help="where the data is")
    arguments = parser.parse_args()
    for program in (arguments.server, "wrk"):
        if not shutil.which(program):
            parser.error(f"{program} does not exist")
    if arguments.seconds < 1:
        parser.error("--seconds must be positive")
    with regions(arguments, 0) as (east, _):
        full = load(east, arguments.seconds)
    print(f"Full load: {full:.0f} puts a second\n")
    print("| Round trip, ms | Puts/s | Samples | p50, ms | p99, ms | Max, ms | Target for p99 |\n" + "|---" * 7 + "|")
    verdicts = []
    for delay in arguments.delays:
        with regions(arguments, delay) as (east, west):
            rate, lags = measure(east, west, arguments.seconds, full / 2)
        percentiles, limit = statistics.quantiles(lags, n=100, method="inclusive"), 2 * delay + ALLOWANCE_MS
        verdicts.append("below half load" if rate < 0.475 * full else "met" if percentiles[98] < limit else "missed")
        figures = (2 * delay, rate, len(lags), percentiles[49], percentiles[98], max(lags), limit)
        print("| " + " | ".join(f"{it:.0f}" for it in figures) + f": {verdicts[-1]} |", flush=True)
    sys.exit(set(verdicts) != {"met"})


if __name__ == "__main__":
    main()
