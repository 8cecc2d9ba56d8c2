"""A large value, here a user's banner image, stored as immutable chunks and a manifest.

Each write has a generation number, which is part of the keys of its chunks. The manifest holds:

    issued   the last generation given to a writer, and `started`, the time of that
    current  the generation that readers see, and `count`, the number of its chunks
    floor    the lowest generation that may still become current; it never falls

Every update of the manifest is harmless if the SDK repeats it.
"""

import time

from .layouts import Kind, Layout
from .model import AppError, Json
from .store import attempts

# An item holds at most 400 KB, with its keys and attribute names.
CHUNK_BYTES = 350 * 1024
MAX_CHUNKS = 999_999


def chunk_key(generation: int, index: int = 0) -> str:
    return f"{generation:012}#{index:06}"


class Banner:
    def __init__(self, layout: Layout, user: str, chunk_bytes: int = CHUNK_BYTES) -> None:
        if not 1 <= chunk_bytes <= CHUNK_BYTES:
            raise AppError(f"a chunk must have 1 to {CHUNK_BYTES} bytes, not {chunk_bytes}")
        self.store, self.chunk_bytes = layout.store, chunk_bytes
        self.manifest, self.chunks = layout.place(Kind.MANIFEST, user), layout.place(Kind.CHUNK, user)

    def read(self) -> bytes | None:
        for _ in attempts("read the banner"):
            manifest = self._manifest()
            if "current" not in manifest:
                return None
            current, count = int(manifest["current"]), int(manifest["count"])
            chunks = list(self.store.between(self.chunks, chunk_key(current), chunk_key(current, count)))
            # Chunks are missing if a writer has replaced the value and deleted them meanwhile.
            if len(chunks) == count:
                break
        return b"".join(bytes(it["data"]) for it in chunks)

    def write(self, value: bytes) -> None:
        """Of concurrent writers, the one that began last wins."""
        offsets = range(0, len(value), self.chunk_bytes)
        if len(offsets) > MAX_CHUNKS:
            raise AppError(f"a value can have at most {MAX_CHUNKS:,} chunks")
        now = time.time_ns()
        begun = self.store.update(self.manifest, update="ADD #issued :one SET #started = :now", one=1, now=now)
        assert begun is not None, "the update has no condition"
        generation = int(begun["issued"])
        for index, offset in enumerate(offsets):
            chunk = {"data": value[offset : offset + self.chunk_bytes]}
            self.store.db.put_item(**self.chunks.put_request(chunk_key(generation, index), chunk))
        committed = self.store.update(
            self.manifest,
            update="SET #current = :mine, #floor = :mine, #count = :count",
            condition="attribute_not_exists(#floor) OR #floor <= :mine",
            mine=generation,
            count=len(offsets),
        )
        manifest = committed or self._manifest()
        self._delete_garbage(manifest)
        if manifest.get("current", 0) < generation:
            raise AppError("the upload took too long and was cancelled")

    def clean_up(self, grace_seconds: float = 3600) -> None:
        """Deletes what dead writers have left. Cancels unfinished writes if none began within the grace period."""
        fenced = self.store.update(
            self.manifest,
            update="SET #floor = #issued + :one",
            condition="#started <= :cutoff",
            one=1,
            cutoff=time.time_ns() - int(grace_seconds * 1e9),
        )
        self._delete_garbage(fenced or self._manifest())

    def _manifest(self) -> Json:
        return self.store.get(self.manifest) or {}

    def _delete_garbage(self, manifest: Json) -> None:
        """Deletes the generations below the floor, except the current one. None of them can become current."""
        current, floor = int(manifest.get("current", 0)), int(manifest.get("floor", 0))
        table = self.chunks.table
        keys_only = {"ProjectionExpression": f"#{table.partition_key}, #{table.sort_key}"}
        for first, end in (1, current), (current + 1, floor):
            if first < end:
                keys = self.store.between(self.chunks, chunk_key(first), chunk_key(end - 1, MAX_CHUNKS), **keys_only)
                self.store.write_all(table, ({"DeleteRequest": {"Key": key}} for key in keys))
