"""`SSESpecification` on a plain `ringleader dev`, and on one without a key."""

import contextlib

import pytest
from archiving import new_name
from cluster import Cluster
from securing import Caller, definition
from wire import assert_contains, item

pytestmark = pytest.mark.calm

ON, OFF = {"Enabled": True}, {"Enabled": False}


def files_with_an_item(cluster, caller, table):
    """Writes an item and backs it up. Returns the backup, and the files in which the item is readable."""
    text, found = new_name(), []
    caller.db.put_item(TableName=table, Item=item(id=text, value=text))
    backup = caller.backup(table)
    for file in cluster.directory.rglob("*"):
        with contextlib.suppress(FileNotFoundError, IsADirectoryError):
            if text.encode() in file.read_bytes():
                found.append(file)
    return backup, found


def encryption_of_files(cluster, backup):
    """Whether each file of a backup has an envelope. Compression alone can hide a text from a search."""
    folder = cluster.directory / "archive/backups" / backup.rpartition("/")[2]
    return {b"RLCRYPT1" in it.read_bytes() for it in folder.rglob("*") if it.is_file()}


def test_a_plain_dev_cluster_encrypts(cluster):
    caller, copy = Caller(cluster.endpoint(1)), new_name()
    table, _ = caller.table(SSESpecification=ON)
    enabled = {"SSEDescription": {"Status": "ENABLED", "SSEType": "KMS"}}
    assert_contains(caller.settle(table), enabled)
    backup, readable = files_with_an_item(cluster, caller, table)
    assert readable == []
    assert encryption_of_files(cluster, backup) == {True}
    caller.db.restore_table_from_backup(BackupArn=backup, TargetTableName=copy)
    assert_contains(caller.settle(copy), enabled)
    for specification, expected in [(OFF, {"SSEDescription": None}), (ON, enabled)]:
        caller.db.update_table(TableName=table, SSESpecification=specification)
        assert_contains(caller.settle(table), expected)


def test_a_server_without_a_key_names_the_setting(server, tmp_path, request):
    cluster = Cluster(server, tmp_path / "data", "--single", "--no-encryption")
    request.addfinalizer(cluster.stop)
    caller = Caller(cluster.endpoint(0))
    table, _ = caller.table(SSESpecification=OFF)
    backup, readable = files_with_an_item(cluster, caller, table)
    assert readable
    assert encryption_of_files(cluster, backup) == {False}
    encrypted = definition("never", SSESpecification=ON)
    source = {"S3BucketSource": {"S3Bucket": "files"}, "InputFormat": "CSV"}
    for answer in [
        caller.answer("CreateTable", **encrypted),
        caller.answer("UpdateTable", TableName=table, SSESpecification=ON),
        caller.answer("ImportTable", **source, TableCreationParameters=encrypted),
        caller.answer("RestoreTableFromBackup", BackupArn=backup, TargetTableName="never", SSESpecificationOverride=ON),
    ]:
        assert answer["Error"]["Code"] == "ValidationException"
        assert "encryption_key_file" in answer["Error"]["Message"]
    assert caller.db.list_tables()["TableNames"] == [table]
    assert "SSEDescription" not in caller.settle(table)
