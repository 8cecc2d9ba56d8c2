import json
import os
import socket
import sys
from typing import Any

ADDRESS = ("127.0.0.1", int(os.environ["PORT"]))
TIMEOUT = int(os.environ["TIMEOUT_MS"]) / 1000


def perform(request: dict[str, Any]) -> dict[str, Any]:
    try:
        connection = socket.create_connection(ADDRESS, TIMEOUT)
    except OSError as error:
        return {"type": "fail", "error": str(error)}  # nothing was sent
    message = [request["key"], request["value"]] if request["f"] == "write" else [request["key"]]
    with connection:
        try:
            connection.sendall(json.dumps(message).encode() + b"\n")
            reply = connection.makefile("rb").readline()
        except OSError as error:
            return {"type": "info", "error": str(error)}  # it may have taken effect
    if not reply.endswith(b"\n"):
        return {"type": "info", "error": "the connection closed"}
    try:
        return {"type": "ok", "value": json.loads(reply)}
    except ValueError:
        return {"type": "ok", "value": repr(reply)}  # a corrupt value must reach the checker


for line in sys.stdin:
    request = json.loads(line)
    print(json.dumps({"id": request["id"], **perform(request)}), flush=True)
