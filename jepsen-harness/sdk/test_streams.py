"""DynamoDB Streams through boto3 and the JavaScript SDK, also while a table splits."""

import pathlib
import shutil
import subprocess
import time

import pytest
from cluster import Cluster
from conftest import STREAMS, client_of, installed
from wire import assert_contains, definitions, index, item, key_schema, values

# The writes that split a table would show in its stream.
pytestmark = [pytest.mark.calm, pytest.mark.unsplit]

BOTH = "NEW_AND_OLD_IMAGES"


def streams_of(endpoint):
    return client_of(endpoint, STREAMS)


@pytest.fixture
def streams(db):
    return streams_of(db.meta.endpoint_url)


def enabled(view=BOTH):
    return {"StreamSpecification": {"StreamEnabled": True, "StreamViewType": view}}


def arn_of(db, table):
    return db.describe_table(TableName=table)["Table"]["LatestStreamArn"]


def shards_of(streams, arn, **request):
    while True:
        page = streams.describe_stream(StreamArn=arn, **request)["StreamDescription"]
        yield from page["Shards"]
        if "LastEvaluatedShardId" not in page:
            return
        request["ExclusiveStartShardId"] = page["LastEvaluatedShardId"]


def read_on(streams, iterator, limit=1000):
    """The records up to the end of a shard, or up to its newest one, and the next iterator."""
    records = []
    while iterator:
        page = streams.get_records(ShardIterator=iterator, Limit=limit)
        assert len(page["Records"]) <= limit
        records += page["Records"]
        iterator = page.get("NextShardIterator")
        if not page["Records"]:
            break
    return records, iterator


def iterator_of(streams, arn, shard, kind="TRIM_HORIZON", **more):
    request = {"StreamArn": arn, "ShardId": shard["ShardId"], "ShardIteratorType": kind, **more}
    return streams.get_shard_iterator(**request)["ShardIterator"]


def records_of(streams, arn):
    iterators = [iterator_of(streams, arn, shard) for shard in shards_of(streams, arn)]
    return [record for iterator in iterators for record in read_on(streams, iterator)[0]]


def wait_until(condition):
    deadline = time.monotonic() + 90
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.1)


@pytest.mark.parametrize("view", ["KEYS_ONLY", "NEW_IMAGE", "OLD_IMAGE", BOTH])
def test_each_view_shows_its_images(db, streams, make, view):
    table, key = make("id", "n:N", **enabled(view)), item(id="a", n=1)
    first, second = {**key, **item(v="one")}, {**key, **item(v="two")}
    db.put_item(TableName=table, Item=first)
    db.update_item(TableName=table, Key=key, UpdateExpression="SET v = :v", **values(v="two"))
    db.delete_item(TableName=table, Key=key)

    def expected(name, old, new):
        old, new = (old if "OLD" in view else None), (new if "NEW" in view else None)
        size = 6 + 10 * (bool(old) + bool(new))
        change = {"Keys": key, "OldImage": old, "NewImage": new, "SizeBytes": size}
        source = {"eventSource": "aws:dynamodb", "awsRegion": "local", "userIdentity": None}
        return {"eventName": name, "dynamodb": {**change, "StreamViewType": view}, **source}

    records = records_of(streams, arn_of(db, table))
    changes = [("INSERT", None, first), ("MODIFY", first, second), ("REMOVE", second, None)]
    assert_contains(records, [expected(*change) for change in changes])
    assert len({record["eventID"] for record in records}) == 3
    created = records[0]["dynamodb"]["ApproximateCreationDateTime"]
    assert abs(created.timestamp() - time.time()) < 60


def test_only_changes_make_records(db, streams, make, fails):
    table = make("id", **enabled())
    for _ in range(2):
        db.put_item(TableName=table, Item=item(id="a"))
    db.delete_item(TableName=table, Key=item(id="absent"))
    put = {"TableName": table, "Item": item(id="b")}
    check = {"TableName": table, "Key": item(id="a"), "ConditionExpression": "attribute_exists(v)"}
    parts = [{"Put": put}, {"ConditionCheck": check}]
    fails("TransactionCanceledException", db.transact_write_items, TransactItems=parts)
    db.transact_write_items(TransactItems=parts[:1])
    db.batch_write_item(RequestItems={table: [{"PutRequest": {"Item": item(id="c")}}]})
    db.execute_statement(Statement=f"INSERT INTO \"{table}\" VALUE {{'id': 'd'}}")
    records = records_of(streams, arn_of(db, table))
    assert sorted(record["dynamodb"]["Keys"]["id"]["S"] for record in records) == list("abcd")


def test_an_expired_item_is_removed_by_the_service(db, streams, make):
    table = make("id", **enabled())
    expiry = {"Enabled": True, "AttributeName": "until"}
    db.update_time_to_live(TableName=table, TimeToLiveSpecification=expiry)
    db.put_item(TableName=table, Item=item(id="a", until=int(time.time()) - 1))
    arn = arn_of(db, table)
    wait_until(lambda: len(records_of(streams, arn)) == 2)
    identity = {"PrincipalId": "dynamodb.amazonaws.com", "Type": "Service"}
    assert_contains(records_of(streams, arn)[1], {"eventName": "REMOVE", "userIdentity": identity})


def test_each_iterator_type_begins_where_it_says(db, streams, make, cluster):
    table = make("id", **enabled())
    arn = arn_of(db, table)
    (shard,) = shards_of(streams, arn)
    for name in "abc":
        db.put_item(TableName=table, Item=item(id=name))
    latest = iterator_of(streams, arn, shard, "LATEST")
    db.put_item(TableName=table, Item=item(id="d"))
    second = {"SequenceNumber": records_of(streams, arn)[1]["dynamodb"]["SequenceNumber"]}
    start = {"SequenceNumber": shard["SequenceNumberRange"]["StartingSequenceNumber"]}
    for iterator, expected in [
        (iterator_of(streams, arn, shard), "abcd"),
        (iterator_of(streams, arn, shard, "AT_SEQUENCE_NUMBER", **start), "abcd"),
        (iterator_of(streams, arn, shard, "AT_SEQUENCE_NUMBER", **second), "bcd"),
        (iterator_of(streams, arn, shard, "AFTER_SEQUENCE_NUMBER", **second), "cd"),
        (latest, "d"),
    ]:
        for node in range(2):
            records, _ = read_on(streams_of(cluster.endpoint(node)), iterator, limit=2)
            assert "".join(it["dynamodb"]["Keys"]["id"]["S"] for it in records) == expected


def test_a_stream_stays_readable_when_it_is_disabled_or_its_table_deleted(db, streams, make, fails):
    table, disabled = make("id"), {"StreamSpecification": {"StreamEnabled": False}}
    assert streams.list_streams(TableName=table)["Streams"] == []
    fails("ValidationException", db.update_table, TableName=table, **disabled)
    db.put_item(TableName=table, Item=item(id="before"))
    first = db.update_table(TableName=table, **enabled())["TableDescription"]["LatestStreamArn"]
    fails("ValidationException", db.update_table, TableName=table, **enabled("KEYS_ONLY"))
    db.put_item(TableName=table, Item=item(id="first"))
    described = db.update_table(TableName=table, **disabled)["TableDescription"]
    assert_contains(described, {"StreamSpecification": None, "LatestStreamArn": first})
    db.put_item(TableName=table, Item=item(id="between"))
    db.update_table(TableName=table, **enabled("KEYS_ONLY"))
    second = arn_of(db, table)
    db.put_item(TableName=table, Item=item(id="second"))
    expected = {"StreamStatus": "ENABLED", "KeySchema": key_schema("id"), "TableName": table}
    assert_contains(streams.describe_stream(StreamArn=second)["StreamDescription"], expected)
    db.delete_table(TableName=table)

    page = streams.list_streams(TableName=table, Limit=1)
    rest = streams.list_streams(TableName=table, ExclusiveStartStreamArn=first)
    assert (page["LastEvaluatedStreamArn"], rest.get("LastEvaluatedStreamArn")) == (first, None)
    assert [it["StreamArn"] for it in page["Streams"] + rest["Streams"]] == [first, second]
    for arn, name in [(first, "first"), (second, "second")]:
        described = streams.describe_stream(StreamArn=arn)["StreamDescription"]
        (shard,) = described["Shards"]
        (record,), iterator = read_on(streams, iterator_of(streams, arn, shard))
        assert (described["StreamStatus"], iterator) == ("DISABLED", None)
        last = shard["SequenceNumberRange"]["EndingSequenceNumber"]
        assert_contains(record["dynamodb"], {"Keys": item(id=name), "SequenceNumber": last})


def test_bad_requests_get_the_errors_of_the_service(db, streams, make, fails):
    arn = arn_of(db, make("id", **enabled()))
    (shard,) = shards_of(streams, arn)
    invalid, missing = "ValidationException", "ResourceNotFoundException"
    fails(invalid, make, "id", StreamSpecification={"StreamEnabled": True})
    fails(missing, streams.list_streams, TableName="no-such-table")
    fails(invalid, streams.describe_stream, StreamArn="x" * 40)
    other = arn.rpartition("/")[0] + "/2015-05-11T21:21:33.291"
    fails(missing, streams.describe_stream, StreamArn=other)
    fails(missing, iterator_of, streams, arn, {"ShardId": "shardId-00000001414562045508-2bac9cd2"})
    fails(invalid, iterator_of, streams, arn, shard, "OLDEST")
    fails(invalid, iterator_of, streams, arn, shard, "AT_SEQUENCE_NUMBER")
    for kind, number in [
        ("LATEST", shard["SequenceNumberRange"]["StartingSequenceNumber"]),
        ("AT_SEQUENCE_NUMBER", "z" * 21),
        ("AFTER_SEQUENCE_NUMBER", "1" * 33),
    ]:
        fails(invalid, iterator_of, streams, arn, shard, kind, SequenceNumber=number)
    iterator = iterator_of(streams, arn, shard)
    fails(invalid, streams.get_records, ShardIterator=iterator, Limit=1001)
    fails(invalid, streams.get_records, ShardIterator=iterator[:-2])


@pytest.fixture(scope="module")
def splitting(server, tmp_path_factory):
    """A cluster that splits partitions at 4 KiB."""
    cluster = Cluster(server, tmp_path_factory.mktemp("split") / "data", "--split-bytes", "4096")
    yield cluster
    cluster.stop()


def test_a_stream_and_an_index_follow_a_table_that_splits(splitting):
    db, streams = client_of(splitting.endpoint(0)), streams_of(splitting.endpoint(1))
    arn = db.create_table(
        TableName="books",
        BillingMode="PAY_PER_REQUEST",
        KeySchema=key_schema("id"),
        AttributeDefinitions=definitions(id="S", shelf="S"),
        GlobalSecondaryIndexes=[index("by_shelf", "shelf")],
        **enabled(),
    )["TableDescription"]["LatestStreamArn"]
    written = {f"book-{number}": [] for number in range(24)}

    def write_all():
        for name, versions in written.items():
            versions.append(item(id=name, shelf=f"{name}-{len(versions)}", text="x" * 400))
            db.put_item(TableName="books", Item=versions[-1])

    wait_until(lambda: write_all() or len(list(shards_of(streams, arn))) >= 5)
    write_all()

    shards, seen = list(shards_of(streams, arn, Limit=2)), {name: [] for name in written}
    for shard in shards:
        records, iterator = read_on(streams, iterator_of(streams, arn, shard), limit=20)
        for record in records:
            seen[record["dynamodb"]["Keys"]["id"]["S"]].append(record["dynamodb"]["NewImage"])
        if "EndingSequenceNumber" in shard["SequenceNumberRange"]:
            children = {"Type": "CHILD_SHARDS", "ShardId": shard["ShardId"]}
            parents = [it["ParentShardId"] for it in shards_of(streams, arn, ShardFilter=children)]
            assert (iterator, parents) == (None, [shard["ShardId"]] * 2)
    assert seen == written

    def equals_the_table(name):
        entries = db.scan(TableName="books", IndexName=name)["Items"]
        return sorted(entries, key=str) == sorted((it[-1] for it in written.values()), key=str)

    wait_until(lambda: equals_the_table("by_shelf"))
    db.update_table(
        TableName="books",
        AttributeDefinitions=definitions(shelf="S"),
        GlobalSecondaryIndexUpdates=[{"Create": index("added", "shelf")}],
    )
    write_all()

    def statuses():
        indexes = db.describe_table(TableName="books")["Table"]["GlobalSecondaryIndexes"]
        return {it["IndexStatus"] for it in indexes}

    wait_until(lambda: statuses() == {"ACTIVE"})
    wait_until(lambda: equals_the_table("added") and equals_the_table("by_shelf"))


def test_javascript_reads_a_stream_across_a_split(splitting):
    directory = installed("sdk-javascript")
    shutil.copy(pathlib.Path(__file__).parent / "javascript" / "streams.mjs", directory)
    command = ["node", "streams.mjs", splitting.endpoint(2)]
    done = subprocess.run(
        command, check=False, cwd=directory, capture_output=True, text=True, timeout=120
    )
    assert done.stdout == "ok\n", done.stdout + done.stderr
