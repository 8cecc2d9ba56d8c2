"""A cluster on this machine, run by `ringleader dev`."""

from __future__ import annotations

import http.client
import json
import os
import select
import shutil
import signal
import socket
import subprocess
import sysconfig
import tempfile
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

WAIT_SECONDS = 60.0

# Where pip puts programs. It is read once, because `sysconfig` is not safe for threads.
SCRIPTS = [
    sysconfig.get_path("scripts", scheme)
    for scheme in (sysconfig.get_default_scheme(), sysconfig.get_preferred_scheme("user"))
]


class RingleaderError(RuntimeError):
    """The cluster did not do what it was asked to do."""


def program() -> str:
    """The path of the server: `$RINGLEADER`, or the program of this wheel, or the one in the PATH."""
    folders = os.pathsep.join(SCRIPTS + os.get_exec_path())
    found = os.environ.get("RINGLEADER") or shutil.which("ringleader", path=folders)
    if not found:
        raise RingleaderError("the program `ringleader` is not installed, and $RINGLEADER is not set")
    return found


def _until(what: str, is_true: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS
    while not is_true():
        if time.monotonic() > deadline:
            raise RingleaderError(f"waited {WAIT_SECONDS:.0f} s until {what}")
        time.sleep(0.01)


def _start(arguments: Sequence[str], log: Path | None = None) -> tuple[subprocess.Popen[bytes], str]:
    """Starts the server, and returns it with its first line. It stops when this process ends."""
    # Settings that are meant for a real node must not reach this one.
    environment = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith("RINGLEADER_") or name == "RINGLEADER_LOG"
    }
    with log.open("a+b") if log else tempfile.TemporaryFile() as errors:
        start = errors.tell()
        process = subprocess.Popen(
            [program(), *arguments, "--stop-with-stdin"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=errors,
            env=environment,
        )
        assert process.stdout is not None
        output = select.poll()
        output.register(process.stdout)
        if output.poll(WAIT_SECONDS * 1000) and (line := process.stdout.readline()):
            return process, line.decode()
        _stop(process)
        errors.seek(start)
        raise RingleaderError(errors.read().decode(errors="replace").strip() or "the server did not start")


def _stop(process: subprocess.Popen[bytes]) -> None:
    try:
        process.communicate(timeout=WAIT_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
        process.communicate()


@dataclass
class Node:
    """One process of a cluster. Any node takes any request."""

    endpoint: str
    region: str
    config: Path
    log: Path
    #: The id of its process, or None while it is down.
    process: int | None

    def client_options(self) -> dict[str, str]:
        """The arguments of `boto3.client` or `boto3.resource` for this node."""
        return {
            "endpoint_url": self.endpoint,
            "region_name": self.region,
            "aws_access_key_id": "test",
            "aws_secret_access_key": "test",
        }

    def _send(self, path: str, target: str = "", body: object = None) -> tuple[int, bytes]:
        connection = http.client.HTTPConnection(self.endpoint.removeprefix("http://"), timeout=WAIT_SECONDS)
        try:
            if target:
                connection.request("POST", path, json.dumps(body), {"X-Amz-Target": f"DynamoDB_20120810.{target}"})
            else:
                connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read()
        finally:
            connection.close()

    def _call(self, target: str, **request: object) -> Any:
        status, body = self._send("/", target, request)
        if status != http.HTTPStatus.OK:
            raise RingleaderError(f"{target}: {body.decode()}")
        return json.loads(body)

    def _is_ready(self) -> bool:
        try:
            return self._send("/readyz")[0] == http.HTTPStatus.OK
        except OSError:
            return False

    def _is_listening(self) -> bool:
        host, _, port = self.endpoint.removeprefix("http://").rpartition(":")
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
            return probe.connect_ex((host.strip("[]"), int(port))) == 0


class Cluster:
    """A new, empty cluster on free ports. Use it in a `with` statement, or call `stop`.

    `index_lag` delays global indexes by so many seconds, and `ttl_delay` the removal of expired items. With `throttling`,
    a table refuses requests beyond its capacity. `port` is that of the first node, and the others have the next ones.
    `arguments` are further flags of `ringleader dev`.
    """

    def __init__(
        self,
        nodes: int = 1,
        *,
        index_lag: float = 0.0,
        ttl_delay: int = 0,
        throttling: bool = False,
        port: int = 0,
        region: str = "us-east-1",
        arguments: Sequence[str] = (),
    ) -> None:
        flags = [f"--nodes={nodes}", f"--index-lag-ms={round(index_lag * 1000)}", *arguments]
        if not any(it.startswith("--region") for it in arguments):
            flags.append(f"--region={region}")
        if ttl_delay:
            flags.append(f"--ttl-delay={ttl_delay}")
        if throttling:
            # Saved capacity would let the first five minutes' worth of requests pass.
            flags += ["--admission=global", "--admission-setting=burst_seconds=1"]
            flags.append("--admission-setting=limit_changes=false")
        self._is_throttling = throttling
        dev, line = _start(["dev", "--in-memory", f"--port={port}", "--json", "--stand-in", *flags])
        self._processes = [dev]
        self.nodes = [
            Node(it["endpoint"], it["region"], Path(it["config"]), Path(it["log"]), it["process"])
            for it in json.loads(line)["nodes"]
        ]
        try:
            if nodes > 1:
                _until("the nodes are ready", lambda: all(it._is_ready() for it in self.nodes))
        except BaseException:
            self.stop()
            raise

    @property
    def endpoint(self) -> str:
        """The URL of the first node that runs."""
        return self._running().endpoint

    def client_options(self) -> dict[str, str]:
        """The arguments of `boto3.client` or `boto3.resource` for the first node that runs."""
        return self._running().client_options()

    def kill(self, number: int) -> None:
        """Kills a node, as a crash would, and waits until its port is closed."""
        node = self.nodes[number]
        if node.process is None:
            raise RingleaderError(f"node {number} is down already")
        os.kill(node.process, signal.SIGKILL)
        node.process = None
        _until(f"node {number} has ended", lambda: not node._is_listening())

    def restart(self, number: int) -> None:
        """Starts a killed node with its data and its port. If most nodes run, it waits until the node is ready."""
        node = self.nodes[number]
        if node.process is not None:
            raise RingleaderError(f"node {number} runs")
        process, _ = _start(["serve", "--stand-in", f"--config={node.config}"], node.log)
        self._processes.append(process)
        node.process = process.pid
        voters = [it for it in self.nodes if it.region == node.region][:3]
        if 2 * sum(it.process is not None for it in voters) > len(voters):
            _until(f"node {number} is ready", node._is_ready)

    def throttle(self, table: str, *, read_units: int = 1, write_units: int = 1) -> None:
        """Limits a table to so many units a second, whatever its billing mode."""
        if not self._is_throttling:
            raise RingleaderError("this cluster was started without throttling=True")
        node = self._running()
        described = node._call("DescribeTable", TableName=table)["Table"]
        provisioned = described["ProvisionedThroughput"]
        if provisioned["ReadCapacityUnits"] == 0:
            limits = {"MaxReadRequestUnits": read_units, "MaxWriteRequestUnits": write_units}
            node._call("UpdateTable", TableName=table, OnDemandThroughput=limits)
            return
        limits = {"ReadCapacityUnits": read_units, "WriteCapacityUnits": write_units}
        if not limits.items() <= provisioned.items():
            node._call("UpdateTable", TableName=table, ProvisionedThroughput=limits)

    def stop(self) -> None:
        """Stops all nodes, and deletes their data."""
        while self._processes:
            _stop(self._processes.pop())

    def __enter__(self) -> Cluster:  # noqa: PYI034  `Self` needs Python 3.11.
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _running(self) -> Node:
        for node in self.nodes:
            if node.process is not None:
                return node
        raise RingleaderError("no node runs")
