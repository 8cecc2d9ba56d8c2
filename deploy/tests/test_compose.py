"""Runs the services of the Compose file as processes."""

import json
import shutil
import subprocess
import unittest

from api_client import Client, signing
from host import DEPLOY, RINGLEADER, Host, Sandbox, run, succeeds

NODES = ["db0", "db1", "db2"]


class Compose(unittest.TestCase):
    def setUp(self):
        self.host = Host()
        self.addCleanup(self.host.close)
        text = run("docker-compose", "-f", str(DEPLOY / "compose.yaml"), "config", "--format=json")
        self.services, self.addresses = json.loads(text)["services"], {}

    def start(self, name):
        service = self.services[name]
        self.addresses[name] = next(self.host.addresses)
        self.host.publish({address: [it] for it, address in self.addresses.items()})
        mounts = {it["target"]: self.host.directory(it["source"]) for it in service["volumes"]}
        command = (service.get("entrypoint") or [RINGLEADER]) + (service.get("command") or [])
        # Compose leaves a variable without a value unset.
        environment = {key: it for key, it in service.get("environment", {}).items() if it is not None}
        return self.host.start_in(Sandbox(self.addresses[name], mounts), name, command, environment)

    def is_healthy(self, name):
        return succeeds(*(it.replace("localhost", name) for it in self.services[name]["healthcheck"]["test"][1:]))

    def up(self, nodes):
        self.assertEqual(self.start("secret").wait(), 0)
        init = self.start("init")
        for name in nodes:
            self.start(name)
        self.assertEqual(init.wait(), 0, self.host.log("init"))
        self.host.until("all nodes are healthy", lambda: all(map(self.is_healthy, NODES)))

    def test_the_nodes_get_the_archive_and_its_credentials(self):
        shell = ["env", "RINGLEADER_ARCHIVE=s3://vault", "S3_ACCESS_KEY_ID=vault", "AWS_ACCESS_KEY_ID=personal"]
        text = run(*shell, "docker-compose", "-f", str(DEPLOY / "compose.yaml"), "config", "--format=json")
        for name in NODES:
            found = json.loads(text)["services"][name]["environment"]
            self.assertEqual((found["RINGLEADER_ARCHIVE"], found["AWS_ACCESS_KEY_ID"]), ("s3://vault", "vault"))

    def test_the_cluster_is_founded_once(self):
        self.up(NODES)
        credentials = (self.host.directory("secret") / "credentials").read_text()
        client = Client(self.host, "http://db0:8000", *signing(credentials))
        self.assertIsNone(Client(self.host, client.url).dynamodb("ListTables"), "an unsigned request is served")
        self.host.until("three nodes vote", lambda: len(client.voters()) == 3)
        client.write_and_check("founded")

        self.host.close()
        self.up(NODES)
        client.write_and_check("moved")

        # The founder comes back empty and alone.
        self.host.close()
        (founder,) = [it for it in NODES if "founding a cluster" in self.host.log(it)]
        shutil.rmtree(self.host.directory(founder))
        self.start(founder)
        self.host.until("it waits", lambda: "cannot join yet" in self.host.log(founder).splitlines()[-1])
        init = [RINGLEADER, "init", f"--join={founder}:7000", "--timeout=2"]
        secret = f"--peer-secret-file={self.host.directory('secret')}/peer.secret"
        for command, code, cause in [(init, 2, "peer secret"), ([*init, secret], 3, "Connection refused")]:
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            self.assertEqual((done.returncode, cause in done.stderr), (code, True), done.stderr)
        self.up(set(NODES) - {founder})
        self.host.until("a new node votes", lambda: len(client.voters().keys() - {0}) == 3)
        client.write_and_check("wiped")
        self.assertEqual(self.host.log("init").count("founded cluster"), 1)
