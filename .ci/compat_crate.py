"""Writes the crate that `.ci/compat` checks: a release's programs, with today's crates as dependencies.

Usage: compat_crate.py WORK CHECKOUT, where WORK/release holds the release's source and WORK/rustdoc its
rustdoc JSON. The crate is written to WORK/crate.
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


def read_manifest(folder: Path) -> dict[str, Any]:
    return tomllib.loads((folder / "Cargo.toml").read_text())


def inline_table(table: dict[str, Any]) -> str:
    return "{ " + ", ".join(f"{k} = {json.dumps(v)}" for k, v in table.items()) + " }"


def members(root: Path) -> dict[str, Path]:
    folders = (root / it for it in read_manifest(root)["workspace"]["members"])
    return {read_manifest(it)["package"]["name"]: it for it in folders}


def dependencies(release: Path, checkout: Path) -> Iterator[str]:
    """Third-party crates keep the release's versions: their types are part of its API."""
    released, today = members(release), members(checkout)
    manifests = [read_manifest(it) for it in released.values()]
    sections = [
        it.get(kind, {})
        for it in manifests
        for kind in ("dependencies", "dev-dependencies")
    ]
    for name, entry in read_manifest(release)["workspace"]["dependencies"].items():
        if name not in released and name != "loom":
            table = entry if isinstance(entry, dict) else {"version": entry}
            added = (it.get(name, {}).get("features", []) for it in sections)
            table["features"] = sorted(set(table.get("features", [])).union(*added))
            yield f"{name} = {inline_table(table)}"
    for name, folder in released.items():
        if (folder / "src/lib.rs").exists():
            if name not in today:
                sys.exit(f"the library crate {name} is gone")
            features = list(read_manifest(folder).get("features", {}))
            table = {"path": str(today[name]), "features": features}
            yield f"{name} = {inline_table(table)}"


def examples(release: Path) -> Iterator[tuple[str, Path]]:
    for folder in members(release).values():
        yield from ((it.stem, it) for it in folder.glob("examples/*.rs"))
        yield from ((it.parent.name, it) for it in folder.glob("examples/*/main.rs"))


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


def main() -> None:
    work, checkout = (Path(it) for it in sys.argv[1:])
    release, crate = work / "release", work / "crate"
    (crate / "examples").mkdir(parents=True, exist_ok=True)
    api = Api(
        [json.loads(it.read_text()) for it in sorted(work.glob("rustdoc/*.json"))]
    )
    uses, snippets = list(api.program()), list(doc_examples(api))
    programs = list(examples(release))
    write_program(crate / "examples/public_api.rs", uses)
    write_program(crate / "examples/doc_examples.rs", snippets)
    # With the checkout's profile and lock file, third-party crates are not checked again.
    settings = read_manifest(checkout).get("profile", {}).get("dev", {})
    profile = inline_table(
        {k: v for k, v in settings.items() if not isinstance(v, dict)}
    )
    manifest = [
        f"profile.dev = {profile}",
        '[workspace]\n[package]\nname = "compat"\nedition = "2024"',
        '[lints.rust]\nwarnings = "allow"',
        "[dependencies]",
        *dependencies(release, checkout),
        *(f'[[example]]\nname = "{name}"\npath = "{path}"' for name, path in programs),
    ]
    (crate / "Cargo.toml").write_text("\n".join(manifest) + "\n")
    shutil.copy(checkout / "Cargo.lock", crate)
    print(
        f"checking {len(uses)} uses of public items, {len(programs)} examples "
        f"and {len(snippets)} doc examples"
    )


if __name__ == "__main__":
    main()
