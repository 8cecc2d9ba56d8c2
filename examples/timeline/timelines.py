"""The read side of hybrid fan-out: merges a user's feed with the posts of popular authors."""

import heapq
import time
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import groupby, islice

from .layouts import NEWEST, OLDEST, Kind, Layout
from .model import Post, check_page_size, check_post_id
from .users import Users


@dataclass(frozen=True)
class Page:
    posts: list[Post]
    # Pass this as `after` to get the next page. None on the last page.
    cursor: str | None


class Timelines:
    def __init__(self, layout: Layout, cache_seconds: float = 5) -> None:
        self.layout, self.store, self.cache_seconds = layout, layout.store, cache_seconds
        self._popular: set[str] = set()
        self._expires = float("-inf")

    def popular(self) -> set[str]:
        """The authors whose posts are pulled. All readers need the same short list, so it is cached."""
        if time.monotonic() >= self._expires:
            self._popular = {it["name"] for it in self.store.indexed(self.layout.table(Kind.PROFILE), "popular", "yes")}
            self._expires = time.monotonic() + self.cache_seconds
        return self._popular

    def page(self, reader: str, size: int = 20, after: str | None = None) -> Page:
        """What the followed authors have posted since the reader followed them, newest first."""
        check_page_size(size)
        # Any suffix makes the bound exclusive.
        start = NEWEST if after is None else check_post_id(after) + "+"
        since = {it["other"]: it["since"] for it in self.store.all(self.layout.place(Kind.FOLLOWS, reader))}
        if not since:
            Users(self.layout).get(reader)

        def read(kind: Kind, user: str, end: str) -> Iterator[Post]:
            return map(Post.of, self.store.between(self.layout.place(kind, user), start, end, Limit=size + 1))

        # The feed keeps the copies from authors who have been unfollowed.
        pushed = (it for it in read(Kind.FEED, reader, OLDEST) if it.id < since.get(it.author, NEWEST))
        pulled = [read(Kind.POST, author, since[author]) for author in self.popular() & since.keys()]
        # A post from before its author became popular arrives both ways.
        unique = (post for post, _ in groupby(heapq.merge(pushed, *pulled)))
        posts = list(islice(unique, size + 1))
        return Page(posts[:size], posts[size - 1].id if len(posts) > size else None)
