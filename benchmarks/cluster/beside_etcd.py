#!/usr/bin/env python3
"""Three nodes of Ringleader beside three of etcd, in one run: puts and reads of small values.

    apt-get install etcd-server
    cargo build --profile dist --bin ringleader --example load
    apt-get install wrk && pip install boto3                      # for questions over HTTP
    benchmarks/cluster/beside_etcd.py --seconds 5 --rounds 5

All clusters keep their data on the same disk; only the one that is asked has anything to do. The
leader is asked, over the native protocol and over gRPC, by the same program with the same clients;
over HTTP, in which a connection carries one request at a time, by wrk with signed requests. Printed
are medians with their extremes; a ratio is the median of the ratios of each round. Bytes are those
that all three nodes gave to the disk for an operation. While one client asks, the cores are kept awake.
"""

import argparse
import concurrent.futures
import contextlib
import json
import mmap
import os
import pathlib
import re
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request

from signing import CREDENTIALS, call, report_request, write_script

ROOT = pathlib.Path(__file__).resolve().parents[2]
TARGET = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "dist"
LOAD = TARGET / "examples" / "load"

KEYS = 10_000
ONE = ["--clients", "1", "--connections", "1"]
COLUMNS = ["per_second", "p50_us", "p99_us", "p999_us", "server_cpu_us", "server_disk_bytes"]

# Title, and arguments of the load.
QUESTIONS = [
    ("puts, 256 clients over 16 connections", ["--put"]),
    ("puts, one client", ["--put", *ONE]),
    ("strong reads, 256 clients over 16 connections", []),
    ("strong reads, one client", ONE),
]


def free_ports(count):
    held = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [one.getsockname()[1] for one in held]
    for one in held:
        one.close()
    return ports


def wait_for(what, found):
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        answer = found()
        if answer:
            return answer
        time.sleep(0.1)
    sys.exit(f"{what} did not come within 60 s")


def post(url, body):
    request = urllib.request.Request(url, json.dumps(body).encode())
    with urllib.request.urlopen(request, timeout=5) as answer:
        return json.load(answer)


class Cluster:
    """Three nodes, of which one is asked."""

    def ask(self, question):
        command = [LOAD, self.protocol, self.address, *question]
        if "--seconds" not in question:
            command += ["--seconds", str(arguments.seconds)]
        out = subprocess.run([*command, "--servers", ",".join(self.servers)], capture_output=True, text=True)
        if out.returncode:
            sys.exit(f"{self.name}: {out.stderr}")
        found = json.loads(out.stdout)
        if found["failed"]:
            sys.exit(f"{self.name}: {found['failed']} failed, first {found['first_failure']}")
        return found


class Ringleader(Cluster):
    name, protocol = "ringleader", "native"

    def __init__(self, directory, *options):
        port = next(it for it in range(18000, 60000, 10) if all(is_free(it + node) for node in range(3)))
        self.out = directory / "output"
        with open(self.out, "w") as out:
            command = [arguments.server, "dev", "--no-encryption", "--port", str(port)]
            command += ["--data", directory / "data", *options]
            self.process = subprocess.Popen(command, stdout=out, stderr=out)
        nodes = wait_for("ringleader", self.nodes)
        self.servers = [process for _, process in nodes]
        self.address = wait_for("a leader", lambda: next(filter(self.leads, (url for url, _ in nodes)), None))

    def nodes(self):
        text = self.out.read_text()
        found = re.findall(r"node \d+ +http://(\S+) +\(process (\d+)\)", text)
        return found if "ready; " in text else None

    @staticmethod
    def leads(address):
        with urllib.request.urlopen(report_request(f"http://{address}/ringleader/status"), timeout=5) as answer:
            return json.load(answer)["role"] == "leader"

    def stop(self):
        self.process.send_signal(signal.SIGTERM)
        self.process.wait(60)


class Signed(Ringleader):
    """The same, asked over HTTP with signatures that it checks."""

    name = "ringleader over HTTP"

    def __init__(self, directory):
        (directory / "credentials").write_text(CREDENTIALS)
        super().__init__(directory, "--credentials", directory / "credentials")
        self.directory = directory
        schema = {
            "TableName": "load",
            "BillingMode": "PAY_PER_REQUEST",
            "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
            "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
        }
        call(f"http://{self.address}/", "CreateTable", schema)

    def ask(self, question):
        operation = "PutItem" if "--put" in question else "GetItem"
        clients = 1 if "--clients" in question else 256
        return self.send(operation, [self.body(operation, key) for key in range(KEYS)], clients, arguments.seconds)

    @staticmethod
    def body(operation, number):
        key = {"id": {"S": f"key-{number * 7919 % KEYS:012}"}}
        if operation == "GetItem":
            return {"TableName": "load", "Key": key, "ConsistentRead": True}
        return {"TableName": "load", "Item": key | {"v": {"S": "v" * 100}}}

    def send(self, operation, bodies, clients, seconds):
        url = f"http://{self.address}/"
        script = write_script(self.directory / f"{operation}.lua", operation, bodies, url)
        command = ["wrk", "-t1", f"-c{clients}", f"-d{max(seconds, 1):.0f}s", "-s", script, url]
        cpu, written = used(self.servers)
        out = subprocess.run(command, capture_output=True, text=True, check=True).stdout
        cpu, written = (after - before for after, before in zip(used(self.servers), (cpu, written)))
        if "Non-2xx" in out:
            sys.exit(f"{self.name} refuses:\n{out}")
        done = int(re.search(r"(\d+) requests in", out)[1])
        found = json.loads(out.splitlines()[-1])
        found["per_second"] = float(re.search(r"Requests/sec: *([\d.]+)", out)[1])
        return found | {"server_cpu_us": cpu * 1e6 / done, "server_disk_bytes": written / done}


def used(processes):
    """Processor time in seconds, and bytes given to the disk, of all these processes together."""
    ticks = written = 0
    for process in processes:
        stat = pathlib.Path(f"/proc/{process}/stat").read_text().rsplit(") ", 1)[1].split()
        ticks += int(stat[11]) + int(stat[12])
        written += int(re.search(r"^write_bytes: (\d+)", pathlib.Path(f"/proc/{process}/io").read_text(), re.M)[1])
    return ticks / os.sysconf("SC_CLK_TCK"), written


class Etcd(Cluster):
    name = protocol = "etcd"

    def __init__(self, directory):
        ports = free_ports(6)
        members = list(zip("abc", ports[:3], ports[3:]))
        cluster = ",".join(f"{name}=http://127.0.0.1:{peer}" for name, _, peer in members)
        self.processes = []
        for name, client, peer in members:
            client, peer = f"http://127.0.0.1:{client}", f"http://127.0.0.1:{peer}"
            command = ["etcd", "--name", name, "--data-dir", directory / name, "--initial-cluster", cluster]
            command += ["--listen-client-urls", client, "--advertise-client-urls", client]
            command += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
            with open(directory / f"{name}.log", "w") as out:
                self.processes.append(subprocess.Popen(command, stdout=out, stderr=out))
        self.servers = [str(process.pid) for process in self.processes]
        clients = [f"127.0.0.1:{client}" for _, client, _ in members]
        self.address = wait_for("etcd's leader", lambda: next(filter(self.leads, clients), None))

    @staticmethod
    def leads(address):
        try:
            status = post(f"http://{address}/v3/maintenance/status", {})
        except OSError:
            return False
        return status["leader"] == status["header"]["member_id"]

    def stop(self):
        for process in self.processes:
            process.terminate()
        for process in self.processes:
            process.wait(60)


def is_free(port):
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True


def shown(values):
    low, middle, high = min(values), statistics.median(values), max(values)
    return f"{middle:,.0f} ({low:,.0f} - {high:,.0f})"


@contextlib.contextmanager
def awake():
    """Keeps every core from sleeping, at a priority that yields to anybody. To wake a virtual core takes
    longer than a request, and a server that wastes more time meets fewer sleeping ones."""
    spin = ["chrt", "--idle", "0", "sh", "-c", "while :; do :; done"]
    spinners = [subprocess.Popen(["taskset", "-c", str(it), *spin]) for it in os.sched_getaffinity(0)]
    try:
        yield
    finally:
        for spinner in spinners:
            spinner.kill()
            spinner.wait()


def write_alone(path):
    """For two seconds, durable writes of one block as a log makes them. How long each took."""
    block, whole, took = mmap.mmap(-1, 4096), mmap.mmap(-1, 16 << 20), []
    file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_DIRECT | os.O_DSYNC)
    os.write(file, whole)
    end = time.monotonic() + 2
    while (start := time.monotonic()) < end:
        os.pwrite(file, block, len(took) * len(block) % len(whole))
        took.append(time.monotonic() - start)
    os.close(file)
    return took


def describe_disk(directory):
    with concurrent.futures.ProcessPoolExecutor(3) as writers:
        took = sorted(sum(writers.map(write_alone, [directory / it for it in "abc"]), []))
    p50, p999 = (took[int(len(took) * it)] * 1e6 for it in (0.5, 0.999))
    print(f"The disk alone, three writers of 4 KiB: {len(took) / 6:,.0f} a second each, p50 {p50:,.0f} us, p99.9 {p999:,.0f} us.")


def compare(title, ours, theirs, question):
    """Asks both in turn."""
    rounds = {cluster.name: [] for cluster in (ours, theirs)}
    with awake() if "--clients" in question else contextlib.nullcontext():
        for _ in range(arguments.rounds):
            rounds[ours.name].append(ours.ask(question))
            rounds[theirs.name].append(theirs.ask(question))
    report(title, rounds)


def report(title, rounds):
    print(f"\n{title}; load {os.getloadavg()[0]:.1f}\n")
    print("| | " + " | ".join(COLUMNS) + " |\n|" + "---|" * (len(COLUMNS) + 1))
    for name, found in rounds.items():
        print(f"| {name} | " + " | ".join(shown([one[column] for one in found]) for column in COLUMNS) + " |")
    pairs = list(zip(*rounds.values()))
    ratios = [statistics.median(a[it] / max(b[it], 1) for a, b in pairs) for it in COLUMNS]
    print("| ratio | " + " | ".join(f"{ratio:.2f}" for ratio in ratios) + " |", flush=True)


def main():
    directory = pathlib.Path(tempfile.mkdtemp(prefix="beside-etcd-", dir=arguments.directory))
    clusters = []

    def start(kind):
        place = directory / kind.__name__
        place.mkdir()
        clusters.append(kind(place))
        return clusters[-1]

    try:
        describe_disk(directory)
        native, etcd = start(Ringleader), start(Etcd)
        for title, question in QUESTIONS:
            if arguments.only in title:
                compare(title, native, etcd, question)
        if arguments.only in "half":
            half = str(round(etcd.ask(["--put"])["per_second"] / 2))
            title = f"puts begun at {half} a second, half of what etcd takes"
            compare(title, native, etcd, ["--put", "--rate", half])
        if arguments.http:
            signed = start(Signed)
            for title, question in QUESTIONS:
                if arguments.only in title:
                    title = title.replace("256 clients over 16 connections", "256 clients") + ", over HTTP with signatures"
                    compare(title, signed, etcd, question)
    finally:
        for cluster in clusters:
            cluster.stop()
        shutil.rmtree(directory)


parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument("--seconds", type=float, default=5, help="of each measurement")
parser.add_argument("--rounds", type=int, default=5, help="measurements of each cluster")
parser.add_argument("--only", default="", help="only measurements whose title has this in it; half: the last")
parser.add_argument("--http", action="store_true", help="also over HTTP with signatures")
parser.add_argument("--server", default=TARGET / "ringleader", help="the program, if it is another build")
parser.add_argument("--directory", help="where both keep their data, instead of the temporary one")
arguments = parser.parse_args()
if __name__ == "__main__":
    main()
