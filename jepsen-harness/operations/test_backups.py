"""Restores agree with the history under faults, and an archive in S3 outlives an outage and the whole cluster."""

import os
import random
import re
import shutil
import signal
import subprocess
import time
from collections import Counter
from contextlib import closing
from datetime import datetime

import bank
import pytest
from launch import wait_for
from local_nodes import Cluster, program
from local_s3 import ENVIRONMENT, REGION, S3

KEY, NUMBER = {"AttributeName": "id", "KeyType": "HASH"}, {"AttributeName": "n", "KeyType": "RANGE"}
SHELF, ALL = {"AttributeName": "shelf"}, {"Projection": {"ProjectionType": "ALL"}}
BOOKS = {
    "TableName": "books",
    "BillingMode": "PAY_PER_REQUEST",
    "AttributeDefinitions": [{"AttributeName": it, "AttributeType": "S"} for it in ("id", "n", "shelf")],
    "KeySchema": [KEY, NUMBER],
    "GlobalSecondaryIndexes": [{"IndexName": "global", "KeySchema": [KEY | SHELF], **ALL}],
}
LOCAL_INDEX = {"IndexName": "local", "KeySchema": [KEY, NUMBER | SHELF], **ALL}


def call(node, operation, **body):
    status, answer = node.dynamodb(operation, **body)
    assert status == 200, f"{operation}: {answer}"
    return answer


def insist(node, operation, **body):
    """Repeats an idempotent request after a server error, as an SDK would."""
    answers = []
    wait_for(
        f"{operation} is answered",
        lambda: answers.append(node.dynamodb(operation, **body)) or answers[-1],
        lambda it: it[0] in (200, 400),
    )
    status, answer = answers[-1]
    assert status == 200, f"{operation}: {answer}"
    return answer


def contents(node, table, **request):
    wait_for(
        f"{table} is active",
        lambda: insist(node, "DescribeTable", TableName=table)["Table"]["TableStatus"] == "ACTIVE",
    )
    items = {}
    while True:
        page = insist(node, "Scan", TableName=table, ConsistentRead="IndexName" not in request, **request)
        items |= {it["id"]["S"]: it for it in page["Items"]}
        if "LastEvaluatedKey" not in page:
            return items
        request["ExclusiveStartKey"] = page["LastEvaluatedKey"]


def report(node, table):
    """Unlike DescribeContinuousBackups, this does not hurry the archive."""
    return next((it for it in node.listed("/ringleader/backups", "tables") if it["table"] == table), {"windows": []})


def latest(node, table):
    return max((datetime.fromisoformat(it["to"]).timestamp() for it in report(node, table)["windows"]), default=0)


def protect(node, table):
    specification = {"PointInTimeRecoveryEnabled": True}
    insist(node, "UpdateContinuousBackups", TableName=table, PointInTimeRecoverySpecification=specification)
    wait_for(f"{table} can be restored", lambda: latest(node, table))


def restored(node, when):
    name = f"restored-{time.monotonic_ns()}"
    call(node, "RestoreTableToPointInTime", SourceTableName=bank.TABLE, TargetTableName=name, RestoreDateTime=when)
    items = contents(node, name)
    node.dynamodb("DeleteTable", TableName=name)
    return items


def partitions(node):
    return sum(it["table"] == bank.TABLE for it in node.listed("/ringleader/partitions", "partitions"))


def open_bank(node):
    node.create_table(bank.TABLE)
    protect(node, bank.TABLE)
    for account in bank.ACCOUNTS:
        insist(node, "PutItem", TableName=bank.TABLE, Item=bank.opening(account))


def wait_for_transfers(transfers, count):
    goal = len(transfers.acknowledged()) + count
    wait_for(f"{goal} transfers are acknowledged", lambda: len(transfers.acknowledged()), lambda it: it >= goal)


def coordinator(cluster):
    """The leader of group 0."""
    leaders = []

    def look():
        answers = {node: node.call("GET", "/ringleader/status") for node in cluster.running()}
        leaders[:] = [node for node, (status, body) in answers.items() if status == 200 and body["role"] == "leader"]
        return len(leaders) == 1

    wait_for("one node leads group 0", look)
    return leaders[0]


def gauge(cluster, name):
    text = "".join(node.call("GET", "/metrics")[1] for node in cluster.running())
    return max(map(int, re.findall(rf'ringleader_archive_{name}{{table="{bank.TABLE}"}} (\d+)', text)), default=None)


def kill(node):
    assert node.stop() == -signal.SIGKILL
    time.sleep(random.uniform(1, 4))
    node.start()


def pause(node):
    node.process.send_signal(signal.SIGSTOP)
    time.sleep(random.uniform(2, 6))
    node.process.send_signal(signal.SIGCONT)


def test_restores_to_random_times_agree_with_transfers_under_faults(tmp_path):
    with closing(Cluster(tmp_path, program(), bank.SPLIT_SETTING, f"--archive={tmp_path / 'archive'}")) as cluster:
        cluster.found(3)
        node = cluster.nodes[0]
        open_bank(node)
        wait_for("the table has 16 partitions", lambda: partitions(node), lambda it: it >= 16)
        with closing(bank.Transfers(cluster.nodes)) as transfers:
            wait_for_transfers(transfers, 50)
            start, at_first = time.time(), partitions(node)
            for fault, hits_leader in [(kill, True), (pause, True), (kill, False), (pause, False)] * 2:
                leader = coordinator(cluster)
                victim = leader if hits_leader else random.choice([it for it in cluster.nodes if it is not leader])
                fault(victim)
                victim.wait_for_200("/readyz")
                wait_for_transfers(transfers, 50)
            end = time.time()
            wait_for("the last fault is archived", lambda: latest(node, bank.TABLE) > end)
        history, final = transfers.history, contents(node, bank.TABLE)
        outcomes = dict(Counter(it.outcome for it in history.values()))
        print(f"{end - start:.0f} s of faults on {at_first} to {partitions(node)} partitions: {outcomes}")
        assert bank.violations(history, time.time(), final, final) == []

        # Half of the times fall within a transfer that took effect. Slow ones, which met a fault, are likelier.
        applied = [history[number] for item in final.values() for number in bank.log_of(item)]
        applied = [it for it in applied if it.ended < end]
        chosen = random.choices(applied, [it.ended - it.begun for it in applied], k=10)
        for period in [(start, end)] * 10 + [(it.begun, it.ended) for it in chosen]:
            when = round(random.uniform(*period), 3)
            assert bank.violations(history, when, restored(random.choice(cluster.nodes), when), final) == [], when


def test_the_check_reports_each_kind_of_wrong_restore():
    payer, payee = bank.ACCOUNTS[:2]
    transfer = bank.Transfer({payer: -5, payee: 5}, 10, 20, "acknowledged")
    before = {it: bank.opening(it) for it in bank.ACCOUNTS}
    after = before | {
        account: {"balance": {"N": bank.OPENING_BALANCE + amount}, "log": {"L": [{"N": 0}]}}
        for account, amount in transfer.changes.items()
    }

    def verdict(when, items, final=after):
        return "\n".join(bank.violations({0: transfer}, when, items, final))

    assert verdict(15, before) == verdict(15, after) == ""
    assert "lost" in verdict(21, before)
    assert "too late" in verdict(9, after)
    assert "never had" in verdict(15, after, before)
    assert re.match("the sum.*\ntorn", verdict(15, before | {payer: after[payer]}))
    transfer.outcome = "refused"
    assert "refused" in verdict(15, after)


@pytest.fixture
def s3(tmp_path, monkeypatch):
    for name in [it for it in os.environ if it.startswith("AWS_")]:
        monkeypatch.delenv(name)
    for name, value in ENVIRONMENT.items():
        monkeypatch.setenv(name, value)
    with closing(S3(tmp_path / "s3", "vault", "lake")) as server:
        server.start()
        yield server


def archive_flags(s3):
    return "--archive=s3://vault/main", f"--s3-endpoint={s3.url}", f"--s3-region={REGION}"


def shelve(node, numbers, shelf):
    for number in numbers:
        book = {"id": f"book-{number}", "n": str(number), "shelf": f"{shelf}-{number % 7}", "text": "x" * 1000}
        insist(node, "PutItem", TableName="books", Item={name: {"S": it} for name, it in book.items()})


def check_outage(cluster, s3, transfers):
    """Returns a time at which S3 was down."""
    node = cluster.nodes[0]

    def description():
        answer = insist(node, "DescribeContinuousBackups", TableName=bank.TABLE)
        return answer["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]

    s3.close()
    wait_for("the metrics show the failure", lambda: gauge(cluster, "failing"))
    wait_for_transfers(transfers, 50)
    during = round(time.time(), 3)
    shelve(node, range(40, 80), "outage")
    wait_for("the lag grows", lambda: gauge(cluster, "lag_seconds") or 0, lambda it: it >= 20)
    wait_for("the backlog shows", lambda: gauge(cluster, "backlog_bytes"))
    wait_for("the report names the archive", lambda: report(node, bank.TABLE), lambda it: "vault" in str(it))
    wait_for("the API shows the failure", description, lambda it: "FailureMessage" in it)
    assert description()["LatestRestorableDateTime"] < during
    assert "ContinuousBackupsUnavailable" in str(node.dynamodb("CreateBackup", TableName="books", BackupName="now"))
    wait_for_transfers(transfers, 50)

    s3.start()
    back = time.time()
    wait_for("the archive catches up", lambda: latest(node, bank.TABLE) > back)
    print(f"the archive caught up {time.time() - back:.1f} s after S3 was back")
    wait_for("the metrics recover", lambda: (gauge(cluster, "failing"), gauge(cluster, "gap")) == (0, 0))
    return during


def check_export_and_import(node, s3):
    arn = insist(node, "DescribeTable", TableName="books")["Table"]["TableArn"]
    begun = call(node, "ExportTableToPointInTime", TableArn=arn, S3Bucket="lake", S3Prefix="my books+é")

    def description():
        return insist(node, "DescribeExport", ExportArn=begun["ExportDescription"]["ExportArn"])["ExportDescription"]

    wait_for("the export is complete", description, lambda it: it["ExportStatus"] == "COMPLETED")
    s3.client.head_object(Bucket="lake", Key=description()["ExportManifest"])
    source = {"S3BucketSource": {"S3Bucket": "lake", "S3KeyPrefix": "my books+é/"}, "InputCompressionType": "GZIP"}
    table = BOOKS | {"TableName": "imported"}
    call(node, "ImportTable", **source, InputFormat="DYNAMODB_JSON", TableCreationParameters=table)
    assert contents(node, "imported") == contents(node, "books")


def test_an_archive_in_s3_outlives_an_outage_and_all_nodes(tmp_path, s3):
    def command(*arguments):
        done = subprocess.run([program(), "backup", *arguments], capture_output=True, text=True, timeout=600, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        print(done.stdout)

    flags = archive_flags(s3)
    with closing(Cluster(tmp_path / "lost", program(), "split_bytes = 65536", *flags, "--buckets=s3://lake")) as lost:
        lost.found(3)
        node = lost.nodes[0]
        open_bank(node)
        call(node, "CreateTable", **BOOKS, LocalSecondaryIndexes=[LOCAL_INDEX])
        shelve(node, range(60), "first")
        protect(node, "books")
        with closing(bank.Transfers(lost.nodes)) as transfers:
            during = check_outage(lost, s3, transfers)
            of_outage = restored(node, during)
            check_export_and_import(node, s3)
            # This table has a backup, and no point-in-time recovery.
            imported = contents(node, "imported")
            arn = call(node, "CreateBackup", TableName="imported", BackupName="only")["BackupDetails"]["BackupArn"]
            wait_for("it is available", lambda: "AVAILABLE" in str(insist(node, "DescribeBackup", BackupArn=arn)))
            insist(node, "DeleteItem", TableName="books", Key={"id": {"S": "book-0"}, "n": {"S": "0"}})
            books, written = contents(node, "books"), time.time()
            insist(node, "DescribeContinuousBackups", TableName="books")
            wait_for("both are archived", lambda: min(latest(node, it) for it in ("books", bank.TABLE)) > written)
            wait_for_transfers(transfers, 50)
            # The recovery restores all tables to the latest time that they have in common.
            promised, destroyed = min(latest(node, it) for it in ("books", bank.TABLE)), time.time()
            lost.close()
    for node in lost.nodes:
        shutil.rmtree(node.directory / "data")

    command("verify", *flags)
    with closing(Cluster(tmp_path / "new", program(), 'region = "elsewhere"', *flags)) as new:
        new.found(5)
        node = new.nodes[4]
        command("restore", *flags, "--allow-older", f"--endpoint=http://{node.address}")
        assert insist(node, "ListTables")["TableNames"] == [bank.TABLE, "books", "imported"]
        assert contents(node, "books") == contents(node, "books", IndexName="local") == books
        assert contents(node, "imported") == imported
        wait_for("its index is whole", lambda: contents(node, "books", IndexName="global") == books)
        wait_for("its index is whole", lambda: contents(node, "imported", IndexName="global") == imported)
        accounts = contents(node, bank.TABLE)

    # One more round may have ended after the last report.
    history = transfers.history
    reached = max(promised, *(history[number].begun for it in accounts.values() for number in bank.log_of(it)))
    print(f"the new cluster lacks the last {destroyed - reached:.1f} s")
    assert bank.violations(history, reached, accounts, accounts) == []
    assert bank.violations(history, during, of_outage, accounts) == []
