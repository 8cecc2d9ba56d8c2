"""Throttling as boto3 sees it. These tests run clusters of their own, with admission control on."""

import contextlib
import itertools
import json
import subprocess
import time
import tomllib
import urllib.request
import uuid

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from cluster import Cluster
from conftest import ROOT

pytestmark = pytest.mark.calm

PROVISIONED = "ProvisionedThroughputExceededException"
NO_RETRIES = Config(retries={"total_max_attempts": 1})
NAMES = itertools.count()


def connect(make, endpoint, config=NO_RETRIES):
    keys = {"aws_access_key_id": "any", "aws_secret_access_key": "any"}
    return make("dynamodb", endpoint_url=endpoint, region_name="local", config=config, **keys)


@pytest.fixture(scope="module")
def cluster(server, tmp_path_factory):
    settings = ["on_demand_period_seconds=2", "scaling_period_seconds=1", "table_units=20000"]
    flags = [f"--admission-setting={it}" for it in settings]
    directory = tmp_path_factory.mktemp("admission") / "data"
    cluster = Cluster(server, directory, "--admission", "global", *flags)
    yield cluster
    cluster.stop()


@pytest.fixture(scope="module")
def clients(cluster):
    return [connect(boto3.client, cluster.endpoint(node)) for node in range(3)]


def units(reads, writes):
    return {"ReadCapacityUnits": reads, "WriteCapacityUnits": writes}


def create(db, reads=None, writes=None, index=None, **options):
    """A table with the key `id`; on demand without units. `index` are the settings of `by-day`."""
    name = f"limited-{next(NAMES)}"
    options |= (
        {"ProvisionedThroughput": units(reads, writes)} if reads else {"BillingMode": "PAY_PER_REQUEST"}
    )
    if index is not None:
        schema = [{"AttributeName": "day", "KeyType": "HASH"}]
        options["GlobalSecondaryIndexes"] = [
            {"IndexName": "by-day", "KeySchema": schema, "Projection": {"ProjectionType": "ALL"}} | index
        ]
    attributes = ["id"] if index is None else ["id", "day"]
    db.create_table(
        TableName=name,
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": it, "AttributeType": "S"} for it in attributes],
        **options,
    )
    return name


def key(number):
    return {"id": {"S": str(number)}}


def item(number, kilobytes=1, **more):
    texts = {"payload": "x" * (kilobytes * 1024 - 100), **more}
    return key(number) | {name: {"S": text} for name, text in texts.items()}


def until_refused(call):
    """Calls with 0, 1, 2 and so on. Returns how many succeeded, and the answer to the next."""
    for number in range(300):
        try:
            call(number)
        except ClientError as error:
            return number, error.response
    raise AssertionError("nothing was refused")


def cause(answer):
    reasons = answer.get("ThrottlingReasons") or answer["throttlingReasons"]
    return answer["Error"]["Code"], reasons[0]["reason"], reasons[0]["resource"].split(":")[-1]


def eventually(condition):
    deadline = time.monotonic() + 20
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def fetch(endpoint, path):
    with urllib.request.urlopen(endpoint + path) as answer:
        return answer.read().decode()


@pytest.mark.parametrize("mode", ["uniform", "burst", "adaptive", "split"])
def test_each_older_generation_throttles_and_only_uniform_saves_nothing(server, tmp_path, mode):
    cluster = Cluster(server, tmp_path / "data", "--single", "--admission", mode)
    try:
        db = connect(boto3.client, cluster.endpoint(0))
        table = create(db, 5, 100)
        time.sleep(1.2)
        start = time.monotonic()
        count, answer = until_refused(lambda n: db.put_item(TableName=table, Item=item(n, 50)))
        assert cause(answer) == (PROVISIONED, "TableWriteProvisionedThroughputExceeded", f"table/{table}")
        if mode == "uniform":
            assert 2 <= count <= 2 + 2 * (time.monotonic() - start)
        else:
            assert count >= 4
    finally:
        cluster.stop()


def test_all_nodes_share_one_capacity_and_a_throttled_write_has_no_effect(clients):
    start = time.monotonic()
    table, written = create(clients[0], 1000, 10), []
    for number in range(120):
        try:
            answer = clients[number % 3].put_item(TableName=table, Item=item(number, 2))
            assert "ConsumedCapacity" not in answer
            written.append(str(number))
        except ClientError as error:
            assert error.response["Error"]["Code"] == PROVISIONED
    assert 5 <= len(written) <= 5 * (time.monotonic() - start + 1)
    stored = clients[0].scan(TableName=table, ConsistentRead=True)["Items"]
    assert sorted(it["id"]["S"] for it in stored) == sorted(written)


def test_reads_pay_their_real_size_and_leave_writes_and_other_tables_alone(db, fails):
    table, neighbour = create(db, 2, 1000), create(db, 2, 2)
    db.put_item(TableName=table, Item=item(0, 390))
    read = {"TableName": table, "Key": key(0), "ConsistentRead": True}
    cost = db.get_item(**read, ReturnConsumedCapacity="TOTAL")["ConsumedCapacity"]
    assert cost == {"TableName": table, "CapacityUnits": 98}
    assert cause(fails(PROVISIONED, db.get_item, **read))[1] == "TableReadProvisionedThroughputExceeded"
    fails(PROVISIONED, db.scan, TableName=table)
    fails(PROVISIONED, db.execute_statement, Statement=f"SELECT * FROM \"{table}\" WHERE id = '0'")
    fails(PROVISIONED, db.batch_get_item, RequestItems={table: {"Keys": [key(0), key(1)]}})
    fails("ValidationException", db.get_item, TableName=table, Key={"other": {"S": "0"}})
    db.put_item(TableName=table, Item=item(1))
    wanted = {name: {"Keys": [key(0)], "ProjectionExpression": "id"} for name in [table, neighbour]}
    assert db.batch_get_item(RequestItems=wanted)["UnprocessedKeys"][table]["Keys"] == [key(0)]


def test_a_global_index_has_capacity_of_its_own(db):
    table = create(db, 1000, 1000, index={"ProvisionedThroughput": units(1, 1)})
    _, answer = until_refused(lambda n: db.put_item(TableName=table, Item=item(n, 40, day="1")))
    index = f"table/{table}/index/by-day"
    assert cause(answer) == (PROVISIONED, "IndexWriteProvisionedThroughputExceeded", index)
    db.put_item(TableName=table, Item=item("not in the index"))
    _, answer = until_refused(lambda _: db.scan(TableName=table, IndexName="by-day"))
    assert cause(answer) == (PROVISIONED, "IndexReadProvisionedThroughputExceeded", index)
    assert db.scan(TableName=table, ConsistentRead=True)["Count"] == 2


def test_a_batch_returns_what_was_throttled_and_fails_if_that_is_all(db, fails):
    table = create(db, 1000, 2)
    puts = [{"PutRequest": {"Item": item(number, 30)}} for number in range(10)]
    assert db.batch_write_item(RequestItems={table: puts})["UnprocessedItems"] == {table: puts[1:]}
    fails(PROVISIONED, db.batch_write_item, RequestItems={table: puts[1:]})
    fails("ValidationException", db.batch_write_item, RequestItems={table: puts[:1] * 2})
    insert = {"Statement": f"INSERT INTO \"{table}\" VALUE {{'id': 'a'}}"}
    (answer,) = db.batch_execute_statement(Statements=[insert])["Responses"]
    assert answer["Error"]["Code"] == "ProvisionedThroughputExceeded"
    assert db.scan(TableName=table, ConsistentRead=True)["Count"] == 1


def test_a_throttled_transaction_is_cancelled_as_a_whole(db, fails):
    roomy, tight = create(db, 100, 100), create(db, 100, 1)
    parts = [{"Put": {"TableName": name, "Item": item(0, 20)}} for name in [roomy, tight]]
    db.transact_write_items(TransactItems=parts[1:])
    answer = fails("TransactionCanceledException", db.transact_write_items, TransactItems=parts)
    assert [it["Code"] for it in answer["CancellationReasons"]] == ["None", "ProvisionedThroughputExceeded"]
    assert "Item" not in db.get_item(TableName=roomy, Key=key(0), ConsistentRead=True)


def test_boto3_with_its_default_retries_finishes_a_throttled_load(cluster, db):
    name = create(db, 1000, 100)
    table = connect(boto3.resource, cluster.endpoint(1), config=None).Table(name)
    with table.batch_writer() as batch:
        for number in range(150):
            batch.put_item(Item={"id": str(number), "payload": "x" * 2500})
    assert db.scan(TableName=name, Select="COUNT", ConsistentRead=True)["Count"] == 150
    labels = f'{{table="{name}",index="",access="write"'
    metrics = fetch(cluster.endpoint(1), "/metrics")
    assert f"ringleader_consumed_capacity_units_total{labels}}} 450\n" in metrics
    assert f'ringleader_throttled_operations_total{labels},cause="table"}}' in metrics


def test_an_on_demand_table_has_a_maximum_and_a_limit_per_partition(db):
    table = create(db, OnDemandThroughput={"MaxWriteRequestUnits": 3})
    _, answer = until_refused(lambda n: db.put_item(TableName=table, Item=item(n, 2)))
    assert cause(answer)[:2] == ("ThrottlingException", "TableWriteMaxOnDemandThroughputExceeded")
    db.update_table(TableName=table, OnDemandThroughput={"MaxWriteRequestUnits": -1})
    time.sleep(0.5)
    count, answer = until_refused(lambda _: db.put_item(TableName=table, Item=item(0, 390)))
    assert count >= 2
    assert cause(answer)[:2] == ("ThrottlingException", "TableWriteKeyRangeThroughputExceeded")


def test_an_on_demand_table_grows_with_its_peak(db):
    table, numbers = create(db), itertools.count()

    def has_grown():
        for _ in range(4):
            with contextlib.suppress(ClientError):
                db.put_item(TableName=table, Item=item(next(numbers) % 40, 390))
        warm = db.describe_table(TableName=table)["Table"]["WarmThroughput"]
        assert warm["ReadUnitsPerSecond"] == 12_000 and warm["WriteUnitsPerSecond"] <= 8000
        return warm["WriteUnitsPerSecond"] > 4000

    eventually(has_grown)


def test_a_stand_alone_router_shares_the_capacity_of_the_nodes(server, cluster, db, fails):
    table = create(db, 5, 1)
    peer = tomllib.loads((cluster.directory / "node-0.toml").read_text())["peer_address"]
    address = f"127.0.0.1:{cluster.port + 5}"
    command = [server, "router", "--join", peer, "--api-address", address]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as router:
        try:
            assert "ready" in router.stdout.readline()
            routed = connect(boto3.client, f"http://{address}")
            routed.put_item(TableName=table, Item=item(0, 60))
            for client in [routed, db]:
                fails(PROVISIONED, client.put_item, TableName=table, Item=item(1))
        finally:
            router.terminate()


def test_changes_of_capacity_are_rationed(db, fails):
    fails("LimitExceededException", create, db, 20_001, 1)
    table = create(db, 10, 10)
    count, answer = until_refused(
        lambda n: db.update_table(TableName=table, ProvisionedThroughput=units(10, 9 - n))
    )
    assert (count, answer["Error"]["Code"]) == (4, "LimitExceededException")
    provisioned = {"BillingMode": "PROVISIONED", "ProvisionedThroughput": units(1, 1)}
    for _ in range(4):
        db.update_table(TableName=table, BillingMode="PAY_PER_REQUEST")
        db.update_table(TableName=table, **provisioned)
    fails("LimitExceededException", db.update_table, TableName=table, BillingMode="PAY_PER_REQUEST")


def test_auto_scaling_raises_capacity_up_to_its_maximum(db, fails):
    tag = {"Key": "ringleader:autoscaling:write", "Value": "min=10 max=30 target=20"}
    fails("ValidationException", create, db, 5, 5, Tags=[tag | {"Value": "min=9 max=1"}])
    table = create(db, 5, 5, Tags=[tag])

    def has_scaled():
        try:
            db.put_item(TableName=table, Item=item(0))
        except ClientError as error:
            assert error.response["Error"]["Code"] == PROVISIONED
        capacity = db.describe_table(TableName=table)["Table"]["ProvisionedThroughput"]
        assert capacity["ReadCapacityUnits"] == 5 and capacity["WriteCapacityUnits"] <= 30
        return capacity["WriteCapacityUnits"] == 30

    eventually(has_scaled)


def test_advise_and_contributor_insights_name_the_hot_key(server, cluster, clients):
    db = clients[0]
    table = create(db, index={})
    db.put_item(TableName=table, Item=item(uuid.uuid4(), 350))
    for number in range(60):
        clients[number % 3].get_item(TableName=table, Key=key("star\x1b"))
        db.put_item(TableName=table, Item=key(number))
    command = [server, "advise", "--endpoint", cluster.endpoint(2), "--table", table]
    command += ["--prices", ROOT / "examples/capacity/prices.toml"]
    (advice,) = json.loads(subprocess.check_output([*command, "--json"]))["tables"]
    kinds = {it["kind"] for it in advice["findings"]}
    assert kinds == {"hot_key", "few_keys", "sequential_keys", "large_item", "unused_index"}
    assert advice["cost"]["cheaper"] == "provisioned"
    assert 'hot key: "star\\u{1b}" gets 100 % of the read load' in subprocess.check_output(command, text=True)

    db.update_contributor_insights(TableName=table, ContributorInsightsAction="ENABLE")
    status = clients[1].describe_contributor_insights(TableName=table)
    assert status["ContributorInsightsStatus"] == "ENABLED"
    assert [it["TableName"] for it in db.list_contributor_insights()["ContributorInsightsSummaries"]] == [
        table
    ]
    arn = db.describe_table(TableName=table)["Table"]["TableArn"]
    assert db.list_tags_of_resource(ResourceArn=arn)["Tags"] == []
    db.update_contributor_insights(TableName=table, ContributorInsightsAction="DISABLE")
    assert db.describe_contributor_insights(TableName=table)["ContributorInsightsStatus"] == "DISABLED"
