"""The leader's disk hangs or is slow. Writes resume within five seconds, and no read is stale."""

import os
import shutil
import subprocess
import time
from contextlib import closing, contextmanager, nullcontext

import pytest
from checked_load import SPLIT_SETTING, Load
from launch import wait_for
from local_nodes import Cluster, program

RESUME_SECONDS = 5


def run(*command):
    subprocess.run([str(it) for it in command], check=True)


@contextmanager
def own_file_systems(nodes):
    """Mounts an ext4 image as the data directory of each node."""
    mounted = []
    try:
        for node in nodes:
            image, data = node.directory / "image", node.directory / "data"
            data.mkdir()
            run("truncate", "--size=2G", image)
            run("mkfs.ext4", "-q", image)
            run("mount", "-o", "loop", image, data)
            mounted.append(data)
            (data / "lost+found").rmdir()
        yield
    finally:
        for data in mounted:
            run("umount", data)
            (data.parent / "image").unlink()


@contextmanager
def impaired(node, how):
    if how == "frozen":
        run("fsfreeze", "--freeze", node.directory / "data")
    else:
        node.inject(f"disk.sync_delay_ms = {800 if how == 'slow' else 600_000}")
    try:
        yield
    finally:
        if how == "frozen":
            run("fsfreeze", "--unfreeze", node.directory / "data")
        node.inject("")


def leaders(node):
    """The nodes that lead the home group or a partition."""
    partitions = node.listed("/ringleader/partitions", "partitions")
    return {node.call("GET", "/ringleader/status")[1]["leader"], *(it["leader"] for it in partitions)}


def seconds_until_quick(node):
    """The time until the last of 20 puts in a row began to take less than half a second each."""
    begun, quick, since = time.monotonic(), 0, 0.0
    while quick < 20:
        sent = time.monotonic()
        assert sent < begun + 60, "writes do not resume"
        status, _ = node.dynamodb("PutItem", TableName="probe", Item={"id": {"S": "a"}})
        quick = quick + 1 if status == 200 and time.monotonic() < sent + 0.5 else 0
        since = since if quick > 1 else time.monotonic() - begun
        time.sleep(0.05)
    return since


@pytest.mark.parametrize("how", ["hung", "slow", "frozen"])
def test_a_leader_leaves_its_disk(tmp_path, how):
    if how == "frozen" and (os.geteuid() != 0 or not shutil.which("fsfreeze")):
        pytest.skip("freezing a file system needs root and fsfreeze")
    cluster = Cluster(tmp_path, program(), SPLIT_SETTING, "--inject-faults=faults.toml")
    nodes = [cluster.add() for _ in range(3)]
    with own_file_systems(nodes) if how == "frozen" else nullcontext(), closing(cluster):
        cluster.found(3)
        nodes[0].create_table("probe")
        with closing(Load(nodes)) as load:
            load.wait_for_splits()
            sick, sound, _ = cluster.leader_first()
            number = sick.id()
            load.rotation.remove(sick)
            with impaired(sick, how):
                time.sleep(0.1)
                seconds = seconds_until_quick(sound)
                print(f"{how}: writes resumed after {seconds:.1f} s")
                wait_for("the node leads nothing", lambda: leaders(sound), lambda it: number not in it)
                problems = {it["kind"]: it["message"] for it in sound.listed("/ringleader/health", "problems")}
                assert problems["disk_stalled"].endswith(f"node {number}")
                assert "ringleader_disk_slow 1" in sick.call("GET", "/metrics")[1]
                # Longer than a probation and the control plane's rest together.
                for _ in range(20):
                    load.wait_for_writes(1)
                    assert number not in leaders(sound)
                    time.sleep(1)
                assert (sick.call("GET", "/readyz")[0] == 200) == (how == "slow")
            sick.wait_for_200("/readyz")
            load.rotation.add(sick)
            wait_for("the node leads again", lambda: leaders(sound), lambda it: number in it)
            assert not load.finish()
    assert seconds < RESUME_SECONDS


def test_an_election_may_need_a_slow_disk(tmp_path):
    with closing(Cluster(tmp_path, program(), "", "--inject-faults=faults.toml")) as cluster:
        cluster.found(3)
        cluster.nodes[0].create_table("probe")
        leader, slow, sound = cluster.leader_first()
        with impaired(slow, "slow"):
            leader.stop()
            put = {"TableName": "probe", "Item": {"id": {"S": "a"}}}
            wait_for("a put succeeds", lambda: sound.dynamodb("PutItem", **put)[0], lambda it: it == 200)


def test_hung_followers_make_the_cluster_unavailable(tmp_path):
    with closing(Cluster(tmp_path, program(), "", "--inject-faults=faults.toml")) as cluster:
        cluster.found(3)
        cluster.nodes[0].create_table("probe")
        leader, first, second = cluster.leader_first()
        with impaired(first, "hung"), impaired(second, "hung"):
            time.sleep(0.5)
            assert leader.dynamodb("PutItem", TableName="probe", Item={"id": {"S": "a"}})[0] != 200
            assert "no_leader" in {it["kind"] for it in leader.call("GET", "/ringleader/health")[1]["problems"]}


def test_requests_go_around_a_broken_link_and_leaders_leave_it(tmp_path):
    with closing(Cluster(tmp_path, program(), SPLIT_SETTING)) as cluster:
        cluster.found(3)
        near, far, third = cluster.nodes
        with closing(Load(cluster.nodes)) as load:
            load.wait_for_splits()
            cluster.break_link(near, far)
            wait_for("the third node leads everything", lambda: leaders(third), lambda it: it == {65})
            problems = {it["kind"]: it["message"] for it in near.listed("/ringleader/health", "problems")}
            assert problems["link_broken"].endswith("node 0 and node 64")
            near.wait_for_200("/readyz")
            failures = len(load.failures())
            load.wait_for_writes(100)
            # A partition that has just been split off has no leader yet.
            assert load.failures()[failures:] == [] and leaders(third) - {None} == {65}
            assert not load.finish()
