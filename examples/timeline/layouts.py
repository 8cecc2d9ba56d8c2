"""Where items are stored: in one table or in four.

A user name is always the last part of a key, and no code parses it out of one, so it needs no escaping.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager
from enum import Enum
from itertools import islice

from .model import Json, check_name
from .store import Place, Store, Table

# Bounds of all post ids.
NEWEST, OLDEST = "0", "~"


class Kind(Enum):
    """The kinds of item that a user owns, each with its sort key prefix."""

    MANIFEST = "BANNER"
    CHUNK = "CHUNK#"
    FEED = "FEED#"
    FOLLOWER = "FOLLOWER#"
    FOLLOWS = "FOLLOWS#"
    # No other prefix may sort between these two: see SingleTable.profile_and_posts.
    PROFILE = "METADATA"
    POST = "TWEET#"


# The partition key, sort key and projection of each sparse index.
INDEXES = {Kind.PROFILE: ("popular", "name", "KEYS_ONLY"), Kind.POST: ("pinned_by", "id", "ALL")}


def key_schema(partition_key: str, sort_key: str) -> list[Json]:
    return [{"AttributeName": partition_key, "KeyType": "HASH"}, {"AttributeName": sort_key, "KeyType": "RANGE"}]


class Layout(ABC):
    def __init__(self, store: Store, prefix: str) -> None:
        """`prefix` begins the name of every table."""
        self.store, self.prefix = store, prefix

    @abstractmethod
    def table(self, kind: Kind) -> Table:
        """The table that holds this kind of item."""

    @abstractmethod
    def place(self, kind: Kind, user: str) -> Place:
        """Where the user's items of this kind are."""

    @abstractmethod
    def is_post(self, key: Json) -> bool:
        """Whether a key in the table of posts belongs to a post."""

    @abstractmethod
    def profile_and_posts(self, user: str, count: int) -> tuple[Json | None, list[Json]]:
        """The user's profile and newest posts."""

    def tables(self) -> set[Table]:
        return {self.table(kind) for kind in Kind}

    def create(self) -> None:
        for table in self.tables():
            self.store.db.create_table(**self._definition(table))
        for table in self.tables():
            self.store.db.get_waiter("table_exists").wait(TableName=table.name, WaiterConfig={"Delay": 1})

    @contextmanager
    def temporary(self) -> Iterator[None]:
        self.create()
        try:
            yield
        finally:
            for table in self.tables():
                self.store.db.delete_table(TableName=table.name)

    def _definition(self, table: Table) -> Json:
        indexes = [index for kind, index in INDEXES.items() if self.table(kind) == table]
        keys = {table.partition_key, table.sort_key, *(key for index in indexes for key in index[:2])}
        definition: Json = {
            "TableName": table.name,
            "BillingMode": "PAY_PER_REQUEST",
            "KeySchema": key_schema(table.partition_key, table.sort_key),
            "AttributeDefinitions": [{"AttributeName": key, "AttributeType": "S"} for key in sorted(keys)],
        }
        if indexes:
            definition["GlobalSecondaryIndexes"] = [
                {"IndexName": key, "KeySchema": key_schema(key, sort), "Projection": {"ProjectionType": projection}}
                for key, sort, projection in indexes
            ]
        if table == self.table(Kind.POST):
            # With images, the worker would download every chunk and feed entry of a single table.
            definition["StreamSpecification"] = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
        return definition


class SingleTable(Layout):
    def table(self, kind: Kind) -> Table:
        return Table(f"{self.prefix}App", "PK", "SK")

    def place(self, kind: Kind, user: str) -> Place:
        return Place(self.table(kind), f"USER#{check_name(user)}", kind.value)

    def is_post(self, key: Json) -> bool:
        return str(key["SK"]).startswith(Kind.POST.value)

    def profile_and_posts(self, user: str, count: int) -> tuple[Json | None, list[Json]]:
        """One query, because the newest post directly follows the profile."""
        profile = self.place(Kind.PROFILE, user)
        everything = Place(profile.table, profile.partition, "")
        found = self.store.between(everything, Kind.PROFILE.value, Kind.POST.value + OLDEST, Limit=count + 1)
        return next(found, None), list(islice(found, count))


class FourTables(Layout):
    def table(self, kind: Kind) -> Table:
        match kind:
            case Kind.POST:
                return Table(f"{self.prefix}Tweets", "author", "id")
            case Kind.FEED:
                return Table(f"{self.prefix}Timeline", "reader", "id")
            case Kind.FOLLOWER | Kind.FOLLOWS:
                return Table(f"{self.prefix}Follows", "user", "edge")
            case Kind.PROFILE | Kind.MANIFEST | Kind.CHUNK:
                return Table(f"{self.prefix}Users", "name", "part")

    def place(self, kind: Kind, user: str) -> Place:
        return Place(self.table(kind), check_name(user), "" if kind in (Kind.POST, Kind.FEED) else kind.value)

    def is_post(self, key: Json) -> bool:
        return True

    def profile_and_posts(self, user: str, count: int) -> tuple[Json | None, list[Json]]:
        posts = self.store.between(self.place(Kind.POST, user), NEWEST, OLDEST, Limit=count)
        return self.store.get(self.place(Kind.PROFILE, user)), list(islice(posts, count))


LAYOUTS: dict[str, type[Layout]] = {"single": SingleTable, "four": FourTables}
