"""Measures the CPU time and the peak memory of `lincheck check` on long histories of each model.

    python3 linearizability/benches/models.py target/release/lincheck [--unknown 0.01] [--stale] [WORKLOAD..]

Ten clients run operations on one correct object, and each operation takes effect between its two events. Half of the
operations with an unknown outcome take effect. With --stale, one answer late in the history is from an earlier state.
"""

import argparse
import json
import os
import random
import subprocess
import tempfile
from collections import deque
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

Event = dict[str, Any]
# A workload makes an invocation from its number, and performs one, which gives the fields of its `ok`.
Workload = tuple[Callable[[int], Event], Callable[[Event], Event]]
CLIENTS = 10
draw = random.Random(1)


def texts(*names: str) -> Workload:
    """A register of `read` and `write`, or the operations of `kv`."""
    held: Any = None if "read" in names else ""

    def ask(number: int) -> Event:
        name, text = draw.choice(names), f"{number};"
        value = {"write": number, "put": text, "append": text, "cas": [held, text]}.get(name)
        return {"f": name, "key": "k"} | ({} if value is None else {"value": value})

    def perform(call: Event) -> Event:
        nonlocal held
        if "value" not in call:
            return {"value": held}
        if call["f"] == "cas" and call["value"][0] != held:
            return {"failed": True}
        held = call["value"][1] if call["f"] == "cas" else held + call["value"] if call["f"] == "append" else call["value"]
        return {}

    return ask, perform


def counter(amounts: list[int], has_sums: bool = False) -> Workload:
    total = 0

    def perform(call: Event) -> Event:
        nonlocal total
        total += call.get("value", 0)
        return {"value": total} if call["f"] == "read" else {"sum": total} if has_sums else {}

    return lambda _: draw.choice([{"f": "read"}, {"f": "add", "value": draw.choice(amounts)}]), perform


def queue() -> Workload:
    values: deque[int] = deque()

    def perform(call: Event) -> Event:
        if call["f"] == "dequeue":
            return {"value": values.popleft() if values else None}
        values.append(call["value"])
        return {}

    return lambda number: draw.choice([{"f": "enqueue", "value": number}, {"f": "dequeue"}]), perform


def elements(read_every: int, choose: Callable[[int], tuple[str, int]]) -> Workload:
    values: set[int] = set()

    def ask(number: int) -> Event:
        return dict(zip(("f", "value"), choose(number))) if number % read_every else {"f": "read"}

    def perform(call: Event) -> Event:
        if call["f"] in ("read", "contains"):
            return {"value": sorted(values)} if call["f"] == "read" else {"seen": call["value"] in values}
        (values.add if call["f"] == "add" else values.discard)(call["value"])
        return {}

    return ask, perform


def recent(number: int) -> tuple[str, int]:
    name = draw.choice(["add", "add", "remove", "contains"])
    return name, number if name == "add" else number - draw.randrange(50)


def workloads(count: int) -> dict[str, tuple[str, Workload]]:
    """The model and the workload of each name."""
    few = elements(4, lambda _: (draw.choice(["add", "remove", "contains"]), draw.randrange(20)))
    return {
        "register": ("register", texts("read", "write")),
        "kv": ("kv", texts("get", "get", "put", "append", "append")),
        "kv-cas": ("kv", texts("get", "get", "put", "append", "cas")),
        "counter": ("counter", counter([1])),
        "counter-amounts": ("counter", counter([1, 2, 3, 4, 5])),
        "counter-signs": ("counter", counter([-3, -2, -1, 1, 2, 3])),
        "counter-sums": ("counter", counter([1, 2, 3, 4, 5], has_sums=True)),
        "queue": ("queue", queue()),
        "set-growing": ("set", elements(count // 10, lambda number: ("add", number))),
        "set-small": ("set", few),
        "set-large": ("set", elements(count // 10, recent)),
    }


def events(count: int, workload: Workload, unknown: float, is_stale: bool) -> Iterator[Event]:
    ask, perform = workload
    running: dict[int, list[Event]] = {}
    asked, old = 0, None
    while asked < count or running:
        client = draw.randrange(CLIENTS)
        steps = running.get(client)
        if steps is None and asked < count:
            asked += 1
            running[client] = [ask(asked)]
            yield {"process": client, "type": "invoke", **running[client][0]}
        elif steps and len(steps) == 1:
            is_lost = draw.random() < unknown
            answer = perform(steps[0]) if not is_lost or draw.random() < 0.5 else {}
            if is_stale and "value" in answer and not is_lost:
                if asked < count * 0.75:
                    old = answer
                elif asked > count * 0.8 and old:
                    answer, is_stale = old, False
            steps.append({"type": "info"} if is_lost else {"type": "ok", **answer})
        elif steps:
            yield {"process": client, **running.pop(client)[1]}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("lincheck")
    parser.add_argument("names", nargs="*", metavar="workload")
    parser.add_argument("--operations", type=int, default=1_000_000)
    parser.add_argument("--unknown", type=float, default=0.0)
    parser.add_argument("--stale", action="store_true")
    parser.add_argument("--keep", type=Path, help="a folder in which to keep the histories, and to find them again")
    options = parser.parse_intermixed_args()
    chosen = workloads(options.operations)
    with tempfile.TemporaryDirectory() as scratch:
        for name in options.names or chosen:
            model, workload = chosen[name]
            path = Path(options.keep or scratch, f"{name}-{options.operations}-{options.unknown}-{options.stale}.jsonl")
            if not path.exists():
                draw.seed(name)
                with path.open("w") as file:
                    made = events(options.operations, workload, options.unknown, options.stale)
                    file.writelines(json.dumps({**it, "time": time}) + "\n" for time, it in enumerate(made))
            command = [options.lincheck, "check", "--model", model, "--timeout", "30", str(path)]
            _, status, usage = os.wait4(subprocess.Popen(command, stdout=subprocess.DEVNULL).pid, 0)
            verdict = {0: "legal", 1: "illegal", 3: "undecided"}.get(os.waitstatus_to_exitcode(status), "failed")
            print(f"{name:16} {verdict:10} {usage.ru_utime + usage.ru_stime:6.2f} s {usage.ru_maxrss // 1024:6} MiB")


if __name__ == "__main__":
    main()
