"""Passes each request to the database, which speaks the same protocol."""

import json
import os
import socket
import sys

ADDRESS = (os.environ["NODE_HOST"], int(os.environ["PORT"]))
TIMEOUT = int(os.environ["TIMEOUT_MS"]) / 1000

for line in sys.stdin:
    outcome = "fail"
    try:
        with socket.create_connection(ADDRESS, TIMEOUT) as connection:
            outcome = "info"
            connection.sendall(line.encode())
            connection.shutdown(socket.SHUT_WR)
            reply = {"type": "ok", **json.load(connection.makefile())}
    except (OSError, ValueError) as error:
        reply = {"type": outcome, "error": str(error)}
    print(json.dumps({"id": json.loads(line)["id"], **reply}), flush=True)
