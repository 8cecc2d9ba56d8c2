"""Starts Ringleader's processes on loopback, for the benchmarks, the tests of operations and the fixtures.

Each process stops when its standard input closes, so none outlives the script that has started it.
"""

from __future__ import annotations

import itertools
import json
import os
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")

# These are below the ports of outgoing connections, which could take one before its node listens.
PORTS = itertools.count(int(os.environ.get("RINGLEADER_FIRST_PORT", 10_000 + os.getpid() % 200 * 100)))


def new_address() -> str:
    """Returns a free address that this process has never used."""
    while True:
        with suppress(OSError), socket.create_server(("127.0.0.1", port := next(PORTS))):
            return f"127.0.0.1:{port}"


def wait_for(what: str, observe: Callable[[], T], accept: Callable[[T], object] = bool) -> T:
    """Repeats an observation until it is accepted, and returns it."""
    deadline = time.monotonic() + 180
    while not accept(seen := observe()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting until {what}; last seen: {seen}")
        time.sleep(0.1)
    return seen


def replicas(peers: Sequence[str]) -> str:
    """Returns the part of an earlier release's configuration that lists nodes 0, 1 and so on. It must come last."""
    return "".join(f'[[replicas]]\nid = {node}\naddress = "{peer}"\n' for node, peer in enumerate(peers))


def configure(config: Path, data: str, api: str, peer: str, settings: str) -> None:
    """Writes a node's configuration. `data` names its data directory, which is beside that file."""
    config.write_text(f'data_dir = "{data}"\napi_address = "{api}"\npeer_address = "{peer}"\n{settings}')


def serve(
    program: Path, config: Path, log: Path, *flags: str, environment: Mapping[str, str] | None = None
) -> subprocess.Popen[bytes]:
    """Starts a node in the directory of its configuration, and appends its output to `log`."""
    command = [str(program.resolve()), "serve", f"--config={config.name}", "--stop-with-stdin", *flags]
    with log.open("a") as output:
        return subprocess.Popen(
            command, cwd=config.parent, env=environment, stdin=subprocess.PIPE, stdout=output, stderr=output
        )


def serve_until_ready(
    program: Path, config: Path, log: Path, *flags: str, environment: Mapping[str, str] | None = None
) -> subprocess.Popen[bytes]:
    """Does what `serve` does, and waits until the node listens."""
    start = log.stat().st_size if log.exists() else 0
    process = serve(program, config, log, *flags, environment=environment)

    def is_ready() -> bool:
        written = log.read_bytes()[start:].decode(errors="replace")
        if process.poll() is not None:
            raise ChildProcessError(f"the node of {config} has exited:\n{written}")
        return " ready: " in written

    wait_for(f"the node of {config} is ready", is_ready)
    return process


def init(program: Path, config: Path) -> None:
    """Founds a cluster on one of the seeds in a node's configuration."""
    command = [str(program.resolve()), "init", f"--config={config.name}"]
    subprocess.run(command, cwd=config.parent, check=True, capture_output=True)


@dataclass
class DevNode:
    """A node that `ringleader dev` has started."""

    port: int
    process: int
    config: Path
    log: Path


@contextmanager
def dev(program: Path, data: Path, *flags: str, port: int = 0) -> Iterator[list[DevNode]]:
    """Runs `ringleader dev`, by default on free ports, and yields its nodes once they are ready."""
    command = [str(program), "dev", f"--data={data.resolve()}", f"--port={port}", "--json", "--stop-with-stdin", *flags]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout
        if not (ready := process.stdout.readline()):
            raise ChildProcessError("`ringleader dev` did not start")
        try:
            yield [
                DevNode(int(it["endpoint"].rpartition(":")[2]), it["process"], Path(it["config"]), Path(it["log"]))
                for it in json.loads(ready)["nodes"]
            ]
        finally:
            process.communicate()
