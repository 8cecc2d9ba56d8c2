#!/usr/bin/env python3
"""Writes the data directories that the tests in this folder open.

    make_fixtures.py PATH/TO/ringleader NAME

runs two three-node clusters of that binary, with one group and with four, and stores each as
fixtures/NAME-groups-N.tar.gz. An archive holds the data directories and recorded.json: the cluster's
settings, and read requests with the answers that the binary gave just before it was killed.

The same workload runs twice: once before the last checkpoint and once after it, so that every kind of
command is both in the trees and in the tail of the log. The one-group cluster also has a trimmed log,
a node that joined by snapshot and a membership change in the tail. The nodes' clocks show 2030-01-01;
the tests set theirs likewise, so that request tokens and times to live do not depend on today's date.

Existing fixtures are never regenerated. Add a new NAME for each new format version.
"""

from __future__ import annotations

import hashlib
import json
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tooling" / "python"))

import launch

Json = dict[str, Any]

EPOCH_S = 1_893_456_000
DAY_S = 86_400
NODES = [0, 1, 2]
STREAM_OPERATIONS = {"DescribeStream", "GetShardIterator", "GetRecords"}
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    launch.wait_for(what, condition)


class Cluster:
    def __init__(
        self, binary: Path, directory: Path, groups: int, members: list[int]
    ) -> None:
        self.binary, self.directory = binary, directory
        self.settings = f"groups = {groups}\nmembers = {members}\n"
        apis, peers = ([launch.new_address() for _ in range(4)] for _ in range(2))
        self.ports, self.peer_ports = ([int(it.rpartition(":")[2]) for it in each] for each in (apis, peers))
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        for node, (api, peer) in enumerate(zip(apis, peers)):
            settings = f"id = {node}\nelection_timeout_ms = 1500\n{self.settings}{launch.replicas(peers)}"
            launch.configure(directory / f"{node}.toml", f"data-{node}", api, peer, settings)
        offset_ms = int((EPOCH_S - time.time()) * 1000)
        (directory / "clock.toml").write_text(
            f"number = 1\nclock.wall_offset_ms = {offset_ms}\n"
        )

    def start(self, node: int, *arguments: str) -> None:
        config, log = self.directory / f"{node}.toml", self.directory / f"{node}.log"
        log.unlink(missing_ok=True)
        self.processes[node] = launch.serve_until_ready(
            self.binary, config, log, "--inject-faults=clock.toml", *arguments, environment={"RINGLEADER_LOG": "info"}
        )

    def kill(self) -> None:
        for process in self.processes.values():
            process.kill()
        for process in self.processes.values():
            process.wait()
        self.processes.clear()

    def ask(self, operation: str, request: Json, node: int = 0) -> tuple[int, Json]:
        url = f"http://127.0.0.1:{self.ports[node]}/"
        service = "DynamoDBStreams" if operation in STREAM_OPERATIONS else "DynamoDB"
        headers = {"x-amz-target": f"{service}_20120810.{operation}"}
        try:
            with OPENER.open(
                urllib.request.Request(url, json.dumps(request).encode(), headers)
            ) as it:
                return it.status, json.loads(it.read() or "{}")
        except urllib.error.HTTPError as error:
            return error.code, json.load(error)

    def call(self, operation: str, **request: Any) -> Json:
        # HTTP 503 means that the request had no effect.
        while (answered := self.ask(operation, request))[0] == 503:
            time.sleep(0.1)
        assert answered[0] == 200, (operation, answered)
        return answered[1]

    def status(self, node: int) -> Json:
        with OPENER.open(
            f"http://127.0.0.1:{self.ports[node]}/ringleader/status"
        ) as answer:
            return dict(json.load(answer))

    def level(self) -> int:
        return int(self.status(0).get("feature_level", 1))

    def statuses(self, node: int) -> list[Json]:
        status = self.status(node)
        return [status, *status.get("groups", [])]

    def change_members(self, change: str, member: int) -> None:
        command = [str(self.binary), "members", change, str(member)]
        for node in self.processes:
            command += ["--endpoint", f"127.0.0.1:{self.ports[node]}"]

        def is_done() -> bool:
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            return done.returncode == 0 or "it is so already" in done.stderr

        wait_until(f"members {change} {member} is done", is_done)

    def settle(self) -> None:
        """Waits until the leaders have no background work left and all nodes have applied it."""

        def applied() -> list[list[int]]:
            return [[it["applied"] for it in self.statuses(node)] for node in NODES]

        def is_settled() -> bool:
            before = applied()
            time.sleep(2)
            return applied() == [before[0]] * len(NODES)

        wait_until("the cluster is idle", is_settled)


def schema(*names: str) -> list[Json]:
    return [
        {"AttributeName": it, "KeyType": kind}
        for it, kind in zip(names, ["HASH", "RANGE"])
    ]


def attributes(**types: str) -> list[Json]:
    return [
        {"AttributeName": name, "AttributeType": kind} for name, kind in types.items()
    ]


def index(name: str, keys: list[str], projection: str, **more: Any) -> Json:
    return {
        "IndexName": name,
        "KeySchema": schema(*keys),
        "Projection": {"ProjectionType": projection, **more},
    }


def key(number: int) -> Json:
    return {"pk": {"S": f"künstler-{number % 4}"}, "sk": {"N": f"{number - 10}.5"}}


def item(number: int) -> Json:
    result = {
        **key(number),
        "rank": {"N": str(1000 - number * 7)},
        "plays": {"N": str(number)},
        "title": {"S": f"Lied ♫ {number}"},
        "flag": {"BOOL": number % 2 == 0},
        "nothing": {"NULL": True},
        "big": {"N": "1.2345678901234567890123456789012345678E+100"},
        "doc": {
            "M": {"list": {"L": [{"S": ""}, {"N": "-1"}, {"M": {}}, {"B": "AP8="}]}}
        },
        "strings": {"SS": ["a", "b", f"s{number}"]},
        "numbers": {"NS": ["0.25", str(number + 1)]},
        "blobs": {"BS": ["AA==", "AQI="]},
    }
    if number % 3:
        result |= {
            "genre": {"S": f"genre-{number % 5}"},
            "code": {"B": "AA" + "AEIM"[number % 4] + "="},
        }
    if number % 4 == 1:
        result["expires"] = {
            "N": str(EPOCH_S + DAY_S * (1 if number % 8 == 1 else 365))
        }
    return result


def create_table(cluster: Cluster, table: str) -> str:
    created = cluster.call(
        "CreateTable",
        TableName=table,
        BillingMode="PAY_PER_REQUEST",
        AttributeDefinitions=attributes(pk="S", sk="N", rank="N", genre="S"),
        KeySchema=schema("pk", "sk"),
        GlobalSecondaryIndexes=[
            index("by-genre", ["genre", "rank"], "ALL"),
            index("dropped", ["rank"], "KEYS_ONLY"),
        ],
        LocalSecondaryIndexes=[
            index("by-rank", ["pk", "rank"], "INCLUDE", NonKeyAttributes=["title"])
        ],
        Tags=[{"Key": "owner", "Value": table}, {"Key": "dropped", "Value": "x"}],
    )
    return str(created["TableDescription"]["TableArn"])


def wait_for_indexes(cluster: Cluster, table: str) -> None:
    def are_active() -> bool:
        indexes = cluster.call("DescribeTable", TableName=table)["Table"][
            "GlobalSecondaryIndexes"
        ]
        return all(it["IndexStatus"] == "ACTIVE" for it in indexes)

    wait_until(f"the indexes of {table} are active", are_active)


def write_items(cluster: Cluster, table: str, first: int) -> Json:
    """Writes items `first` to `first + 19` in every way. Returns a transaction that has a token."""
    puts = [{"PutRequest": {"Item": item(first + it)}} for it in range(16)]
    cluster.call("BatchWriteItem", RequestItems={table: puts})
    cluster.call(
        "BatchWriteItem", RequestItems={table: [{"DeleteRequest": {"Key": key(first)}}]}
    )
    absent = "attribute_not_exists(pk)"
    cluster.call(
        "PutItem", TableName=table, Item=item(first + 16), ConditionExpression=absent
    )
    refused = {
        "TableName": table,
        "Item": key(first + 16),
        "ConditionExpression": absent,
    }
    assert cluster.ask("PutItem", refused)[0] == 400
    expired = item(first + 18) | {"expires": {"N": str(EPOCH_S - 60)}}
    cluster.call("PutItem", TableName=table, Item=expired)
    cluster.call(
        "UpdateItem",
        TableName=table,
        Key=key(first + 2),
        UpdateExpression="SET #r = #r - :one, genre = :text, fresh = if_not_exists(fresh, :one), "
        "doc.#l = list_append(doc.#l, :list) REMOVE nothing ADD plays :one DELETE strings :set",
        ConditionExpression="(plays BETWEEN :low AND :high OR plays IN (:one, :low)) "
        "AND NOT contains(title, :text) AND begins_with(title, :prefix) AND size(strings) > :one "
        "AND attribute_type(flag, :type) AND attribute_exists(doc.#l[1]) AND plays <> :high",
        ExpressionAttributeNames={"#r": "rank", "#l": "list"},
        ExpressionAttributeValues={
            ":one": {"N": "1"},
            ":low": {"N": "0"},
            ":high": {"N": "999"},
            ":text": {"S": "moved"},
            ":prefix": {"S": "Lied"},
            ":type": {"S": "BOOL"},
            ":list": {"L": [{"BOOL": True}]},
            ":set": {"SS": ["a"]},
        },
        ReturnValues="UPDATED_NEW",
    )
    cluster.call(
        "UpdateItem",
        TableName=table,
        Key=key(first + 3),
        AttributeUpdates={"plays": {"Action": "ADD", "Value": {"N": "5"}}},
        Expected={"flag": {"ComparisonOperator": "NOT_NULL"}},
    )
    cluster.call(
        "DeleteItem", TableName=table, Key=key(first + 4), ReturnValues="ALL_OLD"
    )
    add = {
        "UpdateExpression": "ADD plays :n",
        "ExpressionAttributeValues": {":n": {"N": "100"}},
    }
    exists = {"ConditionExpression": "attribute_exists(pk)"}
    transaction = {
        "ClientRequestToken": f"{table}-{first}",
        "TransactItems": [
            {"Update": {"TableName": table, "Key": key(first + 6), **add}},
            {"Put": {"TableName": table, "Item": item(first + 19)}},
            {"Delete": {"TableName": table, "Key": key(first + 7)}},
            {"ConditionCheck": {"TableName": table, "Key": key(first + 8), **exists}},
        ],
    }
    cluster.call("TransactWriteItems", **transaction)
    return transaction


def workload(cluster: Cluster, tables: list[str]) -> list[Json]:
    """Creates tables and uses every kind of command on them. Returns the transactions."""
    transactions = []
    for table in tables:
        arn = create_table(cluster, table)
        cluster.call(
            "TagResource", ResourceArn=arn, Tags=[{"Key": "stage", "Value": "größer"}]
        )
        cluster.call("UntagResource", ResourceArn=arn, TagKeys=["dropped"])
        time_to_live = {"Enabled": True, "AttributeName": "expires"}
        cluster.call(
            "UpdateTimeToLive", TableName=table, TimeToLiveSpecification=time_to_live
        )
        transactions.append(write_items(cluster, table, 0))
        cluster.call(
            "UpdateTable",
            TableName=table,
            AttributeDefinitions=attributes(code="B"),
            GlobalSecondaryIndexUpdates=[
                {"Create": index("by-code", ["code"], "KEYS_ONLY")}
            ],
        )
        wait_for_indexes(cluster, table)
        dropped = [{"Delete": {"IndexName": "dropped"}}]
        cluster.call(
            "UpdateTable", TableName=table, GlobalSecondaryIndexUpdates=dropped
        )
        wait_for_indexes(cluster, table)
    create_table(cluster, "deleted")
    write_items(cluster, "deleted", 20 * len(cluster.call("ListTables")["TableNames"]))
    cluster.call("DeleteTable", TableName="deleted")
    return transactions


def record(cluster: Cluster, tables: list[str]) -> list[Json]:
    """Reads everything that a client can see."""
    reads: list[tuple[str, Json]] = [("ListTables", {})]
    for table in tables:
        name = {"TableName": table}
        arn = cluster.call("DescribeTable", **name)["Table"]["TableArn"]
        reads += [("DescribeTable", name), ("DescribeTimeToLive", name), ("Scan", name)]
        reads += [("ListTagsOfResource", {"ResourceArn": arn})]
        reads += [
            ("Scan", {**name, "IndexName": it})
            for it in ["by-genre", "by-code", "by-rank"]
        ]
        query = {
            "KeyConditionExpression": "pk = :pk",
            "ExpressionAttributeValues": {":pk": key(2)["pk"]},
        }
        reads += [
            ("Query", name | query),
            ("Query", {**name, **query, "IndexName": "by-rank"}),
        ]
        reads += [("GetItem", {**name, "Key": key(2)})]
    recorded = []
    for operation, request in reads:
        answer = cluster.call(operation, **request)
        assert "LastEvaluatedKey" not in answer
        assert all(
            cluster.ask(operation, request, node) == (200, answer) for node in NODES
        )
        recorded.append({"operation": operation, "request": request, "answer": answer})
    return recorded


def use_level_2(cluster: Cluster, table: str) -> list[Json]:
    """Creates a table with what feature level 2 adds, and records reads of it."""
    keys = [("genre", "HASH"), ("pk", "HASH"), ("rank", "RANGE"), ("sk", "RANGE")]
    composite = index("composite", [], "ALL")
    composite["KeySchema"] = [{"AttributeName": a, "KeyType": b} for a, b in keys]
    cluster.call(
        "CreateTable",
        TableName=table,
        BillingMode="PAY_PER_REQUEST",
        AttributeDefinitions=attributes(pk="S", sk="N", rank="N", genre="S"),
        KeySchema=schema("pk", "sk"),
        GlobalSecondaryIndexes=[composite],
    )
    for number in [1, 41, 61]:
        cluster.call(
            "PutItem", TableName=table, Item=item(number) | {"expires": {"N": "0"}}
        )
    cluster.call(
        "ExecuteStatement",
        Statement=f'UPDATE "{table}" SET plays = plays + 1 WHERE pk = ? AND sk = ?',
        Parameters=list(key(1).values()),
    )
    query = {
        "TableName": table,
        "IndexName": "composite",
        "KeyConditionExpression": "genre = :genre AND pk = :pk",
        "ExpressionAttributeValues": {":genre": item(1)["genre"], ":pk": key(1)["pk"]},
    }
    wait_until(
        "the index is full", lambda: cluster.call("Query", **query)["Count"] == 3
    )
    reads: list[tuple[str, Json]] = [
        ("Query", query),
        ("DescribeTable", {"TableName": table}),
    ]
    return [
        {"operation": name, "request": request, "answer": cluster.call(name, **request)}
        for name, request in reads
    ]


def one_table_per_group(prefix: str, groups: int) -> list[str]:
    """Table names that cover all groups. The server places a table by the hash of its name."""
    found: dict[int, str] = {}
    for name in (f"{prefix}-{number}" for number in range(100)):
        digest = hashlib.sha256(name.encode()).digest()
        found.setdefault(int.from_bytes(digest[:2], "big") % groups, name)
    return sorted(found.values())


def fill(cluster: Cluster, groups: int) -> Json:
    is_trimmed = groups == 1
    small_checkpoints = ["--checkpoint-bytes", "65536"]
    for node in [0, 1, 3] if is_trimmed else NODES:
        cluster.start(node, "--bootstrap", *small_checkpoints)
    old, new = one_table_per_group("old", groups), one_table_per_group("new", groups)
    transactions = workload(cluster, old)
    has_level_2 = cluster.level() >= 2
    reads = use_level_2(cluster, "composite-old") if has_level_2 else []
    # These writes cause checkpoints; in the one-group cluster they also fill the first segment.
    padding = key(99) | {"padding": {"S": "x" * (300_000 if is_trimmed else 70_000)}}
    for table in old:
        for _ in range(60 if is_trimmed else 2):
            cluster.call("PutItem", TableName=table, Item=padding)
        cluster.call("DeleteItem", TableName=table, Key=key(99))
    if is_trimmed:
        cluster.start(2, "--bootstrap", *small_checkpoints)
        cluster.change_members("--add", 2)
    cluster.settle()
    running = list(cluster.processes)
    cluster.kill()
    for node in running:
        cluster.start(node)
    transactions += [write_items(cluster, table, 20) for table in old] + workload(
        cluster, new
    )
    reads += use_level_2(cluster, "composite-new") if has_level_2 else []
    if is_trimmed:
        cluster.change_members("--remove", 3)
    cluster.settle()
    return {
        "settings": cluster.settings,
        "unix_s": EPOCH_S,
        "applied": [it["applied"] for it in cluster.statuses(0)],
        "transactions": transactions,
        "reads": reads + record(cluster, old + new),
    }


def make(binary: Path, archive: Path, groups: int) -> None:
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        cluster = Cluster(
            binary, directory, groups, [0, 1, 3] if groups == 1 else NODES
        )
        try:
            recorded = fill(cluster, groups)
        finally:
            cluster.kill()
        pack(directory, recorded, archive)


def pack(directory: Path, recorded: Json, archive: Path) -> None:
    (directory / "recorded.json").write_text(json.dumps(recorded, indent=1))
    # Most of a segment is zeros, which tar leaves out once they are holes.
    for path in filter(Path.is_file, directory.glob("data-*/**/*.*")):
        subprocess.run(["fallocate", "--dig-holes", path], check=True)
    names = ["recorded.json", *sorted(it.name for it in directory.glob("data-[0-2]"))]
    tar = ["tar", "--sparse", "--sort=name", "--numeric-owner"]
    tar += ["--owner=0", "--group=0", "-I", "gzip -9n"]
    subprocess.run([*tar, "-cf", archive, *names], cwd=directory, check=True)
    print(f"{archive}: {archive.stat().st_size} bytes")


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    for groups in [1, 4]:
        archive = (
            Path(__file__).resolve().parent
            / "fixtures"
            / f"{sys.argv[2]}-groups-{groups}.tar.gz"
        )
        if archive.exists():
            sys.exit(f"{archive} exists, and a fixture is never regenerated")
        make(Path(sys.argv[1]).resolve(), archive, groups)


if __name__ == "__main__":
    main()
