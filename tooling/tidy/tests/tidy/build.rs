//! All aliases and the tests share one build: one profile, and one set of features for each third-party crate.

use crate::checkout::{files, root};
use crate::packages::metadata;
use crate::{assert_none, assert_one};
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

/// The packages that do not depend on `ringleader-features`. They build with few third-party crates or none, and
/// somebody who tests only one of them should not have to compile the server's.
const STAND_ALONE: [&str; 7] = [
    "ringleader-core",
    "ringleader-protocols",
    "ringleader-mailbox",
    "ringleader-launcher",
    "ringleader-lincheck",
    "ringleader-database-models",
    "ringleader-trace",
];

/// Returns each third-party crate that cargo builds for a selection of packages, followed by its features.
fn selected(packages: &[&str], edges: &str) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["tree", "--locked", "--prefix", "none", "--format", "{p} [{f}]", "--edges", edges]);
    let output = cargo.args(packages).current_dir(root()).output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).expect("cargo prints UTF-8");
    // Only the crates of the workspace are printed with a path.
    let foreign = text.lines().filter(|line| !line.is_empty() && !line.contains(" (/"));
    foreign.map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

fn complaints(command: &str, wanted: &BTreeSet<String>, built: &BTreeSet<String>) -> Vec<String> {
    let again = wanted.difference(built);
    again.map(|it| format!("`{command}` would compile {it}; see tooling/features")).collect()
}

/// `test` inherits `dev`, so any setting of its own would make a second build.
fn complaints_about_profiles(manifest: &str) -> Vec<String> {
    let manifest: toml::Table = manifest.parse().expect("the manifest is TOML");
    let setting = |profile: &str, key: &str| manifest["profile"].get(profile)?.get(key);
    let mut found = Vec::new();
    if manifest["profile"].get("test").is_some() {
        found.push(
            "`profile.test` makes a second build: put its settings in `profile.dev`".to_owned(),
        );
    }
    for profile in ["dev", "release"] {
        let is_off = |it: &toml::Value| it.as_bool() == Some(false) || it.as_str() == Some("off");
        let costly =
            ["lto", "debug"].into_iter().filter(|key| !setting(profile, key).is_none_or(is_off));
        found.extend(
            costly.map(|key| format!("`{key}` belongs in `profile.dist`, not `{profile}`")),
        );
    }
    found
}

#[test]
fn tests_select_the_features_that_the_aliases_do() {
    let of_aliases = selected(&["--workspace"], "normal,build");
    assert!(of_aliases.iter().any(|it| it.starts_with("tokio v") && it.contains("test-util")));
    let of_tests = selected(&["--workspace"], "normal,build,dev");
    let mut found = complaints("cargo test --workspace", &of_tests, &of_aliases);
    let metadata = metadata();
    let names = metadata.workspace_packages().into_iter().map(|package| package.name.as_str());
    let check = |name: &str| {
        let of_package = selected(&["--package", name], "normal,build,dev");
        complaints(&format!("cargo test -p {name}"), &of_package, &of_aliases)
    };
    std::thread::scope(|scope| {
        let names = names.filter(|name| !STAND_ALONE.contains(name));
        let checks: Vec<_> = names.map(|name| scope.spawn(move || check(name))).collect();
        found.extend(checks.into_iter().flat_map(|it| it.join().expect("cargo ran")));
    });
    assert_none(&found);
}

#[test]
fn another_selection_of_features_is_noticed() {
    let of_aliases = selected(&["--workspace"], "normal,build");
    let alone = selected(&["--package", "ringleader"], "normal,build");
    let found = complaints("cargo build -p ringleader", &alone, &of_aliases);
    assert!(found.iter().any(|it| it.contains("would compile tokio v")), "{found:#?}");
}

#[test]
fn daily_work_has_one_cheap_profile() {
    let manifest = std::fs::read_to_string(root().join("Cargo.toml")).expect("the manifest");
    assert_none(&complaints_about_profiles(&manifest));
    assert_one(&complaints_about_profiles("profile.test.opt-level = 2"), "a second build");
    assert_one(&complaints_about_profiles("profile.release.lto = 'thin'"), "`lto` belongs");
    assert_one(&complaints_about_profiles("profile.dev.debug = 1"), "`debug` belongs");
}

/// Each test program compiles its generic code again, and is linked.
#[test]
fn each_package_has_one_integration_test_program() {
    // This one replaces the global allocator, to measure the memory of a whole check.
    const SEPARATE: (&str, &str) = ("ringleader-lincheck", "memory");
    for package in metadata().workspace_packages() {
        let programs = package.targets.iter().filter(|it| it.is_test() && it.test);
        let names = programs.map(|it| it.name.as_str());
        let names: Vec<_> = names.filter(|it| (package.name.as_str(), *it) != SEPARATE).collect();
        assert!(names.len() <= 1, "{}: make {names:?} modules of one program", package.name);
    }
}

/// Cargo compiles a crate on one core for much of the time, and compiles all of it again after an edit to a dependency.
#[test]
fn no_crate_is_too_large() {
    const CODE_LINES_MAX: usize = 25_000;
    let mut lines: BTreeMap<&str, usize> = BTreeMap::new();
    let files = files();
    for file in files.iter().filter(|it| it.is("rs")) {
        let Some((folder, _)) = file.path.split_once("/src/") else { continue };
        let is_code = |line: &&str| !line.is_empty() && !line.starts_with("//");
        *lines.entry(folder).or_default() +=
            file.text.lines().map(str::trim).filter(is_code).count();
    }
    assert!(lines["model/core"] > 0);
    lines.retain(|_, count| *count > CODE_LINES_MAX);
    assert!(lines.is_empty(), "split these crates: {lines:?}");
}
