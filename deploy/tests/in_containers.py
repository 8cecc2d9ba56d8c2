"""Runs Compose files in real containers. The script `containers` builds the image and starts these tests."""

import json
import os
import tempfile
import unittest
from collections.abc import Callable
from pathlib import Path

from api_client import Client, signing
from host import DEPLOY, Host, run, succeeds

ITEM = {"id": {"S": "kept"}}


class InContainers(unittest.TestCase):
    def up(self, file: Path) -> Callable[..., str]:
        """Starts the services of a file, and returns a function that runs further commands of Compose."""
        os.environ["HOSTS"] = tempfile.mkstemp()[1]
        self.host = Host()

        def compose(*arguments: str) -> str:
            return run("docker-compose", "--file", str(file), "--project-name", "ringleader-test", *arguments)

        self.addCleanup(compose, "down", "--volumes")
        compose("up", "--detach", "--no-build")
        return compose

    def await_health(self, container: str) -> None:
        # Without systemd, Podman runs a health check only when it is asked to.
        self.host.until(f"{container} is healthy", lambda: succeeds("podman", "healthcheck", "run", container))

    def test_a_file_for_dynamodb_local_keeps_its_data_in_a_named_volume(self) -> None:
        compose = self.up(DEPLOY / "tests/dynamodb-local.yaml")
        self.await_health("ringleader-test-dynamodb-1")
        kept, forgotten = (Client(self.host, f"http://127.0.0.1:{port}") for port in (18000, 18001))
        for client in (kept, forgotten):
            client.create_tables()
            self.assertEqual(client.dynamodb("PutItem", Item=ITEM), {})
        for steps in [[["restart"]], [["kill"], ["start"]], [["down"], ["up", "--detach"]]]:
            for step in steps:
                compose(*step)
            self.await_health("ringleader-test-dynamodb-1")
            self.assertEqual(kept.dynamodb("GetItem", Key=ITEM), {"Item": ITEM}, steps)
            self.assertEqual(forgotten.dynamodb("ListTables"), {"TableNames": []}, steps)

    def test_the_cluster_survives_a_kill(self) -> None:
        compose = self.up(DEPLOY / "compose.yaml")
        credentials = run("podman", "exec", "ringleader-test-db1-1", "cat", "/etc/ringleader/credentials")
        client = Client(self.host, "http://127.0.0.1:8001", *signing(credentials))
        self.host.until("three nodes vote", lambda: len(client.voters()) == 3)
        status = ["podman", "exec", "ringleader-test-db1-1", "ringleader", "status", "--check"]
        self.host.until("the cluster is healthy", lambda: succeeds(*status))
        client.write_and_check("founded")
        compose("kill", "db0")
        client.write_and_check("killed")
        compose("start", "db0")
        self.await_health("ringleader-test-db0-1")
        client.url = "http://127.0.0.1:8000"
        client.write_and_check("restarted")
        compose("stop")
        ended = json.loads(run("podman", "inspect", *(f"ringleader-test-db{it}-1" for it in range(3))))
        self.assertEqual([it["State"]["ExitCode"] for it in ended], [0, 0, 0])
