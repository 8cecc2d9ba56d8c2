"""Edges of the API at which DynamoDB's answers are known, and not what its documentation suggests."""

import pytest
from wire import index, item, key_schema, values

pytestmark = pytest.mark.calm

KEY = item(pk="a", sk=1)


@pytest.fixture
def shop(make):
    return make(
        "pk",
        "sk:N",
        attributes={"hall": "S", "shelf": "S"},
        LocalSecondaryIndexes=[index("near", "pk", "hall")],
        GlobalSecondaryIndexes=[index("wide", "hall shelf")],
    )


def nested(levels):
    return {"M": {"a": nested(levels - 1)}} if levels else {"S": "x"}


def test_a_query_ends_at_the_last_key_that_it_allows(wire, shop):
    for sk in range(3):
        wire.PutItem(TableName=shop, Item=item(pk="a", sk=sk))
    for test, is_forward, limit in [("<=", True, 2), (">=", False, 2), ("=", True, 1)]:
        query = {
            "TableName": shop,
            "KeyConditionExpression": f"pk = :a AND sk {test} :n",
            "ScanIndexForward": is_forward,
            "ConsistentRead": True,
            **values(a="a", n=1),
        }
        page = wire.Query(**query, Limit=limit)
        assert (page["Items"][-1], "LastEvaluatedKey" in page) == (KEY, False)
        assert wire.refusal("Query", {**query, "ExclusiveStartKey": KEY}).code == "ValidationException"


def test_refusals(wire, shop, make):
    table, other, mistyped = {"TableName": shop}, make("pk", "sk:N"), {**KEY, "hall": {"N": "1"}}
    unused = {"UpdateExpression": "SET c = if_not_exists(c, :v)", **values(v="x" * 409_600)}
    wire.PutItem(**table, Item={**KEY, "c": {"S": "small"}})
    for operation, request, ending in [
        ("UpdateItem", {**table, "Key": KEY, **unused}, "to update has exceeded the maximum allowed size"),
        ("PutItem", {**table, "Item": {**KEY, "d": nested(100)}}, "nested levels beyond supported limit"),
        ("PutItem", {**table, "Item": mistyped}, "IndexName: wide"),
        (
            "BatchWriteItem",
            {"RequestItems": {shop: [{"PutRequest": {"Item": mistyped}}], other: [{"PutRequest": {"Item": KEY}}]}},
            "IndexName: wide",
        ),
        ("PutItem", {**table, "Item": KEY, **values(v=1)}, "only be specified when using expressions"),
        (
            "PutItem",
            {**table, "Item": KEY, "Expected": {"c": {"ComparisonOperator": "EQ"}}},
            "must be used with ComparisonOperator: EQ for Attribute: c",
        ),
        (
            "BatchWriteItem",
            {"RequestItems": {shop: [{"PutRequest": {"Item": item(pk="a")}}]}},
            "The provided key element does not match the schema",
        ),
        (
            "BatchWriteItem",
            {"RequestItems": {shop: [{"PutRequest": {"Item": item(pk=1, sk=1)}}]}},
            "The provided key element does not match the schema",
        ),
        (
            "BatchGetItem",
            {"RequestItems": {shop: {"Keys": []}}},
            (f"Value at 'RequestItems.{shop}.member.Keys' failed to satisfy constraint: Member must have length "
             "greater than or equal to 1"),
        ),
        (
            "Query",
            {**table, "KeyConditionExpression": "pk = :v AND sk = :v AND c = :v", **values(v="a")},
            "conditions (3) exceeds the number of key attributes defined in the schema (2)",
        ),
        (
            "Query",
            {**table, "KeyConditionExpression": "pk <> :v AND sk = :absent", **values(v="a")},
            "Invalid operator used in KeyConditionExpression: <>",
        ),
        (
            "Query",
            {**table, "KeyConditionExpression": "sk = :absent AND pk <> :v", **values(v="a")},
            "attribute value: :absent",
        ),
        ("ExecuteStatement", {"Statement": f'SELECT * FROM "{shop}".wide'}, "multi-attribute RANGE keys."),
    ]:
        refusal = wire.refusal(operation, request)
        assert (refusal.code, refusal.message.endswith(ending)) == ("ValidationException", True), refusal


def test_a_new_index_keeps_the_type_of_the_tables_key(wire, shop):
    wire.UpdateTable(
        TableName=shop,
        AttributeDefinitions=[{"AttributeName": "sk", "AttributeType": "S"}],
        GlobalSecondaryIndexUpdates=[{"Create": index("by-sk", "sk")}],
    )
    described = wire.settle(shop)
    assert {"AttributeName": "sk", "AttributeType": "N"} in described["AttributeDefinitions"]
    assert key_schema("sk") in [it["KeySchema"] for it in described["GlobalSecondaryIndexes"]]


def test_a_stale_revision_is_named_beside_the_actual_one(wire, shop):
    arn = wire.DescribeTable(TableName=shop)["Table"]["TableArn"]
    assert wire.refusal("GetResourcePolicy", {"ResourceArn": arn}).message.endswith(f"provided ResourceArn: {arn}")
    policy = (
        '{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": "*", '
        f'"Action": "dynamodb:GetItem", "Resource": "{arn}"}}]}}'
    )
    actual = wire.PutResourcePolicy(ResourceArn=arn, Policy=policy)["RevisionId"]
    for given, start in [("7", "update for policy with revision id 7,"), ("NO_POLICY", "expecting none")]:
        message = wire.refusal("DeleteResourcePolicy", {"ResourceArn": arn, "ExpectedRevisionId": given}).message
        assert (start in message, message.endswith(f"revision id {actual}.")) == (True, True), message
