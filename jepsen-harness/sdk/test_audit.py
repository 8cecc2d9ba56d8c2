"""The audit log of nodes and routers."""

import hashlib
import json
import time
from datetime import datetime

import pytest
from archiving import eventually, new_name
from securing import (
    ACCOUNT,
    DENIED,
    OK,
    ROOT_KEY,
    Caller,
    allow,
    definition,
    leading,
    policy,
)
from wire import assert_contains, item

pytestmark = pytest.mark.calm

BOUND = 65536


@pytest.fixture
def log(secured):
    return secured.directory / "node-0/audit"


def files(directory):
    return sorted(directory.glob("audit-*.jsonl"))


def records(directory):
    """`splitlines` also breaks at Unicode's line separators, as some collectors do."""
    try:
        text = "".join(it.read_text() for it in files(directory))
    except FileNotFoundError:
        return records(directory)
    return [json.loads(line) for line in text.rpartition("\n")[0].splitlines()]


def id_of(answer):
    return answer["ResponseMetadata"]["RequestId"]


def record_of(directory, answer):
    (record,) = eventually(lambda: [it for it in records(directory) if it["requestID"] == id_of(answer)])
    return record


def test_fields(root, log):
    user, (table, arn) = root.user(allow("DescribeTable")), root.table()
    identity = {"type": "IAMUser", "userName": user.name, "arn": user.arn, "accessKeyId": user.key[0]}
    common = {
        "eventSource": "dynamodb.amazonaws.com",
        "awsRegion": "local",
        "sourceIPAddress": "127.0.0.1",
        "userIdentity": {**identity, "accountId": ACCOUNT},
        "requestParameters": {"tableName": table},
        "resources": [{"ARN": arn, "type": "AWS::DynamoDB::Table"}],
    }
    record = record_of(log, user.answer("DescribeTable", TableName=table))
    assert_contains(record, {**common, "eventName": "DescribeTable", "eventCategory": "Management", "errorCode": None})
    assert record["readOnly"] and record["managementEvent"] and record["userAgent"].startswith("Boto3/")
    assert abs(datetime.fromisoformat(record["eventTime"]).timestamp() - time.time()) < 60

    answer = user.answer("PutItem", TableName=table, Item=item(id="a"))
    denial = {"errorCode": "AccessDenied", "errorMessage": answer["Error"]["Message"]}
    assert_contains(record_of(log, answer), {**common, **denial, "eventCategory": "Data", "readOnly": False})

    record = record_of(log, Caller(root.endpoint, (user.key[0], "wrong")).answer("ListTables"))
    assert_contains(record, {"errorCode": "InvalidSignatureException", "userIdentity": {"type": "Unknown"}})

    changes = [it for it in records(log) if user.name in (it["requestParameters"] or {}).values()]
    assert [it["eventName"] for it in changes] == ["CreateUser", "PutPolicy", "AttachUserPolicy", "CreateAccessKey"]
    assert {(it["eventSource"], it["userIdentity"]["type"]) for it in changes} == {("ringleader", "Root")}
    digest = hashlib.sha256(policy(allow("DescribeTable")).encode()).hexdigest()
    assert changes[1]["requestParameters"]["policySha256"] == digest


def test_data_access_is_recorded_by_choice_and_without_its_content(root, log):
    user, (table, _) = root.user(allow("*", "*", leading("planted*"))), root.table()
    keyed = {"TableName": table, "Key": item(id="planted-key")}
    unrecorded = [user.answer("GetItem", **keyed)]
    root.access("audit", table=table)
    recorded = [
        user.db.put_item(TableName=table, Item=item(id="planted-key", planted="planted-value")),
        user.db.get_item(**keyed),
        root.db.get_item(**keyed),
        user.db.transact_get_items(TransactItems=[{"Get": keyed}]),
        user.db.execute_statement(Statement=f"SELECT planted FROM \"{table}\" WHERE id = 'planted-key'"),
        user.answer("DeleteItem", **keyed, ConditionExpression="attribute_not_exists(planted)"),
        user.answer("GetItem", TableName=table, Key=item(id="other-planted-key")),
    ]
    root.access("audit", table=table, off=True)
    unrecorded.append(user.answer("GetItem", **keyed))
    errors = [record_of(log, it).get("errorCode") for it in recorded]
    assert errors == [None] * 5 + ["ConditionalCheckFailedException", "AccessDenied"]
    # People swap the two halves of a key.
    record_of(log, Caller(root.endpoint, ROOT_KEY[::-1]).answer("ListTables"))
    text = json.dumps(records(log))
    assert [it for it in ["planted", user.key[1], ROOT_KEY[1], *map(id_of, unrecorded)] if it in text] == []


def test_text_stays_text(root, log):
    odd = 'a"}\n{"eventName":"Forged"}\r\x00\x1b[2J\x85\u2028\\ é🎪'
    for name in [odd, "é" * 1000]:
        assert root.http("POST", "/ringleader/access", json.dumps({"command": "create-user", "user": name}))[0] == 400
    record_of(log, root.answer("ListTables"))
    assert [it["requestParameters"]["userName"] for it in records(log)[-3:-1]] == [odd, "é" * 150]
    assert files(log)[-1].read_text().replace("\n", "").isprintable()


def test_a_full_log_drops_and_counts_the_oldest_records(secured, tmp_path):
    with secured.router("--audit-dir", tmp_path, "--audit-bytes", BOUND, "--audit-when-full", "drop") as router:
        answers = [router.db.describe_limits() for _ in range(150)]
        record_of(tmp_path, answers[-1])
        kept = [it["requestID"] for it in records(tmp_path)]
        eventually(lambda: router.metric("audit_dropped_total"), lambda it: it == len(answers) - len(kept) > 0)
    assert kept == [id_of(it) for it in answers[-len(kept) :]]
    assert len(files(tmp_path)) >= 7
    assert BOUND * 3 // 4 < sum(it.stat().st_size for it in files(tmp_path)) <= BOUND


def test_a_full_log_refuses_until_files_are_removed(secured, root, tmp_path):
    user, (table, _), refused = root.user(), root.table(), new_name()
    with secured.router("--audit-dir", tmp_path, "--audit-bytes", BOUND, "--audit-when-full", "refuse") as router:
        answers = [router.answer("DescribeLimits") for _ in range(120)]
        assert [it["requestID"] for it in records(tmp_path)] == [id_of(it) for it in answers if "Error" not in it]
        assert router.answer("CreateTable", **definition(refused))["ResponseMetadata"]["HTTPStatusCode"] == 503
        assert root.outcome("DescribeTable", TableName=refused) == "ResourceNotFoundException"
        assert router.outcome("Scan", TableName=table) == OK
        assert user.at(router.endpoint).outcome("Scan", TableName=table) == DENIED
        assert records(tmp_path)[-1]["errorCode"] == "AccessDenied"
        assert (router.metric("audit_blocked"), router.metric("audit_dropped_total")) == (1, 0)
        for file in files(tmp_path)[:-1]:
            file.unlink()
        eventually(lambda: router.outcome("DescribeLimits") == OK)


def test_a_new_router_records_its_first_request(secured, root, tmp_path):
    table, _ = root.table()
    root.access("audit", table=table)
    headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": "DynamoDB_20120810.Scan"}
    with secured.router("--audit-dir", tmp_path) as router:
        assert router.http("POST", "/", json.dumps({"TableName": table}), headers)[0] == 200
    assert [it["eventName"] for it in records(tmp_path)] == ["Scan"]


def test_clients_without_a_key_cannot_fill_the_log(secured, tmp_path):
    with secured.router("--audit-dir", tmp_path, "--audit-bytes", BOUND, "--audit-when-full", "refuse") as router:
        stranger = Caller(router.endpoint, ("unknown", "wrong"))
        assert {stranger.outcome("ListTables") for _ in range(120)} == {"UnrecognizedClientException"}
        assert router.outcome("ListTables") == OK
        assert len(records(tmp_path)) + router.metric("audit_dropped_total") == 121
