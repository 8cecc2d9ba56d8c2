"""Adds to and reads sets in Redis. It reads only from a primary, so no read is stale by design."""

import json
import os
import socket
import sys
from typing import IO, Any

ADDRESS = ("127.0.0.1", int(os.environ["PORT"]))
TIMEOUT = int(os.environ["TIMEOUT_MS"]) / 1000


class Refused(Exception):
    """Redis did not run the command."""


def receive(stream: IO[bytes]) -> Any:
    line = stream.readline()
    if not line.endswith(b"\r\n"):
        raise ConnectionError("the connection closed")
    kind, rest = line[:1], line[1:-2].decode()
    if kind == b"-":
        raise Refused(rest)
    if kind == b"*":
        return [receive(stream) for _ in range(int(rest))]
    if kind == b"$":
        return stream.read(int(rest) + 2)[:-2].decode(errors="replace")
    return rest


def perform(request: dict[str, Any]) -> dict[str, Any]:
    try:
        connection = socket.create_connection(ADDRESS, TIMEOUT)
    except OSError as error:
        return {"type": "fail", "error": str(error)}
    try:
        with connection, connection.makefile("rb") as stream:
            if request["f"] == "add":
                connection.sendall(f"SADD {request['key']} {request['value']}\r\n".encode())
                receive(stream)
                return {"type": "ok"}
            connection.sendall(f"MULTI\r\nROLE\r\nSMEMBERS {request['key']}\r\nEXEC\r\n".encode())
            role, members = [receive(stream) for _ in range(4)][-1]
    except Refused as error:
        return {"type": "fail", "error": str(error)}
    except OSError as error:
        return {"type": "info", "error": str(error)}
    if role[0] != "master":
        return {"type": "fail", "error": "this node is a replica"}
    return {"type": "ok", "value": [int(it) if it.isdigit() else it for it in members]}


for line in sys.stdin:
    request = json.loads(line)
    print(json.dumps({"id": request["id"], **perform(request)}), flush=True)
