"""SeaweedFS on loopback, as a real S3 server that checks signatures."""

import json
import subprocess
from pathlib import Path

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from launch import new_address, wait_for

KEY, SECRET, REGION = "test", "test-secret", "us-east-1"
ENVIRONMENT = {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_EC2_METADATA_DISABLED": "true"}
FLAGS = [
    "-ip=127.0.0.1",
    "-ip.bind=127.0.0.1",
    "-master.telemetry=false",
    "-master.volumeSizeLimitMB=64",
    "-volume.max=64",
    "-volume.preStopSeconds=0",
    "-filer.localSocket=filer.sock",
    "-s3",
    "-s3.config=identities.json",
    "-s3.localSocket=s3.sock",
    "-s3.port.iceberg=0",
]


class S3:
    """Use it with `contextlib.closing`. It keeps its ports and its objects over a restart."""

    def __init__(self, directory: Path, *buckets: str) -> None:
        directory.mkdir()
        self.directory, self.buckets = directory, buckets
        self.process: subprocess.Popen[bytes] | None = None
        self.ports = {
            f"{part}.{kind}": new_address().partition(":")[2]
            for part in ("master", "volume", "filer", "s3")
            for kind in ("port", "port.grpc")
        }
        self.url = f"http://127.0.0.1:{self.ports['s3.port']}"
        identity = {"name": KEY, "credentials": [{"accessKey": KEY, "secretKey": SECRET}], "actions": ["Admin"]}
        (directory / "identities.json").write_text(json.dumps({"identities": [identity]}))
        self.client = boto3.client(
            "s3",
            endpoint_url=self.url,
            region_name=REGION,
            aws_access_key_id=KEY,
            aws_secret_access_key=SECRET,
            config=Config(retries={"total_max_attempts": 1}, proxies={}),
        )

    def start(self) -> None:
        ports = [f"-{name}={port}" for name, port in self.ports.items()]
        command = ["weed", "-logtostderr", "server", f"-dir={self.directory}", *FLAGS, *ports]
        with (self.directory / "weed.log").open("a") as log:
            self.process = subprocess.Popen(command, cwd=self.directory, stdout=log, stderr=log)
        wait_for("every bucket takes objects", self._probe, lambda error: error is None)

    def _probe(self) -> str | None:
        assert self.process and self.process.poll() is None, f"see {self.directory / 'weed.log'}"
        try:
            existing = {it["Name"] for it in self.client.list_buckets()["Buckets"]}
            for bucket in self.buckets:
                if bucket not in existing:
                    self.client.create_bucket(Bucket=bucket)
                self.client.put_object(Bucket=bucket, Key="probe", Body=b"probe")
        except (BotoCoreError, ClientError) as error:
            return str(error)
        return None

    def close(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
