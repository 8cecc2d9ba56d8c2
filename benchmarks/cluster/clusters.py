"""Clusters of Ringleader, of etcd and of nginx on this machine, and the load generator."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self, TypeVar

from signing import CREDENTIALS, report_request

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tooling" / "python"))

import launch

Json = dict[str, Any]
T = TypeVar("T")

FOUNDERS = 3
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class BenchmarkError(Exception):
    """A measurement could not be made."""


def free_addresses(count: int) -> list[str]:
    return [launch.new_address() for _ in range(count)]


def fetch(address: str, path: str, body: Json | None = None) -> str:
    data = None if body is None else json.dumps(body).encode()
    with OPENER.open(report_request(f"http://{address}{path}"), data, timeout=20) as answer:
        return str(answer.read().decode())


def cpu_ticks(task: str) -> int:
    fields = Path(f"/proc/{task}/stat").read_text().rsplit(") ", 1)[1].split()
    return int(fields[11]) + int(fields[12])


@dataclass(frozen=True)
class Tools:
    """What all clusters of a run share."""

    load: Path
    directory: Path | None


class Cluster(ABC):
    """`size` nodes, and addresses for one more. Leaving the `with` block removes everything."""

    protocol: str
    size = FOUNDERS

    def __init__(self, name: str, tools: Tools) -> None:
        self.name, self.tools = name, tools
        self.directory = Path(tempfile.mkdtemp(prefix="bench-", dir=tools.directory)).resolve()
        addresses = free_addresses(2 * (self.size + 1))
        self.clients, self.peers = addresses[::2], addresses[1::2]
        self.processes: list[subprocess.Popen[bytes]] = []

    @abstractmethod
    def start_node(self, node: int) -> None: ...

    @abstractmethod
    def leads(self, address: str) -> bool: ...

    @abstractmethod
    def elections(self) -> int:
        """How often a group has got a new leader that its old one did not appoint."""

    @abstractmethod
    def add_replica(self, patience: float) -> None:
        """Starts a fourth node, and returns when it holds all data and votes."""

    def __enter__(self) -> Self:
        try:
            for node in range(self.size):
                self.start_node(node)
            self.leader()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        shutil.rmtree(self.directory)

    def kill(self) -> None:
        for process in self.processes:
            process.kill()
        for process in self.processes:
            process.wait()
        self.processes.clear()

    def restart(self) -> None:
        """Kills all nodes, and starts them again on their data. Their logs, and the count of elections, start over."""
        self.kill()
        for node in range(self.size):
            self.start_node(node)
        self.leader()

    def spawn(self, command: Sequence[str | Path]) -> None:
        with self.log_of(len(self.processes)).open("w") as log:
            self.processes.append(subprocess.Popen(command, stdout=log, stderr=log))

    def log_of(self, node: int) -> Path:
        return self.directory / f"{node}.log"

    def check_alive(self) -> None:
        for node, process in enumerate(self.processes):
            if process.poll() is not None:
                tail = self.log_of(node).read_text()[-2000:]
                raise BenchmarkError(f"{self.name}: node {node} has exited:\n{tail}")

    def wait_for(self, what: str, find: Callable[[], T | None], patience: float) -> T:
        deadline = time.monotonic() + patience
        while time.monotonic() < deadline:
            self.check_alive()
            try:
                if (found := find()) is not None:
                    return found
            except OSError:
                pass
            time.sleep(0.25)
        raise BenchmarkError(f"{self.name}: waited {patience:.0f} s for {what}")

    def leader(self) -> str:
        founders = self.clients[:FOUNDERS]
        return self.wait_for(
            "a leader", lambda: next(filter(self.leads, founders), None), 60
        )

    def load(self, *options: object, everywhere: bool = False, protocol: str = "") -> Json:
        """Runs the load generator against the leader or all nodes, and returns its report."""
        servers = ",".join(str(process.pid) for process in self.processes[: self.size])
        nodes = ",".join(self.clients[: self.size]) if everywhere else self.leader()
        command = [self.tools.load, protocol or self.protocol, nodes, "--servers", servers]

        def run() -> Json | None:
            done = subprocess.run(
                [str(it) for it in [*command, *options]],
                capture_output=True,
                text=True,
                check=False,
            )
            self.check_alive()
            if not done.returncode:
                return dict(json.loads(done.stdout))
            # A store that is behind from the previous load refuses the first request.
            if "cannot create a table" in done.stderr and "retry later" in done.stderr:
                return None
            raise BenchmarkError(f"{self.name}: {done.stderr}")

        return self.wait_for("the store to take writes", run, 60)

    def peak_resident_bytes(self) -> int:
        """The most memory that any node has had resident."""
        texts = [Path(f"/proc/{it.pid}/status").read_text() for it in self.processes]
        return max(int(text.split("VmHWM:")[1].split()[0]) << 10 for text in texts)

    def cpu_seconds(self) -> list[float]:
        return [cpu_ticks(str(it.pid)) / os.sysconf("SC_CLK_TCK") for it in self.processes]

    def written_shares(self) -> dict[str, float]:
        """Divides the bytes that the nodes have written since they started by their purpose, if the server says."""
        return {}

    def disk_bytes(self, node: int) -> int:
        """The size of a node's files, with its log."""
        done = subprocess.run(
            ["du", "-sB1", self.directory / f"data-{node}"],
            capture_output=True,
            text=True,
            check=False,  # Files may vanish while it counts.
        )
        return int(done.stdout.split()[0])


class Ringleader(Cluster):
    """`settings` are lines of the configuration."""

    protocol = "native"

    def __init__(self, name: str, tools: Tools, server: Path, settings: Sequence[str] = ()) -> None:
        super().__init__(name, tools)
        self.server, self.settings = server, settings

    def start_node(self, node: int) -> None:
        """The first three nodes of a new cluster join before the others, and so hold the home groups."""
        config, log = self.directory / f"{node}.toml", self.log_of(len(self.processes))
        lines = [f"join = {json.dumps(self.peers[0])}", *self.settings]
        launch.configure(config, f"data-{node}", self.clients[node], self.peers[node], "\n".join(lines))
        is_new = not (self.directory / f"data-{node}").exists()
        environment = os.environ | {"RINGLEADER_LOG": "info,lsm_tree=warn,ringleader_node::driver::membership=debug"}
        log.unlink(missing_ok=True)
        self.processes.append(launch.serve(self.server, config, log, environment=environment))
        if is_new and node == 0:
            launch.init(self.server, config)
        elif is_new and node == FOUNDERS - 1:
            self.await_copies(FOUNDERS, 60)

    def await_copies(self, copies: int, patience: float) -> None:
        def has_them() -> bool | None:
            groups = json.loads(fetch(self.clients[0], "/ringleader/health"))["groups"]
            members = json.loads(fetch(self.clients[0], "/ringleader/status"))["members"]
            return (len(members) == copies and groups["total"] > 1 and not groups["short_of_copies"]) or None

        self.wait_for(f"{copies} copies", has_them, patience)

    def leads(self, address: str) -> bool:
        return bool(
            json.loads(fetch(address, "/ringleader/status"))["role"] == "leader"
        )

    def elections(self) -> int:
        """Counts from the logs. A group's first leader and transfers of leadership do not count."""
        leaders: set[tuple[str, str]] = set()
        transfers: set[tuple[str, str]] = set()
        for node in range(len(self.processes)):
            led: dict[str, str] = {}
            for line in self.log_of(node).read_text().splitlines():
                fields = dict(re.findall(r"(\w+)=(\w+)", line))
                group = fields.get("group", "0")
                if fields.get("role") == "Leader":
                    led[group] = fields["term"]
                    leaders.add((group, fields["term"]))
                elif "transferring leadership" in line and group in led:
                    transfers.add((group, str(int(led[group]) + 1)))
        if not leaders:
            raise BenchmarkError(f"{self.name}: the logs name no leader")
        first: dict[str, int] = {}
        for group, term in leaders:
            first[group] = min(int(term), first.get(group, int(term)))
        return sum(int(term) > first[group] for group, term in leaders - transfers)

    def metric(self, name: str, node: int = 0) -> float:
        lines = fetch(self.clients[node], "/metrics").splitlines()
        return next(float(it.split()[1]) for it in lines if it.startswith(f"{name} "))

    def written_shares(self) -> dict[str, float]:
        by_kind: dict[str, float] = {}
        total = 0
        for client, process in zip(self.clients, self.processes, strict=False):
            series = r'^ringleader_disk_written_bytes_total\{kind="(\w+)"\} (\d+)'
            for kind, count in re.findall(series, fetch(client, "/metrics"), re.MULTILINE):
                by_kind[kind] = by_kind.get(kind, 0) + int(count)
            total += int(Path(f"/proc/{process.pid}/io").read_text().split("\nwrite_bytes:")[1].split()[0])
        if by_kind:
            # The kernel also charges the file system's own blocks, and pages that were written twice.
            by_kind["unaccounted"] = total - sum(by_kind.values())
        return {kind: count / total for kind, count in by_kind.items()}

    def partitions(self) -> int:
        def count() -> int:
            listed = json.loads(fetch(self.clients[0], "/ringleader/partitions"))
            return len(listed["partitions"])

        return self.wait_for("the list of partitions", count, 60)

    def add_replica(self, patience: float) -> None:
        self.start_node(FOUNDERS)
        command = [str(self.server), "settings", f"--set=copies={FOUNDERS + 1}", f"--endpoint=http://{self.clients[0]}"]
        subprocess.run(command, capture_output=True, check=True)
        self.await_copies(FOUNDERS + 1, patience)


class Signed(Ringleader):
    """A cluster that is loaded over HTTP, and checks every signature."""

    protocol = "http"

    def __init__(
        self, name: str, tools: Tools, server: Path, settings: Sequence[str] = (), size: int = FOUNDERS
    ) -> None:
        self.size = size
        super().__init__(name, tools, server)
        file = self.directory / "credentials"
        file.write_text(CREDENTIALS)
        secret = self.directory / "peer.secret"
        secret.write_text("the secret of a benchmark")
        files = {"credentials": file, "peer_secret_file": secret}
        self.settings = [*(f"{name} = {json.dumps(str(path))}" for name, path in files.items()), *settings]

    def await_partitions(self, at_least: int) -> int:
        """Waits until there are so many, and their number has not changed for some seconds."""

        def settled() -> int | None:
            count = self.partitions()
            time.sleep(5)
            return count if self.partitions() == count >= at_least else None

        return self.wait_for(f"{at_least} partitions", settled, 300)

    def leader_ticks(self) -> tuple[int, int]:
        """The processor time of the leader's protocol thread, and that of its whole process."""
        pid = self.processes[self.clients.index(self.leader())].pid
        return cpu_ticks(f"{pid}/task/{pid}"), cpu_ticks(str(pid))


class Etcd(Cluster):
    """Default settings, except that the quota is 8 GiB instead of 2, so that all data fits."""

    protocol = "etcd"

    def __init__(self, tools: Tools) -> None:
        super().__init__("etcd", tools)

    def start_node(self, node: int) -> None:
        members = enumerate(self.peers[: max(FOUNDERS, node + 1)])
        client, peer = f"http://{self.clients[node]}", f"http://{self.peers[node]}"
        options = {
            "name": f"n{node}",
            "data-dir": self.directory / f"data-{node}",
            "initial-cluster": ",".join(f"n{n}=http://{it}" for n, it in members),
            "initial-cluster-state": "new" if node < FOUNDERS else "existing",
            "listen-client-urls": client,
            "advertise-client-urls": client,
            "listen-peer-urls": peer,
            "initial-advertise-peer-urls": peer,
            "quota-backend-bytes": 8 << 30,
        }
        self.spawn(["etcd", *(f"--{name}={it}" for name, it in options.items())])

    def leads(self, address: str) -> bool:
        status = json.loads(fetch(address, "/v3/maintenance/status", {}))
        return bool(status.get("leader") == status["header"]["member_id"])

    def elections(self) -> int:
        logs = (self.log_of(node).read_text() for node in range(len(self.processes)))
        return sum(log.count("became leader at term") for log in logs) - 1

    def add_replica(self, patience: float) -> None:
        def call(path: str, body: Json) -> Json:
            return dict(json.loads(fetch(self.leader(), f"/v3/cluster/{path}", body)))

        learner = {"peerURLs": [f"http://{self.peers[FOUNDERS]}"], "isLearner": True}
        added = self.wait_for("a learner", lambda: call("member/add", learner), 60)
        self.start_node(FOUNDERS)
        member = {"ID": added["member"]["ID"]}
        self.wait_for("its promotion", lambda: call("member/promote", member), patience)
        # etcd promotes a learner that has received a snapshot, before it has loaded it.
        read = {"key": "AA==", "count_only": True}
        address = self.clients[FOUNDERS]
        self.wait_for("a read", lambda: fetch(address, "/v3/kv/range", read), patience)


class Stub(Cluster):
    """nginx, which stores nothing and has one answer for every request. It shows what the client and the kernel allow."""

    protocol = "http"

    # The generator counts a read as failed unless the answer has an item.
    ANSWER = '{"Item":{}}'

    def __init__(self, tools: Tools) -> None:
        super().__init__("nginx", tools)

    def start_node(self, node: int) -> None:
        kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
        lines = [
            f"daemon off; master_process off; pid {node}.pid;",
            "events { worker_connections 4096; }",
            "http { access_log off; keepalive_requests 1000000000;",
            *(f"{kind}_temp_path {kind};" for kind in kinds),
            f"server {{ listen {self.clients[node]}; return 200 '{self.ANSWER}'; }} }}",
        ]
        config = self.directory / f"{node}.conf"
        config.write_text("\n".join(lines))
        self.spawn(["nginx", "-e", "stderr", "-p", self.directory, "-c", config])

    def leads(self, address: str) -> bool:
        return fetch(address, "/") == self.ANSWER

    def elections(self) -> int:
        return 0

    def add_replica(self, patience: float) -> None:
        raise BenchmarkError("the stub has no data to copy")
