"""The fixtures as an application's tests use them. They need the installed wheel, and boto3."""

import functools
import time
from pathlib import Path

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError, EndpointConnectionError
from ringleader import Cluster, RingleaderError

ONCE = Config(retries={"total_max_attempts": 1})
ITEM = {"id": {"S": "1"}, "genre": {"S": "jazz"}}


def connect(node, config=None):
    return boto3.client("dynamodb", **node.client_options(), config=config)


def create(client, **more):
    client.create_table(
        TableName="songs",
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        **{
            "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
            "BillingMode": "PAY_PER_REQUEST",
            **more,
        },
    )


def read(client):
    return client.get_item(TableName="songs", Key={"id": ITEM["id"]}, ConsistentRead=True)["Item"]


@pytest.mark.parametrize("turn", range(2))
def test_each_test_gets_an_empty_server_through_the_environment(ringleader, turn):
    client = boto3.client("dynamodb")
    assert client.meta.endpoint_url == ringleader.endpoint
    assert client.list_tables()["TableNames"] == []
    create(client, SSESpecification={"Enabled": True, "KMSMasterKeyId": "alias/mine"})
    client.put_item(TableName="songs", Item=ITEM)
    assert read(client) == ITEM


@functools.cache
def cached_client():
    return boto3.client("dynamodb")


@pytest.mark.parametrize("turn", range(2))
def test_a_client_that_is_cached_between_tests_finds_each_server(ringleader, turn):
    assert cached_client().list_tables()["TableNames"] == []
    create(cached_client())


def test_a_test_may_have_both_fixtures(ringleader, ringleader_cluster):
    create(connect(ringleader))
    assert connect(ringleader_cluster).list_tables()["TableNames"] == []


def test_a_killed_node_is_down_until_it_restarts(ringleader_cluster):
    first = connect(ringleader_cluster.nodes[0], ONCE)
    create(first)
    ringleader_cluster.kill(0)
    with pytest.raises(EndpointConnectionError):
        first.list_tables()
    connect(ringleader_cluster).put_item(TableName="songs", Item=ITEM)
    ringleader_cluster.restart(0)
    assert read(first) == ITEM


def test_the_only_node_keeps_its_data_through_a_kill(ringleader):
    client = connect(ringleader)
    create(client)
    client.put_item(TableName="songs", Item=ITEM)
    ringleader.kill(0)
    ringleader.restart(0)
    assert read(client) == ITEM


@pytest.mark.parametrize("is_provisioned", [False, True])
def test_a_throttled_table_refuses_writes(ringleader_cluster, is_provisioned):
    client = connect(ringleader_cluster, ONCE)
    units = {"ReadCapacityUnits": 1000, "WriteCapacityUnits": 1000}
    create(client, **({"BillingMode": "PROVISIONED", "ProvisionedThroughput": units} if is_provisioned else {}))
    for _ in range(20):
        client.put_item(TableName="songs", Item=ITEM)
    ringleader_cluster.throttle("songs")
    with pytest.raises(ClientError, match=r"Thr(ottling|oughputExceeded)"):
        for _ in range(20):
            client.put_item(TableName="songs", Item=ITEM)


@pytest.mark.ringleader(index_lag=2)
def test_a_delayed_index_shows_a_write_later(ringleader):
    client = connect(ringleader)
    index = {
        "IndexName": "by-genre",
        "KeySchema": [{"AttributeName": "genre", "KeyType": "HASH"}],
        "Projection": {"ProjectionType": "ALL"},
    }
    definitions = [{"AttributeName": it, "AttributeType": "S"} for it in ITEM]
    create(client, AttributeDefinitions=definitions, GlobalSecondaryIndexes=[index])
    start = time.monotonic()
    client.put_item(TableName="songs", Item=ITEM)
    while not client.scan(TableName="songs", IndexName="by-genre")["Items"]:
        assert time.monotonic() - start < 30
        time.sleep(0.05)
    assert time.monotonic() - start > 1.5


def test_nothing_is_left_and_wrong_flags_are_named():
    with Cluster() as cluster:
        node = cluster.nodes[0]
    assert not node.config.exists()
    assert not Path(f"/proc/{node.process}").exists()
    with pytest.raises(RingleaderError, match="--colour"):
        Cluster(arguments=["--colour"])
