"""Runs the `lincheck` program that this package installs."""

import json
import os
import subprocess
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from typing import Any

File = str | os.PathLike[str]


class LincheckError(Exception):
    """A file or an option is unusable."""


@dataclass(frozen=True)
class Result:
    """The verdict on one history."""

    verdict: str
    """`legal`, `illegal` or `undecided`."""
    text: str
    """What `lincheck check` prints: the verdict, the notes and any counterexample."""
    report: Path
    """The HTML page with the timeline."""
    details: dict[str, Any]
    """The history's entry in the JSON report."""

    def __bool__(self) -> bool:
        return self.verdict == "legal"


class NotLegal(AssertionError):
    """A history is illegal or undecided."""

    def __init__(self, result: Result) -> None:
        super().__init__(result)
        self.result = result

    def __str__(self) -> str:
        result = self.result
        return f"the history is {result.verdict}\n{result.text.rstrip()}\nreport: {result.report}"


def check(
    history: File,
    *,
    model: str | None = None,
    level: str | None = None,
    timeout: float = 60,
    report: File | None = None,
    options: Sequence[str] = (),
) -> Result:
    """Checks a recorder's history, or any history file.

    The HTML and JSON reports go beside the history, unless `report` names the HTML file.
    `options` are further arguments of `lincheck check`.
    """
    path = Path(history).absolute()
    if path.is_dir():
        raise LincheckError(f"{path} is a directory; check() takes one history")
    page = Path(report).absolute() if report else path.with_name(f"{path.name}.html")
    if page.suffix != ".html":
        raise LincheckError(f"the report {page} must end with .html")
    document = page.with_suffix(".report.json")
    page.parent.mkdir(parents=True, exist_ok=True)
    page.unlink(missing_ok=True)
    named = {"model": model, "level": level, "timeout": timeout, "html": page, "json-file": document}
    flags = [f"--{name}={value}" for name, value in named.items() if value is not None]
    text = _run("check", *flags, *options, "--", path)
    [details] = json.loads(document.read_text(encoding="utf-8"))["histories"]
    return Result(details["verdict"], text, page, details)


def assert_legal(history: File, **settings: Any) -> Result:
    """Raises `NotLegal` unless `check` finds the history legal. Undecided is not a pass."""
    __tracebackhide__ = True
    result = check(history, **settings)
    if not result:
        raise NotLegal(result)
    # pytest shows this with -rP, and keeps it in its JUnit report.
    if result.details["notes"] or result.details["warning"]:
        print(result.text, end="")
    return result


def merge(logs: Iterable[File], output: File) -> Path:
    """Merges the logs of several processes on one machine into one history."""
    _run("merge", f"--output={Path(output).absolute()}", "--", *logs)
    return Path(output)


def _run(*arguments: File) -> str:
    done = subprocess.run([_program(), *arguments], capture_output=True, encoding="utf-8", check=False)
    if done.returncode not in (0, 1, 3):
        raise LincheckError(done.stderr.strip() or f"lincheck ended with code {done.returncode}")
    return done.stdout


def _program() -> str:
    """The program of this package, even if its environment is not activated."""
    if "LINCHECK" in os.environ:
        return os.environ["LINCHECK"]
    try:
        files = metadata.files("ringleader-lincheck") or []
    except metadata.PackageNotFoundError:
        files = []
    installed = (str(file.locate()) for file in files if file.name in ("lincheck", "lincheck.exe"))
    return next(installed, "lincheck")
