#!/usr/bin/env python3
"""Write sharding and read sharding: a hot key is throttled, and the same load on several keys is not.

    ringleader dev --admission global
    python3 examples/capacity/sharding.py write
    python3 examples/capacity/sharding.py read

One partition serves 1,000 write units and 3,000 read units a second, however large its table's capacity
is. The items here are large, so that a few requests a second reach these limits.
"""

import argparse
import random
import time
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

SHARDS = 20
# Every write of such an item costs 200 units, and every consistent read 50.
PAYLOAD = "x" * (199 * 1024)


def offer(request: Callable[[], object], per_second: int, seconds: int) -> int:
    """Sends requests at a steady rate, prints the result, and returns how many were admitted."""

    def attempt() -> str:
        try:
            request()
        except ClientError as error:
            if "ThrottlingReasons" not in error.response:
                raise
            return str(error.response["ThrottlingReasons"][0]["reason"])
        return "admitted"

    start = time.monotonic()
    with ThreadPoolExecutor(8) as pool:
        attempts = []
        for number in range(per_second * seconds):
            time.sleep(max(0.0, start + number / per_second - time.monotonic()))
            attempts.append(pool.submit(attempt))
    results = [it.result() for it in attempts]
    print(", ".join(f"{results.count(kind)} {kind}" for kind in sorted(set(results), reverse=True)))
    return results.count("admitted")


def write_sharding(table: Any, seconds: int) -> None:
    """Counts votes. A writer picks a random shard, and a reader adds all shards up."""

    def vote(key: str) -> None:
        table.update_item(
            Key={"id": key}, UpdateExpression="ADD votes :one", ExpressionAttributeValues={":one": 1}
        )

    shards = [f"candidate#{shard}" for shard in range(SHARDS)]
    for key in ["candidate", *shards]:
        patiently(table.put_item, Item={"id": key, "votes": 0, "payload": PAYLOAD})
    time.sleep(1)
    print("10 votes a second (2,000 WCU) on one key: ", end="", flush=True)
    offer(lambda: vote("candidate"), 10, seconds)
    time.sleep(1)
    print(f"the same on {SHARDS} shards: ", end="", flush=True)
    admitted = offer(lambda: vote(random.choice(shards)), 10, seconds)
    items = [patiently(table.get_item, Key={"id": key}, ConsistentRead=True) for key in shards]
    total = sum(it["Item"]["votes"] for it in items)
    print(f"the shards hold {total} votes")
    if total != admitted:
        raise SystemExit(f"{admitted} votes were admitted")


def read_sharding(table: Any, seconds: int) -> None:
    """Serves a popular post. The writer stores several copies, and a reader picks a random one."""

    def read(key: str) -> None:
        # A projection saves bytes, but no capacity.
        table.get_item(Key={"id": key}, ConsistentRead=True, ProjectionExpression="title")

    copies = [f"post#{shard}" for shard in range(SHARDS)]
    for key in ["post", *copies]:
        patiently(table.put_item, Item={"id": key, "title": "Hello", "payload": PAYLOAD})
    print("120 reads a second (6,000 RCU) of one key: ", end="", flush=True)
    offer(lambda: read("post"), 120, seconds)
    time.sleep(1)
    print(f"the same of {SHARDS} copies: ", end="", flush=True)
    offer(lambda: read(random.choice(copies)), 120, seconds)


def patiently(call: Callable[..., Any], **parameters: object) -> Any:
    """Repeats a call while it is throttled."""
    while True:
        try:
            return call(**parameters)
        except ClientError as error:
            if "ThrottlingReasons" not in error.response:
                raise
            time.sleep(0.1)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("kind", choices=["write", "read"])
    parser.add_argument("--endpoint", default="http://127.0.0.1:8000")
    parser.add_argument("--seconds", type=int, default=5, help="the length of each of the two runs")
    arguments = parser.parse_args()
    dynamodb = boto3.resource(
        "dynamodb",
        endpoint_url=arguments.endpoint,
        region_name="local",
        aws_access_key_id="any",
        aws_secret_access_key="any",
        # Retries would hide the throttling.
        config=Config(retries={"total_max_attempts": 1}),
    )
    table = dynamodb.create_table(
        TableName=f"sharding-{uuid.uuid4().hex[:8]}",
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
        ProvisionedThroughput={"ReadCapacityUnits": 30_000, "WriteCapacityUnits": 10_000},
    )
    try:
        (write_sharding if arguments.kind == "write" else read_sharding)(table, arguments.seconds)
    finally:
        table.delete()


if __name__ == "__main__":
    main()
