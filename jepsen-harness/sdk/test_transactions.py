"""TransactWriteItems and TransactGetItems."""

import uuid

import pytest
from wire import index, item, values


@pytest.mark.calm
def test_all_or_nothing(db, make, fails):
    table = make("id")
    key = lambda name: {"id": {"S": name}}
    db.put_item(TableName=table, Item={**key("a"), "v": {"N": "1"}})

    def transact(*parts, **options):
        return db.transact_write_items(
            TransactItems=[
                {kind: {"TableName": table, **part}} for kind, part in parts
            ],
            **options,
        )

    answer = transact(
        ("Put", {"Item": {**key("b"), "v": {"N": "5"}}}),
        (
            "Update",
            {
                "Key": key("a"),
                "UpdateExpression": "SET v = v + :n",
                "ExpressionAttributeValues": {":n": {"N": "1"}},
            },
        ),
        ("ConditionCheck", {"Key": key("c"), "ConditionExpression": "attribute_not_exists(id)"}),
        ("Delete", {"Key": key("d")}),
        ReturnConsumedCapacity="TOTAL",
    )
    assert answer["ConsumedCapacity"][0]["CapacityUnits"] == 8.0
    found = db.transact_get_items(
        TransactItems=[
            {"Get": {"TableName": table, "Key": key(name)}} for name in ("a", "b", "c")
        ]
    )
    assert [one.get("Item", {}).get("v") for one in found["Responses"]] == [
        {"N": "2"},
        {"N": "5"},
        None,
    ]
    cancelled = fails(
        "TransactionCanceledException",
        transact,
        ("Put", {"Item": key("x")}),
        (
            "Put",
            {
                "Item": key("a"),
                "ConditionExpression": "attribute_not_exists(id)",
                "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
            },
        ),
    )
    codes = [reason["Code"] for reason in cancelled["CancellationReasons"]]
    assert codes == ["None", "ConditionalCheckFailed"]
    assert cancelled["CancellationReasons"][1]["Item"]["v"] == {"N": "2"}
    assert "Item" not in db.get_item(TableName=table, Key=key("x"), ConsistentRead=True)
    fails("ValidationException", transact, ("Put", {"Item": key("a")}), ("Delete", {"Key": key("a")}))
    fails("ResourceNotFoundException", db.transact_get_items, TransactItems=[
        {"Get": {"TableName": "nowhere", "Key": key("a")}}
    ])


def test_a_token_makes_repetitions_harmless(db, make, fails):
    """Every transaction of an SDK has a token: repeated after a lost answer, it counts once."""
    table = make("id")

    def add(amount, token):
        db.transact_write_items(
            ClientRequestToken=token,
            TransactItems=[
                {
                    "Update": {
                        "TableName": table,
                        "Key": {"id": {"S": "sum"}},
                        "UpdateExpression": "ADD n :n",
                        "ExpressionAttributeValues": {":n": {"N": str(amount)}},
                    }
                }
            ],
        )

    for _ in range(30):
        token = str(uuid.uuid4())
        for _ in range(3):
            add(1, token)
    fails("IdempotentParameterMismatchException", add, 2, token)
    answer = db.get_item(TableName=table, Key={"id": {"S": "sum"}}, ConsistentRead=True)
    assert answer["Item"]["n"] == {"N": "30"}


def test_a_large_transaction(db, make):
    table = make("id")
    text = {"S": "x" * 39_000}
    parts = [
        {"Put": {"TableName": table, "Item": {"id": {"S": str(number)}, "text": text}}}
        for number in range(100)
    ]
    db.transact_write_items(TransactItems=parts)
    gets = [{"Get": {"TableName": table, "Key": {"id": {"S": str(n)}}}} for n in range(100)]
    found = db.transact_get_items(TransactItems=gets)["Responses"]
    assert all(one["Item"]["text"] == text for one in found)


@pytest.mark.calm
def test_which_faults_cancel_and_which_refuse(wire, make):
    table = make("id", attributes={"a": "S"}, GlobalSecondaryIndexes=[index("by_a", "a")])

    def put(**attributes):
        return {"Put": {"TableName": table, "Item": item(**attributes)}}

    def refusal(*parts):
        return wire.refusal("TransactWriteItems", {"TransactItems": parts})

    for parts, codes in [
        ([put(id=1), put(id=2)], ["ValidationError", "None"]),
        ([put(id="1"), put(id="2", a=1)], ["None", "ValidationError"]),
    ]:
        reasons = refusal(*parts).body["CancellationReasons"]
        assert [reason["Code"] for reason in reasons] == codes
        assert {"Code": "None"} in reasons
    empty = {"TableName": table, "Key": item(id="1"), "UpdateExpression": "SET a = :a", **values(a="")}
    for parts in [[put(id=1), put(id="")], [put(id="1", a="")], [{"Update": empty}]]:
        found = refusal(*parts)
        assert (found.code, "empty string" in found.message) == ("ValidationException", True)
    assert "size cannot exceed" in refusal(*(put(id=str(n), v="x" * 400_000) for n in range(11))).message


@pytest.mark.calm
def test_capacity_and_shape_of_answers(wire, make):
    table = make("id", attributes={"a": "S"}, GlobalSecondaryIndexes=[index("by_a", "a")])
    put = {"Put": {"TableName": table, "Item": item(id="1", a="x")}}
    [consumed] = wire.TransactWriteItems(TransactItems=[put], ReturnConsumedCapacity="INDEXES")["ConsumedCapacity"]
    parts = [consumed, consumed["Table"], consumed["GlobalSecondaryIndexes"]["by_a"]]
    assert [part["WriteCapacityUnits"] for part in parts] == [3, 2, 1]
    get = {"Get": {"TableName": table, "Key": item(id="1"), "ProjectionExpression": "absent"}}
    assert wire.TransactGetItems(TransactItems=[get])["Responses"] == [{}]


@pytest.mark.calm
def test_a_cancellation_with_more_old_items_than_an_answer_holds(wire, make):
    table = make("id")
    checks = []
    for number in range(20):
        wire.PutItem(TableName=table, Item=item(id=str(number), v="x" * 400_000))
        check = {"TableName": table, "Key": item(id=str(number)), "ConditionExpression": "attribute_not_exists(id)"}
        checks.append({"ConditionCheck": {**check, "ReturnValuesOnConditionCheckFailure": "ALL_OLD"}})
    reasons = wire.refusal("TransactWriteItems", {"TransactItems": checks}).body["CancellationReasons"]
    assert [reason["Code"] for reason in reasons] == ["ConditionalCheckFailed"] * 20
    assert ["Item" in reason for reason in reasons] == [True] * 15 + [False] * 5
    wire.DeleteTable(TableName=table)
