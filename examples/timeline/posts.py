"""A user's own posts, and the sparse index of pinned ones."""

from dataclasses import asdict

from .layouts import Kind, Layout
from .model import (
    MAX_TEXT,
    AppError,
    Post,
    Profile,
    check_name,
    check_page_size,
    check_post_id,
    check_text,
    new_post_id,
)
from .users import Users


class Posts:
    def __init__(self, layout: Layout) -> None:
        self.layout, self.store = layout, layout.store

    def publish(self, author: str, text: str) -> Post:
        check_text("a post", text, 1, MAX_TEXT)
        Users(self.layout).get(author)
        post = Post(new_post_id(), author, text)
        self.store.db.put_item(**self.layout.place(Kind.POST, author).put_request(post.id, asdict(post)))
        return post

    def profile_page(self, author: str, size: int = 20) -> tuple[Profile, list[Post]]:
        profile, posts = self.layout.profile_and_posts(author, check_page_size(size))
        if profile is None:
            raise AppError(f"there is no user {author!r}")
        return Profile.of(profile), [Post.of(it) for it in posts]

    def pin(self, author: str, post_id: str) -> None:
        """Only posts with the attribute `pinned_by` are in the index."""
        self._change(author, post_id, "SET #pinned_by = #author")

    def unpin(self, author: str, post_id: str) -> None:
        self._change(author, post_id, "REMOVE #pinned_by")

    def pinned(self, author: str) -> list[Post]:
        return [Post.of(it) for it in self.store.indexed(self.layout.table(Kind.POST), "pinned_by", check_name(author))]

    def _change(self, author: str, post_id: str, update: str) -> None:
        place = self.layout.place(Kind.POST, author)
        if not self.store.update(place, check_post_id(post_id), update=update, condition="attribute_exists(#text)"):
            raise AppError(f"{author!r} has no post {post_id}")
