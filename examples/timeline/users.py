"""Profiles with optimistic locking, and who follows whom."""

from collections.abc import Callable

from .layouts import Kind, Layout
from .model import MAX_TEXT, AppError, Json, Profile, check_text, timestamp
from .store import attempts, expressions


class Users:
    def __init__(self, layout: Layout) -> None:
        self.layout, self.store = layout, layout.store

    def sign_up(self, name: str) -> None:
        profile = {"name": name, "bio": "", "version": 1, "followers": 0}
        put = self.layout.place(Kind.PROFILE, name).put_request("", profile)
        if not self.store.transact({"Put": put | expressions(condition="attribute_not_exists(#version)")}):
            raise AppError(f"the name {name!r} is taken")

    def get(self, name: str) -> Profile:
        item = self.store.get(self.layout.place(Kind.PROFILE, name))
        if item is None:
            raise AppError(f"there is no user {name!r}")
        return Profile.of(item)

    def save_bio(self, seen: Profile, bio: str) -> bool:
        """Returns False if somebody has edited the profile since `seen` was read.

        This is a transaction for the sake of its request token. If the SDK resent a plain UpdateItem that had
        taken effect, the condition would fail, and `edit_bio` would apply its change a second time.
        """
        change = expressions(
            update="SET #bio = :bio, #version = :next",
            condition="#version = :seen",
            bio=check_text("a bio", bio, 0, MAX_TEXT),
            seen=seen.version,
            next=seen.version + 1,
        )
        return self.store.transact({"Update": self.layout.place(Kind.PROFILE, seen.name).request() | change})

    def edit_bio(self, name: str, change: Callable[[str], str]) -> None:
        for _ in attempts("edit the profile"):
            seen = self.get(name)
            if self.save_bio(seen, change(seen.bio)):
                return

    def follow(self, reader: str, author: str) -> None:
        """Stores the edge in both directions. Does nothing if it exists."""
        self.get(reader)
        self.get(author)
        since = timestamp()
        follows = self.layout.place(Kind.FOLLOWS, reader).put_request(author, {"other": author, "since": since})
        follower = self.layout.place(Kind.FOLLOWER, author).put_request(reader, {"other": reader, "since": since})
        self.store.transact(
            {"Put": follows | expressions(condition="attribute_not_exists(#since)")},
            {"Put": follower},
            self._add_followers(author, 1),
        )

    def unfollow(self, reader: str, author: str) -> None:
        """Does nothing if there is no such edge."""
        follows = self.layout.place(Kind.FOLLOWS, reader).request(author)
        self.store.transact(
            {"Delete": follows | expressions(condition="attribute_exists(#since)")},
            {"Delete": self.layout.place(Kind.FOLLOWER, author).request(reader)},
            self._add_followers(author, -1),
        )

    def _add_followers(self, author: str, count: int) -> Json:
        change = expressions(update="ADD #followers :count", count=count)
        return {"Update": self.layout.place(Kind.PROFILE, author).request() | change}
