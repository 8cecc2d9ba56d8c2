#!/usr/bin/env python3
"""Builds and runs the programs that the last release's guides show, against this checkout's HEAD.

The programs come from the release's commit. They are built as a reader would build them: outside the checkout, with a
git URL. A failure means that a user's program breaks. Restore what it needs, or, if users gain from the change, put
the edit into the changelog and into `EDITS`.
"""

from __future__ import annotations

import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

RELEASE = "3d75ac93"
CHECKOUT = Path(__file__).resolve().parents[1]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", CHECKOUT / "target")).resolve() / "released-guides"

SERVER_MAIN = "fn main() -> std::process::ExitCode { ringleader::run() }"

# The changelog's upgrade steps for these programs, each as the old text and the new.
EDITS: list[tuple[str, str]] = [
    # A typed state machine has events, and its `apply` gets a context.
    ("embed::typed::{Member, StateMachine};", "embed::typed::{Context, Member, StateMachine};"),
    (
        "    fn apply(&mut self, _index: u64, amount",
        "    type Event = ();\n    fn apply(&mut self, _cx: &mut Context<'_, Self>, amount",
    ),
    # A state on disk loses its `apply` for one command, and `apply_batch` takes that name.
    (
        """    fn apply(&mut self, index: u64, command: &[u8]) -> Result<Vec<u8>, BoxError> {
        let mut answer = Vec::new();
        self.write(|items| put(items, command).map(|it| answer = it).map(|()| index))?;
        Ok(answer)
    }

    fn apply_batch(""",
        "    fn apply(",
    ),
]


def git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], cwd=CHECKOUT, check=True, text=True, stdout=subprocess.PIPE).stdout


def released(path: str) -> str:
    return git("show", f"{RELEASE}:{path}")


def block(page: str, words: str) -> str:
    """Returns the first code block of a released page that holds these words."""
    blocks: list[str] = re.findall(r"(?ms)^```[^\n]*\n(.*?)^```", released(f"docs/{page}.md"))
    return next(it for it in blocks if words in it)


def ours(*packages: str) -> str:
    return "".join(f'{it} = {{ git = "URL" }}\n' for it in packages)


def fragments() -> str:
    """Returns a library with the guides' fragments, each in a function that supplies what it assumes."""
    nodes = "Vec<std::net::SocketAddr>"
    return f"""#![allow(unused)]
use std::time::Duration;
use lincheck::{{Model, Stream, check, decide}};
mod access {{ {block("reference/native-protocol", "Access::default")} }}
async fn regions(east_nodes: {nodes}, west_nodes: {nodes}, request: serde_json::Value) {{
    {block("guide/global-tables", "Regions::new")}
}}
fn session(nodes: {nodes}, timeout: Duration) -> Result<(), Box<dyn std::error::Error>> {{
    use ringleader_client::Cluster;
    {block("guide/session-tokens", "Session::new")}
    Ok(())
}}
struct Next;
impl Next {{ fn outcome(&self, _: u8) -> (bool,) {{ (true,) }} }}
fn proof(next: Next) -> Result<(), Box<dyn std::error::Error>> {{
    use ringleader_proof::{{Protocol, Structure}};
    {block("guide/proofs", "struct Rms")}
    Ok(())
}}
"""


def projects(port: int) -> dict[str, tuple[str, dict[str, str]]]:
    """Returns each project's dependencies, and its files by their paths."""
    machines, embedding, native = "guide/state-machines", "guide/embedding", "reference/native-protocol"
    lock = {it: block(machines, words) for it, words in [("lock", "pub struct Rules"), ("world", "use crate::lock")]}
    copied = {
        it: released(f"model/catalog/examples/lock_service/{it}.rs")
        for it in ["main", "simulation", "process", "restart", "spec", "starvation"]
    }
    copied["main"] += "#[cfg(test)] mod restart;\n#[cfg(test)] mod spec;\n#[cfg(test)] mod starvation;\n"
    client = re.sub(r"127\.0\.0\.1:800\d", f"127.0.0.1:{port}", block(native, "#[tokio::main]"))
    return {
        "lock-server": (
            block("guide/tutorial", "[dependencies]").split("[profile")[0],
            {"src/main.rs": block("guide/tutorial", "main!(")},
        ),
        "lock-checker": (
            block(machines, "[dependencies]"),
            {f"src/{name}.rs": text for name, text in (lock | {"main": block(machines, "fn catalog")}).items()},
        ),
        "lock-service": (
            block(machines, "[dependencies]") + block(machines, "ringleader-sim ="),
            {f"src/{name}.rs": text for name, text in (lock | copied).items()},
        ),
        "counter": (
            block(embedding, "ringleader-node =") + 'redb = "4"\n' + block(embedding, "ringleader-sim ="),
            {
                "src/main.rs": block(embedding, "struct Counter") + block(embedding, "simulate_typed(0"),
                "src/bin/redb-store.rs": released("impl/node/examples/redb_store.rs"),
            },
        ),
        "journal": (
            block(embedding, "ringleader-core =").replace(
                " }\n", ', features = ["serde"] }\nserde = "1"\nserde_json = "1"\n', 1
            ),
            {
                "src/main.rs": released("impl/replica/examples/journal/main.rs"),
                "src/host.rs": released("impl/replica/examples/journal/host.rs"),
                "tests/conformance.rs": released("impl/replica/tests/replica/conformance.rs").replace(
                    "../../examples/journal", "../src"
                ),
            },
        ),
        "native": (
            block(native, "[dependencies]") + block("reference/lincheck", "git =") + ours("ringleader-proof"),
            {
                "src/main.rs": client,
                "src/lib.rs": fragments(),
                "src/two_phase.proof": released("model/gallery/proofs/two_phase.proof"),
            },
        ),
        "harness": (
            '[dependencies]\nanyhow = "1"\ntempfile = "3"\ntokio = "1"\n' + ours("jepsen-harness"),
            {"src/main.rs": released("jepsen-harness/examples/in_a_test.rs")},
        ),
        # The cluster that the client's program needs.
        "server": ("[dependencies]\n" + ours("ringleader"), {"src/main.rs": SERVER_MAIN}),
    }


def write(root: Path, port: int) -> None:
    """Writes the projects as one workspace, so that they share one build."""
    source = f'git = "file://{CHECKOUT}", rev = "{git("rev-parse", "HEAD").strip()}"'
    (root / "Cargo.toml").write_text('[workspace]\nresolver = "3"\nmembers = ["*/"]\n[profile.dev]\ndebug = false\n')
    for name in ["Cargo.lock", "rust-toolchain.toml"]:
        shutil.copy(CHECKOUT / name, root)
    for name, (dependencies, files) in projects(port).items():
        package = f'[package]\nname = "{name}"\nedition = "2024"\n'
        for path, text in (files | {"Cargo.toml": package + re.sub('git = "[^"]*"', source, dependencies)}).items():
            for old, new in EDITS:
                text = text.replace(old, new)
            (root / name / path).parent.mkdir(parents=True, exist_ok=True)
            (root / name / path).write_text(text)


def expect(root: Path, command: str, code: int, words: str, typed: str = "") -> None:
    """Runs a built program, and ends this script unless the program exits and prints as its guide says."""
    program, *arguments = command.split()
    ran = subprocess.run(
        [TARGET / "debug" / program, *arguments], cwd=root, input=typed, text=True, capture_output=True, check=False
    )
    if ran.returncode != code or words not in ran.stdout:
        sys.exit(f"{ran.stdout}{ran.stderr}`{command}` should exit with {code}, and print {words!r}")
    print(f"ok: {command}")


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def check(root: Path) -> None:
    port = free_port()
    write(root, port)
    environment = os.environ | {"CARGO_TARGET_DIR": str(TARGET), "CARGO_INCREMENTAL": "0"}
    tests = ["the_counter_survives_faults", "restart::", "spec::"]
    for arguments in [["build", "--workspace", "--all-targets"], ["test", "--workspace", "--bins", "--", *tests]]:
        subprocess.run(["cargo", "--quiet", *arguments], cwd=root, env=environment, check=True)

    expect(root, "lock-server check first", 1, "is violated")
    expect(root, "lock-server check third", 0, "565 states")
    expect(root, "lock-checker check late-start", 1, "at most one client holds the lock is violated")
    expect(root, "lock-service check long-wait", 0, "9,224 states")
    expect(root, "lock-service simulate 0", 0, "300 seeds pass")
    member = f"0 counted 127.0.0.1:{free_port()}"
    expect(root, f"counter init {member}", 0, "")
    expect(root, f"counter run {member}", 0, "5\n7\n7\n", typed="5\n2\nget\n")
    expect(root, "journal 100", 0, "100 lines in")
    command = [str(TARGET / "debug/server"), "dev", "--single", "--port", str(port)]
    with subprocess.Popen(command, cwd=root, text=True, stdout=subprocess.PIPE) as server:
        try:
            if not any("ready" in line for line in server.stdout or []):
                sys.exit("the server has not started")
            expect(root, "native", 0, "hello")
        finally:
            server.terminate()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        check(Path(directory))
    print(f"the programs in the guides of {RELEASE} work")
