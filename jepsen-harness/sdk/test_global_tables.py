"""Global tables through boto3, on `ringleader dev --regions`."""

import time

import pytest
from cluster import Cluster, eventually
from conftest import STREAMS, client_of
from wire import definitions, item, key_schema

pytestmark = pytest.mark.calm
TABLE = {"TableName": "orders"}


def test_items_and_settings_follow_also_after_a_restart_with_a_delay(server, tmp_path, request):
    def start(*flags):
        dev = Cluster(server, tmp_path, "--single", "--regions=east,west", *flags)
        request.addfinalizer(dev.stop)
        return dev, client_of(dev.endpoint(0), region="east"), client_of(dev.endpoint(1), region="west")

    def replicas(db):
        return [(it["RegionName"], it["ReplicaStatus"]) for it in db.describe_table(**TABLE)["Table"]["Replicas"]]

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
