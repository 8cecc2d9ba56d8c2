"""Ringleader processes on loopback, controlled as an operator would control them."""

import http.client
import json
import os
import signal
import ssl
import subprocess
import time
from pathlib import Path
from typing import Any

from launch import configure, new_address, replicas, serve, wait_for

# The HTTP status and the body, parsed if it is JSON. The status is 0 if there was no answer.
Answer = tuple[int, Any]


def program(variable: str = "RINGLEADER") -> Path:
    if variable not in os.environ:
        raise RuntimeError(f"set {variable} to the path of a ringleader binary")
    return Path(os.environ[variable]).resolve(strict=True)


class Endpoint:
    """An HTTP server. Each call opens a connection, and is never retried."""

    def __init__(self) -> None:
        self.address = new_address()
        self.tls: ssl.SSLContext | None = None

    def call(self, method: str, path: str, body: str = "", headers: dict[str, str] | None = None) -> Answer:
        connection = http.client.HTTPConnection(self.address, timeout=30)
        if self.tls:
            connection = http.client.HTTPSConnection(self.address, timeout=30, context=self.tls)
        try:
            connection.request(method, path, body.encode(), headers or {})
            response = connection.getresponse()
            text = response.read().decode()
            return response.status, json.loads(text) if text.startswith("{") else text
        except (OSError, http.client.HTTPException) as error:
            return 0, repr(error)
        finally:
            connection.close()

    def wait_for_200(self, path: str, method: str = "GET", body: str = "") -> None:
        wait_for(f"{self.address}{path} answers 200", lambda: self.call(method, path, body), lambda it: it[0] == 200)


class Node(Endpoint):
    def __init__(self, directory: Path, binary: Path, flags: tuple[str, ...]) -> None:
        super().__init__()
        directory.mkdir(parents=True)
        self.directory, self.binary, self.flags = directory, binary, flags
        self.peer = new_address()
        self.process: subprocess.Popen[bytes] | None = None
        self.inject("")

    def configure(self, settings: str) -> None:
        configure(self.directory / "node.toml", "data", self.address, self.peer, settings)

    def inject(self, faults: str) -> None:
        """Replaces the faults of a node that has the flag `--inject-faults=faults.toml`."""
        (self.directory / "faults.new").write_text(f"number = {time.monotonic_ns()}\n{faults}\n")
        (self.directory / "faults.new").rename(self.directory / "faults.toml")

    def start(self, *flags: str) -> None:
        self.process = serve(self.binary, self.directory / "node.toml", self.directory / "node.log", *self.flags, *flags)

    def stop(self, how: signal.Signals = signal.SIGKILL) -> int:
        """Returns the exit code, or the negated signal."""
        assert self.process and self.process.stdin
        self.process.send_signal(how)
        code = self.process.wait(60)
        self.process.stdin.close()
        self.process = None
        return code

    def dynamodb(self, operation: str, **body: Any) -> Answer:
        headers = {"X-Amz-Target": f"DynamoDB_20120810.{operation}", "Content-Type": "application/x-amz-json-1.0"}
        return self.call("POST", "/", json.dumps(body), headers)

    def create_table(self, name: str, **billing: Any) -> None:
        definition = {
            "TableName": name,
            "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
            "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
            **(billing or {"BillingMode": "PAY_PER_REQUEST"}),
        }
        wait_for(
            f"table {name} exists",
            lambda: self.dynamodb("CreateTable", **definition),
            lambda it: it[0] == 200 or "ResourceInUseException" in str(it[1]),
        )

    def listed(self, path: str, field: str) -> list[Any]:
        """A list in the answer of a status route, or an empty one if the route fails."""
        status, body = self.call("GET", path)
        return list(body[field]) if status == 200 else []


class Cluster:
    """Use it with `contextlib.closing`. Logs stay in `node-N/node.log`."""

    def __init__(self, directory: Path, binary: Path, settings: str, *flags: str) -> None:
        self.directory, self.binary, self.settings, self.flags = directory, binary, settings, flags
        self.nodes: list[Node] = []

    def add(self) -> Node:
        """Chooses the addresses of a node that starts later."""
        self.nodes.append(Node(self.directory / f"node-{len(self.nodes)}", self.binary, self.flags))
        return self.nodes[-1]

    def running(self) -> list[Node]:
        return [node for node in self.nodes if node.process]

    def bootstrap(self, count: int, tls: ssl.SSLContext | None = None) -> None:
        founders = self.nodes or [self.add() for _ in range(count)]
        listed = replicas([it.peer for it in founders])
        for number, node in enumerate(founders):
            node.tls = tls
            node.configure(f"id = {number}\n{self.settings}\n{listed}")
            node.start("--bootstrap")
        for node in founders:
            node.wait_for_200("/readyz")
        wait_for("all founders report", lambda: len(founders[0].listed("/ringleader/cluster", "nodes")) == count)

    def break_link(self, source: Node, target: Node) -> None:
        """Restarts a founder with an address for another at which nothing listens."""
        source.stop()
        settings = source.directory / "node.toml"
        settings.write_text(settings.read_text().replace(target.peer, new_address()))
        source.start()

    def join(self) -> Node:
        """Starts an empty node at new addresses, and does not wait for it."""
        seed, node = self.running()[-1], self.add()
        node.configure(f'join = "{seed.peer}"\n{self.settings}\n')
        node.start()
        return node

    def close(self) -> None:
        codes = {node.directory.name: node.stop() for node in self.running()}
        assert all(code == -signal.SIGKILL for code in codes.values()), f"a node exited by itself: {codes}"
