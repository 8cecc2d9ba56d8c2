#!/usr/bin/env python3
"""Measures admission control on a `ringleader dev` cluster that it starts itself.

hot-partition  ten partitions of 100 WCU; 500 writes a second on one, 10 on each other; per mode
crashes        floods a table while nodes are killed, and checks the bound over every window
isolation      the latency of a quiet table, alone and beside one that is offered ten times its capacity
heat           a partition at its limit is split until the load is admitted; one hot key is not
overload       a node near its capacity gives leaders away
overhead       the processor time per write with and without admission control, when nothing is throttled

Exits with 1 if a result is outside its expected range.
"""

import argparse
import asyncio
import contextlib
import hashlib
import itertools
import json
import os
import random
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tooling" / "python"))

import launch

NODES = 3
CONNECTIONS_MAX = 200


@dataclass
class Write:
    sent: float
    answered: float
    status: int  # 0 if there was no answer


@dataclass
class Cluster:
    server: Path
    nodes: list[launch.DevNode]
    restarted: list[subprocess.Popen[bytes]] = field(default_factory=list)
    idle: dict[int, list[tuple[asyncio.StreamReader, asyncio.StreamWriter]]] = field(default_factory=dict)
    slots: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(CONNECTIONS_MAX))

    async def exchange(self, node: int, line: str, operation: str, body: str) -> tuple[int, bytes]:
        head = f"{line} HTTP/1.1\r\nhost: 127.0.0.1\r\nx-amz-target: DynamoDB_20120810.{operation}\r\n"
        idle = self.idle.setdefault(node, [])
        async with self.slots:
            try:
                reader, writer = (
                    idle.pop() if idle else await asyncio.open_connection("127.0.0.1", self.nodes[node].port)
                )
                writer.write(f"{head}content-length: {len(body)}\r\n\r\n{body}".encode())
                headers = await reader.readuntil(b"\r\n\r\n")
                answer = await reader.readexactly(int(re.findall(rb"content-length: (\d+)", headers)[0]))
            except (OSError, asyncio.IncompleteReadError):
                idle.clear()
                return 0, b""
        idle.append((reader, writer))
        return int(headers[9:12]), answer

    async def create(self, table: str, units: int) -> None:
        request = {
            "TableName": table,
            "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
            "ProvisionedThroughput": {"ReadCapacityUnits": 1, "WriteCapacityUnits": units},
        }
        for _ in range(100):
            status, answer = await self.exchange(0, "POST /", "CreateTable", json.dumps(request))
            if status == 200 or b"ResourceInUse" in answer:
                return
            await asyncio.sleep(0.2)
        raise RuntimeError(f"cannot create {table}: {answer!r}")

    async def partitions(self, table: str) -> int:
        status, answer = await self.exchange(0, "GET /ringleader/partitions", "", "")
        found: list[Any] = json.loads(answer)["partitions"] if status == 200 else []
        return sum(it["table"] == table for it in found)

    async def put(self, table: str, key: str) -> Write:
        body = json.dumps({"TableName": table, "Item": {"id": {"S": key}}})
        sent = time.monotonic()
        status, _ = await self.exchange(random.randrange(NODES), "POST /", "PutItem", body)
        return Write(sent, time.monotonic(), status)

    async def offer(self, table: str, key: Callable[[], str], rate: float, seconds: float) -> list[Write]:
        """Writes at a steady rate, whatever the answers are."""
        start, writes = time.monotonic(), []
        for number in range(round(rate * seconds)):
            await asyncio.sleep(max(0.0, start + number / rate - time.monotonic()))
            writes.append(asyncio.create_task(self.put(table, key())))
        return list(await asyncio.gather(*writes))

    async def crash(self, number: int, seconds: float) -> None:
        node = self.nodes[number]
        os.kill(node.process, signal.SIGKILL)
        await asyncio.sleep(seconds)
        self.restarted.append(await asyncio.to_thread(launch.serve_until_ready, self.server, node.config, node.log))
        node.process = self.restarted[-1].pid


@contextlib.asynccontextmanager
async def started(server: str, mode: str, *settings: str) -> AsyncIterator[Cluster]:
    flags = [f"--admission={mode}", "--no-encryption", *(f"--admission-setting={it}" for it in settings)]
    with tempfile.TemporaryDirectory() as data, launch.dev(Path(server), Path(data), *flags) as nodes:
        cluster = Cluster(Path(server), nodes)
        try:
            yield cluster
        finally:
            for process in cluster.restarted:
                process.communicate()


def keys_of(partition: int) -> Iterator[str]:
    """Keys whose tokens are in one tenth of the token space."""
    candidates = (f"key-{number}" for number in itertools.count())
    tenth = (
        it for it in candidates if int(hashlib.md5(it.encode()).hexdigest(), 16) * 10 >> 128 == partition
    )
    return itertools.cycle(list(itertools.islice(tenth, 200)))


def any_key() -> str:
    return str(random.randrange(10_000))


def admitted(writes: list[Write]) -> list[Write]:
    return [it for it in writes if it.status == 200]


async def hot_partition(arguments: argparse.Namespace) -> bool:
    """The rate is that of the second half of each run, when burst is spent and boosts are in effect."""
    scale, seconds, holds = arguments.scale, arguments.seconds, True
    for mode in arguments.modes.split(","):
        async with started(arguments.server, mode, "initial_partitions=10") as cluster:
            await cluster.create("hot", round(1000 * scale))
            for _ in range(300):
                if (partitions := await cluster.partitions("hot")) >= 10:
                    break
                await asyncio.sleep(0.2)
            loads = [(keys_of(it).__next__, scale * (10 if it else 500)) for it in range(10)]
            runs = await asyncio.gather(*(cluster.offer("hot", key, rate, seconds) for key, rate in loads))
        late = [it for writes in runs for it in writes[len(writes) // 2 :]]
        rate, failed = len(admitted(late)) / (seconds / 2), sum(it.status not in (200, 400) for it in late)
        print(
            f"{mode}: {partitions} partitions, {rate:.0f} of {590 * scale:.0f} writes/s admitted, {failed} failed"
        )
        expected = scale * (190 if mode in ("uniform", "burst") else 590)
        holds &= partitions == 10 and abs(rate - expected) <= 0.05 * expected
    return holds


def worst_excess(writes: list[Write], rate: float) -> float:
    """The most writes, beyond the rate, that were both sent and acknowledged within one window."""
    by_answer, worst = sorted(writes, key=lambda it: it.answered), 0.0
    for first in writes:
        inside = (it for it in by_answer if it.sent >= first.sent)
        worst = max(worst, *(n - rate * (it.answered - first.sent) for n, it in enumerate(inside, 1)))
    return worst


async def crashes(arguments: argparse.Namespace) -> bool:
    """Each node is a router and an admission server. Pauses in the load let the bucket fill."""
    rate, burst, writes, kills = round(100 * arguments.scale), 4, [], 0
    async with started(arguments.server, "global", f"burst_seconds={burst}") as cluster:
        await cluster.create("flooded", rate)
        end = time.monotonic() + arguments.seconds
        while time.monotonic() < end:
            await asyncio.sleep(burst)
            flood = asyncio.create_task(cluster.offer("flooded", any_key, 6 * rate, 6))
            await asyncio.sleep(1.5)
            await cluster.crash(kills % NODES, random.choice([0.1, 2.5]))
            kills += 1
            writes += await flood
    excess, bound = worst_excess(admitted(writes), rate), rate * burst + NODES * max(rate / 10, 1)
    throttled = sum(it.status == 400 for it in writes)
    print(
        f"{kills} kills; of {len(writes)} writes {len(admitted(writes))} admitted and {throttled} throttled"
    )
    print(f"the worst window is {excess:.0f} above {rate} a second; the bound is {bound:.0f}")
    return bool(bound / 2 < excess <= bound)


async def isolation(arguments: argparse.Namespace) -> bool:
    rate, seconds = round(200 * arguments.scale), arguments.seconds
    async with started(arguments.server, "global") as cluster:
        await cluster.create("quiet", rate)
        alone = await cluster.offer("quiet", any_key, rate / 2, seconds)
        await cluster.create("loud", rate)
        beside, loud = await asyncio.gather(
            cluster.offer("quiet", any_key, rate / 2, seconds),
            cluster.offer("loud", any_key, 10 * rate, seconds),
        )
    for name, writes in [("quiet, alone", alone), ("quiet, beside the flood", beside), ("flood", loud)]:
        p99 = sorted(it.answered - it.sent for it in writes)[len(writes) * 99 // 100]
        print(f"{name}: {len(admitted(writes))} of {len(writes)} admitted, p99 {1000 * p99:.1f} ms")
    return len(admitted(beside)) == len(beside)


async def heat(arguments: argparse.Namespace) -> bool:
    limit = round(100 * arguments.scale)
    settings = [f"partition_write_units={limit}", "adaptive_period_seconds=1"]
    async with started(arguments.server, "global", *settings) as cluster:
        keys = list(itertools.islice(keys_of(0), 200))
        loads = {"range": lambda: random.choice(keys), "key": lambda: keys[0]}
        for table in loads:
            await cluster.create(table, 4 * limit)
        offers = (
            cluster.offer(table, key, 1.4 * limit, 2 * arguments.seconds) for table, key in loads.items()
        )
        results = []
        for table, writes in zip(loads, await asyncio.gather(*offers)):
            late, partitions = writes[len(writes) * 7 // 8 :], await cluster.partitions(table)
            print(
                f"hot {table}: from 4 to {partitions} partitions, at last {len(admitted(late))} of {len(late)} admitted"
            )
            results.append((partitions > 4, len(admitted(late)) > 0.95 * len(late)))
    return results == [(True, True), (False, False)]


async def overload(arguments: argparse.Namespace) -> bool:
    """Loads only the partitions that one node leads, with as much as that node can serve."""
    capacity = round(200 * arguments.scale)
    async with started(
        arguments.server, "global", f"node_units={capacity}", "initial_partitions=10"
    ) as cluster:
        await cluster.create("spread", 2 * capacity)
        await asyncio.sleep(arguments.seconds)

        async def leaders_and_loads() -> tuple[list[int], list[int]]:
            state = json.loads((await cluster.exchange(0, "GET /ringleader/cluster", "", ""))[1])
            partitions = sorted(state["partitions"], key=lambda it: str(it["start"]))
            return [it["leader"] for it in partitions], [it["load_percent"] for it in state["nodes"]]

        before, _ = await leaders_and_loads()
        keys = [keys_of(at) for at, leader in enumerate(before) if leader == before[0]]
        offer = asyncio.create_task(
            cluster.offer("spread", lambda: next(random.choice(keys)), capacity, arguments.seconds)
        )
        highest = []
        while not offer.done():
            after, loads = await leaders_and_loads()
            highest.append(max(loads))
            await asyncio.sleep(1)
    print(f"leaders {before} became {after}; highest load in percent, each second: {highest}")
    return max(highest) >= 80 > highest[-1]


async def overhead(arguments: argparse.Namespace) -> bool:
    """The client limits the throughput, so this compares the nodes' processor time per write."""

    def seconds_used(cluster: Cluster) -> float:
        total = 0
        for node in cluster.nodes:
            with open(f"/proc/{node.process}/stat") as file:
                total += sum(map(int, file.read().split()[13:15]))
        return total / 100

    unlimited = [f"{it}=1000000" for it in ("table_units", "partition_write_units", "node_units")]
    for mode in ["off", "global"] * 3:
        async with started(arguments.server, mode, *unlimited) as cluster:
            await cluster.create("roomy", 1_000_000)
            before = seconds_used(cluster)
            writes = await cluster.offer("roomy", any_key, 4000 * arguments.scale, arguments.seconds)
            print(
                f"{mode}: {1e6 * (seconds_used(cluster) - before) / len(admitted(writes)):.1f} us per write"
            )
    return True


def main() -> None:
    runs = {"hot-partition": hot_partition, "crashes": crashes, "isolation": isolation}
    runs |= {"heat": heat, "overload": overload, "overhead": overhead}
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("run", choices=runs)
    parser.add_argument("--server", default="target/dist/ringleader")
    parser.add_argument("--seconds", type=float, default=30)
    parser.add_argument("--scale", type=float, default=1, help="multiplies all capacities and loads")
    parser.add_argument("--modes", default="uniform,global", help="for hot-partition")
    arguments = parser.parse_args()
    sys.exit(0 if asyncio.run(runs[arguments.run](arguments)) else 1)


if __name__ == "__main__":
    main()
