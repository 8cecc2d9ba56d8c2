"""Reads a table's stream at least once, from a checkpoint and from each shard to its children."""

import json
import os
from collections.abc import Callable, Iterator
from pathlib import Path

from .model import AppError, Json
from .store import Store, Table

# The position of a closed shard that has been read to its end.
DONE = "done"


class StreamReader:
    def __init__(self, store: Store, table: Table, checkpoint: Path) -> None:
        """The checkpoint is a file: in a single table, saving it would add a record to the stream each time."""
        self.streams, self.checkpoint = store.streams, checkpoint
        self.arn = store.db.describe_table(TableName=table.name)["Table"].get("LatestStreamArn")
        if self.arn is None:
            raise AppError(f"the table {table.name} has no stream")
        # The sequence number of the last handled record, by shard.
        self.positions = self._load()

    def catch_up(self, handle: Callable[[Json], None]) -> None:
        """Handles all new records, those of a parent shard before those of its children."""
        visited: set[str] = set()
        while True:
            listed = {it["ShardId"]: it for it in self._shards()}
            # A shard is no longer listed a day after it has closed.
            self.positions = {shard: at for shard, at in self.positions.items() if shard in listed}
            shards = [it for shard, it in listed.items() if self.positions.get(shard) != DONE]
            unfinished = {it["ShardId"] for it in shards}
            ready = {it["ShardId"] for it in shards if it.get("ParentShardId") not in unfinished} - visited
            if not ready:
                return
            for shard in sorted(ready):
                self._read(shard, handle)
            visited |= ready

    def _shards(self) -> Iterator[Json]:
        start: Json = {}
        while True:
            page = self.streams.describe_stream(StreamArn=self.arn, **start)["StreamDescription"]
            yield from page["Shards"]
            if "LastEvaluatedShardId" not in page:
                return
            start = {"ExclusiveStartShardId": page["LastEvaluatedShardId"]}

    def _read(self, shard: str, handle: Callable[[Json], None]) -> None:
        while self.positions.get(shard) != DONE:
            # A new iterator for each page, because a large fan-out can outlast an iterator's 15 minutes.
            start = {"ShardIteratorType": "TRIM_HORIZON"}
            if shard in self.positions:
                start = {"ShardIteratorType": "AFTER_SEQUENCE_NUMBER", "SequenceNumber": self.positions[shard]}
            iterator = self.streams.get_shard_iterator(StreamArn=self.arn, ShardId=shard, **start)["ShardIterator"]
            page = self.streams.get_records(ShardIterator=iterator)
            for record in page["Records"]:
                handle(record)
            if not page.get("NextShardIterator"):
                self._save(shard, DONE)
            elif page["Records"]:
                self._save(shard, page["Records"][-1]["dynamodb"]["SequenceNumber"])
            else:
                return

    def _load(self) -> dict[str, str]:
        if not self.checkpoint.exists():
            return {}
        try:
            return dict(json.loads(self.checkpoint.read_text())[self.arn])
        except (KeyError, TypeError, ValueError):
            raise AppError(f"{self.checkpoint} is not a checkpoint of the stream {self.arn}") from None

    def _save(self, shard: str, position: str) -> None:
        self.positions[shard] = position
        draft = self.checkpoint.with_name(self.checkpoint.name + ".new")
        with draft.open("w") as file:
            json.dump({self.arn: self.positions}, file)
            file.flush()
            os.fsync(file.fileno())
        draft.replace(self.checkpoint)
