"""Runs every workload and every kind of fault against `database/`, with and without its bugs."""

import json
import os
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

HERE = Path(__file__).parent
JEPSEN = os.environ["JEPSEN"]
SECONDS_PER_FAULT = 3.5

# Prints how far the node's monotonic clock has moved from the kernel's uptime, which no fault changes.
CLOCK_PROBE = """
import time
def offset():
    with open("/proc/uptime") as file:
        before = time.monotonic()
        uptime = float(file.read().split()[0])
    return before - uptime if time.monotonic() - before < 0.002 else offset()
first = offset()
while True:
    print(offset() - first, flush=True)
    time.sleep(0.05)
"""


@pytest.fixture
def run(tmp_path):
    """Runs a copy of the database, with `settings` added to `[node]`, and requires an exit code."""
    shutil.copytree(HERE / "database", tmp_path, dirs_exist_ok=True)

    def run(code, faults, *, workload="list-append", bug="none", nodes=3, settings="", start="{}", turns=1):
        config = (HERE / "database/system.toml").read_text()
        config = config.replace("nodes = 3", f"nodes = {nodes}").replace("[node]", f"[node]\n{settings}")
        config = config.replace("python3 database.py", start.format("python3 database.py"))
        (tmp_path / "system.toml").write_text(config)
        seconds = int(SECONDS_PER_FAULT * turns * len(faults.split(","))) + 1
        rate = 900 if workload == "all" else 300
        options = f"--faults {faults} --seconds {seconds} --workload {workload} --env BUG={bug}"
        command = f"run --target exec --config system.toml --out out --json --clients 6 --rate {rate} {options}"
        done = subprocess.run([JEPSEN, *command.split()], cwd=tmp_path, capture_output=True, text=True, check=False)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stderr if code == 2 else json.loads(done.stdout)["runs"][0]

    return run


def violated(found):
    return [part["part"] for part in found["parts"] if part["verdict"] == "violated"]


def test_every_workload_passes_under_process_faults(run):
    found = run(0, "kill-all,pause-all,rolling-restart", workload="all", nodes=1)
    assert len(found["histories"]) == 15


@pytest.mark.parametrize("workload", ["bank", "rw-register", "list-append"])
def test_transactions_without_isolation_are_found(run, workload):
    found = run(1, "none", workload=workload, bug="no-isolation", nodes=1)
    assert "history is strict-serializable" in violated(found)
    assert ("every answer is possible" in violated(found)) == (workload == "bank")


@pytest.mark.parametrize("workload", ["queue", "queue --level unordered", "queue --level at-least-once", "lock", "log", "stack"])
def test_a_node_that_forgets_everything_at_a_kill_is_found(run, workload):
    run(0, "kill", workload=workload, nodes=1)
    found = run(1, "kill", workload=workload, bug="keeps-no-log", nodes=1, turns=2, settings="lag_seconds = 1")
    assert any(part.startswith("history") for part in violated(found))


def test_every_network_fault_has_an_effect(run):
    faults = "isolate-follower,mute,deafen-leader,bridge,ring,shatter,stall,delay,lose,narrow,cut-clients-leader"
    found = run(0, f"{faults},kill-leader+delay", workload="bank,rw-register")
    assert len(found["faults"]) == 12


@pytest.mark.parametrize("fault", ["delay", "narrow"])
def test_a_slow_network_loses_nothing(run, fault):
    assert run(0, fault)["operations"]["unknown"] == 0


@pytest.mark.parametrize("start", ["exec {}", "{} & wait"])
def test_shared_addresses_connect_every_pair_and_can_be_cut(run, tmp_path, start):
    run(0, "isolate,bridge", settings="shared_addresses = true", start=start)
    for node in range(3):
        log = (tmp_path / f"out/node-{node}.log").read_text()
        assert all(f"reached {peer}" in log for peer in range(3))


def test_chosen_ports_are_used_again_after_a_restart(run, tmp_path):
    run(0, "kill-all", nodes=2, settings="ports = [28101, 28102]\npeer_ports = [28103, 28104]")
    assert (tmp_path / "out/node-1.log").read_text().count("listening on 28102 and 28104") == 2


@pytest.mark.parametrize("fault", ["kill", "restart"])
def test_a_server_that_faults_do_not_reach_is_refused(run, tmp_path, fault):
    try:
        error = run(2, fault, nodes=1, start="setsid -f sh -c 'echo $$ >> pids; exec {}'; sleep 600")
    finally:
        os.kill(int((tmp_path / "pids").read_text().split()[0]), signal.SIGKILL)
    assert "node 0 still listens" in error


@pytest.mark.parametrize(
    ("fault", "least", "most"),
    [
        ("fast-clock", 0.06, 0.3),
        ("slow-clock", -0.3, -0.06),
        ("stopping-clock-leader", -3, -0.9),
        ("clock-jump", 9.9, 10.1),
    ],
)
def test_a_clock_fault_moves_the_clock_of_one_node(run, tmp_path, fault, least, most):
    (tmp_path / "probe.py").write_text(CLOCK_PROBE)
    [injected] = run(0, fault, nodes=2, start="python3 probe.py > offsets-$NODE_ID & {}")["faults"]
    offsets = [float((tmp_path / f"offsets-{node}").read_text().split()[-1]) for node in range(2)]
    assert least < offsets.pop(injected["node"]) < most
    assert abs(offsets[0]) < 0.03


def test_only_a_wrong_time_of_day_shows_that_timestamps_order_writes(run):
    options = {"workload": "read-write", "nodes": 1}
    run(0, "wall-clock", **options)
    run(0, "slow-clock", bug="trusts-clock", **options)
    assert violated(run(1, "wall-clock", bug="trusts-clock", **options)) == ["history is linearizable"]


def test_a_node_that_exits_on_a_disk_error_passes(run):
    assert len(run(0, "slow-disk,full-disk,failing-sync-leader,power-loss", nodes=1)["faults"]) == 4


@pytest.mark.parametrize("mode", ["r+b", "wb"])
def test_a_power_loss_takes_back_unsynced_writes_into_a_preallocated_log(run, tmp_path, mode):
    source = tmp_path / "database.py"
    preallocate = f"""self.log = open(os.open(path, os.O_{"RDWR" if mode == "r+b" else "WRONLY"}), "{mode}", buffering=0)
        self.log.seek(0, os.SEEK_END)
        self.log.truncate(self.log.tell() + 1_000_000)
        os.fsync(self.log.fileno())"""
    truncate = "self.log.truncate(path.stat().st_size - len(torn))"
    source.write_text(source.read_text().replace(truncate, f"{truncate}\n        {preallocate}"))
    assert "overwrites through mmap" in json.dumps(run(0, "power-loss", workload="grow-set", nodes=1))
    source.write_text(source.read_text().replace("os.fdatasync(self.log.fileno())", "pass"))
    found = run(1, "power-loss", workload="grow-set", nodes=1, settings="lag_seconds = 0")
    assert violated(found) == ["history satisfies final-read"]


def test_writes_to_a_full_disk_are_missed_after_a_kill(run):
    found = run(1, "full-disk,kill", workload="grow-set", bug="ignores-full-disk", nodes=1, turns=2)
    assert violated(found) == ["history satisfies final-read"]


@pytest.mark.parametrize("fault", ["flip-log", "flip-tree"])
def test_a_flipped_bit_must_be_refused(run, fault):
    [injected] = run(0, fault, workload="grow-set", nodes=1)["faults"]
    assert injected["effect"]["measured"].endswith("the node refused to start")
    found = run(1, fault, workload="grow-set", bug="skips-damage", nodes=1)
    assert violated(found) == ["history satisfies final-read"]


@pytest.mark.parametrize("fault", ["cut-log", "tear-log"])
def test_a_single_node_loses_the_writes_that_are_cut_from_its_log(run, fault):
    assert violated(run(1, fault, workload="grow-set", nodes=1)) == ["history satisfies final-read"]
