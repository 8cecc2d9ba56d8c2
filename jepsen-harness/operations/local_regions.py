"""Clusters on loopback that are connected as regions."""

import json
import secrets
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from launch import wait_for
from local_nodes import Cluster, Node, program


@contextmanager
def regions(
    directory: Path, names: list[str], nodes: int, settings: str = "", variable: str = "RINGLEADER"
) -> Iterator[dict[str, Cluster]]:
    """In `settings`, `{region}` stands for the name of each region. `variable` names the binary."""
    secret = directory / "regions.secret"
    secret.write_text(secrets.token_hex(32))
    with ExitStack() as stack:
        binary = program(variable)
        clusters = {name: stack.enter_context(closing(Cluster(directory / name, binary, ""))) for name in names}
        urls = [f"{name}=http://{it.add().address}" for name, it in clusters.items() for _ in range(nodes)]
        shared = f'regions = {json.dumps(urls)}\nreplication_secret_file = "{secret}"\n{settings}'
        for name, cluster in clusters.items():
            cluster.settings = f'region = "{name}"\n' + shared.replace("{region}", name)
            cluster.found(nodes)
        yield clusters


def add_replica(node: Node, table: str, region: str) -> None:
    def is_active() -> bool:
        status, body = node.dynamodb("DescribeTable", TableName=table)
        replicas = body["Table"].get("Replicas", []) if status == 200 else []
        return any((it["RegionName"], it["ReplicaStatus"]) == (region, "ACTIVE") for it in replicas)

    wait_for(
        f"{region} has a replica",
        lambda: node.dynamodb("UpdateTable", TableName=table, ReplicaUpdates=[{"Create": {"RegionName": region}}]),
        lambda it: it[0] == 200 or "already has a replica" in str(it[1]),
    )
    wait_for(f"the replica in {region} is active", is_active)


def switch(region: Cluster, action: str) -> None:
    region.running()[0].wait_for_200(f"/ringleader/regions?action={action}", "POST")


def check(region: Cluster) -> tuple[int, str]:
    """Runs `ringleader check`, and returns its exit code and its output."""
    command = [str(program()), "check", f"--endpoint=http://{region.running()[0].address}"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr
