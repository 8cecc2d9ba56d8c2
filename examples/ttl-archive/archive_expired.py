#!/usr/bin/env python3
"""Archives the items that TTL has deleted from a table, by reading the table's stream."""

import argparse
import json
import os
import sys
import time
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import boto3
from botocore.exceptions import BotoCoreError, ClientError

Json = dict[str, Any]

TTL_IDENTITY = {"Type": "Service", "PrincipalId": "dynamodb.amazonaws.com"}
# The position of a shard that has closed and has been read to its end.
FINISHED = "finished"


def write_durably(path: Path, text: str) -> None:
    """After a crash, the file has its old or its new content."""
    temporary = path.with_name(f".{path.name}.new")
    with temporary.open("w") as file:
        file.write(text)
        file.flush()
        os.fsync(file.fileno())
    temporary.replace(path)
    folder = os.open(path.parent, os.O_RDONLY)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)


def line_of(change: Json) -> str:
    return json.dumps({"Item": change["OldImage"]}, default=lambda binary: b64encode(binary).decode()) + "\n"


class Archiver:
    def __init__(self, streams: Any, arn: str, folder: Path) -> None:
        self.streams, self.arn = streams, arn
        self.items, self.checkpoint = folder / "items", folder / "checkpoint.json"
        self.items.mkdir(parents=True, exist_ok=True)
        # The sequence number of the last record read, by shard.
        self.positions: dict[str, str] = {}
        if self.checkpoint.exists():
            saved = json.loads(self.checkpoint.read_text())
            if saved["stream"] != arn:
                sys.exit(f"{folder} belongs to the stream {saved['stream']}; choose another folder")
            self.positions = saved["positions"]

    def shards(self) -> Iterator[Json]:
        request = {"StreamArn": self.arn}
        while True:
            page = self.streams.describe_stream(**request)["StreamDescription"]
            yield from page["Shards"]
            if "LastEvaluatedShardId" not in page:
                return
            request["ExclusiveStartShardId"] = page["LastEvaluatedShardId"]

    def catch_up(self) -> None:
        """Reads every shard, each after its parent. A shard that ends has children, so the list is fetched again."""
        has_ended = True
        while has_ended:
            parents = {it["ShardId"]: it.get("ParentShardId") for it in self.shards()}
            self.positions = {shard: at for shard, at in self.positions.items() if shard in parents}
            unfinished = {it for it in parents if self.positions.get(it) != FINISHED}
            ready = [it for it in unfinished if parents[it] not in unfinished]
            for shard in ready:
                self.read(shard)
            has_ended = any(self.positions.get(it) == FINISHED for it in ready)

    def read(self, shard: str) -> None:
        start = {"ShardIteratorType": "TRIM_HORIZON"}
        if shard in self.positions:
            start = {"ShardIteratorType": "AFTER_SEQUENCE_NUMBER", "SequenceNumber": self.positions[shard]}
        iterator = self.streams.get_shard_iterator(StreamArn=self.arn, ShardId=shard, **start)["ShardIterator"]
        while iterator:
            page = self.streams.get_records(ShardIterator=iterator)
            records, iterator = page["Records"], page.get("NextShardIterator")
            if iterator and not records:
                return
            expired = [it["dynamodb"] for it in records if it.get("userIdentity") == TTL_IDENTITY]
            if expired:
                # After a crash before the checkpoint, the page is read again and replaces this file.
                name = f"{shard}-{expired[0]['SequenceNumber']}.json"
                write_durably(self.items / name, "".join(map(line_of, expired)))
            self.positions[shard] = records[-1]["dynamodb"]["SequenceNumber"] if iterator else FINISHED
            write_durably(self.checkpoint, json.dumps({"stream": self.arn, "positions": self.positions}))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("table")
    parser.add_argument("folder", type=Path, help="where the items and the checkpoint go")
    parser.add_argument("--endpoint", default="http://127.0.0.1:8000")
    parser.add_argument("--once", action="store_true", help="stop at the end of the stream")
    arguments = parser.parse_args()
    session = boto3.Session(
        aws_access_key_id=os.environ.get("AWS_ACCESS_KEY_ID", "any"),
        aws_secret_access_key=os.environ.get("AWS_SECRET_ACCESS_KEY", "any"),
        region_name=os.environ.get("AWS_REGION", "local"),
    )
    db, streams = (session.client(it, endpoint_url=arguments.endpoint) for it in ("dynamodb", "dynamodbstreams"))
    table = db.describe_table(TableName=arguments.table)["Table"]
    if "OLD" not in table.get("StreamSpecification", {}).get("StreamViewType", ""):
        sys.exit(f"{arguments.table} needs a stream with OLD_IMAGE or NEW_AND_OLD_IMAGES")
    archiver = Archiver(streams, table["LatestStreamArn"], arguments.folder)
    archiver.catch_up()
    while not arguments.once:
        time.sleep(1)
        archiver.catch_up()


if __name__ == "__main__":
    try:
        main()
    except (BotoCoreError, ClientError, OSError) as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        sys.exit(130)
