#!/usr/bin/env python3
"""Follows a guide in a copy of the checkout, and checks that each command prints what the guide shows.

    follow_guide.py GUIDE.md

The guide's `diff` blocks are applied, and the commands in its `console` blocks are run, in their order. A command
follows `$ `. It must exit with 0, unless it ends with a comment such as `# exits with 1`. Each line below a command
must be part of a line of its output, in that order. Spaces do not count, and a line `...` stands for omitted ones.

The copy and its build stay in the target directory, so that a second run compiles only what has changed.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[1]
# The guide promises that its change, with the new pins, touches no more files than this.
CHANGED_FILES_MAX = 3


def source_files() -> list[str]:
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    listed = subprocess.run(command, cwd=CHECKOUT, capture_output=True, text=True, check=True).stdout
    return [name for name in listed.split("\0") if (CHECKOUT / name).is_file()]


def differing_files(copy: Path) -> list[str]:
    def differs(name: str) -> bool:
        return not (copy / name).is_file() or (copy / name).read_bytes() != (CHECKOUT / name).read_bytes()

    return list(filter(differs, source_files()))


def refresh(copy: Path) -> None:
    """Makes the copy equal to the checkout. Only a file that differs gets a new time, and is compiled again."""
    for name in differing_files(copy):
        (copy / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(CHECKOUT / name, copy / name)
    wanted = set(source_files())
    for entry in (it for it in copy.iterdir() if it.name != "target"):
        for path in [entry, *entry.rglob("*")]:
            if path.is_file() and str(path.relative_to(copy)) not in wanted:
                path.unlink()


def apply_patch(copy: Path, patch: str) -> None:
    """Applies a unified diff of one hunk. The hunk is found by its lines, so the guide needs no line numbers."""
    _, target, _, *lines = patch.splitlines()
    path = copy / target.removeprefix("+++ b/")
    old, new = ("".join(f"{it[1:]}\n" for it in lines if not it.startswith(other)) for other in "+-")
    text = path.read_text()
    if text.count(old) != 1:
        sys.exit(f"this patch fits {text.count(old)} places, and not one:\n{patch}")
    path.write_text(text.replace(old, new))
    print(patch, flush=True)


def run_command(copy: Path, line: str, expected: list[str]) -> None:
    print(f"$ {line}", flush=True)
    comment = re.search(r"# exits with (\d+)$", line)
    wanted_code, start = int(comment[1]) if comment else 0, time.monotonic()
    done = subprocess.run(
        shlex.split(line, comments=True),
        cwd=copy,
        env={**os.environ, "CARGO_TARGET_DIR": str(copy / "target")},
        stdout=subprocess.PIPE,
        text=True,
        check=False,
    )
    if done.returncode != wanted_code:
        sys.exit(f"{done.stdout}\nthe command exited with {done.returncode}, but the guide says {wanted_code}")
    printed = ("".join(it.split()) for it in done.stdout.splitlines())
    for shown in expected:
        if shown.strip() not in ("", "...") and not any("".join(shown.split()) in it for it in printed):
            sys.exit(f"{done.stdout}\nthe guide shows a line that the command did not print:\n{shown}")
    print(f"as in the guide ({time.monotonic() - start:.0f} s)", flush=True)


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    blocks = re.findall(r"^```(diff|console)\n(.*?)^```", Path(sys.argv[1]).read_text(), re.MULTILINE | re.DOTALL)
    if {kind for kind, _ in blocks} != {"diff", "console"}:
        sys.exit("the guide must have a patch and a command")
    copy = Path(os.environ.get("CARGO_TARGET_DIR", CHECKOUT / "target")).resolve() / "guide"
    refresh(copy)
    for kind, content in blocks:
        if kind == "diff":
            apply_patch(copy, content)
            continue
        for command in re.split(r"^\$ ", content, flags=re.MULTILINE)[1:]:
            line, *expected = command.splitlines()
            run_command(copy, line, expected)
    changed = differing_files(copy)
    print(f"the guide has changed {', '.join(changed)}")
    if len(changed) > CHANGED_FILES_MAX:
        sys.exit(f"that is more than {CHANGED_FILES_MAX} files")


if __name__ == "__main__":
    main()
