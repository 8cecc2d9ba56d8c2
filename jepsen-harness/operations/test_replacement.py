"""Every node of five in turn loses its disk and its address, and no acknowledged write is lost."""

import shutil
import signal
import time
from contextlib import closing

from checked_load import SPLIT_SETTING, Load
from local_nodes import Cluster, program


def test_probes_alone_guide_the_replacement_of_every_node(tmp_path):
    with closing(Cluster(tmp_path, program(), f"heal_after = 5\n{SPLIT_SETTING}")) as cluster:
        cluster.found(3)
        for _ in range(2):
            cluster.join().wait_for_200("/readyz")
        with closing(Load(cluster.running())) as load:
            load.wait_for_splits()
            load.wait_for_writes(10)
            # Any further wait in this loop would hide a probe that answers 200 too early.
            for old in cluster.running():
                started = time.monotonic()
                old.wait_for_200("/ringleader/safe-to-stop")
                assert old.stop() == -signal.SIGKILL
                load.rotation.remove(old)
                shutil.rmtree(old.directory / "data")
                new = cluster.join()
                new.wait_for_200("/readyz")
                load.rotation.add(new)
                print(f"replaced {old.directory.name} in {time.monotonic() - started:.1f} s")
            for node in cluster.running():
                node.wait_for_200("/ringleader/safe-to-stop")
            load.wait_for_writes(10)
            assert load.finish() == []


def test_the_load_reports_a_stale_value_in_every_table(tmp_path):
    with closing(Cluster(tmp_path, program(), "")) as cluster:
        cluster.found(3)
        with closing(Load(cluster.running())) as load:
            load.wait_for_writes(5)
        assert load.finish() == []
        for client in load.clients:
            key = next(key for key in client.keys if key.acknowledged)
            assert client.put(key, key.acknowledged - 1, cluster.nodes[0])[0] == 200
        assert len(load.finish()) == len(load.clients)
