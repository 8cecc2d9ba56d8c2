"""DynamoDB calls with paging and retries. Every read of a table is strongly consistent."""

import os
import random
import re
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

from .model import AppError, Json

BATCH_SIZE = 25
ATTEMPTS = 40
TRANSIENT_REASONS = {"TransactionConflict", "ThrottlingError", "ProvisionedThroughputExceeded"}


@dataclass(frozen=True)
class Table:
    name: str
    partition_key: str
    sort_key: str


@dataclass(frozen=True)
class Place:
    """The items of one partition key whose sort keys share a prefix."""

    table: Table
    partition: str
    prefix: str

    def key(self, suffix: str = "") -> Json:
        return {self.table.partition_key: self.partition, self.table.sort_key: self.prefix + suffix}

    def request(self, suffix: str = "") -> Json:
        return {"TableName": self.table.name, "Key": self.key(suffix)}

    def put_request(self, suffix: str, attributes: Json) -> Json:
        return {"TableName": self.table.name, "Item": attributes | self.key(suffix)}


def expressions(*, update: str = "", condition: str = "", keys: str = "", **values: Any) -> Json:
    """Request parameters in which `#x` is the attribute x, and `:x` is the argument x."""
    texts = {"UpdateExpression": update, "ConditionExpression": condition, "KeyConditionExpression": keys}
    parameters = texts | {
        "ExpressionAttributeNames": {it: it[1:] for it in re.findall(r"#\w+", " ".join(texts.values()))},
        "ExpressionAttributeValues": {f":{name}": value for name, value in values.items()},
    }
    return {name: value for name, value in parameters.items() if value}


def attempts(what: str) -> Iterator[None]:
    """Paces a retry loop with exponential backoff and jitter, and raises an error if the loop never ends."""
    for attempt in range(ATTEMPTS):
        yield
        time.sleep(random.uniform(0, min(0.5, 0.01 * 2**attempt)))
    raise AppError(f"could not {what} in {ATTEMPTS} attempts")


class Store:
    def __init__(self, endpoint: str) -> None:
        session = boto3.Session(
            aws_access_key_id=os.environ.get("AWS_ACCESS_KEY_ID", "any"),
            aws_secret_access_key=os.environ.get("AWS_SECRET_ACCESS_KEY", "any"),
            region_name=os.environ.get("AWS_REGION", "local"),
        )
        config = Config(retries={"mode": "standard", "total_max_attempts": 4})
        # The client of a resource converts between Python values and DynamoDB's typed ones.
        self.db = session.resource("dynamodb", endpoint_url=endpoint, config=config).meta.client
        self.streams = session.client("dynamodbstreams", endpoint_url=endpoint, config=config)

    def get(self, place: Place, suffix: str = "") -> Json | None:
        item: Json | None = self.db.get_item(**place.request(suffix), ConsistentRead=True).get("Item")
        return item

    def update(self, place: Place, suffix: str = "", **parameters: Any) -> Json | None:
        """Returns the new item, or None if the condition failed. The SDK may apply the update twice."""
        request = place.request(suffix) | expressions(**parameters)
        try:
            item: Json = self.db.update_item(**request, ReturnValues="ALL_NEW")["Attributes"]
        except self.db.exceptions.ConditionalCheckFailedException:
            return None
        return item

    def transact(self, *actions: Json) -> bool:
        """Returns False if a condition failed. The SDK's request token makes its own retries harmless."""
        for _ in attempts("commit a transaction"):
            try:
                self.db.transact_write_items(TransactItems=list(actions))
                break
            except ClientError as error:
                reasons = {it["Code"] for it in error.response.get("CancellationReasons", [])}
                if "ConditionalCheckFailed" in reasons:
                    return False
                if not reasons & TRANSIENT_REASONS:
                    raise
        return True

    def write_all(self, table: Table, requests: Iterable[Json]) -> None:
        remaining = iter(requests)
        while batch := list(islice(remaining, BATCH_SIZE)):
            unprocessed = {table.name: batch}
            for _ in attempts("write a batch"):
                unprocessed = self.db.batch_write_item(RequestItems=unprocessed).get("UnprocessedItems")
                if not unprocessed:
                    break

    def all(self, place: Place) -> Iterator[Json]:
        keys = f"#{place.table.partition_key} = :partition AND begins_with(#{place.table.sort_key}, :prefix)"
        request = expressions(keys=keys, partition=place.partition, prefix=place.prefix)
        return self._query(place.table, **request, ConsistentRead=True)

    def between(self, place: Place, low: str, high: str, **options: Any) -> Iterator[Json]:
        """Both bounds are inclusive suffixes of the sort key."""
        if low > high:
            return iter([])
        keys = f"#{place.table.partition_key} = :partition AND #{place.table.sort_key} BETWEEN :low AND :high"
        request = expressions(keys=keys, partition=place.partition, low=place.prefix + low, high=place.prefix + high)
        return self._query(place.table, **request, **options, ConsistentRead=True)

    def indexed(self, table: Table, attribute: str, value: str) -> Iterator[Json]:
        """Reads the global index that is named after its partition key. It may lag behind the table."""
        return self._query(table, IndexName=attribute, **expressions(keys=f"#{attribute} = :value", value=value))

    def _query(self, table: Table, **request: Any) -> Iterator[Json]:
        """Fetches each page only when the caller reaches it."""
        while True:
            page = self.db.query(TableName=table.name, **request)
            yield from page["Items"]
            if "LastEvaluatedKey" not in page:
                return
            request["ExclusiveStartKey"] = page["LastEvaluatedKey"]
