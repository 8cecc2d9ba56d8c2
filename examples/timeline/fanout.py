"""The write side of hybrid fan-out: a worker that copies new posts to the feeds of followers."""

from dataclasses import asdict
from pathlib import Path

from .layouts import Kind, Layout
from .model import AppError, Json, Post
from .store import expressions
from .stream import StreamReader
from .users import Users

DEFAULT_THRESHOLD = 10_000


class Worker:
    def __init__(self, layout: Layout, checkpoint: Path, threshold: int = DEFAULT_THRESHOLD) -> None:
        if threshold < 1:
            raise AppError(f"the threshold must be at least 1, not {threshold}")
        self.layout, self.store, self.threshold = layout, layout.store, threshold
        self.reader = StreamReader(self.store, layout.table(Kind.POST), checkpoint)

    def catch_up(self) -> None:
        self.reader.catch_up(self._handle)

    def _handle(self, record: Json) -> None:
        key = {name: value["S"] for name, value in record["dynamodb"]["Keys"].items()}
        if record["eventName"] == "INSERT" and self.layout.is_post(key):
            found = self.store.db.get_item(TableName=self.layout.table(Kind.POST).name, Key=key, ConsistentRead=True)
            if "Item" in found:
                self._deliver(Post.of(found["Item"]))

    def _deliver(self, post: Post) -> None:
        author = Users(self.layout).get(post.author)
        if author.popular:
            return
        if author.followers < self.threshold:
            self._push(post)
            return
        # The mark is permanent: without it, readers would lose the posts that were never pushed.
        mark = expressions(update="SET #popular = :yes", yes="yes")
        self.store.transact({"Update": self.layout.place(Kind.PROFILE, post.author).request() | mark})

    def _push(self, post: Post) -> None:
        """The key of a copy is the post's id, so a second push changes nothing."""
        edges = self.store.all(self.layout.place(Kind.FOLLOWER, post.author))
        feeds = (self.layout.place(Kind.FEED, it["other"]) for it in edges if post.id < it["since"])
        copies = ({"PutRequest": {"Item": asdict(post) | feed.key(post.id)}} for feed in feeds)
        self.store.write_all(self.layout.table(Kind.FEED), copies)
