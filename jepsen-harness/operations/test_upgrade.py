"""A rolling upgrade from the build in RINGLEADER_PREVIOUS fails no request.

The client acts as a load balancer with connection draining. Before a node gets SIGTERM, the client stops sending to
it and waits for its open requests. The other nodes keep getting requests, also for partitions that the stopping node
leads. The node gets requests again once /readyz answers 200. No request is retried, and any error fails the test.
"""

import signal
import subprocess
import time
from contextlib import closing

import pytest
from checked_load import SPLIT_SETTING, Load
from local_nodes import Cluster, Node, program, wait_for


@pytest.mark.parametrize("order", [(0, 1, 2, 3), (3, 2, 1, 0)], ids=["founders-first", "joined-first"])
def test_a_rolling_upgrade_fails_no_request(tmp_path, order):
    with closing(Cluster(tmp_path, program("RINGLEADER_PREVIOUS"), SPLIT_SETTING)) as cluster:
        cluster.bootstrap(3)
        joined = cluster.join()
        joined.wait_for_200("/readyz")
        with closing(Load(cluster.running())) as load:
            load.wait_for_splits()
            wait_for(
                "all four nodes hold replicas",
                lambda: sum(it["replicas"] > 0 for it in joined.listed("/ringleader/cluster", "nodes")) == 4,
            )
            ids = node_ids(cluster)
            for node in (cluster.nodes[number] for number in order):
                assert levels(cluster.nodes) == {3}, "the level rose while an older node ran"
                load.rotation.remove(node)
                assert node.stop(signal.SIGTERM) == 0
                node.binary = program()
                node.start()
                node.wait_for_200("/readyz")
                load.rotation.add(node)
                print(f"upgraded {node.directory.name}; {len(load.failures())} failed requests so far")
                # Every mix of releases must serve every table.
                load.wait_for_writes(20)
            wait_for("the level rises", lambda: levels(cluster.nodes) == {5})
            load.wait_for_writes(20)
            assert load.finish() == []
            assert load.failures() == []
        assert node_ids(cluster) == ids, "a node discarded its data"
        for node in cluster.nodes:
            node.wait_for_200("/ringleader/safe-to-stop")


def test_an_older_router_holds_the_level_back_and_a_newer_one_learns_it(tmp_path):
    with closing(Cluster(tmp_path, program("RINGLEADER_PREVIOUS"), "")) as cluster:
        cluster.bootstrap(3)
        old = start_router(cluster, "old", program("RINGLEADER_PREVIOUS"))
        for node in cluster.nodes[:3]:
            node.stop(signal.SIGTERM)
            node.binary = program()
            node.start(f"--archive={tmp_path / 'archive'}")
            node.wait_for_200("/readyz")
        new = start_router(cluster, "new", program())
        new.create_table("songs")
        # A leader checks its peers every two seconds.
        time.sleep(6)
        assert "feature level 4" in str(new.dynamodb("CreateBackup", TableName="songs", BackupName="first"))
        assert levels(cluster.nodes[:3]) == {3}
        old.stop()
        wait_for(
            "the router takes a backup",
            lambda: new.dynamodb("CreateBackup", TableName="songs", BackupName="first"),
            lambda it: it[0] == 200,
        )


def start_router(cluster, name, binary):
    router = Node(cluster.directory / name, binary, ())
    command = [binary, "router", f"--join={cluster.nodes[0].peer}", f"--api-address={router.address}"]
    router.process = subprocess.Popen(command, stdin=subprocess.PIPE)
    cluster.nodes.append(router)
    router.wait_for_200("/readyz")
    return router


def levels(nodes):
    return {node.call("GET", "/ringleader/status")[1]["feature_level"] for node in nodes}


def node_ids(cluster):
    return [node.call("GET", "/ringleader/status")[1]["id"] for node in cluster.nodes]
