//! The top-level modules of a crate form layers. A module imports only from the layers below its own, so there is
//! no cycle. Tests may import anything.

use crate::checkout::{File, files};
use crate::imports::SERVER_CRATES;
use crate::{assert_none, assert_one};

/// A source folder and its top-level modules, from the highest layer to the lowest.
struct Layers {
    folder: &'static str,
    rows: &'static [&'static [&'static str]],
}

const CLUSTER: Layers = Layers {
    folder: "impl/internal/cluster/src/",
    rows: &[
        &["recovery", "rotation", "settings"],
        &["service"],
        &["router"],
        &["control", "store"],
        &["clock"],
        &["peer_service", "reply"],
    ],
};

const TABLE: Layers = Layers {
    folder: "impl/internal/table/src/",
    rows: &[
        &["tables"],
        &["backup", "check", "global", "partition"],
        &["catalog"],
        &["background"],
        &["transaction"],
        &["item"],
        &["index"],
        &["changes"],
        &["state"],
        &["wire"],
        &["request"],
    ],
};

/// The simulations stand above the parts that they share.
const SIMULATOR: Layers = Layers {
    folder: "impl/sim/src/",
    rows: &[
        &["command"],
        &["admission", "dynamo", "embed", "machine", "server"],
        &["network"],
        &["conditions"],
        &["clock", "digest", "fault", "queue", "random", "violation"],
    ],
};

/// Returns the source folders of the code that a simulated process runs.
fn simulated_folders() -> Vec<String> {
    let internal = SERVER_CRATES.iter().filter_map(|it| it.strip_prefix("ringleader-"));
    let others = ["impl/node/src/", "impl/server/src/"].map(str::to_owned);
    internal.map(|it| format!("impl/internal/{it}/src/")).chain(others).collect()
}

/// What a simulation cannot replace or repeat.
const ENVIRONMENT: [&str; 12] = [
    "SystemTime",
    "std::time::Instant",
    "time::{Duration, Instant}",
    "clock_gettime",
    "SystemRandom",
    "RandomState",
    "HashMap",
    "HashSet",
    "spawn_blocking",
    "std::fs",
    "TcpStream",
    "thread::",
];

/// The modules that provide those things, and those that no simulated process runs.
const OUTSIDE_THE_SIMULATION: [&str; 28] = [
    "impl/node/src/driver/crash_dump.rs",
    "impl/node/src/driver/flight_file.rs",
    "impl/node/src/driver/workers.rs",
    "impl/node/src/embed/",
    "impl/node/src/machine.rs",
    "impl/node/src/system/",
    "impl/internal/archive/src/object_store",
    "impl/internal/archive/src/pages.rs",
    "impl/node/src/wal/writer.rs",
    "impl/server/src/cli/access.rs",
    "impl/server/src/cli/advise.rs",
    "impl/server/src/cli/check.rs",
    "impl/server/src/cli/dev",
    "impl/server/src/cli/local",
    "impl/server/src/cli/drain.rs",
    "impl/server/src/cli/endpoint.rs",
    "impl/server/src/cli/flight.rs",
    "impl/server/src/cli/key.rs",
    "impl/server/src/cli/members.rs",
    "impl/server/src/cli/recover.rs",
    "impl/server/src/cli/region.rs",
    "impl/server/src/cli/safe_to_stop.rs",
    "impl/server/src/cli/status.rs",
    "impl/server/src/cli/validate",
    "impl/internal/config/src/fuzz.rs",
    "impl/internal/config/src/reference.rs",
    "impl/internal/config/src/tls",
    "impl/internal/system/src",
];

/// A source file: the path of its module, and its code without comments and unit tests.
struct Module<'a> {
    file: &'a str,
    path: Vec<&'a str>,
    code: String,
}

fn modules<'a>(folder: &str, files: &'a [File]) -> impl Iterator<Item = Module<'a>> {
    files.iter().filter_map(move |file| {
        let path = file.path.strip_circumfix(folder, ".rs")?;
        let path: Vec<_> = path.trim_end_matches("/mod").split('/').collect();
        let code = file.text.split("#[cfg(test)]\nmod tests {").next()?.lines();
        let code = code.filter(|line| !line.trim_start().starts_with("//"));
        let code = code.collect::<Vec<_>>().join("\n");
        let is_exempt = matches!(path[..], ["main"] | ["bin", ..]) || path.contains(&"tests");
        (!is_exempt).then_some(Module { file: &file.path, path, code })
    })
}

impl Layers {
    fn complaints(&self, files: &[File]) -> Vec<String> {
        let row = |name: &str| self.rows.iter().position(|row| row.contains(&name));
        let mut found = Vec::new();
        for module in modules(self.folder, files).filter(|it| it.path != ["lib"]) {
            let (file, top) = (module.file, module.path[0]);
            let Some(own) = row(top) else {
                found.push(format!("{file}: `{top}` is in no layer"));
                continue;
            };
            for import in module.imports().filter(|import| *import != top) {
                if row(import).is_none_or(|other| other <= own) {
                    found.push(format!("{file}: `{import}` is not in a layer below `{top}`"));
                }
            }
        }
        found
    }
}

impl Module<'_> {
    /// The names that the code takes from the crate's root, by `crate::` or by a chain of `super::`.
    fn imports(&self) -> impl Iterator<Item = &str> {
        let roots = ["crate::".to_owned(), "super::".repeat(self.path.len())];
        let paths = roots.map(|root| self.code.split(&root).skip(1).collect::<Vec<_>>());
        paths.into_iter().flatten().flat_map(first_segments)
    }
}

/// The first segment of the path at the start of a text, or that of each path in a pair of braces.
fn first_segments(text: &str) -> Vec<&str> {
    let is_end = |it: char| !(it.is_alphanumeric() || it == '_' || it == '*');
    let segment = |at: usize| text[at..].trim_start().split(is_end).next().unwrap_or_default();
    if !text.starts_with('{') {
        return vec![segment(0)];
    }
    let (mut segments, mut depth) = (Vec::new(), 0);
    for (at, character) in text.char_indices() {
        depth += i32::from(character == '{') - i32::from(character == '}');
        match (depth, character) {
            (0, _) => break,
            (1, '{' | ',') => segments.push(segment(at + 1)),
            _ => {}
        }
    }
    segments.retain(|it| !it.is_empty());
    segments
}

fn complaints_about_environment(files: &[File]) -> Vec<String> {
    let mut found = Vec::new();
    let folders = simulated_folders();
    for Module { file, code, .. } in folders.iter().flat_map(|it| modules(it, files)) {
        if OUTSIDE_THE_SIMULATION.iter().any(|it| file.starts_with(it)) {
            continue;
        }
        let names = ENVIRONMENT.iter().filter(|name| code.contains(*name));
        found.extend(names.map(|name| format!("{file}: only `system` may use `{name}`")));
        if code.split("select! {").skip(1).any(|it| !it.trim_start().starts_with("biased;")) {
            found.push(format!("{file}: a `select!` without `biased` chooses at random"));
        }
    }
    found
}

fn assert_layered(layers: &Layers) {
    let files = files();
    assert!(modules(layers.folder, &files).any(|it| it.imports().any(|name| name != it.path[0])));
    assert_none(&layers.complaints(&files));
}

#[test]
fn the_modules_of_the_cluster_import_only_from_lower_layers() {
    assert_layered(&CLUSTER);
}

#[test]
fn the_modules_of_the_tables_import_only_from_lower_layers() {
    assert_layered(&TABLE);
}

#[test]
fn the_modules_of_the_simulator_import_only_from_lower_layers() {
    assert_layered(&SIMULATOR);
}

#[test]
fn only_the_system_module_reaches_the_machine() {
    assert_none(&complaints_about_environment(&files()));
    let file = File::new("impl/internal/kv/src/lib.rs", "let now = SystemTime::now();");
    assert_one(&complaints_about_environment(&[file]), "may use `SystemTime`");
    let file = File::new("impl/node/src/node.rs", "tokio::select! {\n a = b => {} }");
    assert_one(&complaints_about_environment(&[file]), "chooses at random");
}

#[test]
fn upward_and_sideways_imports_are_noticed() {
    let check = |path: &str, text: &str| {
        let rows: &[&[&str]] = &[&["check"], &["backup"], &["admission", "kv"]];
        Layers { folder: "src/", rows }.complaints(&[File::new(&format!("src/{path}"), text)])
    };
    assert_none(&check("kv/api.rs", "use crate::{kv::{cli}, kv,\n};\nuse super::node;"));
    assert_none(&check("kv.rs", "/// [`crate::cli`]\n#[cfg(test)]\nmod tests { use crate::cli; }"));
    assert_none(&check("kv/tests/api.rs", "use crate::cli;"));
    for (path, text, about) in [
        ("kv/api.rs", "use crate::backup::Backups;", "`backup` is not in a layer below `kv`"),
        ("kv/api.rs", "let x = crate::admission::run();", "`admission` is not"),
        ("kv/api.rs", "use crate::{kv::{a, b},\n check::start};", "`check` is not"),
        ("kv/api.rs", "use super::super::cli;", "`cli` is not"),
        ("kv/mod.rs", "use super::*;", "`*` is not"),
        ("billing.rs", "", "`billing` is in no layer"),
    ] {
        assert_one(&check(path, text), about);
    }
}
