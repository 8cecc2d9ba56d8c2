"""What the tests of access control share: a cluster that checks signatures, its users, and routers."""

import contextlib
import http.client
import json
import os
import subprocess
import tomllib
import uuid

import boto3
from archiving import eventually, new_name
from botocore import xform_name
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from cluster import Cluster
from wire import definitions, key_schema

ACCOUNT = "000000000000"
ARN = f"arn:aws:dynamodb:local:{ACCOUNT}:"
ROOT_KEY = ("root-key", "root-secret")
OK, DENIED = "ok", "AccessDeniedException"
STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}
STREAM_OPERATIONS = ("DescribeStream", "GetRecords", "GetShardIterator", "ListStreams")
SPLIT_BYTES = 65536
# The manual's bound on the time that a change takes to reach every server.
REVOCATION_SECONDS = 2


def allow(actions, resource="*", condition=None, **more):
    """A statement. `actions` are separated by spaces, and have the prefix `dynamodb:` by default."""
    names = [it if ":" in it else f"dynamodb:{it}" for it in actions.split()]
    statement = {"Effect": "Allow", "Action": names, "Resource": resource, "Condition": condition, **more}
    return {name: value for name, value in statement.items() if value}


def deny(*arguments, **more):
    return allow(*arguments, **more, Effect="Deny")


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def leading(pattern):
    return {"ForAllValues:StringLike": {"dynamodb:LeadingKeys": pattern}}


def definition(name, **more):
    keys = {"KeySchema": key_schema("id"), "AttributeDefinitions": definitions(id="S")}
    return {"TableName": name, "BillingMode": "PAY_PER_REQUEST", **keys, **more}


class Caller:
    """One key at one server. No request is retried."""

    def __init__(self, endpoint, key=ROOT_KEY, name=None):
        self.endpoint, self.key, self.name = endpoint, key, name
        self.arn = f"arn:aws:iam::{ACCOUNT}:user/{name}"
        self.clients = {}

    def at(self, endpoint):
        return Caller(endpoint, self.key, self.name)

    def client(self, service):
        if service not in self.clients:
            self.clients[service] = boto3.client(
                service,
                endpoint_url=self.endpoint,
                region_name="local",
                aws_access_key_id=self.key[0],
                aws_secret_access_key=self.key[1],
                config=Config(retries={"total_max_attempts": 1}),
            )
        return self.clients[service]

    @property
    def db(self):
        return self.client("dynamodb")

    def answer(self, operation, **request):
        """boto3's answer, also if it is an error."""
        client = self.client("dynamodbstreams") if operation in STREAM_OPERATIONS else self.db
        try:
            return getattr(client, xform_name(operation))(**request)
        except ClientError as error:
            return error.response

    def outcome(self, operation, **request):
        return outcome_of(self.answer(operation, **request))

    def http(self, method, path, body="", headers=None):
        """The status and the text of the answer to a signed request."""
        request = AWSRequest(method, self.endpoint + path, headers, body.encode())
        SigV4Auth(Credentials(*self.key), "dynamodb", "local").add_auth(request)
        connection = http.client.HTTPConnection(self.endpoint.removeprefix("http://"), timeout=60)
        with contextlib.closing(connection):
            connection.request(method, path, body.encode(), dict(request.headers))
            response = connection.getresponse()
            return response.status, response.read().decode(errors="replace")

    def access(self, command, **members):
        status, text = self.http("POST", "/ringleader/access", json.dumps({"command": command, **members}))
        assert status == 200, text
        return json.loads(text)

    def user(self, *statements, name=None):
        """A new user. Its policy has the same name."""
        name = name or f"user-{uuid.uuid4().hex[:8]}"
        self.access("create-user", user=name)
        if statements:
            self.access("put-policy", policy=name, document=policy(*statements))
            self.access("attach", user=name, policy=name)
        key = self.access("create-key", user=name)
        return Caller(self.endpoint, (key["access_key_id"], key["secret_access_key"]), name)

    def table(self, name=None, **more):
        """The name and the ARN of a new table."""
        name = name or new_name()
        self.db.create_table(**definition(name, **more))
        return name, self.settle(name)["TableArn"]

    def settle(self, table):
        return eventually(
            lambda: self.db.describe_table(TableName=table)["Table"], lambda it: it["TableStatus"] == "ACTIVE"
        )

    def backup(self, table):
        arn = self.db.create_backup(TableName=table, BackupName="copy")["BackupDetails"]["BackupArn"]
        eventually(
            lambda: self.db.describe_backup(BackupArn=arn)["BackupDescription"]["BackupDetails"],
            lambda it: it["BackupStatus"] == "AVAILABLE",
        )
        return arn

    def shard(self, stream):
        """The request for an iterator at the beginning of a stream."""
        first = self.answer("DescribeStream", StreamArn=stream)["StreamDescription"]["Shards"][0]
        return {"StreamArn": stream, "ShardId": first["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}

    def iterator(self, stream):
        return self.answer("GetShardIterator", **self.shard(stream))["ShardIterator"]

    def metric(self, name):
        lines = self.http("GET", "/metrics")[1].splitlines()
        return next(float(it.split()[1]) for it in lines if it.startswith(f"ringleader_{name} "))


def outcome_of(answer):
    return answer.get("Error", {}).get("Code", OK)


@contextlib.contextmanager
def running(*command):
    """Runs a node or a router, and yields the line with which it says that it is ready."""
    with subprocess.Popen([str(it) for it in command], stdout=subprocess.PIPE, text=True) as process:
        try:
            line = process.stdout.readline()
            assert "ready" in line, command
            yield line
        finally:
            process.terminate()


class SecuredCluster(Cluster):
    def __init__(self, server, directory, *arguments, **options):
        self.keys = directory / "root.keys"
        self.keys.write_text(f"[default]\naws_access_key_id = {ROOT_KEY[0]}\naws_secret_access_key = {ROOT_KEY[1]}\n")
        super().__init__(server, directory / "data", "--credentials", str(self.keys), *arguments, **options)
        self.root = Caller(self.endpoint(0))

    def status(self, node: int) -> dict[str, object] | None:
        """What a node says of itself; none if it does not answer."""
        try:
            status, text = Caller(self.endpoint(node)).http("GET", "/ringleader/status")
        except (OSError, http.client.HTTPException):
            return None
        return json.loads(text) if status == 200 else None

    def command(self, *arguments, caller=None):
        """Runs the command line with the key and the server of a caller."""
        caller = caller or self.root
        key = {"AWS_ACCESS_KEY_ID": caller.key[0], "AWS_SECRET_ACCESS_KEY": caller.key[1]}
        command = [self.server, *map(str, arguments), "--endpoint", caller.endpoint]
        return subprocess.run(command, env=os.environ | key, capture_output=True, text=True, timeout=120, check=False)

    @contextlib.contextmanager
    def router(self, *flags):
        """Yields the root at a new router."""
        peer = tomllib.loads((self.directory / "node-0.toml").read_text())["peer_address"]
        files = [f"--{it}-secret-file={self.directory / it}.secret" for it in ("peer", "access")]
        settings = ["--join", peer, "--api-address", "127.0.0.1:0", "--credentials", self.keys, *files]
        with running(self.server, "router", *settings, *flags) as line:
            yield Caller(f"http://{line.split()[-1]}")
