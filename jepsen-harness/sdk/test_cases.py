"""The recorded cases in cases/, each through every node.

A step has `target` and `request`. It may have `expect` (a part of the answer), `error` (the error's name)
and `message_contains`.
"""

import json
import pathlib

import pytest
from wire import Wire, assert_contains

pytestmark = pytest.mark.calm

CASES = sorted((pathlib.Path(__file__).parent / "cases").glob("*.json"))


@pytest.mark.parametrize("node", range(3))
@pytest.mark.parametrize("case", CASES, ids=lambda path: path.stem)
def test_case(cluster, case, node):
    wire, created = Wire(cluster.endpoint(node)), []
    try:
        for step in json.loads(case.read_text(encoding="utf-8"))["steps"]:
            target, request = step["target"], step["request"]
            if "error" in step:
                refusal = wire.refusal(target, request)
                assert refusal.code == step["error"]
                assert step.get("message_contains", "") in refusal.message
                answer = refusal.body
            else:
                answer = wire.send(target, request)
                if target == "CreateTable":
                    created.append(request["TableName"])
            assert_contains(answer, step.get("expect", {}))
    finally:
        for table in created:
            wire.DeleteTable(TableName=table)
