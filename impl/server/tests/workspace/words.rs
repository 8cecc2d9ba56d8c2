//! Text that must not appear in the repository: paths of the machine it was written on.

use crate::checkout::{File, files};
use crate::{assert_none, assert_one};

/// Written in pieces so that this file passes its own check.
const MACHINE_PATHS: [&str; 4] =
    [concat!("/wo", "rk/"), concat!("/ro", "ot/"), concat!("/tmp/", "bash"), concat!("/ho", "me/")];

fn complaints_about_paths(file: &File) -> Vec<String> {
    let mut found = Vec::new();
    for (number, line) in (1..).zip(file.text.lines()) {
        for path in MACHINE_PATHS.iter().filter(|path| names_path(line, path)) {
            found.push(format!("{}:{number}: `{path}` is a path of one machine", file.path));
        }
    }
    found
}

/// Whether `path` appears as an absolute path, not as the tail of a longer one.
fn names_path(line: &str, path: &str) -> bool {
    let from_root = |at: usize| !line[..at].ends_with(|it: char| it.is_alphanumeric() || it == '.');
    line.match_indices(path).any(|(at, _)| from_root(at))
}

#[test]
fn no_file_names_a_machine_path() {
    assert_none(&files().iter().flat_map(complaints_about_paths).collect::<Vec<_>>());
}

#[test]
fn machine_paths_are_noticed() {
    let check = |text: &str| complaints_about_paths(&File::new("docs/page.md", text));
    assert_none(&check("framework and homework, ./roots"));
    for path in MACHINE_PATHS {
        assert_one(&check(&format!("see {path}main")), "a path of one machine");
    }
}
