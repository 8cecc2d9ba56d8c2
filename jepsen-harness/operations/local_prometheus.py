"""A real Prometheus on loopback, with the rules of deploy/monitoring on a shorter time scale."""

import json
import re
import subprocess
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from launch import wait_for
from local_nodes import Endpoint, Node

MONITORING = Path(__file__).resolve().parents[2] / "deploy" / "monitoring"
RULE_FILES = ["recording-rules.yml", "alert-rules.yml"]
WINDOWS = {"5m": "10s", "15m": "90s", "1h": "90s", "1d": "5m", "1w": "10m", "30d": "20m"}


def shorten(rules: str) -> str:
    """Changes durations, and nothing else."""
    rules = re.sub(r"(?<=[\[:])\d+[mhdw](?=[\]:])", lambda it: WINDOWS[it[0]], rules)
    # As in the real rules, ten minutes outlast a five-minute window.
    rules = re.sub(r"for: (\w+)", lambda it: "for: 4s" if it[1] in ("1m", "2m", "5m") else "for: 15s", rules)
    return re.sub(r"interval: \w+", "interval: 1s", rules)


class Prometheus(Endpoint):
    """Use it with `contextlib.closing`. With a certificate `authority`, it scrapes over TLS."""

    def __init__(self, directory: Path, nodes: list[Node], authority: Path | None = None) -> None:
        super().__init__()
        self.directory = directory
        for name in RULE_FILES:
            (directory / name).write_text(shorten((MONITORING / name).read_text()))
        self.scrape(nodes)
        job: dict[str, Any] = {"job_name": "ringleader", "file_sd_configs": [{"files": ["targets.json"]}]}
        if authority:
            job |= {"scheme": "https", "tls_config": {"ca_file": str(authority)}}
        intervals = {"scrape_interval": "2s", "evaluation_interval": "1s"}
        config = {"global": intervals, "rule_files": RULE_FILES, "scrape_configs": [job]}
        (directory / "prometheus.yml").write_text(json.dumps(config))
        command = [
            "prometheus",
            f"--config.file={directory / 'prometheus.yml'}",
            f"--storage.tsdb.path={directory / 'samples'}",
            f"--web.listen-address={self.address}",
        ]
        with (directory / "prometheus.log").open("w") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def scrape(self, nodes: list[Node]) -> None:
        (self.directory / "targets.new").write_text(json.dumps([{"targets": [it.address for it in nodes]}]))
        (self.directory / "targets.new").rename(self.directory / "targets.json")

    def query(self, expression: str) -> list[Any]:
        """The series of the result, without those whose value is not a number."""
        self.wait_for_200("/-/ready")
        status, body = self.call("GET", "/api/v1/query?" + urlencode({"query": expression}))
        assert status == 200, f"{expression}: {body}"
        return [it for it in body["data"]["result"] if it["value"][1] != "NaN"]

    def wait_for_data(self, expression: str) -> None:
        wait_for(f"{expression} returns data", lambda: self.query(expression))

    def firing(self) -> set[str]:
        alerts = self.query('ALERTS{alertstate="firing"}')
        return {it["metric"]["alertname"].removeprefix("Ringleader") for it in alerts}

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
