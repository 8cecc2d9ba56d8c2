"""Global tables through boto3, on `ringleader dev --regions`."""

import time
import urllib.request

import pytest
from cluster import Cluster, eventually
from conftest import STREAMS, client_of
from wire import definitions, item, key_schema

pytestmark = pytest.mark.calm
TABLE = {"TableName": "orders"}


def replicas(db):
    return [(it["RegionName"], it["ReplicaStatus"]) for it in db.describe_table(**TABLE)["Table"].get("Replicas", [])]


def test_items_and_settings_follow_also_after_a_restart_with_a_delay(server, tmp_path, request):
    def start(*flags):
        dev = Cluster(server, tmp_path, "--single", "--regions=east,west", *flags)
        request.addfinalizer(dev.stop)
        return dev, client_of(dev.endpoint(0), region="east"), client_of(dev.endpoint(1), region="west")

    dev, east, west = start()
    keys = {"KeySchema": key_schema("id"), "AttributeDefinitions": definitions(id="S")}
    east.create_table(**TABLE, **keys, BillingMode="PAY_PER_REQUEST")
    for region, more in (("east", {}), ("north", {}), ("west", {"MultiRegionConsistency": "STRONG"})):
        with pytest.raises(east.exceptions.ClientError, match="ValidationException"):
            east.update_table(**TABLE, ReplicaUpdates=[{"Create": {"RegionName": region}}], **more)
    east.update_table(**TABLE, ReplicaUpdates=[{"Create": {"RegionName": "west"}}])
    eventually(lambda: replicas(east) == [("west", "ACTIVE")])
    assert replicas(west) == [("east", "ACTIVE")]
    west.update_time_to_live(**TABLE, TimeToLiveSpecification={"Enabled": True, "AttributeName": "until"})
    eventually(lambda: east.describe_time_to_live(**TABLE)["TimeToLiveDescription"].get("AttributeName") == "until")
    dev.stop()

    dev, east, west = start("--replication-delay-ms=500")
    started = time.monotonic()
    east.put_item(**TABLE, Item=item(id="a"))
    eventually(lambda: west.scan(**TABLE)["Items"] == [item(id="a")])
    assert time.monotonic() - started >= 0.5
    streams = client_of(dev.endpoint(1), STREAMS, region="west")
    arn = west.describe_table(**TABLE)["Table"]["LatestStreamArn"]
    [shard] = streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]
    at = streams.get_shard_iterator(StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON")
    [record] = streams.get_records(ShardIterator=at["ShardIterator"])["Records"]
    assert record["dynamodb"]["NewImage"] == item(id="a")


class Pair:
    """Two regions of one node each, half a second apart, with a table in `east`."""

    def __init__(self, server, directory):
        self.dev = Cluster(server, directory, "--single", "--regions=east,west", "--replication-delay-ms=250")
        self.east = client_of(self.dev.endpoint(0), region="east")
        self.west = client_of(self.dev.endpoint(1), region="west")
        keys = {"KeySchema": key_schema("id"), "AttributeDefinitions": definitions(id="S")}
        self.east.create_table(**TABLE, **keys, BillingMode="PAY_PER_REQUEST")

    def switch_west(self, action):
        urllib.request.urlopen(f"{self.dev.endpoint(1)}/ringleader/regions?action={action}", b"").close()


@pytest.fixture
def pair(server, tmp_path):
    pair = Pair(server, tmp_path)
    yield pair
    pair.dev.stop()


def change(db, action, region):
    db.update_table(**TABLE, ReplicaUpdates=[{action: {"RegionName": region}}])


def test_a_deleted_replica_delivers_its_writes_after_a_long_outage(pair):
    # The copy takes a round trip for each MiB, so it is still running at the cut.
    for number in range(60):
        pair.east.put_item(**TABLE, Item=item(id=str(number), text="x" * 300_000))
    change(pair.east, "Create", "west")
    eventually(lambda: pair.west.list_tables()["TableNames"])
    with pytest.raises(pair.west.exceptions.ResourceInUseException):
        pair.west.put_item(**TABLE, Item=item(id="59"))
    pair.east.delete_table(**TABLE)
    eventually(lambda: replicas(pair.west) == [("east", "DELETING")])
    pair.switch_west("cut")
    assert pair.west.describe_table(**TABLE)["Table"]["ItemCount"] < 60
    time.sleep(13)  # A region counts as silent after 10 s.
    pair.switch_west("restore")
    eventually(lambda: not pair.east.list_tables()["TableNames"])
    assert sum(page["Count"] for page in pair.west.get_paginator("scan").paginate(**TABLE, Select="COUNT")) == 60


def test_replicas_that_remove_each_other_become_ordinary_tables(pair):
    pair.east.put_item(**TABLE, Item=item(id="a"))
    change(pair.east, "Create", "west")
    eventually(lambda: replicas(pair.east) == [("west", "ACTIVE")])
    pair.switch_west("cut")
    change(pair.east, "Delete", "west")
    with pytest.raises(pair.east.exceptions.ResourceInUseException):
        pair.east.delete_table(**TABLE)
    change(pair.west, "Delete", "east")
    pair.switch_west("restore")
    eventually(lambda: replicas(pair.east) == replicas(pair.west) == [])
    for db in (pair.east, pair.west):
        assert db.scan(**TABLE)["Items"] == [item(id="a")]
        db.put_item(**TABLE, Item=item(id="b"))
