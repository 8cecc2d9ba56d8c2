"""The `lincheck_history` fixture, and the report of a failed `assert_legal` in pytest's own reports."""

import hashlib
import re
import shutil
from collections.abc import Generator, Iterator
from pathlib import Path
from typing import Any

import pytest

from lincheck.checker import NotLegal
from lincheck.recorder import Recorder


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--lincheck-reports",
        metavar="DIRECTORY",
        help="copy the history and the HTML report of each failed assert_legal to this directory",
    )


@pytest.fixture  # type: ignore[untyped-decorator, unused-ignore]
def lincheck_history(tmp_path: Path) -> Iterator[Recorder]:
    """A recorder that writes to the test's temporary directory."""
    with Recorder(tmp_path / "history.jsonl") as recorder:
        yield recorder


@pytest.hookimpl(hookwrapper=True)  # type: ignore[untyped-decorator, unused-ignore]
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, Any, None]:
    error = call.excinfo.value if call.excinfo else None
    if isinstance(error, NotLegal) and error.result.report.exists():
        page = error.result.report
        directory = item.config.getoption("--lincheck-reports")
        if directory:
            digest = hashlib.sha256(item.nodeid.encode()).hexdigest()[:8]
            name = re.sub(r"[^\w-]+", "_", item.name)[:100]
            target = item.config.invocation_params.dir / directory / f"{name}-{digest}"
            target.mkdir(parents=True, exist_ok=True)
            shutil.copy(error.result.details["file"], target)
            page = Path(shutil.copy(page, target))
        item.user_properties.append(("lincheck_report", str(page)))
        # Jenkins and GitLab attach a file that the output names in this form.
        item.add_report_section(call.when, "stdout", f"[[ATTACHMENT|{page}]]\n")
    yield
