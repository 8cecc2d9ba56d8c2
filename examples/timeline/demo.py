"""One scenario through all patterns. It prints the same on both layouts."""

import random
from pathlib import Path

from .chunks import Banner
from .costs import wait_for_index
from .fanout import Worker
from .layouts import Layout
from .posts import Posts
from .timelines import Timelines
from .users import Users


def run(layout: Layout, checkpoint: Path) -> None:
    """Needs empty tables."""
    users, posts, timelines = Users(layout), Posts(layout), Timelines(layout, cache_seconds=0)
    worker = Worker(layout, checkpoint, threshold=2)
    for name in "alice", "bob", "zoë#1":
        users.sign_up(name)
    users.follow("bob", "alice")
    users.follow("bob", "zoë#1")
    first = posts.publish("alice", "I have one follower, so this is pushed.")
    posts.publish("zoë#1", "So is this.")
    worker.catch_up()
    users.follow("zoë#1", "alice")
    posts.publish("alice", "Now I have two, so this is pulled.")
    worker.catch_up()
    wait_for_index(timelines.popular)

    print("Bob's timeline, with a threshold of 2 followers:")
    page = timelines.page("bob", 2)
    for number, shown in enumerate([page, timelines.page("bob", 2, page.cursor)], 1):
        for post in shown.posts:
            print(f"  page {number}  {post.author}: {post.text}")

    posts.pin("alice", first.id)
    wait_for_index(lambda: posts.pinned("alice"))
    print("Pinned by Alice:", *(it.text for it in posts.pinned("alice")))

    seen = users.get("alice")
    for bio in "Pianist.", "Cyclist.":
        outcome = "saved" if users.save_bio(seen, bio) else "refused"
        print(f"Saving the bio {bio!r} over version {seen.version}: {outcome}")
    users.edit_bio("alice", lambda bio: bio + " Cyclist.")
    print("After reading again:", users.get("alice").bio)

    image, banner = random.randbytes(1_000_000), Banner(layout, "alice")
    banner.write(image)
    print(f"A banner of {len(image):,} bytes reads back", "intact" if banner.read() == image else "DAMAGED")
