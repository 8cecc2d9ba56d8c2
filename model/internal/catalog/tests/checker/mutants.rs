//! Every mutant still applies, and names a model, a simulation or a test that exists.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

use ringleader_catalog::models;
use ringleader_catalog::mutation::{self, Check, workspace_root};
use std::path::Path;

/// A mutant that no longer applies to the source tests nothing.
#[test]
fn every_mutant_applies_to_the_sources_as_they_are() {
    let root = workspace_root().unwrap();
    let mutants = mutation::all(&root).unwrap();
    assert!(mutants.len() >= 100, "only {} mutants", mutants.len());
    let models = models::all();
    for mutant in mutants {
        let text = std::fs::read_to_string(root.join(&mutant.file)).unwrap();
        mutant.apply(&text).unwrap();
        let name = &mutant.name;
        match &mutant.check {
            Check::Model { model, property } => {
                for model in mutant.also_in.iter().chain([model]) {
                    let found = models.iter().find(|it| it.name() == *model);
                    let found = found.unwrap_or_else(|| panic!("{name}: no model {model}"));
                    // The model must claim the property. A model that disclaims it never runs the
                    // rule that the mutant breaks.
                    let is_claimed = found.properties().contains(&property.as_str());
                    assert!(is_claimed, "{name}: {model} does not claim {property}");
                }
            }
            Check::Loop { protocols } => {
                for protocol in protocols {
                    let is_known = models.iter().any(|it| it.subject() == protocol);
                    assert!(is_known, "{name}: no protocol {protocol}");
                }
            }
            Check::Simulator { seeds } => assert!((1..=10_000).contains(seeds), "{name}"),
            Check::Test(wanted) => {
                // The test function's name is the last segment of the test's path.
                let last = wanted.name.rsplit("::").next().unwrap_or_default();
                let package = wanted.package.strip_prefix("ringleader-").unwrap_or("server");
                let folders = ["impl", "impl/internal", "model", "model/internal"]
                    .map(|it| root.join(it).join(package));
                let folder = folders.iter().find(|it| it.is_dir());
                let folder = folder.unwrap_or_else(|| panic!("{name}: no package {package}"));
                let place = match wanted.target.as_str() {
                    "lib" | "bins" => folder.join("src"),
                    "examples" => folder.join("examples"),
                    "processes" => root.join("tests/processes"),
                    // An integration test is either a file or a directory with a `main.rs`.
                    target => {
                        let tests = folder.join("tests");
                        let file = tests.join(format!("{target}.rs"));
                        if file.is_file() { file } else { tests.join(target) }
                    }
                };
                // A macro generates a test for each story file, so those tests have no `fn` to
                // search for.
                let is_story = place.join(format!("group/tests/stories/{last}.txt")).is_file();
                assert!(
                    is_story || holds(&place, &format!("fn {last}(")),
                    "{name}: no test {last}"
                );
            }
        }
    }
}

/// Tests the list of models that `mutants --smallest` tries. `wait-too-short` also has `LEASE-1`,
/// but is left out because it fails without any mutant.
#[test]
fn smaller_models_hold_have_the_property_and_come_by_size() {
    let written = |than| {
        let smaller = models::smaller(than, "LEASE-1").into_iter();
        smaller.filter(|it| !it.contains('+')).collect::<Vec<_>>()
    };
    assert_eq!(
        written("lease"),
        ["lease-members", "production-lossy", "production-leave", "lease-of-one"]
    );
    assert_eq!(written("lease-members").first(), None);
    assert_eq!(models::smaller("nosuch", "LEASE-1").first(), None);
}

/// Returns whether this file, or any file under this directory, contains the text.
fn holds(place: &Path, text: &str) -> bool {
    if place.is_dir() {
        let entries = std::fs::read_dir(place).unwrap();
        return entries.into_iter().any(|entry| holds(&entry.unwrap().path(), text));
    }
    std::fs::read_to_string(place).is_ok_and(|found| found.contains(text))
}
