"""Two tenants share a table. Each may use every action on every resource, and only `LeadingKeys` confines it."""

import json
from types import SimpleNamespace

import pytest
from archiving import eventually, new_name, protect
from securing import (
    DENIED,
    OK,
    SPLIT_BYTES,
    STREAM,
    allow,
    definition,
    leading,
    outcome_of,
    policy,
)
from splitting import split
from wire import definitions, index, item, key_schema, values

pytestmark = pytest.mark.calm

INVALID = "ValidationException"
UNSUPPORTED = {
    "CancelBulkOperation",
    "CreateGlobalTable",
    "DescribeBulkOperation",
    "DisableKinesisStreamingDestination",
    "EnableKinesisStreamingDestination",
    "ListBulkOperations",
    "SearchVectors",
    "StartBulkPutItems",
    "UpdateGlobalTable",
    "UpdateGlobalTableSettings",
    "UpdateKinesisStreamingDestination",
    "UpdateTableReplicaAutoScaling",
}


def mark(tenant):
    """A text in the sort keys and values of a tenant's items."""
    return f"private-to-{tenant.name}"


def key_of(tenant, number=0):
    return item(id=f"{tenant.name}#1", part=f"{mark(tenant)}-{number}")


def item_of(tenant, number=0):
    return key_of(tenant, number) | item(shop=f"{tenant.name}#shop", note=mark(tenant))


@pytest.fixture(scope="module", params=["one partition", "split"])
def shared(secured, root, request):
    name, arn = root.table(
        KeySchema=key_schema("id", "part"),
        AttributeDefinitions=definitions(id="S", part="S", shop="S", note="S"),
        GlobalSecondaryIndexes=[index("by-shop", "shop")],
        LocalSecondaryIndexes=[index("by-note", "id", "note", "KEYS_ONLY")],
        StreamSpecification=STREAM,
    )
    if request.param == "split":
        split(root.db, name, SPLIT_BYTES)
    confined = allow("* ringleader:*", "*", leading("${aws:username}#*"))
    tenants = [root.user(confined).at(secured.endpoint(node)) for node in (1, 2)]
    for tenant in tenants:
        for number in range(3):
            tenant.db.put_item(TableName=name, Item=item_of(tenant, number))
    eventually(lambda: root.db.scan(TableName=name, IndexName="by-shop")["Count"] == 6)
    protect(root.db, name)
    export = root.db.export_table_to_point_in_time(TableArn=arn, S3Bucket="tenants")["ExportDescription"]["ExportArn"]
    stream, backup = root.settle(name)["LatestStreamArn"], root.backup(name)
    return SimpleNamespace(name=name, arn=arn, tenants=tenants, stream=stream, backup=backup, export=export)


def query_of(table, tenant):
    return {"TableName": table, "KeyConditionExpression": "id = :k", **values(k=f"{tenant.name}#1")}


def select_of(table, tenant):
    return f"SELECT * FROM \"{table}\" WHERE id = '{tenant.name}#1'"


def on_items(name, caller, owner):
    """Requests whose answer shows an item of `owner` if they are allowed. They leave the items as they were."""
    table, key, own = {"TableName": name}, key_of(owner), key_of(caller, 1)
    keyed, whole = {**table, "Key": key}, {**table, "Item": item_of(owner)}
    old = {"ReturnValuesOnConditionCheckFailure": "ALL_OLD"}
    failing = {"ConditionExpression": "attribute_not_exists(id)", **old}
    update = {**keyed, "UpdateExpression": "REMOVE absent"}
    yield "GetItem", {**keyed, "ConsistentRead": True}
    yield "GetItem", keyed
    yield "PutItem", {**whole, "ReturnValues": "ALL_OLD"}
    yield "UpdateItem", {**update, "ReturnValues": "ALL_NEW"}
    yield "UpdateItem", {**keyed, "AttributeUpdates": {"absent": {"Action": "DELETE"}}, "ReturnValues": "ALL_NEW"}
    yield "DeleteItem", keyed | failing
    yield "Query", query_of(name, owner)
    yield "Query", {**query_of(name, owner), "IndexName": "by-note"}
    shop = {"ComparisonOperator": "EQ", "AttributeValueList": [item_of(owner)["shop"]]}
    yield "Query", {**table, "IndexName": "by-shop", "KeyConditions": {"shop": shop}}
    yield "BatchGetItem", {"RequestItems": {name: {"Keys": [own, key]}}}
    yield "TransactGetItems", {"TransactItems": [{"Get": {**table, "Key": it}} for it in (own, key)]}
    for kind, part in [("ConditionCheck", keyed), ("Delete", keyed), ("Put", whole), ("Update", update)]:
        parts = [{"Put": {**table, "Item": item_of(caller, 1)}}, {kind: part | failing}]
        yield "TransactWriteItems", {"TransactItems": parts}
    yield "ExecuteStatement", {"Statement": f"{select_of(name, owner)} OR id = '{caller.name}#2'"}
    yield "ExecuteStatement", {"Statement": f'SELECT * FROM "{name}"."by-shop" WHERE shop = \'{owner.name}#shop\''}
    where = "WHERE id = ? AND part = ?"
    for text in [
        f'SELECT * FROM "{name}" {where}',
        f"UPDATE \"{name}\" SET note = 'x' {where} AND absent = 1",
        f'DELETE FROM "{name}" {where} AND absent = 1',
    ]:
        statement = {"Statement": text, "Parameters": list(key.values()), **old}
        yield "ExecuteStatement", statement
        yield "ExecuteTransaction", {"TransactStatements": [statement]}
        yield "BatchExecuteStatement", {"Statements": [statement]}


def on_the_rest(root, shared, caller, other):
    """The expected outcome, some operations, and a request for each of them."""
    name, arn = shared.name, shared.arn
    table, resource, target = {"TableName": name}, {"ResourceArn": arn}, {"TargetTableName": new_name()}
    for write in [{"DeleteRequest": {"Key": key_of(other)}}, {"PutRequest": {"Item": key_of(other)}}]:
        yield DENIED, "BatchWriteItem", {"RequestItems": {name: [{"DeleteRequest": {"Key": key_of(caller)}}, write]}}
    yield DENIED, "GetItem DeleteItem", {"TableName": arn, "Key": key_of(other)}
    yield DENIED, "Scan DeleteTable DescribeContributorInsights", table
    yield DENIED, "Scan", {**table, "IndexName": "by-shop", "Select": "COUNT"}
    yield DENIED, "ExecuteStatement", {"Statement": f"{select_of(name, caller)} OR note > 'a'"}
    yield (
        DENIED,
        "ExecuteStatement",
        {"Statement": f"INSERT INTO \"{name}\" VALUE {{'id': '{other.name}#1', 'part': 'x'}}"},
    )
    yield INVALID, "Query", {**query_of(name, caller), "ExclusiveStartKey": key_of(other)}
    token = other.db.execute_statement(Statement=select_of(name, other), Limit=1)["NextToken"]
    yield INVALID, "ExecuteStatement", {"Statement": select_of(name, caller), "NextToken": token}
    yield DENIED, "GetRecords", {"ShardIterator": root.iterator(shared.stream)}
    yield DENIED, "CreateBackup", {**table, "BackupName": "copy"}
    yield DENIED, "DeleteBackup", {"BackupArn": shared.backup}
    yield DENIED, "RestoreTableFromBackup", {"BackupArn": shared.backup, **target}
    for source in [{"SourceTableName": name}, {"SourceTableArn": arn}]:
        yield DENIED, "RestoreTableToPointInTime", {**source, **target, "UseLatestRestorableTime": True}
    yield DENIED, "ExportTableToPointInTime", {"TableArn": arn, "S3Bucket": "tenants"}
    files = {"S3BucketSource": {"S3Bucket": "tenants"}, "InputFormat": "DYNAMODB_JSON"}
    yield DENIED, "ImportTable", {**files, "TableCreationParameters": definition(new_name())}
    opening = policy(allow("*", Principal="*"))
    yield DENIED, "PutResourcePolicy", {**resource, "Policy": opening}
    yield DENIED, "PutResourcePolicy", {"ResourceArn": shared.stream, "Policy": opening}
    yield DENIED, "CreateTable", definition(new_name(), ResourcePolicy=opening)
    yield DENIED, "DeleteResourcePolicy", resource
    yield DENIED, "TagResource", {**resource, "Tags": [{"Key": "a", "Value": "b"}]}
    yield DENIED, "UntagResource", {**resource, "TagKeys": ["a"]}
    yield DENIED, "UpdateTable", {**table, "DeletionProtectionEnabled": True}
    yield DENIED, "UpdateTimeToLive", {**table, "TimeToLiveSpecification": {"Enabled": True, "AttributeName": "n"}}
    yield DENIED, "UpdateContributorInsights", {**table, "ContributorInsightsAction": "ENABLE"}
    recovery = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": False}}
    yield DENIED, "UpdateContinuousBackups", table | recovery
    yield OK, "DescribeTable DescribeTimeToLive DescribeContinuousBackups DescribeKinesisStreamingDestination", table
    yield OK, "ListBackups ListContributorInsights ListStreams", table
    yield OK, "DescribeEndpoints DescribeLimits ListExports ListGlobalTables ListImports ListTables", {}
    yield OK, "ListTagsOfResource", resource
    yield OK, "DescribeBackup", {"BackupArn": shared.backup}
    yield OK, "DescribeExport", {"ExportArn": shared.export}
    yield OK, "DescribeStream", {"StreamArn": shared.stream}
    yield OK, "GetShardIterator", root.shard(shared.stream)
    yield "PolicyNotFoundException", "GetResourcePolicy", resource
    yield "ImportNotFoundException", "DescribeImport", {"ImportArn": shared.export.replace("/export/", "/import/")}
    yield "GlobalTableNotFoundException", "DescribeGlobalTable DescribeGlobalTableSettings", {"GlobalTableName": name}
    yield "ResourceNotFoundException", "DescribeTableReplicaAutoScaling", table


@pytest.mark.parametrize("order", [1, -1])
def test_no_operation_shows_or_changes_the_items_of_the_other(root, shared, order):
    caller, other = shared.tenants[::order]
    before, covered = root.db.scan(TableName=shared.name, ConsistentRead=True)["Items"], set()

    def send(operation, request):
        covered.add(operation)
        answer = caller.answer(operation, **request)
        assert mark(other) not in str(answer), (operation, request)
        return answer

    for operation, request in on_items(shared.name, caller, caller):
        assert mark(caller) in str(send(operation, request)), (operation, request)
    for operation, request in on_items(shared.name, caller, other):
        answer = send(operation, request)
        if operation == "BatchExecuteStatement":
            assert [outcome_of(it) for it in answer["Responses"]] == ["AccessDenied"]
        else:
            assert outcome_of(answer) == DENIED, (operation, request, answer)
    for expected, operations, request in on_the_rest(root, shared, caller, other):
        for operation in operations.split():
            answer = send(operation, request)
            assert outcome_of(answer) == expected, (operation, request, answer)
    for operation in UNSUPPORTED:
        headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": f"DynamoDB_20120810.{operation}"}
        _, text = caller.http("POST", "/", json.dumps({"TableName": shared.name}), headers)
        assert "UnknownOperationException" in text, operation

    models = [root.client(it).meta.service_model for it in ("dynamodb", "dynamodbstreams")]
    assert {name for model in models for name in model.operation_names} - UNSUPPORTED == covered
    assert root.db.scan(TableName=shared.name, ConsistentRead=True)["Items"] == before


def test_no_report_shows_a_key(root, shared):
    caller, other = shared.tenants
    monitor, outsider = root.user(allow("ringleader:DescribeCluster")), root.user(allow("*"))
    for path in [
        "/metrics",
        *(f"/ringleader/{it}" for it in ["capacity", "cluster", "health", "partitions", "status"]),
    ]:
        assert outsider.http("GET", path)[0] == 403, path
        # The tenant is allowed every action, and a condition on keys does not limit one that shows none.
        for reader in (monitor, caller):
            status, text = reader.http("GET", path)
            assert (status, other.name in text) == (200, False), path
    assert caller.http("GET", "/ringleader/flight")[0] == 403
