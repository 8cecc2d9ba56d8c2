"""Writes a history while threads or asyncio tasks perform operations."""

import asyncio
import itertools
import json
import os
import threading
import time
import weakref
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, final

# The operations whose result is a value.
READS = frozenset({"get", "read", "dequeue", "drain", "generate", "txn"})


class Operation:
    """An operation in progress. Without a call of `ok` or `fail`, it succeeds when its block ends."""

    def __init__(self) -> None:
        self.outcome = "ok"
        self.fields: dict[str, Any] = {}

    def ok(self, *value: Any, **fields: Any) -> None:
        """Records the result: the value that was read, or fields such as `failed=True`."""
        if len(value) > 1:
            raise TypeError("ok() takes at most one value")
        self.outcome = "ok"
        self.fields = {**fields, "value": value[0]} if value else fields

    def fail(self, error: object = "failed") -> None:
        """Records that the operation certainly had no effect."""
        self.outcome, self.fields = "fail", {"error": str(error)}

    def unknown(self, error: object = "unknown") -> None:
        """Records that the operation may have taken effect, or may yet."""
        self.outcome, self.fields = "info", {"error": str(error)}


@final
class Recorder:
    """A history in a file. Each thread, and each asyncio task, is one client.

    Times come from the machine's monotonic clock, so the files of several processes on one
    machine can be merged. Each process needs its own recorder and file.
    """

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self.path = Path(path)
        self._file = self.path.open("w", encoding="utf-8", buffering=1)
        self._owner = os.getpid()
        self._lock = threading.Lock()
        self._numbers = itertools.count()
        # The process number of each client that has no open operation.
        self._idle: weakref.WeakKeyDictionary[object, int] = weakref.WeakKeyDictionary()

    def __fspath__(self) -> str:
        return str(self.path)

    def __enter__(self) -> "Recorder":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        with self._lock:
            self._file.close()

    @contextmanager
    def operation(
        self,
        f: str,
        key: Any = None,
        value: Any = None,
        *,
        fails_on: type[BaseException] | tuple[type[BaseException], ...] = (),
        **fields: Any,
    ) -> Iterator[Operation]:
        """Records the operation that the block performs. The block may contain `await`.

        An exception passes through, and leaves the outcome unknown. Those in `fails_on` mean
        that the operation had no effect. Write the `if` of a conditional put as `if_`.
        """
        if os.getpid() != self._owner:
            raise RuntimeError("each process needs its own Recorder; merge() joins their files")
        client = _client()
        with self._lock:
            process = self._idle.pop(client) if client in self._idle else next(self._numbers)
        asked = {name.removesuffix("_"): field for name, field in fields.items()}
        named = {"f": f} if key is None else {"f": f, "key": key}
        self._write(process, "invoke", {**asked, **named, "value": value})
        operation = Operation()
        try:
            yield operation
            if f in READS and operation.outcome == "ok" and "value" not in operation.fields:
                raise RuntimeError(f"the result of a {f} is missing; call ok(value) in its block")
        except fails_on as error:
            operation.fail(repr(error))
            raise
        except BaseException as error:
            if operation.outcome != "fail":
                operation.unknown(repr(error))
            raise
        finally:
            self._write(process, operation.outcome, {**operation.fields, **named})
            # An operation of unknown outcome stays open, so its client goes on as a new process.
            if operation.outcome != "info":
                with self._lock:
                    self._idle[client] = process

    def _write(self, process: int, kind: str, fields: dict[str, Any]) -> None:
        event = {**fields, "process": process, "type": kind}
        text = json.dumps(event, default=_plain, allow_nan=False)
        with self._lock:
            self._file.write(f'{text[:-1]}, "time": {time.monotonic_ns()}}}\n')


def _client() -> object:
    try:
        return asyncio.current_task() or threading.current_thread()
    except RuntimeError:
        return threading.current_thread()


def _plain(value: object) -> object:
    if isinstance(value, (bytes, bytearray)):
        return {"bytes": value.hex()}
    if isinstance(value, (set, frozenset)):
        return sorted(value, key=repr)
    raise TypeError(f"a history cannot hold a {type(value).__name__}; convert it to JSON first")
