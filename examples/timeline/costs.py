"""Measures each pattern with ReturnConsumedCapacity."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .chunks import Banner
from .fanout import Worker
from .layouts import Layout
from .model import Json
from .posts import Posts
from .store import attempts
from .timelines import Timelines
from .users import Users

READS = {"GetItem", "Query"}
WRITES = {"PutItem", "UpdateItem", "BatchWriteItem", "TransactWriteItems"}
FOLLOWERS = 10
TEXT = "x" * 100


@dataclass
class Cost:
    requests: int = 0
    read: float = 0
    write: float = 0


def cost_of(db: Any, action: Callable[[], object]) -> Cost:
    """Adds up the item requests that `action` sends through the client `db`."""
    cost = Cost()

    def ask(params: Json, model: Any, **_: Any) -> None:
        if model.name in READS | WRITES:
            params["ReturnConsumedCapacity"] = "TOTAL"

    def add(parsed: Json, model: Any, **_: Any) -> None:
        consumed = parsed.get("ConsumedCapacity", [])
        units = sum(it["CapacityUnits"] for it in (consumed if isinstance(consumed, list) else [consumed]))
        cost.requests += 1
        if model.name in READS:
            cost.read += units
        else:
            cost.write += units

    db.meta.events.register("before-parameter-build", ask)
    db.meta.events.register("after-call", add)
    try:
        action()
    finally:
        db.meta.events.unregister("before-parameter-build", ask)
        db.meta.events.unregister("after-call", add)
    return cost


def wait_for_index(is_ready: Callable[[], object]) -> None:
    for _ in attempts("see an index catch up"):
        if is_ready():
            return


def measure(layout: Layout, checkpoint: Path) -> dict[str, Cost]:
    """Needs empty tables."""
    users, posts, timelines = Users(layout), Posts(layout), Timelines(layout, cache_seconds=3600)
    worker = Worker(layout, checkpoint, threshold=FOLLOWERS + 1)
    costs: dict[str, Cost] = {}

    def record(name: str, action: Callable[[], object]) -> None:
        costs[name] = cost_of(layout.store.db, action)

    record("Sign up", lambda: users.sign_up("alice"))
    users.sign_up("star")
    for number in range(FOLLOWERS):
        users.sign_up(f"fan{number}")
        users.follow(f"fan{number}", "alice")
        users.follow(f"fan{number}", "star")
    record("Follow", lambda: users.follow("alice", "star"))
    record("Publish a post", lambda: posts.publish("alice", TEXT))
    record(f"Push a post to {FOLLOWERS} followers", worker.catch_up)
    for _ in range(20):
        posts.publish("star", TEXT)
        post = posts.publish("alice", TEXT)
    worker.catch_up()
    posts.publish("star", TEXT)
    record("Skip a popular author's post", worker.catch_up)

    wait_for_index(Timelines(layout, cache_seconds=0).popular)
    record("Refresh the list of popular authors", timelines.popular)
    record("Read 20 posts, pushed and pulled", lambda: timelines.page("fan0"))
    users.unfollow("fan0", "star")
    record("Read 20 posts, all pushed", lambda: timelines.page("fan0"))
    record("Read a profile and its 10 newest posts", lambda: posts.profile_page("alice", 10))

    record("Pin a post", lambda: posts.pin("alice", post.id))
    wait_for_index(lambda: posts.pinned("alice"))
    record("List pinned posts", lambda: posts.pinned("alice"))
    record("Edit a profile", lambda: users.edit_bio("alice", lambda _: TEXT))

    banner = Banner(layout, "alice")
    record("Write a 1 MiB value", lambda: banner.write(bytes(2**20)))
    record("Read a 1 MiB value", banner.read)
    record("Replace a 1 MiB value", lambda: banner.write(bytes(2**20)))
    return costs


def markdown(costs: dict[str, dict[str, Cost]]) -> str:
    """A table with a row for each operation, and three columns for each layout."""
    header = ["Operation", *(f"{layout}: {it}" for layout in costs for it in ("requests", "RCU", "WCU"))]
    rows = [header, ["---", *["---:"] * (len(header) - 1)]]
    for name in next(iter(costs.values())):
        row = [measured[name] for measured in costs.values()]
        rows.append([name, *(f"{number:g}" for it in row for number in (it.requests, it.read, it.write))])
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join(f"| {' | '.join(map(str.ljust, row, widths))} |" for row in rows)
