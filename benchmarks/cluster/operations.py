#!/usr/bin/env python3
"""Times each operation through each interface, with one client and with items of three sizes.

    cargo build --profile dist --bin ringleader --example load
    benchmarks/cluster/operations.py

The cluster has three nodes with default settings. Each figure is a median, in milliseconds. A time that grows faster
than the size, or that stands out among its neighbors, points to a gap.
"""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from statistics import median

from clusters import BenchmarkError, Json, Ringleader, Tools
from isolation import Client, create, key, values
from large_tables import common_parser, fill, show

# The numbers of attributes of an item. Each takes about 35 bytes.
SIZES = {"100 B": 3, "3.5 KB": 100, "35 KB": 1_000}
ITEMS = 100


def timed(call: Callable[[], object], seconds: float) -> float:
    took: list[float] = []
    while sum(took) < seconds:
        begun = time.perf_counter()
        call()
        took.append(time.perf_counter() - begun)
    return median(took) * 1e3


def item(number: int, attributes: int) -> Json:
    kinds: list[Json] = [{"S": "é" + "x" * 60}, {"N": "1234.5678"}, {"L": [{"M": {"sku": {"S": "a"}}}, {"BOOL": True}]}]
    return key(number) | {f"field{it}": kinds[it % 3] for it in range(attributes)}


def requests(name: str, attributes: int) -> Iterator[tuple[str, str, Json]]:
    """Yields the description, the operation and the body of each request."""
    table, items = {"TableName": name}, [item(it, attributes) for it in range(25)]
    one, count = table | {"Key": key(0)}, {"UpdateExpression": "ADD n :v"} | values(v={"N": "1"})
    yield "Put", "PutItem", table | {"Item": items[0]}
    yield "Put, 3 indexes", "PutItem", {"TableName": f"{name}-indexed", "Item": items[0]}
    yield "Update", "UpdateItem", one | count | {"ConditionExpression": "attribute_exists(field0)"}
    yield "Get", "GetItem", one
    yield "Strong get", "GetItem", one | {"ConsistentRead": True}
    yield "Query", "Query", table | {"KeyConditionExpression": "id = :v"} | values(v={"S": "1"})
    yield "Scan of 25", "Scan", table | {"Limit": 25}
    yield "Scan of 25, filtered", "Scan", table | {"Limit": 25, "FilterExpression": "field1 < :v"} | values(v={"N": "5"})
    yield "Batch of 25 gets", "BatchGetItem", {"RequestItems": {name: {"Keys": [key(it) for it in range(25)]}}}
    yield "Batch of 25 puts", "BatchWriteItem", {"RequestItems": {name: [{"PutRequest": {"Item": it}} for it in items]}}
    keys = [table | {"Key": key(it)} for it in range(25)]
    yield "Transaction of 25 gets", "TransactGetItems", {"TransactItems": [{"Get": it} for it in keys]}
    yield "Transaction of 25 updates", "TransactWriteItems", {"TransactItems": [{"Update": it | count} for it in keys]}
    yield "PartiQL select", "ExecuteStatement", {"Statement": f"SELECT * FROM {name} WHERE id = '1'"}
    yield "PartiQL update", "ExecuteStatement", {"Statement": f"UPDATE {name} SET m = 1 WHERE id = '1'"}
    yield "Describe", "DescribeTable", table


def succeed(client: Client, operation: str, body: bytes) -> None:
    if (answer := client.call(operation, body)) != "ok":
        raise BenchmarkError(f"{operation}: {answer}")


def api(address: str, attributes: int, seconds: float) -> Json:
    client, name, row = Client(address), f"size{attributes}", {}
    create(client, name, 0)
    create(client, f"{name}-indexed", 3)
    for number in range(ITEMS):
        client.call("PutItem", {"TableName": name, "Item": item(number, attributes)})
    for title, operation, body in requests(name, attributes):
        row[title] = timed(partial(succeed, client, operation, json.dumps(body).encode()), seconds)
    return row


def generated(cluster: Ringleader, attributes: int, seconds: float) -> Json:
    """Times the interfaces that only the load generator speaks."""
    row, size = {}, ("--keys", ITEMS, "--value-bytes", 35 * attributes, "--clients", 1, "--seconds", seconds)
    for protocol, title in ("native", "Native"), ("kv", "/kv"):
        for workload in "put", "get":
            report = cluster.load("--workload", workload, "--fill", *size, protocol=protocol)
            row[f"{title} {workload}"] = report["p50_us"] / 1e3
    return row


def commands(cluster: Ringleader, seconds: float) -> Json:
    def run(command: str) -> None:
        subprocess.run([cluster.server, command, f"--endpoint=http://{cluster.clients[0]}"], capture_output=True, check=True)

    return {it: timed(partial(run, it), seconds) for it in ("status", "settings", "clock", "safe-to-stop", "check")}


@contextmanager
def local(server: Path) -> Iterator[str]:
    command = [str(server), "local", "-inMemory", "-host", "127.0.0.1", "-port", "0", "--stop-with-stdin"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout
        yield process.stdout.readline().strip().rpartition("http://")[2]
        process.communicate()


def main() -> None:
    parser = common_parser(__doc__)
    parser.add_argument("--seconds", type=float, default=0.3, help="of each figure")
    arguments = parser.parse_args()
    tools, seconds = Tools(arguments.load.resolve(), arguments.directory), arguments.seconds
    with Ringleader("ringleader", tools, arguments.server, arguments.setting) as cluster:
        rows = {name: api(cluster.leader(), it, seconds) | generated(cluster, it, seconds) for name, it in SIZES.items()}
        show("A cluster, ms", rows)
        rows = {}
        for keys in 10_000, 100_000:
            fill(cluster, keys)
            rows[f"{keys:,} items"] = commands(cluster, seconds)
        show("Commands, ms", rows)
    with local(arguments.server) as address:
        show("`ringleader local`, ms", {name: api(address, it, seconds) for name, it in SIZES.items()})


if __name__ == "__main__":
    main()
