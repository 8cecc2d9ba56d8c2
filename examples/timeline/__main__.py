"""A small social timeline on the DynamoDB API."""

import argparse
import secrets
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from botocore.exceptions import BotoCoreError, ClientError

from . import costs, demo
from .fanout import DEFAULT_THRESHOLD, Worker
from .layouts import LAYOUTS, Layout
from .model import AppError
from .posts import Posts
from .store import Store
from .timelines import Timelines
from .users import Users

T = TypeVar("T")


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 -m timeline", description=__doc__)
    parser.add_argument("--endpoint", default="http://127.0.0.1:8000", help="default: %(default)s")
    parser.add_argument("--layout", choices=LAYOUTS, default="single", help="default: %(default)s")
    parser.add_argument("--prefix", default="timeline.", help="begins the table names; default: %(default)s")
    commands = parser.add_subparsers(dest="command", required=True)

    def command(name: str, purpose: str, *positionals: str) -> argparse.ArgumentParser:
        added = commands.add_parser(name, help=purpose, description=purpose)
        for positional in positionals:
            added.add_argument(positional)
        return added

    command("demo", "run a scenario on temporary tables")
    command("costs", "measure capacity units on temporary tables of both layouts")
    command("init", "create the tables")
    command("signup", "create a user", "user")
    command("follow", "let a user follow an author", "user", "author")
    command("post", "publish a post", "user", "text")
    read = command("read", "print a page of a user's timeline", "user")
    read.add_argument("--size", type=int, default=20, help="posts per page; default: %(default)s")
    read.add_argument("--after", metavar="CURSOR", help="continue after an earlier page")
    worker = command("worker", "push new posts to followers")
    worker.add_argument("checkpoint", type=Path, help="the file that keeps the position in the stream")
    worker.add_argument(
        "--threshold", type=int, default=DEFAULT_THRESHOLD, help="followers of a popular user; default: %(default)s"
    )
    worker.add_argument("--once", action="store_true", help="stop at the end of the stream")
    return parser.parse_args()


def on_temporary_tables(layout: Layout, scenario: Callable[[Layout, Path], T]) -> T:
    fresh = type(layout)(layout.store, f"{layout.prefix}{secrets.token_hex(4)}.")
    with fresh.temporary(), tempfile.TemporaryDirectory() as folder:
        return scenario(fresh, Path(folder) / "checkpoint.json")


def main(arguments: argparse.Namespace) -> None:
    try:
        store = Store(arguments.endpoint)
    except ValueError as error:
        raise AppError(error) from None
    layout = LAYOUTS[arguments.layout](store, arguments.prefix)
    match arguments.command:
        case "demo":
            on_temporary_tables(layout, demo.run)
        case "costs":
            both = {name: it(store, arguments.prefix) for name, it in LAYOUTS.items()}
            print(costs.markdown({name: on_temporary_tables(it, costs.measure) for name, it in both.items()}))
        case "init":
            layout.create()
        case "signup":
            Users(layout).sign_up(arguments.user)
        case "follow":
            Users(layout).follow(arguments.user, arguments.author)
        case "post":
            print(Posts(layout).publish(arguments.user, arguments.text).id)
        case "read":
            page = Timelines(layout).page(arguments.user, arguments.size, arguments.after)
            for post in page.posts:
                print(f"{post.author}: {post.text}")
            if page.cursor:
                print(f"For more, add --after '{page.cursor}'", file=sys.stderr)
        case "worker":
            worker = Worker(layout, arguments.checkpoint, arguments.threshold)
            worker.catch_up()
            while not arguments.once:
                time.sleep(1)
                worker.catch_up()


if __name__ == "__main__":
    try:
        main(parse())
    except ClientError as failure:
        is_missing = failure.response["Error"]["Code"] == "ResourceNotFoundException"
        hint = "\nRun `init` with the same --layout and --prefix first." if is_missing else ""
        sys.exit(f"error: {failure}{hint}")
    except (AppError, BotoCoreError, OSError) as failure:
        sys.exit(f"error: {failure}")
    except KeyboardInterrupt:
        sys.exit(130)
