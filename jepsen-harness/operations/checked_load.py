"""A load on both APIs that detects lost and stale acknowledged writes.

Each table has one client, which writes increasing numbers. It reads a key before it overwrites it, so a later write
cannot hide a loss. Every request goes once to a random node of the rotation.
"""

import base64
import random
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial

from launch import wait_for
from local_nodes import Answer, Node

# With this setting, the table "split" splits and the others do not.
SPLIT_SETTING = "split_bytes = 65536"
PADDING = "x" * 2000
KEYS_MAX = 200
ABSENT = 0


class Rotation:
    """The nodes that get requests, as behind a load balancer."""

    def __init__(self, nodes: list[Node]) -> None:
        self._nodes = list(nodes)
        self._open: Counter[Node] = Counter()
        self._changed = threading.Condition()

    def add(self, node: Node) -> None:
        with self._changed:
            self._nodes.append(node)

    def remove(self, node: Node) -> None:
        """Sends the node no further request, and waits for the open ones."""
        with self._changed:
            self._nodes.remove(node)
            self._changed.wait_for(lambda: not self._open[node])

    @contextmanager
    def pick(self) -> Iterator[Node]:
        with self._changed:
            node = random.choice(self._nodes)
            self._open[node] += 1
        try:
            yield node
        finally:
            with self._changed:
                self._open[node] -= 1
                self._changed.notify_all()


@dataclass
class Key:
    name: str
    acknowledged: int = ABSENT
    # Writes that failed. Each may take effect at any later time.
    uncertain: set[int] = field(default_factory=set)
    context: str = ""


class Client:
    """`conflicts` is the mode of a /kv table, or empty for a DynamoDB table."""

    def __init__(self, rotation: Rotation, table: str, conflicts: str = "") -> None:
        self.rotation, self.table, self.conflicts = rotation, table, conflicts
        self.keys: list[Key] = []
        self.requests = self.writes = 0
        self.failures: list[str] = []
        self.violations: list[str] = []
        with rotation.pick() as node:
            if conflicts:
                node.wait_for_200(f"/kv/{table}", "PUT", f'{{"conflicts": "{conflicts}"}}')
            else:
                node.create_table(table)

    def _send(self, what: str, request: Callable[[Node], Answer]) -> Answer | None:
        self.requests += 1
        with self.rotation.pick() as node:
            status, body = request(node)
        if status == 200 or (status == 404 and body["error"] == "no-such-key"):
            return status, body
        # Every request is valid and its table exists, so a client error is a wrong answer.
        findings = self.violations if 400 <= status < 500 else self.failures
        findings.append(f"{what} of {self.table} at {node.directory.name}: {status} {body}")
        return None

    def _get(self, key: Key, node: Node) -> Answer:
        if self.conflicts:
            return node.call("GET", f"/kv/{self.table}/{key.name}")
        return node.dynamodb("GetItem", TableName=self.table, Key={"id": {"S": key.name}}, ConsistentRead=True)

    def put(self, key: Key, value: int, node: Node) -> Answer:
        if self.conflicts:
            headers = {"X-Ringleader-Context": key.context} if key.context else {}
            return node.call("PUT", f"/kv/{self.table}/{key.name}", str(value), headers)
        padding = PADDING if self.table == "split" else ""
        item = {"id": {"S": key.name}, "value": {"N": str(value)}, "padding": {"S": padding}}
        return node.dynamodb("PutItem", TableName=self.table, Item=item)

    def check(self, key: Key) -> bool:
        """Reads a key and records any violation. Returns whether the read succeeded."""
        if not (answer := self._send("read", partial(self._get, key))):
            return False
        body = answer[1]
        if self.conflicts:
            key.context = body["context"]
            values = {int(base64.b64decode(it)) for it in body.get("values", [])} or {ABSENT}
        else:
            values = {int(body["Item"]["value"]["N"]) if "Item" in body else ABSENT}
        # In a table with siblings, a delayed write cannot replace a newer one.
        is_lost = self.conflicts == "siblings" and max(values) < key.acknowledged
        if is_lost or not values <= key.uncertain | {key.acknowledged}:
            self.violations.append(f"{self.table}: read {values} for {key}")
        return True

    def run(self, stopping: threading.Event) -> None:
        while not stopping.wait(0.05):
            if not self.keys or (len(self.keys) < KEYS_MAX and random.random() < 0.5):
                self.keys.append(key := Key(f"key-{len(self.keys)}"))
            else:
                key = random.choice(self.keys)
            if self.check(key):
                value = self.requests
                if self._send("write", partial(self.put, key, value)):
                    key.acknowledged = value
                    self.writes += 1
                    self.check(key)
                else:
                    key.uncertain.add(value)


class Load:
    """Creates the tables and starts their clients. Use it with `contextlib.closing`."""

    def __init__(self, nodes: list[Node]) -> None:
        self.rotation = Rotation(nodes)
        self.clients = [Client(self.rotation, table) for table in ("split", "small-1", "small-2")]
        self.clients += [Client(self.rotation, mode, mode) for mode in ("siblings", "strong")]
        self._stopping = threading.Event()
        self._threads = ThreadPoolExecutor(2 * len(self.clients))
        self._runs = [self._threads.submit(client.run, self._stopping) for client in self.clients]

    def add(self, client: Client) -> None:
        """Starts a further client."""
        self.clients.append(client)
        self._runs.append(self._threads.submit(client.run, self._stopping))

    def wait_for_writes(self, count: int) -> None:
        goals = {client: client.writes + count for client in self.clients}
        wait_for(
            f"each table has {count} more writes",
            lambda: {it.table: it.failures[-1:] + it.violations[-1:] for it in goals if it.writes < goals[it]},
            lambda behind: not behind,
        )

    def wait_for_splits(self) -> None:
        with self.rotation.pick() as node:
            wait_for(
                "a table has three partitions",
                lambda: [it["table"] for it in node.listed("/ringleader/partitions", "partitions")],
                lambda tables: tables.count("split") >= 3,
            )

    def failures(self) -> list[str]:
        return [failure for client in self.clients for failure in client.failures]

    def close(self) -> None:
        self._stopping.set()
        self._threads.shutdown()
        for run in self._runs:
            run.result()

    def finish(self) -> list[str]:
        """Stops the load, reads every key, and returns the violations of the whole run."""
        self.close()
        for client in self.clients:
            for key in client.keys:
                wait_for(f"{key.name} of {client.table} can be read", partial(client.check, key))
        requests, writes = sum(it.requests for it in self.clients), sum(it.writes for it in self.clients)
        print(f"{requests} requests, {writes} acknowledged writes, {len(self.failures())} failed requests")
        for failure, count in Counter(self.failures()).most_common():
            print(f"  {count} x {failure}")
        return [violation for client in self.clients for violation in client.violations]
