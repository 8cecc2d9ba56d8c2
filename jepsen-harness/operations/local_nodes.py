"""Ringleader processes on loopback, controlled as an operator would control them."""

import http.client
import json
import os
import select
import signal
import socket
import socketserver
import ssl
import subprocess
import threading
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

from launch import configure, init, new_address, serve, wait_for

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

    def id(self) -> int:
        return int(self.call("GET", "/ringleader/status")[1]["id"])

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


def relay(address: str, target: str, refused: int) -> None:
    """Forwards the connections to `address` to a peer address, except those of the node with the id `refused`."""

    def parts(it: str) -> tuple[str, int]:
        host, port = it.split(":")
        return host, int(port)

    class Forward(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with suppress(OSError), socket.create_connection(parts(target)) as onward:
                # The greeting has the sender's id in these bytes.
                greeting = self.request.recv(24, socket.MSG_WAITALL)
                if int.from_bytes(greeting[16:], "little") == refused:
                    return
                onward.sendall(greeting)
                other = {self.request: onward, onward: self.request}
                while received := (ready := select.select(list(other), [], [])[0][0]).recv(1 << 16):
                    other[ready].sendall(received)

    server = socketserver.ThreadingTCPServer(parts(address), Forward)
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, daemon=True).start()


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

    def found(self, count: int, tls: ssl.SSLContext | None = None) -> None:
        """Starts nodes with the ids 0, 64, 65 and so on, which keep a copy each."""
        nodes = self.nodes or [self.add() for _ in range(count)]
        for number, node in enumerate(nodes):
            node.tls = tls
            node.configure(f'join = "{nodes[0].peer}"\ncopies = {count}\n{self.settings}\n')
            node.start()
            if number == 0:
                init(node.binary, node.directory / "node.toml")
            node.wait_for_200("/livez")
        for node in nodes:
            node.wait_for_200("/readyz")
        wait_for(
            "all groups have their copies",
            lambda: nodes[0].call("GET", "/ringleader/health")[1]["groups"],
            lambda it: it["total"] > 1 and it["short_of_copies"] == 0,
        )

    def leader_first(self) -> list[Node]:
        """The nodes, beginning with the leader of the first home group."""
        leader = self.nodes[0].call("GET", "/ringleader/status")[1]["leader"]
        return sorted(self.nodes, key=lambda it: it.id() != leader)

    def break_link(self, source: Node, target: Node) -> None:
        """Restarts `target` behind a relay that every node but `source` can pass."""
        target.stop()
        target.peer, advertised = new_address(), new_address()
        relay(advertised, target.peer, source.id())
        target.start(f"--peer-address={target.peer}", f"--advertise-address={advertised}")
        target.wait_for_200("/livez")

    def join(self) -> Node:
        """Starts an empty node at new addresses, and does not wait for it."""
        seed, node = self.running()[-1], self.add()
        node.configure(f'join = "{seed.peer}"\n{self.settings}\n')
        node.start()
        return node

    def close(self) -> None:
        codes = {node.directory.name: node.stop() for node in self.running()}
        assert all(code == -signal.SIGKILL for code in codes.values()), f"a node exited by itself: {codes}"
