"""A small key-value store, with bugs that the variable BUG switches on.

Node 0 keeps the data in a log. The other nodes forward every request to it. A request is one
line of JSON, [KEY] to read or [KEY, VALUE] to write, and the reply is one line with the value.
"""

import json
import os
import socket
import socketserver
import threading
import time
from pathlib import Path
from typing import Any

BUG = os.environ.get("BUG", "none")
if BUG not in ("none", "stale-reads", "lost-writes", "corrupt-values", "corrupt-bytes", "no-fsync"):
    raise SystemExit(f"there is no bug {BUG!r}")


class Primary:
    def __init__(self, path: Path) -> None:
        self.lock = threading.Lock()
        self.log = path.open("a+b", buffering=1 << 20)
        self.log.seek(0)
        lines = [line for line in self.log if line.endswith(b"\n")]
        self.log.truncate(sum(map(len, lines)))
        self.values = dict(json.loads(line) for line in lines)

    def perform(self, request: list[Any]) -> Any:
        with self.lock:
            if len(request) == 2:
                self.append(request)
                self.values[request[0]] = request[1]
            value = self.values.get(request[0])
        if BUG == "corrupt-values" and value and value % 10 == 0:
            return value ^ (1 << 40)
        return value

    def append(self, request: list[Any]) -> None:
        try:
            self.log.write(json.dumps(request).encode() + b"\n")
            if BUG != "lost-writes":
                self.log.flush()
            if BUG not in ("lost-writes", "no-fsync"):
                os.fsync(self.log.fileno())
        except OSError:
            # The state of the log is unknown now, so only a restart can tell what it holds.
            os._exit(1)


class Follower:
    def __init__(self, primary_port: int) -> None:
        self.primary = ("127.0.0.1", primary_port)
        self.cache: dict[str, tuple[float, Any]] = {}

    def perform(self, request: list[Any]) -> Any:
        expires, value = self.cache.get(request[0], (0.0, None))
        if BUG == "stale-reads" and len(request) == 1 and time.monotonic() < expires:
            return value
        with socket.create_connection(self.primary, timeout=1) as connection:
            connection.sendall(json.dumps(request).encode() + b"\n")
            value = json.loads(connection.makefile().readline())
        self.cache[request[0]] = (time.monotonic() + 0.5, value)
        return value


class Handler(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        try:
            for line in self.rfile:
                reply = json.dumps(node.perform(json.loads(line))).encode()
                if BUG == "corrupt-bytes" and reply.endswith(b"0"):
                    reply = b"\xff" + reply[1:]
                self.wfile.write(reply + b"\n")
        except (OSError, ValueError):
            return


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128


node: Primary | Follower
if os.environ["NODE_ID"] == "0":
    node = Primary(Path(os.environ["DATA_DIR"], "log"))
else:
    node = Follower(int(os.environ["PEER_0"]))
Server(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
