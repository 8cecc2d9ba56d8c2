#!/usr/bin/env python3
"""Writes the data directories of feature level 4 that released/backups.rs opens.

    make_backup_fixture.py PATH/TO/ringleader NAME

stores fixtures/NAME-backups.tar.gz. Its cluster has a partitioned table with point-in-time recovery, a backup, a
restored table, an export and an import. Then its archive went away, so the journals hold transactions and a second
table waits to be deleted. Half of those transactions precede a clean stop, and the others are only in the log.
The archive is inside data-0.
"""

from __future__ import annotations

import sys
import tempfile
import time
from pathlib import Path

from make_fixtures import EPOCH_S, NODES, Cluster, Json, pack, wait_until

FLAGS = ["--archive=data-0/archive", "--buckets=out=out", "--split-bytes=6000"]
ITEMS = 40


def definition(name: str) -> Json:
    return {
        "TableName": name,
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "N"}],
        "BillingMode": "PAY_PER_REQUEST",
    }


def write(cluster: Cluster, table: str, keys: range, text: str) -> None:
    puts = [{"Put": {"TableName": table, "Item": {"pk": {"N": str(key)}, "text": {"S": text * 400}}}} for key in keys]
    cluster.call("TransactWriteItems", TransactItems=puts)


def run_jobs(cluster: Cluster) -> list[tuple[str, Json]]:
    """Returns the requests that describe them."""
    backup = {"BackupArn": cluster.call("CreateBackup", TableName="live", BackupName="first")["BackupDetails"]["BackupArn"]}
    wait_until("the backup is done", lambda: "AVAILABLE" in str(cluster.call("DescribeBackup", **backup)))
    cluster.call("RestoreTableFromBackup", TargetTableName="restored", **backup)
    export = cluster.call("ExportTableToPointInTime", TableArn="live", S3Bucket="out")["ExportDescription"]
    wait_until("the export is done", lambda: "COMPLETED" in str(cluster.call("ListExports")))
    imported = cluster.call(
        "ImportTable",
        S3BucketSource={"S3Bucket": "out"},
        InputFormat="DYNAMODB_JSON",
        TableCreationParameters=definition("imported"),
    )["ImportTableDescription"]
    wait_until("the import is done", lambda: "COMPLETED" in str(cluster.call("ListImports")))
    return [
        ("DescribeBackup", backup),
        ("DescribeExport", {"ExportArn": export["ExportArn"]}),
        ("DescribeImport", {"ImportArn": imported["ImportArn"]}),
        ("DescribeTable", {"TableName": "restored"}),
    ]


def fill(cluster: Cluster) -> Json:
    for node in NODES:
        cluster.start(node, "--bootstrap", *FLAGS)
    for table, count in [("live", ITEMS), ("deleted", 3)]:
        cluster.call("CreateTable", **definition(table))
        recovery = {"PointInTimeRecoveryEnabled": True}
        cluster.call("UpdateContinuousBackups", TableName=table, PointInTimeRecoverySpecification=recovery)
        write(cluster, table, range(count), "a")
    reads = run_jobs(cluster)
    # The tables split meanwhile.
    time.sleep(15)
    archive = cluster.directory / "data-0/archive"
    away = archive.rename(cluster.directory / "away")
    write(cluster, "live", range(ITEMS // 2), "b")
    for process in cluster.processes.values():
        process.terminate()
        process.wait()
    for node in NODES:
        cluster.start(node, *FLAGS)
    write(cluster, "live", range(ITEMS // 2, ITEMS), "c")
    cluster.call("DeleteTable", TableName="deleted")
    reads += [("Scan", {"TableName": table, "ConsistentRead": True}) for table in ["restored", "imported", "live"]]
    answers = [{"operation": name, "request": it, "answer": cluster.call(name, **it)} for name, it in reads]
    cluster.kill()
    away.rename(archive)
    return {"settings": cluster.settings, "unix_s": EPOCH_S + 600, "reads": answers}


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    fixture = Path(__file__).resolve().parent / "fixtures" / f"{sys.argv[2]}-backups.tar.gz"
    if fixture.exists():
        sys.exit(f"{fixture} exists, and a fixture is never regenerated")
    with tempfile.TemporaryDirectory() as directory:
        cluster = Cluster(Path(sys.argv[1]).resolve(), Path(directory), 1, NODES)
        try:
            pack(Path(directory), fill(cluster), fixture)
        finally:
            cluster.kill()


if __name__ == "__main__":
    main()
