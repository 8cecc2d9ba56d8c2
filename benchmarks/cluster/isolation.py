#!/usr/bin/env python3
"""Measures whether one load harms another, or the cluster, on three nodes with default settings.

    cargo build --profile dist --bin ringleader --example load
    benchmarks/cluster/isolation.py scans heavy

Measurements:
  scans  one client's puts at a fixed rate, alone and beside 64 clients that scan another table
  heavy  the most expensive request of each operation, sent many times
  soak   the memory of the nodes under an hour of load, with a constant number of partitions

The exit code is 1 if a check fails.
"""

from __future__ import annotations

import http.client
import json
import multiprocessing
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import mean, median

from clusters import Json, Ringleader, Signed, Tools
from large_tables import Run, common_parser, fill, show

SCANNERS = 64
PUTS_PER_SECOND = 200
# The table that the load generator fills for the scans. The puts go to `load`.
SCANNED = "provisioned"
SCANS: dict[str, Json] = {
    "with a filter": {"FilterExpression": "contains(v, :v)", "ExpressionAttributeValues": {":v": {"S": "no match"}}},
    "of whole items": {},
    "that only count": {"Select": "COUNT"},
}
SMALL_KEY = {"id": {"S": "small"}}
TEXT = {"S": "x" * 390_000}
# No value of its size takes longer to unpack.
MAPS = {"L": [{"M": {"a": {"NULL": True}}}] * 55_000}


class Unsigned(Ringleader):
    """A cluster that is loaded over HTTP, and checks no signatures."""

    protocol = "http"


class Client:
    """One HTTP connection."""

    def __init__(self, address: str) -> None:
        self.connection = http.client.HTTPConnection(address, timeout=120)

    def call(self, operation: str, body: Json | bytes) -> str:
        """Returns "ok", or the name of the error."""
        data = body if isinstance(body, bytes) else json.dumps(body, separators=(",", ":")).encode()
        self.connection.request("POST", "/", data, {"X-Amz-Target": f"DynamoDB_20120810.{operation}"})
        answer = self.connection.getresponse()
        content = answer.read()
        return "ok" if answer.status == 200 else str(json.loads(content)["__type"]).split("#")[-1]

    def latencies(self, operation: str, body: Json, goes_on: Callable[[], bool]) -> list[float]:
        """Sends one call at a time at a fixed rate, and returns the milliseconds that each took."""
        found = []
        while goes_on():
            begun = time.perf_counter()
            self.call(operation, body)
            found.append((time.perf_counter() - begun) * 1e3)
            time.sleep(max(0, 1 / PUTS_PER_SECOND - found[-1] / 1e3))
        return found


def until(deadline: float) -> Callable[[], bool]:
    return lambda: time.monotonic() < deadline


def scan_until(addresses: list[str], body: Json, deadline: float) -> Counter[str]:
    def scan(number: int) -> list[str]:
        client, answers = Client(addresses[number % len(addresses)]), []
        while time.monotonic() < deadline:
            answers.append(client.call("Scan", {"TableName": SCANNED} | body))
        return answers

    with ThreadPoolExecutor(SCANNERS) as pool:
        return Counter(it for answers in pool.map(scan, range(SCANNERS)) for it in answers)


def scans(run: Run) -> None:
    seconds, rows = run.arguments.seconds, {}
    put = {"TableName": "load", "Item": SMALL_KEY | {"v": {"S": "x" * 100}}}
    with Unsigned("ringleader", run.tools, run.arguments.server, run.arguments.setting) as cluster:
        for table in ("load", SCANNED):
            fill(cluster, 10_000, "--table", table)
        client = Client(cluster.leader())
        for name, body in SCANS.items():
            alone = median(client.latencies("PutItem", put, until(time.monotonic() + seconds)))
            # The scans have a process of their own, so that the puts do not wait for Python's lock.
            with multiprocessing.Pool(1) as pool:
                end = time.monotonic() + 1 + seconds
                scanning = pool.apply_async(scan_until, (cluster.clients[: cluster.size], body, end))
                time.sleep(1)
                beside = median(client.latencies("PutItem", put, until(end)))
                pages = scanning.get()["ok"] / (1 + seconds)
            rows[name] = {"put alone, ms": alone, "put beside scans, ms": beside, "pages per second": pages}
            run.check(beside <= 3 * alone, f"beside scans {name}, a put takes {beside / alone:.1f} times as long")
    show(f"The median put beside {SCANNERS} clients that scan", rows)


def key(name: object) -> Json:
    return {"id": {"S": str(name)}}


def create(client: Client, name: str, indexes: int) -> None:
    def schema(attribute: str) -> list[Json]:
        return [{"AttributeName": attribute, "KeyType": "HASH"}]

    table: Json = {
        "TableName": name,
        "BillingMode": "PAY_PER_REQUEST",
        "KeySchema": schema("id"),
        "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
        "StreamSpecification": {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"},
    }
    index = {"KeySchema": schema("id"), "Projection": {"ProjectionType": "ALL"}}
    table |= {"GlobalSecondaryIndexes": [{"IndexName": f"by{it}"} | index for it in range(indexes)]} if indexes else {}
    client.call("CreateTable", table)


def values(**all_values: Json) -> Json:
    return {"ExpressionAttributeValues": {f":{name}": value for name, value in all_values.items()}}


def heavy_requests() -> Iterator[tuple[str, str, Json]]:
    """Yields the operation, a description and the body of each request."""
    maps, first = {"TableName": "maps"}, {"TableName": "maps", "Key": key(0)}
    absent: Json = {"M": {"b": {"NULL": True}}}
    searches = " OR ".join(["contains(v,:v)"] * 149)
    paths = {"ProjectionExpression": ",".join(f"v[{54_999 - it}].a" for it in range(350))}
    whole = {"Item": key(0) | {"v": MAPS}, "ConditionExpression": "v = :v"}
    yield "PutItem", "a condition on a whole item", maps | whole | values(v=MAPS)
    yield "PutItem", "20 indexes", {"TableName": "indexed", "Item": key(0) | {"v": MAPS}}
    change = {"UpdateExpression": "SET v[0] = id", "ConditionExpression": f"NOT ({searches})"}
    yield "UpdateItem", "149 searches", first | change | values(v=absent)
    yield "DeleteItem", "149 searches", first | {"ConditionExpression": searches} | values(v=absent)
    yield "GetItem", "350 paths", first | paths
    yield "BatchGetItem", "350 paths", {"RequestItems": {"maps": {"Keys": [key(it) for it in range(10)]} | paths}}
    gets = [{"Get": maps | {"Key": key(it)} | paths} for it in range(10)]
    yield "TransactGetItems", "350 paths", {"TransactItems": gets}
    query = {"KeyConditionExpression": "id = :id", "FilterExpression": searches}
    yield "Query", "149 searches", maps | query | values(v=absent, id={"S": "1"})
    yield "Scan", "149 searches", maps | {"FilterExpression": searches} | values(v=absent)
    ids = values(v={"L": [{"S": f"user{it}"} for it in range(100_000)]})
    yield "Scan", "100,000 ids", {"TableName": SCANNED, "FilterExpression": "contains(:v, id)"} | ids
    yield "ExecuteStatement", "a search", {"Statement": "SELECT v[5] FROM maps WHERE contains(v, 'x')"}
    puts = [{"PutRequest": {"Item": key(it) | {"v": TEXT}}} for it in range(25)]
    yield "BatchWriteItem", "25 large items", {"RequestItems": {"texts": puts}}
    count = {"TableName": "texts", "UpdateExpression": "ADD n :v"} | values(v={"N": "1"})
    updates = [{"Update": count | {"Key": key(it)}} for it in range(100)]
    yield "TransactWriteItems", "100 large items", {"TransactItems": updates}


def send_beside_reads(cluster: Ringleader, operation: str, body: Json, times: int) -> tuple[Counter[str], float]:
    """Sends a request through all nodes, four at a time. Returns the answers, and the milliseconds of the slowest
    small read meanwhile. That read is eventually consistent, so it waits for nothing but the protocol thread."""
    data = json.dumps(body, separators=(",", ":")).encode()
    with ThreadPoolExecutor(4) as pool:
        calls = [pool.submit(Client(cluster.clients[it % cluster.size]).call, operation, data) for it in range(times)]
        read = {"TableName": SCANNED, "Key": SMALL_KEY}
        waits = Client(cluster.leader()).latencies("GetItem", read, lambda: not all(it.done() for it in calls))
    return Counter(it.result() for it in calls), max(waits, default=0)


def heavy(run: Run) -> None:
    with Unsigned("ringleader", run.tools, run.arguments.server, run.arguments.setting) as cluster:
        fill(cluster, 10_000, "--table", SCANNED)
        client = Client(cluster.leader())
        for table, indexes in ("maps", 0), ("texts", 0), ("indexed", 20):
            create(client, table, indexes)
        for table, count, value in ("maps", 10, MAPS), ("texts", 100, TEXT):
            for number in range(count):
                client.call("PutItem", {"TableName": table, "Item": key(number) | {"v": value}})
        for operation, name, body in heavy_requests():
            before = cluster.elections()
            answers, slowest = send_beside_reads(cluster, operation, body, run.arguments.times)
            elections = cluster.elections() - before
            is_clean = not elections and answers.keys() <= {"ok", "ConditionalCheckFailedException", "ThrottlingException"}
            run.check(is_clean, f"{operation} with {name}: {elections} elections, {dict(answers)}, a read of {slowest:.0f} ms")


def soak(run: Run) -> None:
    keys, size = 10_000, ("--value-bytes", 1_000)
    settings = ["split_bytes = 2000000", *run.arguments.setting]
    with Signed("ringleader", run.tools, run.arguments.server, settings) as cluster:
        fill(cluster, keys, *size)
        partitions, samples = cluster.await_partitions(8), []
        for minute in range(run.arguments.minutes):
            workload = ("--workload", ("a", "put", "f", "transact")[minute % 4])
            cluster.load(*workload, *size, "--rate", run.arguments.rate, "--seconds", 54.5, everywhere=True)
            statuses = [Path(f"/proc/{it.pid}/status").read_text() for it in cluster.processes]
            samples.append(mean(int(it.split("VmRSS:")[1].split()[0]) for it in statuses) / 1024)
            print(f"minute {minute + 1}: {samples[-1]:.1f} MiB a node", file=sys.stderr, flush=True)
        run.check(cluster.partitions() == partitions, f"the number of partitions stays at {partitions}")
    third = len(samples) // 3
    before, last = mean(samples[-2 * third : -third]), mean(samples[-third:])
    run.check(last <= 1.05 * before, f"{last:.1f} MiB in the last third, and {before:.1f} MiB in the one before")


MEASUREMENTS: dict[str, Callable[[Run], None]] = {it.__name__: it for it in (scans, heavy, soak)}


def main() -> None:
    parser = common_parser(__doc__)
    add = parser.add_argument
    add("measurements", nargs="+", choices=list(MEASUREMENTS))
    add("--seconds", type=float, default=5, help="of each turn of puts")
    add("--times", type=int, default=100, help="how often each heavy request is sent")
    add("--minutes", type=int, default=60, help="of the soak")
    add("--rate", type=int, default=1_000, help="operations a second in the soak")
    arguments = parser.parse_args()
    run = Run(arguments, Tools(arguments.load.resolve(), arguments.directory))
    for name in arguments.measurements:
        MEASUREMENTS[name](run)
    sys.exit(1 if run.failed else 0)


if __name__ == "__main__":
    main()
