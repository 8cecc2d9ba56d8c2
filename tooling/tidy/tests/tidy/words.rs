//! Text that must not appear in the repository: paths of the machine it was written on, and
//! citations of documents that a reader cannot open.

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
    // The image has the home directory of DynamoDB Local's.
    let is_in_image = |at: usize| line[at + path.len()..].starts_with("dynamodblocal");
    line.match_indices(path).any(|(at, _)| from_root(at) && !is_in_image(at))
}

/// Design notes that are not in the repository. State the rule in place instead of citing them.
const UNPUBLISHED: [&str; 4] =
    [concat!("PROPER", "TIES"), concat!("MIS", "SION"), concat!("FA", "CTS"), concat!("STY", "LE")];

/// The prefix of a numbered decision in those notes.
const DECISION: &str = concat!("DE", "C-");

/// The API's reserved words happen to include one of those names.
const RESERVED_WORDS: &str = "impl/internal/api/src/expression/reserved.rs";

fn complaints_about_citations(file: &File) -> Vec<String> {
    let is_citation = |word: &&str| {
        let number = word.strip_prefix(DECISION);
        number.is_some_and(|it| it.starts_with(|it: char| it.is_ascii_digit()))
            || (UNPUBLISHED.contains(word) && file.path != RESERVED_WORDS)
    };
    let mut found = Vec::new();
    for (number, line) in (1..).zip(file.text.lines()) {
        let words = line.split(|it: char| !(it.is_alphanumeric() || it == '_' || it == '-'));
        for word in words.filter(is_citation) {
            found.push(format!("{}:{number}: `{word}` is not in the repository", file.path));
        }
    }
    found
}

#[test]
fn no_file_cites_an_unpublished_document() {
    assert_none(&files().iter().flat_map(complaints_about_citations).collect::<Vec<_>>());
}

#[test]
fn citations_are_noticed() {
    let check = |text: &str| complaints_about_citations(&File::new("docs/page.md", text));
    assert_none(&check("PAGE_STYLE, PERMISSION, CODEC-1, the properties of a model"));
    assert_one(&check(&format!("\nasynchronous ({DECISION}23)")), "docs/page.md:2");
    for name in UNPUBLISHED {
        assert_one(&check(&format!("see {name}.md, section 2")), "is not in the repository");
    }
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
