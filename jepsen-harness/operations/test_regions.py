"""A global table in three regions of three nodes, under conflicting writes and faults."""

import json
import random
import signal
import subprocess
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from launch import wait_for
from local_nodes import program
from local_regions import add_replica, check, regions, switch
from regional_load import TABLE, RegionalLoad

CUT_SECONDS = 60
CHECKED_SECONDS = 600
BACKLOG_BYTES = 4096
DEFINITION = {
    "BillingMode": "PAY_PER_REQUEST",
    "AttributeDefinitions": [
        {"AttributeName": "id", "AttributeType": "S"},
        {"AttributeName": "value", "AttributeType": "N"},
    ],
    "GlobalSecondaryIndexes": [
        {
            "IndexName": "by-value",
            "KeySchema": [{"AttributeName": "value", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "ALL"},
        }
    ],
}


def kill(nodes, seconds):
    for node in nodes:
        assert node.stop() == -signal.SIGKILL, f"{node.directory} exited by itself"
    time.sleep(seconds)
    for node in nodes:
        node.start()


def pause(nodes, seconds):
    for node in nodes:
        node.process.send_signal(signal.SIGSTOP)
    time.sleep(seconds)
    for node in nodes:
        node.process.send_signal(signal.SIGCONT)


def scan(region, **request):
    """The items without their padding, or None if a page fails."""
    items = set()
    while True:
        status, page = region.nodes[0].dynamodb("Scan", TableName=TABLE, **request)
        if status != 200:
            return None
        items |= {json.dumps(it, sort_keys=True).replace("x" * 500, "...") for it in page["Items"]}
        if "LastEvaluatedKey" not in page:
            return items
        request["ExclusiveStartKey"] = page["LastEvaluatedKey"]


def lags(region):
    region.nodes[0].wait_for_200("/ringleader/regions")
    return region.nodes[0].call("GET", "/ringleader/regions")[1]["regions"]


def unsettled(clusters):
    """Backlogs, expired items, and items that some table or index lacks."""
    time.sleep(1)
    if behind := [lag for it in clusters for lag in lags(it).values() if lag["backlog_bytes"] or lag["seeding"]]:
        return behind
    copies = [scan(it, **how) for it in clusters for how in ({"ConsistentRead": True}, {"IndexName": "by-value"})]
    if not all(copies):
        return "a scan has failed or is empty"
    return [it for it in set.union(*copies) if "until" in it or not all(it in copy for copy in copies)]


def judge(history, level):
    command = [program("LINCHECK"), "check", "--model=item", f"--level={level}", "--timeout=120", history]
    return subprocess.run(command, check=False).returncode


def with_a_stale_final_read(history, path):
    """A copy in which the last region has missed all writes of an item that was never deleted."""
    events = [json.loads(line) for line in history.path.read_text().splitlines()]
    deleted = {it["key"] for it in events if it["f"] == "delete"}
    kept = {it["key"] for it in events if (it["type"], it["f"]) == ("ok", "put")} - deleted
    next(it for it in reversed(events) if it["key"] in kept)["value"] = None
    path.write_text("".join(json.dumps(it) + "\n" for it in events))
    return path


@pytest.mark.parametrize("seeds", [False, True], ids=["backlog", "seeding"])
def test_three_regions_converge(tmp_path, seeds):
    # A renewal is only sure to beat an expiry within the lifetime of tombstones.
    settings = f"split_bytes = 65536\nreplication_tombstone_seconds = {3 if seeds else 3600}\n"
    settings += f"replication_backlog_bytes = {BACKLOG_BYTES}" if seeds else ""
    with (
        regions(tmp_path, ["east", "west", "north"], 3, settings) as clusters,
        closing(RegionalLoad(tmp_path, clusters, renews=not seeds)) as load,
    ):
        east, west, north = everywhere = list(clusters.values())
        first = east.nodes[0]
        first.create_table(TABLE, **DEFINITION)
        expiry = {"Enabled": True, "AttributeName": "until"}
        assert first.dynamodb("UpdateTimeToLive", TableName=TABLE, TimeToLiveSpecification=expiry)[0] == 200
        load.start("east")
        for name in ("west", "north"):
            time.sleep(2)
            add_replica(first, TABLE, name)
            load.start(name)
        time.sleep(5)

        switch(north, "cut")
        before, end = dict(load.writes), time.monotonic() + CUT_SECONDS
        while time.monotonic() < end:
            for fault in (kill, pause):
                fault([random.choice(it.nodes) for it in everywhere], 2.5)
                time.sleep(5)
        during = {name: count - before[name] for name, count in load.writes.items()}
        print(f"\nwrites during the cut: {during}\neast to north: {lags(east)['north']}")
        assert min(during.values()) > 100
        for region, to in ((east, "north"), (north, "east")):
            lag = lags(region)[to]
            assert lag["error"]
            assert lag["seeding"] and lag["backlog_bytes"] < 30 * BACKLOG_BYTES if seeds else lag["lag_ms"] > 50_000

        # West dies with writes that only east has, and stays away for long enough that east passes them on.
        for node in west.nodes:
            assert node.stop() == -signal.SIGKILL
        switch(north, "restore")
        time.sleep(13)
        for node in west.nodes:
            node.start()
        pause(east.nodes, 4)
        time.sleep(3)
        load.close()

        stopped = time.monotonic()
        wait_for("all tables and indexes are equal", lambda: unsettled(everywhere), lambda it: not it)
        print(f"{len(scan(east))} items are equal after {time.monotonic() - stopped:.0f} s; writes: {load.writes}")
        for region in everywhere:
            partitions = region.nodes[0].listed("/ringleader/partitions", "partitions")
            assert sum(it["index"] is None for it in partitions) > 2
        load.read_all()
    assert not [log for log in tmp_path.glob("*/*/node.log") if "panicked" in log.read_text()]
    assert judge(load.everything, "convergence") == 0
    assert judge(load.single_writer, "linearizable") == 0
    assert judge(with_a_stale_final_read(load.everything, tmp_path / "falsified.jsonl"), "convergence") == 1


def test_checks_under_load_and_faults_raise_no_false_alarm(tmp_path):
    with (
        regions(tmp_path, ["east", "west"], 3, "split_bytes = 262144\nreplication_tombstone_seconds = 20") as clusters,
        closing(RegionalLoad(tmp_path, clusters, renews=False)) as load,
        ThreadPoolExecutor() as threads,
    ):
        east, west = everywhere = list(clusters.values())
        east.nodes[0].create_table(TABLE, **DEFINITION)
        expiry = {"Enabled": True, "AttributeName": "until"}
        assert east.nodes[0].dynamodb("UpdateTimeToLive", TableName=TABLE, TimeToLiveSpecification=expiry)[0] == 200
        add_replica(east.nodes[0], TABLE, "west")
        for name in clusters:
            load.start(name)
        end = time.monotonic() + CHECKED_SECONDS

        def keep_checking(region):
            results = []
            while time.monotonic() < end:
                results.append(check(region) if region.running() else (3, "all nodes are down"))
                time.sleep(1)
            return results

        def cut(_nodes, seconds):
            switch(west, "cut")
            time.sleep(seconds)
            switch(west, "restore")

        checking = [threads.submit(keep_checking, it) for it in everywhere]
        while time.monotonic() < end:
            nodes = random.choice(everywhere).nodes
            random.choice([kill, pause, cut])(random.sample(nodes, random.choice([1, 1, 1, 3])), 2.5)
            time.sleep(8)
        results = [it for future in checking for it in future.result()]
        load.close()
        print(f"\nchecks by exit code: {Counter(code for code, _ in results)}; writes: {load.writes}")
        assert [said for code, said in results if code not in (0, 3)] == []
        assert sum(code == 0 for code, _ in results) >= 10
        wait_for("a check compares everything", lambda: check(east), lambda it: it[0] == 0)
    assert not [log for log in tmp_path.glob("*/*/node.log") if "found differences" in log.read_text()]
