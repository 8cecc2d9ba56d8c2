"""A small database that supports every workload, with bugs that the variable BUG switches on.

It speaks the protocol of the harness's clients, so `execute` shows what each request means. Node 0
logs the requests and executes them one at a time. The other nodes forward to it, and all nodes send
each other heartbeats.
"""

import contextlib
import json
import os
import socket
import socketserver
import threading
import time
import zlib
from pathlib import Path
from typing import Any

Json = dict[str, Any]

BUG = os.environ.get("BUG", "none")
if BUG not in ("none", "no-isolation", "skips-damage", "ignores-full-disk", "trusts-clock", "keeps-no-log"):
    raise SystemExit(f"there is no bug {BUG!r}")
HOST = os.environ["NODE_HOST"]
PEERS = [(host, int(port)) for host, port in (it.split(":") for it in os.environ["PEERS"].split(","))]
NEW_ACCOUNT = (100, 0, None)  # the balance, the version and the last value

data: Json = {}


def execute(request: Json) -> Json:
    f, key = request["f"], request.get("key", "")
    value: Any = request.get("value")
    if f == "txn":
        return bank(request) if value[0][1].startswith("bank") else transaction(value)
    if f in ("enqueue", "dequeue", "push", "pop", "peek", "send", "poll"):
        return on_list(f, data.setdefault(key, []), value)
    old = data.get(key)
    if f in ("read", "get"):
        return {"value": old}
    if f == "cas":
        expected, value = value
        if old != expected:
            return {"failed": True, "old": old}
    elif f == "put_if":
        if request["if"] not in ([{"absent": True}] if old is None else [{"exists": True}, {"equals": old}]):
            return {"failed": True, "old": old}
    elif f in ("acquire", "release"):
        expected, value = (None, value) if f == "acquire" else (value, None)
        if old != expected:
            return {"failed": True}
    elif f == "add" and key.startswith("counter"):
        data[key] = (old or 0) + value
        return {"sum": data[key]}
    elif f in ("add", "remove"):
        value = [it for it in old or [] if it != value] + ([value] if f == "add" else [])
    data[key] = value
    return {}


def on_list(f: str, items: list[Any], value: Any) -> Json:
    """Executes a request on a queue, a log, or the stack that `system.toml` defines."""
    if f == "poll":
        return {"value": list(enumerate(items[value : value + 100], value))}
    if f == "peek":
        return {"value": items[-1] if items else None}
    if f in ("dequeue", "pop"):
        return {"value": items.pop(0 if f == "dequeue" else -1) if items else None}
    items.append(value)
    return {"offset": len(items) - 1} if f == "send" else {}


def transaction(steps: list[Any]) -> Json:
    done = []
    for f, key, value in steps:
        if f != "r":
            data[key] = [*data.get(key, []), value] if f == "append" else value
        done.append([f, key, data.get(key) if f == "r" else value])
        between_steps()
    return {"value": done}


def bank(request: Json) -> Json:
    done, total, change = [], 0, -request.get("amount", 0)
    for f, key, value in request["value"]:
        balance, version, last = data.get(key, NEW_ACCOUNT)
        if f == "w":
            balance, version, last = data[key] = (balance + change, version + 1, value)
            change = -change
        done.append([f, key, last, version])
        total += balance
        between_steps()
    return {"value": done} if "amount" in request else {"value": done, "total": total}


def between_steps() -> None:
    if BUG == "no-isolation":
        time.sleep(0.005)


class Primary:
    def __init__(self, path: Path) -> None:
        self.lock = contextlib.nullcontext() if BUG == "no-isolation" else threading.Lock()
        self.last_write = 0.0
        self.log = path.open("ab", buffering=0)
        *records, torn = path.read_bytes().split(b"\n")
        for record in records:
            if record[:8] == checksum(record[8:]):
                execute(json.loads(record[8:]))
            elif BUG != "skips-damage":
                raise SystemExit("the log is damaged")
        self.log.truncate(path.stat().st_size - len(torn))

    def perform(self, request: Json) -> Json:
        with self.lock:
            if request["f"] not in ("read", "get", "peek", "poll") and BUG != "keeps-no-log":
                if BUG == "trusts-clock" and time.time() < self.last_write:
                    return {}  # the write with the later timestamp wins
                self.last_write = time.time()
                self.append(json.dumps(request).encode())
            return execute(request)

    def append(self, record: bytes) -> None:
        try:
            self.log.write(checksum(record) + record + b"\n")
            os.fdatasync(self.log.fileno())
        except OSError:
            if BUG != "ignores-full-disk":
                os._exit(1)


def checksum(record: bytes) -> bytes:
    return b"%08x" % zlib.crc32(record)


def call(address: tuple[str, int], request: bytes) -> bytes:
    """The end of the stream ends the request, and the reply."""
    with socket.create_connection(address, timeout=1) as connection:
        connection.sendall(request)
        connection.shutdown(socket.SHUT_WR)
        return connection.makefile("rb").read()


def send_heartbeats(address: tuple[str, int]) -> None:
    while True:
        with contextlib.suppress(OSError):
            if call(address, b"ping") == b"pong":
                print("reached", PEERS.index(address), flush=True)
        time.sleep(0.1)


class Handler(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        with contextlib.suppress(OSError):
            request = self.rfile.read()
            if request in (b"ping", b""):
                self.wfile.write(b"pong")
            elif primary:
                self.wfile.write(json.dumps(primary.perform(json.loads(request))).encode())
            else:
                self.wfile.write(call(PEERS[0], request))


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128


primary = Primary(Path(os.environ["DATA_DIR"], "log")) if os.environ["NODE_ID"] == "0" else None
print("listening on", os.environ["PORT"], "and", os.environ["PEER_PORT"], flush=True)
threading.Thread(target=Server((HOST, int(os.environ["PEER_PORT"])), Handler).serve_forever).start()
for peer in PEERS:
    threading.Thread(target=send_heartbeats, args=(peer,)).start()
Server((HOST, int(os.environ["PORT"])), Handler).serve_forever()
