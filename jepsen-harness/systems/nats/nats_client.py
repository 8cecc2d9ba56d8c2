"""A client of NATS JetStream for the workloads `read-write` and `log`, in NATS's text protocol.

A key-value bucket of NATS is a stream with one subject for each key, whose last message is the key's value. A log is a
subject too, and the offset of a record is its sequence number in the stream.

With the argument `create`, the program creates the stream. With `leads`, it tells whether its node leads the stream.
"""

import base64
import json
import os
import socket
import sys
import time
from typing import Any

Json = dict[str, Any]

STREAM, SUBJECTS = "KV_test", "$KV.test"
NO_MESSAGE = 10037
RECORDS_PER_POLL = 20


class Connection:
    def __init__(self) -> None:
        address = (os.environ["NODE_HOST"], int(os.environ["PORT"]))
        self.socket = socket.create_connection(address, int(os.environ.get("TIMEOUT_MS", "1000")) / 1000)
        self.file = self.socket.makefile("rb")
        self.inbox = f"inbox.{os.urandom(8).hex()}"
        self.requests = 0
        options = json.dumps({"verbose": False, "headers": True, "no_responders": True})
        self.socket.sendall(f"CONNECT {options}\r\nSUB {self.inbox}.* 1\r\n".encode())

    def request(self, subject: str, body: str = "") -> tuple[bytes, bytes]:
        """Returns the status line and the body of the first reply."""
        self.requests += 1
        inbox = f"{self.inbox}.{self.requests}"
        self.socket.sendall(f"PUB {subject} {inbox} {len(body)}\r\n{body}\r\n".encode())
        while words := self.file.readline().split():
            if words[0] == b"PING":
                self.socket.sendall(b"PONG\r\n")
            elif words[0] in (b"MSG", b"HMSG"):
                headers = self.file.read(int(words[-2]) if words[0] == b"HMSG" else 0)
                rest = self.file.read(int(words[-1]) - len(headers) + 2)
                if words[1].decode() == inbox and rest.endswith(b"\r\n"):
                    return headers.partition(b"\r\n")[0], rest[:-2]
        raise ConnectionError("the connection closed")

    def call(self, subject: str, body: object = None) -> Json:
        """Makes a request whose reply is JSON. Returns an empty object if there is no such message."""
        status, text = self.request(subject, "" if body is None else json.dumps(body))
        reply: Json = json.loads(text) if text else {"error": {"status": status}}
        if "error" in reply and reply["error"].get("err_code") != NO_MESSAGE:
            raise ConnectionError(reply["error"])
        return {} if "error" in reply else reply

    def message(self, query: Json) -> tuple[int, Any] | None:
        """Asks the stream's leader for a message, and returns its sequence number and its value."""
        found = self.call(f"$JS.API.STREAM.MSG.GET.{STREAM}", query).get("message")
        return (found["seq"], decode(base64.b64decode(found.get("data", "")))) if found else None


def decode(data: bytes) -> int | str:
    return int(data) if data.isdigit() else repr(data)


def perform(connection: Connection, request: Json) -> Json:
    subject = f"{SUBJECTS}.{request['key']}"
    if request["f"] in ("write", "send"):
        return {"offset": connection.call(subject, request["value"])["seq"]}
    if request["f"] == "poll":
        records: list[tuple[int, Any]] = []
        offset = max(request["value"], 1)
        while len(records) < RECORDS_PER_POLL and (found := connection.message({"seq": offset, "next_by_subj": subject})):
            records.append(found)
            offset = found[0] + 1
        return {"value": records}
    if os.environ["READS"] == "leader":
        found = connection.message({"last_by_subj": subject})
        return {"value": found and found[1]}
    status, data = connection.request(f"$JS.API.DIRECT.GET.{STREAM}.{subject}")
    if not data and b" 404" not in status:
        raise ConnectionError(status)
    return {"value": decode(data) if data else None}


def serve() -> None:
    connection = None
    for line in sys.stdin:
        request, outcome = json.loads(line), "fail"
        try:
            connection = connection or Connection()
            outcome = "info"
            reply = {"type": "ok", **perform(connection, request)}
        except OSError as error:
            connection, reply = None, {"type": outcome, "error": str(error)}
        print(json.dumps({"id": request["id"], **reply}), flush=True)


def create() -> None:
    """Tries until the servers have elected the leader that manages streams."""
    settings = {"num_replicas": int(os.environ["REPLICAS"]), "storage": os.environ["STORAGE"], "allow_direct": True}
    while True:
        try:
            Connection().call(f"$JS.API.STREAM.CREATE.{STREAM}", {"name": STREAM, "subjects": [f"{SUBJECTS}.>"], **settings})
        except OSError:
            time.sleep(0.2)
        else:
            return


if sys.argv[1:] == ["create"]:
    create()
elif sys.argv[1:] == ["leads"]:
    cluster = Connection().call(f"$JS.API.STREAM.INFO.{STREAM}")["cluster"]
    sys.exit(cluster.get("leader") != f"n{os.environ['NODE_ID']}")
else:
    serve()
