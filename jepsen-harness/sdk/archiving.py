"""What the tests of backups, exports and imports share."""

import json
import re
import time
import uuid

from botocore.validate import ParamValidator
from conftest import client_of
from wire import Wire, item

INVALID = "ValidationException"

EVERY_TYPE = {
    **item(id="every type", text='Zoë "Z"\n\\ 🎪', empty="", flag=True, nothing=None),
    **item(nested={"list": [1, "two", {}, []]}, words={"a", "b"}, numbers={1, 2}),
    "number": {"N": "-1234567890123456789.0123456789012345678"},
    "bytes": {"B": "AP8K"},
    "blobs": {"BS": ["AA==", "/w=="]},
}


def check_strings(value, shape):
    """botocore's validator skips enumerations, patterns and maximum lengths."""
    if shape.type_name == "structure":
        for name, member in value.items():
            check_strings(member, shape.members[name])
    elif shape.type_name == "list":
        for element in value:
            check_strings(element, shape.member)
    elif shape.type_name == "string":
        assert not shape.enum or value in shape.enum, (shape.name, value)
        assert len(value) <= shape.metadata.get("max", len(value)), (shape.name, value)
        assert re.search(shape.metadata.get("pattern", ""), value), (shape.name, value)


def check_answer(http_response, parsed, model, **_):
    if "Error" in parsed:
        assert parsed["Error"]["Code"] in [INVALID, *(it.name for it in model.error_shapes)], parsed
    elif model.output_shape:
        answer = json.loads(http_response.content)
        errors = ParamValidator().validate(answer, model.output_shape).generate_report().splitlines()
        # AWS too reports zero units and zero decreases, against its own model.
        assert [it for it in errors if not re.search(r"ProvisionedThroughput\.\w+, value: 0,", it)] == [], errors
        check_strings(answer, model.output_shape)


def checking_client(endpoint):
    """A client that checks each raw answer and error code against botocore's model."""
    client = client_of(endpoint)
    client.meta.events.register("after-call", check_answer)
    return client


def eventually(observe, accept=bool):
    deadline = time.monotonic() + 120
    while not accept(seen := observe()):
        assert time.monotonic() < deadline, f"last seen: {seen}"
        time.sleep(0.1)
    return seen


def new_name():
    return f"new-{uuid.uuid4().hex[:12]}"


def moment():
    """A whole second, as any SDK can send it, between the writes before and after this call."""
    second = int(time.time() + 1.05)
    time.sleep(max(0, second + 0.05 - time.time()))
    return second


def put(db, table, *items):
    for one in items:
        Wire(db.meta.endpoint_url).PutItem(TableName=table, Item=one)


def by_id(items):
    return sorted(items, key=lambda it: str(it["id"]))


def contents(db, table, **request):
    """The items as they are on the wire, once the table is active."""
    wire = Wire(db.meta.endpoint_url)
    wire.settle(table)
    items = []
    while True:
        page = wire.Scan(TableName=table, ConsistentRead="IndexName" not in request, **request)
        items += page["Items"]
        if "LastEvaluatedKey" not in page:
            return by_id(items)
        request["ExclusiveStartKey"] = page["LastEvaluatedKey"]


def set_recovery(db, table, enabled=True, **more):
    specification = {"PointInTimeRecoveryEnabled": enabled, **more}
    answer = db.update_continuous_backups(TableName=table, PointInTimeRecoverySpecification=specification)
    return answer["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]


def recovery_of(db, table):
    answer = db.describe_continuous_backups(TableName=table)
    return answer["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]


def protect(db, table):
    """Enables recovery, waits for the first restorable time, and returns the table's ARN."""
    set_recovery(db, table)
    eventually(lambda: "EarliestRestorableDateTime" in recovery_of(db, table))
    return db.describe_table(TableName=table)["Table"]["TableArn"]
