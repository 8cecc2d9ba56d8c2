"""On-demand backups and point-in-time recovery through boto3."""

import datetime
import time

import pytest
from archiving import (
    EVERY_TYPE,
    INVALID,
    checking_client,
    contents,
    eventually,
    moment,
    new_name,
    protect,
    put,
    recovery_of,
    set_recovery,
)
from cluster import Cluster
from wire import assert_contains, definitions, index, item, key_schema

pytestmark = pytest.mark.calm

UNITS = {"ReadCapacityUnits": 7, "WriteCapacityUnits": 9}
LOCAL, GLOBAL, OTHER = index("local", "id", "price"), index("global", "shelf"), index("other", "price")
BOOKS = [item(id=str(n), n=n, shelf="top", price=n) for n in range(5)]


@pytest.fixture
def db(db):
    return checking_client(db.meta.endpoint_url)


@pytest.fixture
def books(db, make):
    indexes = {"LocalSecondaryIndexes": [LOCAL], "GlobalSecondaryIndexes": [GLOBAL, OTHER]}
    table = make("id", "n:N", attributes={"shelf": "S", "price": "N"}, **indexes)
    put(db, table, *BOOKS)
    return table


def available(db, arn):
    return eventually(
        lambda: db.describe_backup(BackupArn=arn)["BackupDescription"],
        lambda it: it["BackupDetails"]["BackupStatus"] == "AVAILABLE",
    )


def back_up(db, table, name="nightly"):
    details = db.create_backup(TableName=table, BackupName=name)["BackupDetails"]
    assert_contains(details, {"BackupName": name, "BackupStatus": "CREATING", "BackupType": "USER"})
    available(db, details["BackupArn"])
    return details["BackupArn"]


def restore(db, **request):
    call = db.restore_table_from_backup if "BackupArn" in request else db.restore_table_to_point_in_time
    described = call(**{"TargetTableName": new_name(), **request})["TableDescription"]
    summary = {"RestoreInProgress": True, "SourceBackupArn": request.get("BackupArn")}
    assert_contains(described, {"TableStatus": "CREATING", "RestoreSummary": summary})
    return described["TableName"]


def drop(db, table):
    db.delete_table(TableName=table)
    db.get_waiter("table_not_exists").wait(TableName=table, WaiterConfig={"Delay": 1, "MaxAttempts": 120})


@pytest.fixture(params=["backup", "time"])
def source(db, books, request):
    """The members of a restore that name `books`."""
    if request.param == "backup":
        return {"BackupArn": back_up(db, books)}
    return {"SourceTableArn": protect(db, books), "UseLatestRestorableTime": True}


def test_a_backup_outlives_its_table_until_it_is_deleted(db, make, fails):
    table = make("id")
    put(db, table, EVERY_TYPE)
    arn = back_up(db, table)
    put(db, table, item(id="later"))
    drop(db, table)
    expected = {"TableName": table, "ItemCount": 1, "KeySchema": key_schema("id"), "BillingMode": "PAY_PER_REQUEST"}
    assert_contains(available(db, arn)["SourceTableDetails"], expected)
    assert contents(db, restore(db, BackupArn=arn, TargetTableName=table)) == [EVERY_TYPE]

    assert db.delete_backup(BackupArn=arn)["BackupDescription"]["BackupDetails"]["BackupStatus"] == "DELETED"
    assert db.list_backups(TableName=table, BackupType="ALL")["BackupSummaries"] == []
    fails("BackupNotFoundException", db.describe_backup, BackupArn=arn)
    fails("BackupNotFoundException", db.delete_backup, BackupArn=arn)
    fails("BackupNotFoundException", restore, db, BackupArn=arn)
    assert contents(db, table) == [EVERY_TYPE]


def test_a_restore_keeps_the_capacity_and_drops_the_stream_ttl_tags_and_recovery(db, wire, make):
    stream = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
    tags = [{"Key": "team", "Value": "shop"}]
    table = make("id", BillingMode="PROVISIONED", ProvisionedThroughput=UNITS, StreamSpecification=stream, Tags=tags)
    db.update_time_to_live(TableName=table, TimeToLiveSpecification={"Enabled": True, "AttributeName": "until"})
    protect(db, table)
    arn = back_up(db, table)
    features = {"StreamDescription": stream, "TimeToLiveDescription": {"AttributeName": "until"}}
    assert_contains(available(db, arn)["SourceTableFeatureDetails"], features)

    target = restore(db, BackupArn=arn)
    described = wire.settle(target)
    assert_contains(described, {"ProvisionedThroughput": UNITS, "StreamSpecification": None})
    assert db.list_tags_of_resource(ResourceArn=described["TableArn"])["Tags"] == []
    assert db.describe_time_to_live(TableName=target)["TimeToLiveDescription"]["TimeToLiveStatus"] == "DISABLED"
    assert recovery_of(db, target) == {"PointInTimeRecoveryStatus": "DISABLED"}
    assert contents(db, target) == []


def test_backups_are_listed_by_page_time_and_type(db, make):
    table = make("id")
    arns = [back_up(db, table)]
    between = moment()
    arns += [back_up(db, table), back_up(db, table)]

    def pages(**request):
        found = db.get_paginator("list_backups").paginate(**{"TableName": table, **request})
        return [[it["BackupArn"] for it in page["BackupSummaries"]] for page in found]

    assert pages(Limit=2) == [arns[:2], arns[2:]]
    assert pages(TimeRangeUpperBound=between) == [arns[:1]]
    assert pages(TimeRangeLowerBound=between, BackupType="ALL") == [arns[1:]]
    assert pages(BackupType="SYSTEM") == pages(BackupType="AWS_BACKUP") == pages(TableName="absent") == [[]]


def test_a_restore_has_all_indexes_unless_it_overrides_them(db, wire, books, source, fails):
    whole = restore(db, **source)
    for name in ["local", "global", "other"]:
        eventually(lambda name=name: contents(db, whole, IndexName=name) == BOOKS)

    kept = [{**GLOBAL, "ProvisionedThroughput": UNITS}]
    billing = {"BillingModeOverride": "PROVISIONED", "ProvisionedThroughputOverride": UNITS}
    part = restore(db, **source, **billing, GlobalSecondaryIndexOverride=kept, LocalSecondaryIndexOverride=[])
    described = wire.settle(part)
    expected = {"GlobalSecondaryIndexes": kept, "LocalSecondaryIndexes": None, "ProvisionedThroughput": UNITS}
    assert_contains(described, expected)
    assert {it["AttributeName"] for it in described["AttributeDefinitions"]} == {"id", "n", "shelf"}
    assert contents(db, part) == BOOKS

    limits = {"MaxReadRequestUnits": 500, "MaxWriteRequestUnits": 400}
    limited = restore(db, **source, OnDemandThroughputOverride=limits, GlobalSecondaryIndexOverride=[])
    assert_contains(wire.settle(limited), {"OnDemandThroughput": limits, "GlobalSecondaryIndexes": None})

    fails("TableAlreadyExistsException", restore, db, **source, TargetTableName=books)
    for wrong in [
        {"GlobalSecondaryIndexOverride": [index("added", "shelf")]},
        {"GlobalSecondaryIndexOverride": [index("global", "price")]},
        {"BillingModeOverride": "PROVISIONED"},
        {"ProvisionedThroughputOverride": UNITS},
        {"SSESpecificationOverride": {"Enabled": True, "KMSMasterKeyId": "alias/mine"}},
        {"TargetTableName": "no spaces"},
    ]:
        fails(INVALID, restore, db, **source, **wrong)


def test_each_time_restores_the_items_of_that_time(db, make):
    table = make("id")
    put(db, table, item(id="a", v=1), item(id="b"))
    protect(db, table)
    put(db, table, item(id="a", v=2), item(id="c"))
    between = moment()
    db.delete_item(TableName=table, Key=item(id="b"))
    for when, expected in [
        ({"UseLatestRestorableTime": True}, [item(id="a", v=2), item(id="c")]),
        ({"RestoreDateTime": between}, [item(id="a", v=2), item(id="b"), item(id="c")]),
        ({"RestoreDateTime": recovery_of(db, table)["EarliestRestorableDateTime"]}, [item(id="a", v=1), item(id="b")]),
    ]:
        assert contents(db, restore(db, SourceTableName=table, **when)) == expected


def test_the_window_survives_a_new_period_but_not_a_pause(db, make, fails):
    table = make("id")
    protect(db, table)
    first = recovery_of(db, table)
    assert_contains(first, {"PointInTimeRecoveryStatus": "ENABLED", "RecoveryPeriodInDays": 35})
    shorter = {"RecoveryPeriodInDays": 7, "EarliestRestorableDateTime": first["EarliestRestorableDateTime"]}
    assert_contains(set_recovery(db, table, RecoveryPeriodInDays=7), shorter)
    fails(INVALID, set_recovery, db, table, RecoveryPeriodInDays=36)
    fails(INVALID, set_recovery, db, table, False, RecoveryPeriodInDays=7)

    earlier = {"SourceTableName": table, "RestoreDateTime": moment()}
    assert set_recovery(db, table, False) == {"PointInTimeRecoveryStatus": "DISABLED"}
    fails("PointInTimeRecoveryUnavailableException", restore, db, **earlier)
    moment()
    protect(db, table)
    fails("InvalidRestoreTimeException", restore, db, **earlier)


def test_deleting_a_table_with_recovery_leaves_a_system_backup(db, make, fails):
    table = make("id")
    protect(db, table)
    put(db, table, item(id="the last write"))
    drop(db, table)
    [summary] = eventually(lambda: db.list_backups(TableName=table, BackupType="SYSTEM")["BackupSummaries"])
    assert db.list_backups(TableName=table)["BackupSummaries"] == []
    details = available(db, summary["BackupArn"])["BackupDetails"]
    assert details["BackupName"] == f"{table}$DeletedTableBackup"
    lifetime = details["BackupExpiryDateTime"] - details["BackupCreationDateTime"]
    assert round(lifetime / datetime.timedelta(days=1)) == 35
    fails(INVALID, db.delete_backup, BackupArn=summary["BackupArn"])
    assert contents(db, restore(db, BackupArn=summary["BackupArn"])) == [item(id="the last write")]


def test_bad_requests_get_the_errors_of_the_model(db, make, fails):
    table, latest = make("id"), {"UseLatestRestorableTime": True}
    arn = protect(db, table)
    fails("TableNotFoundException", back_up, db, "absent")
    fails("TableNotFoundException", set_recovery, db, "absent")
    fails("TableNotFoundException", recovery_of, db, "absent")
    fails("TableNotFoundException", restore, db, SourceTableName="absent", **latest)
    for suffix in ["01700000000000-0123abcd", "../../format"]:
        fails("BackupNotFoundException", restore, db, BackupArn=f"{arn}/backup/{suffix}")
    for offset in [-3600, 3600]:
        fails("InvalidRestoreTimeException", restore, db, SourceTableName=table, RestoreDateTime=time.time() + offset)
    fails(INVALID, back_up, db, table, "no spaces")
    fails(INVALID, db.list_backups, Limit=101)
    fails(INVALID, db.list_backups, BackupType="MINE")
    fails(INVALID, restore, db, **latest)
    fails(INVALID, restore, db, SourceTableName=table)
    fails(INVALID, restore, db, SourceTableName=table, SourceTableArn=arn, **latest)
    fails(INVALID, restore, db, SourceTableName=table, RestoreDateTime=time.time(), **latest)


def test_a_backup_is_in_use_while_it_is_created(server, tmp_path, fails):
    # At this rate, the copy takes at least 16 s.
    cluster = Cluster(server, tmp_path / "data", environment={"RINGLEADER_BACKUP_RATE": str(1 << 20)})
    try:
        db = checking_client(cluster.endpoint(0))
        key = {"KeySchema": key_schema("id"), "AttributeDefinitions": definitions(id="S")}
        db.create_table(TableName="large", BillingMode="PAY_PER_REQUEST", **key)
        put(db, "large", *(item(id=str(n), text="x" * 400_000) for n in range(42)))
        arn = db.create_backup(TableName="large", BackupName="slow")["BackupDetails"]["BackupArn"]
        assert [it["BackupStatus"] for it in db.list_backups()["BackupSummaries"]] == ["CREATING"]
        fails("BackupInUseException", db.delete_backup, BackupArn=arn)
        fails("BackupInUseException", restore, db, BackupArn=arn)
    finally:
        cluster.stop()
