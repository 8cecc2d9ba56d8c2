"""Runs `database/` through `ssh`, in a container, as a service, in network namespaces and on loop devices."""

import getpass
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest

HERE = Path(__file__).parent
JEPSEN = os.environ["JEPSEN"]
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can make namespaces and loop devices")


def wait_until(test):
    deadline = time.monotonic() + 30
    while not test():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.fixture(scope="module")
def ssh(tmp_path_factory):
    """The command that logs in to an `sshd` on loopback, which accepts only a key of this test."""
    keys = tmp_path_factory.mktemp("ssh")
    for name in ("host", "user"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", keys / name], check=True)
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    (keys / "known").write_text(f"[127.0.0.1]:{port} {(keys / 'host.pub').read_text()}")
    (keys / "sshd_config").write_text(
        f"ListenAddress 127.0.0.1:{port}\nHostKey {keys}/host\nAuthorizedKeysFile {keys}/user.pub\nPidFile none\n"
        f"SetEnv HOME={keys}\nStrictModes no\nPasswordAuthentication no\nKbdInteractiveAuthentication no\nPermitUserRC no\n"
    )
    if os.geteuid() == 0:
        Path("/run/sshd").mkdir(exist_ok=True)
    with subprocess.Popen(["/usr/sbin/sshd", "-D", "-f", keys / "sshd_config", "-E", keys / "log"]) as server:
        try:
            wait_until(lambda: listens(port))
            options = f"-F none -o BatchMode=yes -o IdentitiesOnly=yes -o UserKnownHostsFile={keys}/known -o KexAlgorithms=curve25519-sha256"
            yield f"ssh {options} -i {keys}/user -p {port} {getpass.getuser()}@127.0.0.1"
        finally:
            server.terminate()


@pytest.fixture
def hosts():
    """Three network namespaces on one bridge, which stand for hosts. Returns their common prefix."""
    name = f"jt{os.getpid()}"
    commands = [f"link add {name} type bridge", f"addr add 10.214.0.254/24 dev {name}", f"link set {name} up"]
    for node in range(3):
        own = f"{name}-{node}"
        commands += [
            f"netns add {own}",
            f"link add {own} type veth peer name eth0 netns {own}",
            f"link set {own} master {name} up",
            f"-n {own} addr add 10.214.0.{node + 1}/24 dev eth0",
            f"-n {own} link set eth0 up",
            f"-n {own} link set lo up",
        ]
    try:
        for command in commands:
            subprocess.run(["ip", *command.split()], check=True)
        yield name
    finally:
        for command in [*(f"netns del {name}-{node}" for node in range(3)), f"link del {name}"]:
            subprocess.run(["ip", *command.split()], check=False)


@pytest.fixture
def command(tmp_path):
    """Writes a system with these settings of `[node]`, and returns the command that tests it."""
    shutil.copytree(HERE / "database", tmp_path, dirs_exist_ok=True)
    server = f"cd {tmp_path} && echo $$ >> pids && exec {sys.executable} -S database.py"

    def command(faults, seconds, *options, nodes=3, **settings):
        settings = {"start": "{}", "leader": 'test "$NODE_ID" = 0', "failover_seconds": 0, **settings}
        settings["start"] = settings["start"].replace("{}", server)
        lines = "\n".join(f"{name} = {json.dumps(value)}" for name, value in settings.items())
        client = f'command = "{sys.executable} -S database_client.py"\nworkloads = ["grow-set"]'
        (tmp_path / "system.toml").write_text(f"nodes = {nodes}\n[node]\n{lines}\n[client]\n{client}\n")
        common = f"run --target exec --config {tmp_path}/system.toml --out {tmp_path}/out --json --clients 3 --rate 100"
        return [JEPSEN, *common.split(), "--faults", faults, "--seconds", str(seconds), *options]

    return command


def run(code, command):
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def servers(directory):
    """The processes of the servers that still run."""
    paths = [Path("/proc", pid, "cmdline") for pid in (directory / "pids").read_text().split()]
    return [path for path in paths if path.exists() and b"database.py" in path.read_bytes()]


def test_nodes_are_killed_paused_and_restarted_through_ssh(command, ssh, tmp_path):
    odd = "it's \"$odd\"\n`text`"
    setup = f'printf %s "$ODD" > {tmp_path}/odd; echo "$DATA_DIR" > {tmp_path}/data; test -n "$SSH_CONNECTION"'
    faults = "kill@0,pause@0,restart@0,isolate"
    run(0, command(faults, 14, f"--env=ODD={odd}", nodes=2, shell=f"{ssh} sh", setup=setup, start="({}) & wait"))
    assert (tmp_path / "out/node-0.log").read_text().count("listening on") == 3
    assert (tmp_path / "odd").read_text() == odd
    assert not Path((tmp_path / "data").read_text().strip()).parent.exists()


def test_a_loss_is_found_through_ssh(command, ssh, tmp_path):
    said = run(1, command("kill", 4, "--env=BUG=keeps-no-log", nodes=1, shell=f"{ssh} sh", lag_seconds=0))
    assert "was acknowledged, but the final read" in said
    assert not servers(tmp_path)


def test_a_paused_node_on_another_host_dies_with_the_harness(command, ssh, tmp_path):
    paused = f"touch {tmp_path}/paused; echo ${{DATA_DIR%/*}} > {tmp_path}/home"
    with subprocess.Popen(command("pause:60s", 70, nodes=1, shell=f"{ssh} sh", on_fault=paused)) as harness:
        wait_until(lambda: (tmp_path / "home").exists() and (tmp_path / "home").read_text())
        assert servers(tmp_path)
        harness.kill()
    wait_until(lambda: not servers(tmp_path))
    shutil.rmtree((tmp_path / "home").read_text().strip())


@needs_root
def test_a_container_command_controls_a_node_with_process_ids_of_its_own(command, tmp_path):
    container = ["unshare", "--pid", "--mount-proc", "--kill-child", "sh", "-c", f"touch {tmp_path}/up; exec sleep 600"]
    with subprocess.Popen(container) as process:
        try:
            wait_until((tmp_path / "up").exists)
            shell = f"nsenter --pid=/proc/{process.pid}/ns/pid_for_children --mount=/proc/{process.pid}/ns/mnt sh"
            run(0, command("kill,pause,restart", 11, nodes=1, shell=shell))
        finally:
            process.kill()
    assert (tmp_path / "out/node-0.log").read_text().count("listening on") == 3


def on_hosts(ssh, hosts):
    return {
        "hosts": ["10.214.0.1", "10.214.0.2", "10.214.0.3"],
        "ports": [7000] * 3,
        "shell": f"{ssh} nsenter --net=/run/netns/{hosts}-$NODE_ID sh",
        "cut": 'ip route add blackhole "$OTHER_HOST"',
        "uncut": 'ip route del blackhole "$OTHER_HOST"',
    }


@needs_root
def test_hosts_are_cut_off_through_ssh_and_a_cut_must_work(command, ssh, hosts):
    said = run(0, command("isolate-leader", 4, **on_hosts(ssh, hosts)))
    assert "on 4 links before the cut, and on 0 after" in said
    said = run(3, command("isolate-leader", 4, **{**on_hosts(ssh, hosts), "cut": "true", "uncut": "true"}))
    assert "and on 4 after" in said


@needs_root
def test_an_interrupted_run_mends_its_cuts(command, ssh, hosts, tmp_path):
    def routes():
        return subprocess.check_output(["ip", "-n", f"{hosts}-0", "route"], text=True)

    with subprocess.Popen(command("isolate@0:60s", 70, on_fault=f"touch {tmp_path}/cut", **on_hosts(ssh, hosts))) as harness:
        wait_until((tmp_path / "cut").exists)
        assert "blackhole" in routes()
        harness.send_signal(signal.SIGINT)
    assert harness.returncode == 3
    assert "blackhole" not in routes()
    assert not servers(tmp_path)


def test_a_service_is_controlled_by_the_commands_of_its_file(command, tmp_path):
    def send(name):
        return f'kill -s {name} "$(tail -n 1 pids)"'

    answers = "timeout 1 bash -c 'exec 3<>/dev/tcp/127.0.0.1/$PORT' && ! grep -q ') T' /proc/$(tail -n 1 pids)/stat"
    service = {"start": "sh -c '{}' &", "kill": send("KILL"), "stop": send("TERM"), "resume": send("CONT"), "ready": answers}
    run(0, command("kill,pause,restart", 11, nodes=1, pause=send("STOP"), **service))
    assert (tmp_path / "out/node-0.log").read_text().count("listening on") == 3
    assert "node.ready succeeded on 1 paused nodes" in run(3, command("pause", 4, nodes=1, pause="true", **service))
    assert "still listens" in run(2, command("kill", 4, nodes=1, **{**service, "pause": "true", "kill": "true", "start_seconds": 3}))
    wait_until(lambda: not servers(tmp_path))


@needs_root
def test_every_partition_works_in_network_namespaces(command):
    said = run(0, command("isolate-leader,mute,bridge,ring,shatter,unplug,kill+cut-clients", 25, network="namespaces"))
    assert json.loads(said.splitlines()[0])["runs"][0]["operations"]["unknown"] > 0


@needs_root
def test_a_loop_device_loses_only_what_was_not_synced(command, tmp_path):
    run(0, command("power-loss", 7, nodes=1, disk="loop"))
    assert (tmp_path / "out/data-0/log").stat().st_size > 0
    source = tmp_path / "database.py"
    source.write_text(source.read_text().replace("os.fdatasync(self.log.fileno())", "pass"))
    run(0, command("kill", 4, nodes=1, disk="loop"))
    assert "was acknowledged, but the final read" in run(1, command("power-loss", 4, nodes=1, disk="loop", lag_seconds=0))
