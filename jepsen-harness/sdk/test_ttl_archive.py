"""The example that archives expired items."""

import json
import subprocess
import sys
import time

import pytest
from archiving import EVERY_TYPE, by_id, contents, eventually, put
from cluster import Cluster
from conftest import ROOT, client_of
from splitting import split
from wire import definitions, item, key_schema

pytestmark = pytest.mark.calm

SPLIT_BYTES = 16384


def run_example(db, table, folder):
    script = ROOT / "examples/ttl-archive/archive_expired.py"
    command = [sys.executable, script, table, folder, "--once", "--endpoint", db.meta.endpoint_url]
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)


def test_it_resumes_across_a_split_and_after_a_crash(server, tmp_path, request):
    cluster = Cluster(server, tmp_path / "data", "--split-bytes", str(SPLIT_BYTES))
    request.addfinalizer(cluster.stop)
    db, folder = client_of(cluster.endpoint(0)), tmp_path / "expired"
    db.create_table(
        TableName="sessions",
        BillingMode="PAY_PER_REQUEST",
        KeySchema=key_schema("id"),
        AttributeDefinitions=definitions(id="S"),
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "OLD_IMAGE"},
    )
    db.update_time_to_live(TableName="sessions", TimeToLiveSpecification={"Enabled": True, "AttributeName": "until"})

    def expire(name):
        items = [EVERY_TYPE | item(id=f"{name}-{n}", until=int(time.time()) - 1) for n in range(10)]
        put(db, "sessions", *items)
        eventually(lambda: contents(db, "sessions") == [])
        return items

    def archived():
        done = run_example(db, "sessions", folder)
        assert done.returncode == 0, done.stderr
        return by_id(json.loads(it)["Item"] for file in folder.glob("items/*") for it in file.read_text().splitlines())

    assert archived() == []
    first = expire("first")
    assert archived() == first
    checkpoint = (folder / "checkpoint.json").read_text()
    # A run that ignored the checkpoint would bring these back.
    for file in folder.glob("items/*"):
        file.unlink()

    later = expire("parent")
    # This also deletes items as a client.
    split(db, "sessions", SPLIT_BYTES)
    later += expire("children")
    assert archived() == by_id(later)

    (folder / "checkpoint.json").write_text(checkpoint)
    later += expire("after the crash")
    assert archived() == by_id(later)


def test_it_refuses_a_table_without_old_images(db, make, tmp_path):
    done = run_example(db, make("id"), tmp_path)
    assert done.returncode == 1
    assert "needs a stream with OLD_IMAGE" in done.stderr
