"""Profiles, posts, and the checks on what users type."""

import re
import secrets
import time
from dataclasses import dataclass
from typing import Any

Json = dict[str, Any]

MAX_NAME = 64
MAX_TEXT = 280
MAX_PAGE = 100


class AppError(Exception):
    """A failure whose message is meant for the user."""


@dataclass(frozen=True)
class Profile:
    name: str
    bio: str
    version: int
    followers: int
    # Whether readers pull this user's posts.
    popular: bool

    @staticmethod
    def of(item: Json) -> "Profile":
        return Profile(item["name"], item["bio"], int(item["version"]), int(item["followers"]), "popular" in item)


@dataclass(frozen=True, order=True)
class Post:
    """Posts sort newest first."""

    id: str
    author: str
    text: str

    @staticmethod
    def of(item: Json) -> "Post":
        return Post(item["id"], item["author"], item["text"])


def timestamp() -> str:
    """Counts down, so that newer items sort first."""
    return f"{10**19 - time.time_ns():019}"


def new_post_id() -> str:
    """The random suffix separates posts of the same instant."""
    return f"{timestamp()}#{secrets.token_hex(6)}"


def check_post_id(post_id: str) -> str:
    if not re.fullmatch("[0-9]{19}#[0-9a-f]{12}", post_id):
        raise AppError(f"{post_id!r} is not a post id")
    return post_id


def check_text(what: str, text: str, shortest: int, longest: int) -> str:
    if not shortest <= len(text) <= longest:
        raise AppError(f"{what} must have {shortest} to {longest} characters, not {len(text)}")
    try:
        text.encode()
    except UnicodeEncodeError:
        raise AppError(f"{what} must be valid Unicode") from None
    return text


def check_name(name: str) -> str:
    return check_text("a user name", name, 1, MAX_NAME)


def check_page_size(size: int) -> int:
    if not 1 <= size <= MAX_PAGE:
        raise AppError(f"a page must have 1 to {MAX_PAGE} posts, not {size}")
    return size
