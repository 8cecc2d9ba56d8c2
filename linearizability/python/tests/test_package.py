"""The installed wheel, used as its README says."""

import asyncio
import contextlib
import itertools
import json
import re
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import lincheck
import pytest

pytest_plugins = ["pytester"]


def events(history):
    return [json.loads(line) for line in Path(history).read_text().splitlines()]


def test_the_example_of_the_readme_passes_and_fails_with_a_stale_cache(pytester):
    readme = (Path(__file__).parents[1] / "README.md").read_text()
    example = re.findall(r"```python\n(.*?)```", readme, re.DOTALL)[0]
    pytester.makepyfile(test_right=example)
    pytester.runpytest_subprocess("test_right.py").assert_outcomes(passed=1)
    pytester.makepyfile(test_wrong=example.replace('store["k"] = value', 'store.setdefault("k", value)'))
    result = pytester.runpytest_subprocess("test_wrong.py", "--junitxml=out.xml", "--lincheck-reports=kept")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["*the history is illegal*", "*no order of*", "*ATTACHMENT|*kept*"])
    [page] = pytester.path.glob("kept/*/*.html")
    assert "not linearizable" in page.read_text()
    assert (page.parent / "history.jsonl").exists()
    assert f'<property name="lincheck_report" value="{page}"' in (pytester.path / "out.xml").read_text()


def test_each_thread_is_one_client(lincheck_history):
    barrier = threading.Barrier(4)

    def client(number):
        for step in range(3):
            with lincheck_history.operation("write", "k", [number, step]):
                barrier.wait()

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(client, range(4)))
    clients = {(it["process"], it["value"][0]) for it in events(lincheck_history) if it["type"] == "invoke"}
    assert len(clients) == len({process for process, _ in clients}) == 4
    assert lincheck.check(lincheck_history, model="register").verdict == "undecided"
    with lincheck_history.operation("read", "k") as read:
        read.ok([0, 2])
    lincheck.assert_legal(lincheck_history, model="register")


def test_a_lost_update_between_tasks_is_illegal(lincheck_history):
    counter = 0

    async def increment():
        nonlocal counter
        with lincheck_history.operation("add", value=1):
            before = counter
            await asyncio.sleep(0)
            counter = before + 1

    async def main():
        await asyncio.gather(increment(), increment())
        with lincheck_history.operation("read") as read:
            read.ok(counter)

    asyncio.run(main())
    result = lincheck.check(lincheck_history)
    assert (result.verdict, result.details["model"]) == ("illegal", "counter")


def test_an_exception_leaves_the_outcome_unknown_and_nothing_but_those_is_no_pass(lincheck_history):
    values = itertools.count()
    for error in [ConnectionRefusedError, TimeoutError, asyncio.CancelledError]:
        write = lincheck_history.operation("write", "k", next(values), fails_on=ConnectionRefusedError)
        with contextlib.suppress(error), write:
            raise error
    endings = [(it["process"], it["type"]) for it in events(lincheck_history)[1::2]]
    assert endings == [(0, "fail"), (0, "info"), (1, "info")]
    with pytest.raises(lincheck.NotLegal, match="no operation succeeded"):
        lincheck.assert_legal(lincheck_history)


def test_mistakes_are_named(lincheck_history):
    with pytest.raises(RuntimeError, match="call ok"), lincheck_history.operation("read"):
        pass
    with pytest.raises(TypeError, match="cannot hold a object"), lincheck_history.operation("write", "k", object()):
        pass
    with pytest.raises(lincheck.LincheckError, match="invalid value 'wishful'"):
        lincheck.check(lincheck_history, level="wishful")


def test_the_logs_of_two_processes_merge(tmp_path):
    client = "import lincheck, sys\nwith lincheck.Recorder(sys.argv[1]).operation({}) as it: it.ok({})"
    for name, operation, result in [("a", "'put', 'k', b'x'", ""), ("b", "'get', 'k'", "None")]:
        subprocess.run([sys.executable, "-c", client.format(operation, result), tmp_path / name], check=True)
    assert lincheck.check(tmp_path / "a") and lincheck.check(tmp_path / "b")
    merged = lincheck.merge([tmp_path / "b", tmp_path / "a"], tmp_path / "all.jsonl")
    assert lincheck.check(merged).verdict == "illegal"
