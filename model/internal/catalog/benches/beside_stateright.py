"""Compares the engine with stateright's checker on Ringleader's own models, on one thread.

Usage: beside_stateright.py PROGRAM [MODEL ...], where PROGRAM is a build of `model`.

Each search is a process of its own, so the kernel's figures for CPU time and peak memory belong to it alone.
"""

import json
import os
import subprocess
import sys

MODELS = ["replication", "r4-t2-c1-x1", "noop-r3-t2-c1-x1", "repair", "lease-reads"]


def measure(program: str, model: str, engine: str) -> str:
    """Checks a model, and returns its states, CPU time and peak memory as cells of a table."""
    command = [program, "check", model, "--engine", engine, "--threads", "1", "--json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        assert process.stdout is not None
        output = process.stdout.read()
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode != 0:
        sys.exit(f"`{' '.join(command)}` exited with {process.returncode}")
    states = json.loads(output)["models"][0]["states"]
    return f"{states:,} | {usage.ru_utime + usage.ru_stime:.1f} s | {usage.ru_maxrss // 1024} MiB"


def main() -> None:
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    program, *models = sys.argv[1:]
    print("| Model | States | CPU | Memory | Stateright's states | Its CPU | Its memory |")
    print("|---|---|---|---|---|---|---|")
    for model in models or MODELS:
        cells = [measure(program, model, engine) for engine in ["own", "stateright"]]
        print(f"| `{model}` | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
