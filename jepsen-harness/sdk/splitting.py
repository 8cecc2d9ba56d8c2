"""Splits an empty table into partitions, by filling it and emptying it again."""

import json
import time
import urllib.request
from typing import Any

from botocore.awsrequest import AWSRequest

ITEMS = 12


def partitions(db: Any, table: str, index: str | None) -> int:
    request = AWSRequest("GET", f"{db.meta.endpoint_url}/ringleader/partitions")
    db._request_signer.sign("Partitions", request)
    signed = urllib.request.Request(request.url, headers=dict(request.headers))
    with urllib.request.urlopen(signed, timeout=10) as answer:
        listed = json.load(answer)["partitions"]
    return sum((it["table"], it["index"]) == (table, index) for it in listed)


def split(db: Any, table: str, split_bytes: int) -> None:
    """Returns when the table, and each global index that holds whole items, has two partitions."""
    described = db.describe_table(TableName=table)["Table"]
    kinds = {it["AttributeName"]: it["AttributeType"] for it in described["AttributeDefinitions"]}
    items = [{name: {kind: str(n)} for name, kind in kinds.items()} for n in range(ITEMS)]
    filler = {"S": "x" * (split_bytes * 3 // 2 // ITEMS)}
    for item in items:
        db.put_item(TableName=table, Item={**item, "filler": filler})
    indexes = described.get("GlobalSecondaryIndexes", [])
    whole = [it["IndexName"] for it in indexes if it["Projection"]["ProjectionType"] == "ALL"]
    deadline = time.monotonic() + 60
    while any(partitions(db, table, it) < 2 for it in [None, *whole]):
        assert time.monotonic() < deadline, f"{table} does not split"
        time.sleep(0.1)
    keys = [it["AttributeName"] for it in described["KeySchema"]]
    for item in items:
        db.delete_item(TableName=table, Key={name: item[name] for name in keys})
