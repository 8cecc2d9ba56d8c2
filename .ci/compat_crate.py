"""Writes the crates that `.ci/compat` checks.

    compat_crate.py programs WORK COMMIT
        Writes a release's programs as the package WORK/COMMIT. WORK/release holds the release's source, and
        WORK/rustdoc its rustdoc JSON.
    compat_crate.py workspace FOLDER CHECKOUT
        Makes the packages in FOLDER a workspace, in which Ringleader's crates are those of CHECKOUT.
"""

from __future__ import annotations

import json
import re
import shutil
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from api_program import Api

DOC_EXAMPLE = re.compile(r"^```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)

# The released packages that are no members of the workspace, at the paths that the releases gave them.
OUTSIDE = {"lincheck": "linearizability", "ringleader-checker": "model/checker", "ringleader-sim": "impl/sim"}


def read_manifest(folder: Path) -> dict[str, Any]:
    return tomllib.loads((folder / "Cargo.toml").read_text())


def inline_table(table: dict[str, Any]) -> str:
    return "{ " + ", ".join(f"{k} = {json.dumps(v)}" for k, v in table.items()) + " }"


def members(root: Path) -> dict[str, Path]:
    folders = (root / it for it in read_manifest(root)["workspace"]["members"])
    return {read_manifest(it)["package"]["name"]: it for it in folders}


def dependencies(release: Path, source: str) -> Iterator[str]:
    """Yields the release's libraries, and the third-party crates that its programs name.

    Third-party crates keep the release's versions, because their types are part of its API.
    """
    released = members(release)
    manifests = [read_manifest(it) for it in released.values()]
    sections = [
        it.get(kind, {})
        for it in manifests
        for kind in ("dependencies", "dev-dependencies")
    ]
    for name, entry in read_manifest(release)["workspace"]["dependencies"].items():
        table = entry if isinstance(entry, dict) else {"version": entry}
        is_ours = table.get("package", name) in released
        if not is_ours and re.search(rf"\b{name.replace('-', '_')}::", source):
            added = (it.get(name, {}).get("features", []) for it in sections)
            table["features"] = sorted(set(table.get("features", [])).union(*added))
            yield f"{name} = {inline_table(table)}"
    for name, folder in released.items():
        if (folder / "src/lib.rs").exists():
            features = list(read_manifest(folder).get("features", {}))
            yield f"{name} = {inline_table({'workspace': True, 'features': features})}"


def copy_examples(release: Path, target: Path) -> int:
    """Copies the examples of all packages into one folder, and returns their number."""
    found = [it for folder in members(release).values() for it in folder.glob("examples/*")]
    for path in found:
        if (target / path.name).exists():
            sys.exit(f"two examples are called {path.name}")
        if path.is_dir():
            shutil.copytree(path, target / path.name)
        else:
            shutil.copy(path, target)
    return len(found)


def doc_examples(api: Api) -> Iterator[str]:
    """Each example as a function, wrapped the way that rustdoc wraps it."""
    for docs in api.docs():
        for language, code in DOC_EXAMPLE.findall(docs):
            if language in ("", "rust", "no_run"):
                body = re.sub(r"^\s*#( |$)", "", code, flags=re.MULTILINE)
                fallible = body.rstrip().endswith("(())")
                result = "-> Result<(), impl std::fmt::Debug>" if fallible else ""
                yield f"const _: () = {{ fn example() {result} {{\n{body}}} }};"


def write_program(path: Path, parts: list[str]) -> None:
    if not parts:
        sys.exit(f"{path.name} would check nothing")
    text = "\n".join(["#![allow(warnings)]", *parts, "fn main() {}", ""])
    path.write_text(text)


def write_programs(work: Path, commit: str) -> None:
    release, package = work / "release", work / commit
    examples = package / "examples"
    examples.mkdir(parents=True)
    api = Api([json.loads(it.read_text()) for it in sorted(work.glob("rustdoc/*.json"))])
    uses, snippets = list(api.program()), list(doc_examples(api))
    count = copy_examples(release, examples)
    write_program(examples / "public_api.rs", uses)
    write_program(examples / "doc_examples.rs", snippets)
    source = "".join(it.read_text() for it in examples.rglob("*.rs"))
    description = f"{len(uses)} uses of public items, {count} examples and {len(snippets)} doc examples"
    manifest = [
        f'[package]\nname = "compat-{commit}"\nedition = "2024"\ndescription = "{description}"',
        '[lints.rust]\nwarnings = "allow"',
        "[dependencies]",
        *dependencies(release, source),
    ]
    (package / "Cargo.toml").write_text("\n".join(manifest) + "\n")


def write_workspace(folder: Path, checkout: Path) -> None:
    """With the checkout's profile, features and lock file, no third-party crate is compiled again."""
    packages = sorted(it.parent for it in folder.glob("*/Cargo.toml") if it.parent.name != "features")
    (folder / "features").mkdir(exist_ok=True)
    (folder / "features/lib.rs").touch()
    (folder / "features/Cargo.toml").write_text(
        'package = { name = "features", edition = "2024" }\nlib.path = "lib.rs"\n'
        "dependencies.ringleader-features.workspace = true\n"
    )
    ours = members(checkout) | {name: checkout / path for name, path in OUTSIDE.items()}
    profiles = (checkout / "Cargo.toml").read_text().split("\n[profile.dev]\n")[1]
    manifest = [
        f'[workspace]\nresolver = "3"\nmembers = {json.dumps(["features", *(it.name for it in packages)])}',
        "[workspace.dependencies]",
        *(f"{name} = {inline_table({'path': str(path)})}" for name, path in ours.items()),
        f"[profile.dev]\n{profiles}",
    ]
    (folder / "Cargo.toml").write_text("\n".join(manifest))
    shutil.copy(checkout / "Cargo.lock", folder)
    for package in packages:
        print(f"checking {package.name}: {read_manifest(package)['package']['description']}")


def main() -> None:
    match sys.argv[1:]:
        case ["programs", work, commit]:
            write_programs(Path(work), commit)
        case ["workspace", folder, checkout]:
            write_workspace(Path(folder), Path(checkout))
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
