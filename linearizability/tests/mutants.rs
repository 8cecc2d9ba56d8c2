//! Mutation tests. Each mutant breaks one rule of the checker, and some test must then fail. A
//! mutant is a text file in `mutants/` with a text that occurs once in a source file, its
//! replacement, and the test that must fail.
//!
//! Every test run checks that the mutants still apply. With `LINCHECK_MUTANTS=1`, each mutant is
//! also built in a copy of this crate and its test is run, with more cases if necessary. This takes
//! a few minutes.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Parses the fields of a mutant. Each is either `name = "text"`, or a multi-line text between
/// triple quotes.
fn fields(text: &str) -> BTreeMap<String, String> {
    let mut fields = BTreeMap::new();
    let mut rest = text;
    while let Some((name, after)) = rest.split_once(" = \"") {
        let (value, after) = match after.strip_prefix("\"\"\n") {
            Some(block) => block.split_once("\"\"\"\n").unwrap(),
            None => after.split_once("\"\n").unwrap(),
        };
        fields.insert(name.trim().to_owned(), value.to_owned());
        rest = after;
    }
    assert!(rest.trim().is_empty(), "not a field: {rest}");
    fields
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn mutants() -> Vec<(String, BTreeMap<String, String>)> {
    let mut mutants: Vec<_> = fs::read_dir(root().join("linearizability/mutants"))
        .unwrap()
        .map(|entry| {
            let path = entry.unwrap().path();
            let name = path.file_stem().unwrap().to_string_lossy().into_owned();
            (name, fields(&fs::read_to_string(path).unwrap()))
        })
        .collect();
    mutants.sort();
    mutants
}

#[test]
fn every_mutant_applies_exactly_once() {
    let mutants = mutants();
    assert!(mutants.len() >= 8, "{} mutants", mutants.len());
    for (name, mutant) in mutants {
        let source = fs::read_to_string(root().join(&mutant["file"])).unwrap();
        assert_eq!(source.matches(&mutant["find"]).count(), 1, "{name}");
        assert_ne!(mutant["find"], mutant["replace"], "{name}");
        let test = format!("linearizability/src/tests/{}.rs", mutant["test"]);
        assert!(root().join(test).exists(), "{name}: its test");
        assert!(!mutant["rule"].is_empty() && !mutant["source"].is_empty(), "{name}");
    }
}

/// Copies what a build of this crate needs.
fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// Returns whether a test passes in the mutated copy. Panics if the copy does not compile, because
/// a build failure must not count as killing the mutant.
fn passes(copy: &Path, target: &Path, test: &str) -> bool {
    let cargo_test = |arguments: &[&str], cases: Option<&str>| {
        Command::new(env!("CARGO"))
            .args(["test", "--offline", "-p", "ringleader-lincheck", "--lib"])
            .args(arguments)
            .current_dir(copy)
            .env("CARGO_TARGET_DIR", target)
            .env("CARGO_INCREMENTAL", "1")
            // Turn off debug assertions, so that the test itself has to detect the wrong verdict.
            .env("CARGO_PROFILE_DEV_DEBUG_ASSERTIONS", "false")
            .envs(cases.map(|it| ("LINCHECK_FUZZ_CASES", it)))
            .output()
            .unwrap()
    };
    let built = cargo_test(&["--no-run"], None);
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    let module = format!("tests::{test}::");
    let arguments = ["--", "--include-ignored", &module];
    // The usual number of cases kills most mutants, in a fraction of the time.
    [None, Some("300000")].into_iter().all(|cases| cargo_test(&arguments, cases).status.success())
}

#[test]
fn every_mutant_is_killed_by_its_test() {
    if std::env::var_os("LINCHECK_MUTANTS").is_none() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let (workspace, target) = (directory.path().join("copy"), directory.path().join("target"));
    copy(&root().join("linearizability"), &workspace.join("linearizability"));
    // Create a workspace that contains only this crate.
    let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let from = manifest.find("members = [").unwrap();
    let to = from + manifest[from..].find(']').unwrap();
    let alone = format!("{}members = [\"linearizability\"{}", &manifest[..from], &manifest[to..]);
    fs::write(workspace.join("Cargo.toml"), alone).unwrap();
    fs::copy(root().join("Cargo.lock"), workspace.join("Cargo.lock")).unwrap();
    for (name, mutant) in mutants() {
        let file = workspace.join(&mutant["file"]);
        let source = fs::read_to_string(&file).unwrap();
        fs::write(&file, source.replace(&mutant["find"], &mutant["replace"])).unwrap();
        let survived = passes(&workspace, &target, &mutant["test"]);
        fs::write(&file, source).unwrap();
        println!("{name}: {}", if survived { "survived" } else { "killed" });
        assert!(!survived, "{name} is not killed by {}", mutant["test"]);
    }
    assert!(passes(&workspace, &target, "oracle"), "without a mutant the test passes");
}
