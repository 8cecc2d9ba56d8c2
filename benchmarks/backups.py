#!/usr/bin/env python3
"""Measures backups, restores and imports on three nodes with default settings and a folder as the archive.

    cargo build --profile dist --bin ringleader
    benchmarks/backups.py --megabytes 1000

It loads 1 KB items of random bytes with BatchWriteItem, backs the table up under steady puts, restores it, compares
it, and imports the same items from uncompressed DynamoDB JSON. Last, it turns on point-in-time recovery and samples
the age of the latest restorable time under steady puts. The exit code is 1 if a check fails.

It needs about 20 times the table's size on disk, and twice its size in memory for the encoded requests.
"""

from __future__ import annotations

import argparse
import http.client
import itertools
import json
import os
import statistics
import sys
import threading
import time
from base64 import b64encode
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent / "cluster"))

from clusters import FOUNDERS, BenchmarkError, Json, Ringleader, Tools, fetch
from large_tables import DIST, MEMORY_OVERHEAD, MIB, Run, note, show

# With its key and the attribute names, an item has 1,000 bytes.
# The default of memory_bytes. The metric of the store leaves out the share of backups.
DEFAULT_MEMORY_MIB = 320
VALUE_BYTES = 987
ITEMS_PER_MEGABYTE = 1_000
BATCH_ITEMS = 25
FILE_ITEMS = 25_000
# The steady puts overwrite keys of their own, which the comparison skips.
STEADY_PREFIX = "put"
STEADY_KEYS = 1_000
TABLE = {
    "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
    "BillingMode": "PAY_PER_REQUEST",
}


def random_value() -> str:
    return b64encode(os.urandom(VALUE_BYTES)).decode()


def p99_ms(latencies: list[float]) -> float:
    return 1e3 * sorted(latencies)[len(latencies) * 99 // 100]


class Client(threading.local):
    """Each thread has a connection to one of the nodes. It retries after server errors and throttling."""

    def __init__(self, addresses: Iterator[str], retried: list[str]) -> None:
        self.connection = http.client.HTTPConnection(next(addresses), timeout=120)
        self.retried = retried

    def send(self, operation: str, body: bytes) -> Json:
        headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": f"DynamoDB_20120810.{operation}"}
        deadline = time.monotonic() + 60
        while True:
            try:
                self.connection.request("POST", "/", body, headers)
                response = self.connection.getresponse()
                answer: Json = json.loads(response.read())
                if response.status == 200:
                    return answer
                cause, may_pass = str(answer), response.status >= 500 or "Throttling" in answer["__type"]
            except OSError as error:
                self.connection.close()
                cause, may_pass = str(error), True
            if not may_pass or time.monotonic() > deadline:
                raise BenchmarkError(f"{operation}: {cause}")
            self.retried.append(f"{operation}: {cause}")
            time.sleep(0.02)

    def call(self, operation: str, **body: Any) -> Json:
        return self.send(operation, json.dumps(body).encode())

    def write_batch(self, body: bytes) -> None:
        answer = self.send("BatchWriteItem", body)
        while rest := answer.get("UnprocessedItems"):
            self.retried.append("BatchWriteItem: unprocessed items")
            time.sleep(0.02)
            answer = self.call("BatchWriteItem", RequestItems=rest)


class Benchmark:
    def __init__(self, run: Run, cluster: Ringleader) -> None:
        self.run, self.arguments, self.cluster = run, run.arguments, cluster
        self.client = Client(itertools.cycle(cluster.clients[:FOUNDERS]), [])
        self.count: int = self.arguments.megabytes * ITEMS_PER_MEGABYTE
        # The sum of the hashes of the loaded items.
        self.digest = 0
        self.phases: dict[str, Json] = {}

    @contextmanager
    def phase(self, name: str) -> Iterator[None]:
        processes = [Path(f"/proc/{it.pid}") for it in self.cluster.processes]
        for process in processes:
            # Resets the peak of resident memory.
            (process / "clear_refs").write_text("5")
        self.client.retried.clear()
        begun, client, servers = time.monotonic(), time.process_time(), sum(self.cluster.cpu_seconds())
        yield
        row = self.phases[name] = {
            "seconds": time.monotonic() - begun,
            "server CPU, s": sum(self.cluster.cpu_seconds()) - servers,
            "client CPU, s": time.process_time() - client,
            "retries": len(self.client.retried),
        }
        for node, process in enumerate(processes):
            row[f"peak of node {node}, MiB"] = int((process / "status").read_text().split("VmHWM:")[1].split()[0]) >> 10
        note(f"{name} took {row['seconds']:.1f} s")
        if self.client.retried:
            note(f"the first retry was of {self.client.retried[0]}")

    @contextmanager
    def steady_puts(self, latencies: list[float]) -> Iterator[None]:
        """Puts begin at fixed times, and each latency counts from the time at which its put was due."""
        stopping = threading.Event()

        def put(number: int, due: float) -> float:
            item = {"id": {"S": f"{STEADY_PREFIX}{number % STEADY_KEYS:07}"}, "v": {"B": random_value()}}
            self.client.call("PutItem", TableName="source", Item=item)
            return time.monotonic() - due

        def offer() -> list[Future[float]]:
            due = time.monotonic()
            puts: list[Future[float]] = []
            while not stopping.wait(due - time.monotonic()):
                puts.append(pool.submit(put, len(puts), due))
                due += 1 / self.arguments.rate
            return puts

        with ThreadPoolExecutor(64) as pool:
            offering = pool.submit(offer)
            try:
                yield
            finally:
                stopping.set()
            latencies.extend(it.result() for it in offering.result())

    def report(self) -> Json:
        """Unlike DescribeContinuousBackups, this does not hurry the archive."""
        return self.cluster.wait_for(
            "the report", lambda: dict(json.loads(fetch(self.cluster.clients[0], "/ringleader/backups"))), 60
        )

    def await_job(self, kind: str) -> Json:
        def ended() -> Json | None:
            return next((it for it in self.report()["jobs"] if it["kind"] == kind and it["state"] != "running"), None)

        job = self.cluster.wait_for(f"the {kind}", ended, self.arguments.patience)
        if job["state"] != "done":
            raise BenchmarkError(f"the {kind} has failed: {job['error']}")
        return job

    def generate(self) -> list[bytes]:
        """Writes the files of the import, and returns the same items as BatchWriteItem requests."""
        folder, bodies = self.cluster.directory / "input", []
        folder.mkdir()
        for first in range(0, self.count, FILE_ITEMS):
            items = [(f"{it:010}", random_value()) for it in range(first, min(first + FILE_ITEMS, self.count))]
            self.digest += sum(map(hash, items))
            lines = [f'{{"Item":{{"id":{{"S":"{key}"}},"v":{{"B":"{value}"}}}}}}' for key, value in items]
            with (folder / f"{first:010}.json").open("w") as file:
                print("\n".join(lines), file=file, flush=True)
                os.fsync(file.fileno())
            for at in range(0, len(lines), BATCH_ITEMS):
                puts = ",".join(f'{{"PutRequest":{it}}}' for it in lines[at : at + BATCH_ITEMS])
                bodies.append(f'{{"RequestItems":{{"source":[{puts}]}}}}'.encode())
        return bodies

    def load(self) -> None:
        bodies = self.generate()
        self.client.call("CreateTable", TableName="source", **TABLE)
        with self.phase("BatchWriteItem"), ThreadPoolExecutor(self.arguments.connections) as pool:
            list(pool.map(self.client.write_batch, bodies))

    def settle(self) -> None:
        """Gives the splits and compactions of one phase some time to end before the next."""
        for _ in range(self.arguments.seconds):
            before = sum(self.cluster.cpu_seconds())
            time.sleep(1)
            if sum(self.cluster.cpu_seconds()) - before < 0.15:
                return
        note("the nodes are still busy")

    def back_up(self) -> str:
        latencies: dict[str, list[float]] = {"puts before": [], "backup": [], "puts after": []}
        self.settle()
        with self.phase("puts before"), self.steady_puts(latencies["puts before"]):
            time.sleep(self.arguments.seconds)
        with self.phase("backup"), self.steady_puts(latencies["backup"]):
            answer = self.client.call("CreateBackup", TableName="source", BackupName="benchmark")
            self.await_job("backup")
        with self.phase("puts after"), self.steady_puts(latencies["puts after"]):
            time.sleep(self.arguments.seconds)
        for name, it in latencies.items():
            self.phases[name] |= {"p50 of puts, ms": 1e3 * statistics.median(it), "p99 of puts, ms": p99_ms(it)}
        # The lower one, so that work left over from the load does not flatter the backup.
        ratio = p99_ms(latencies.pop("backup")) / min(map(p99_ms, latencies.values()))
        self.run.check(ratio <= 1.5, f"a backup multiplies the p99 of puts by {ratio:.2f}, at most 1.5")
        return str(answer["BackupDetails"]["BackupArn"])

    def fill(self, kind: str, operation: str, **request: Any) -> Json:
        self.settle()
        with self.phase(kind):
            self.client.call(operation, **request)
            job = self.await_job(kind)
        ratio = self.phases["BatchWriteItem"]["seconds"] / self.phases[kind]["seconds"]
        self.run.check(ratio >= 3, f"the {kind} is {ratio:.2f} times as fast as BatchWriteItem, at least 3")
        return job

    def restore(self, arn: str) -> None:
        def digest_of(segment: int) -> int:
            digest, request = 0, {"TableName": "restored", "Segment": segment, "TotalSegments": FOUNDERS}
            while True:
                page = self.client.call("Scan", ConsistentRead=True, **request)
                items = ((it["id"]["S"], it["v"]["B"]) for it in page["Items"])
                digest += sum(hash(it) for it in items if not it[0].startswith(STEADY_PREFIX))
                if "LastEvaluatedKey" not in page:
                    return digest
                request["ExclusiveStartKey"] = page["LastEvaluatedKey"]

        self.fill("restore", "RestoreTableFromBackup", BackupArn=arn, TargetTableName="restored")
        with self.phase("comparison"), ThreadPoolExecutor(FOUNDERS) as pool:
            is_equal = sum(pool.map(digest_of, range(FOUNDERS))) == self.digest
        self.run.check(is_equal, "the restored table has exactly the loaded items")

    def import_files(self) -> None:
        source = {"S3BucketSource": {"S3Bucket": "input"}, "InputFormat": "DYNAMODB_JSON"}
        job = self.fill("import", "ImportTable", TableCreationParameters={"TableName": "imported", **TABLE}, **source)
        self.run.check(job["items"] == self.count, f"the import has {job['items']:,} of {self.count:,} items")

    def sample_age(self) -> None:
        def age() -> float | None:
            ends = [window["to"] for table in self.report()["tables"] for window in table["windows"]]
            return time.time() - datetime.fromisoformat(ends[-1]).timestamp() if ends else None

        ages = []
        with self.phase("recovery"), self.steady_puts([]):
            enabled = {"PointInTimeRecoveryEnabled": True}
            self.client.call("UpdateContinuousBackups", TableName="source", PointInTimeRecoverySpecification=enabled)
            for _ in range(8 * self.arguments.seconds):
                ages.append(self.cluster.wait_for("a restorable time", age, self.arguments.patience))
                time.sleep(0.25)
        self.phases["recovery"] |= {"median age, s": statistics.median(ages), "greatest age, s": max(ages)}
        self.run.check(max(ages) < 10, f"the latest restorable time is at most {max(ages):.1f} s old, under 10")

    def check_memory(self) -> None:
        budget, overhead = DEFAULT_MEMORY_MIB, MEMORY_OVERHEAD / MIB
        for name in ("backup", "restore", "import", "recovery"):
            peak = max(it for label, it in self.phases[name].items() if label.startswith("peak"))
            limit = f"{budget:.0f} of memory_bytes and {overhead:.0f} beside it"
            self.run.check(peak <= budget + overhead, f"{name}: a peak of {peak} MiB, within {limit}")

    def measure(self) -> None:
        try:
            self.load()
            self.restore(self.back_up())
            self.import_files()
            self.sample_age()
            self.check_memory()
        finally:
            for name in self.phases.keys() & {"BatchWriteItem", "backup", "restore", "import"}:
                self.phases[name]["MB per second"] = self.arguments.megabytes / self.phases[name]["seconds"]
            show(f"{self.arguments.megabytes:,} MB", self.phases)


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--server", type=Path, default=DIST / "ringleader")
    add("--megabytes", type=int, default=1_000, help="the size of the table")
    add("--connections", type=int, default=24, help="that send BatchWriteItem")
    add("--rate", type=int, default=300, help="steady puts a second")
    add("--seconds", type=int, default=10, help="of puts before the backup, and after it")
    add("--setting", action="append", default=[], help="a line of the configuration")
    add("--patience", type=float, default=600, help="seconds for one job")
    add("--directory", type=Path, help="where the data is")
    arguments = parser.parse_args()
    if not arguments.server.is_file():
        parser.error(f"{arguments.server} does not exist")
    for name in ("megabytes", "connections", "rate", "seconds"):
        if getattr(arguments, name) < 1:
            parser.error(f"--{name} must be at least 1")
    return arguments


def main() -> None:
    arguments = parse()
    run = Run(arguments, Tools(DIST / "examples/load", arguments.directory))
    cluster = Ringleader("ringleader", run.tools, arguments.server.resolve())
    folder = cluster.directory.resolve()
    places = {"archive": f"{folder}/archive", "buckets": [f"input={folder}/input"]}
    cluster.settings = [*(f"{name} = {json.dumps(it)}" for name, it in places.items()), *arguments.setting]
    try:
        with cluster:
            Benchmark(run, cluster).measure()
    except BenchmarkError as error:
        run.check(False, str(error))
    sys.exit(1 if run.failed else 0)


if __name__ == "__main__":
    main()
