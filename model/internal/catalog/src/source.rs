//! The source of the protocols, line by line, for the generator of mutants and for coverage.
//!
//! The source is not parsed. Functions are found by their rustfmt indentation.

use anyhow::{Context, Result};
use std::path::Path;

/// The folders that hold the protocols, relative to the workspace root.
pub(crate) const FOLDERS: [&str; 2] = ["model/core/src/", "model/internal/protocols/src/"];

/// The beginnings of the macro calls that state what cannot happen.
const ASSERTIONS: [&str; 5] =
    ["assert!(", "assert_eq!(", "assert_ne!(", "unreachable!(", "panic!("];

/// A source file of the protocols.
pub(crate) struct SourceFile {
    /// The path relative to the workspace root.
    pub(crate) path: String,
    pub(crate) text: String,
    /// The lines that lie in the body of a function and hold more than a comment. Tests are left out.
    pub(crate) lines: Vec<Line>,
}

/// A line in the body of a function.
pub(crate) struct Line {
    /// The number of the line, counted from 1.
    pub(crate) number: usize,
    /// The byte offset at which the line begins in its file.
    pub(crate) start: usize,
    /// The line without its comment, and with each byte within a string replaced by `_`.
    pub(crate) code: String,
    /// The function's name, as in `Group::tally`.
    pub(crate) function: String,
    /// Whether the line is a part of an assertion.
    pub(crate) asserts: bool,
}

/// Reads all source files of the protocols, sorted by path. Tests and the scripts that drive them are left out.
pub(crate) fn read(root: &Path) -> Result<Vec<SourceFile>> {
    let (mut files, mut open) = (Vec::new(), Vec::from(FOLDERS.map(|it| root.join(it))));
    while let Some(path) = open.pop() {
        let context = || format!("cannot read {}", path.display());
        if path.file_stem().is_some_and(|it| it == "tests" || it == "script") {
            continue;
        }
        if path.is_dir() {
            for entry in path.read_dir().with_context(context)? {
                open.push(entry?.path());
            }
        } else if path.extension().is_some_and(|it| it == "rs") {
            let text = std::fs::read_to_string(&path).with_context(context)?;
            files.push(SourceFile::new(&path.strip_prefix(root)?.to_string_lossy(), text));
        }
    }
    files.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(files)
}

impl SourceFile {
    pub(crate) fn new(path: &str, text: String) -> Self {
        let (mut lines, mut next_start, mut is_in_string) = (Vec::new(), 0, false);
        let (mut owner, mut function) = (String::new(), String::new());
        // The counts of open brackets: in all, before the current function, and before the current assertion.
        let (mut depth, mut function_depth, mut assertion_depth) = (0, None, None);
        let (mut is_in_body, mut is_test) = (false, false);
        for (number, line) in (1..).zip(text.split_inclusive('\n')) {
            let (start, code) = (next_start, blanked(line, &mut is_in_string));
            next_start += line.len();
            let before = depth;
            depth += opened(&code);
            if is_test || code == "#[cfg(test)]" || code.starts_with("#[cfg(all(test,") {
                is_test = depth > 0 || code.starts_with('#');
                continue;
            }
            if before == 0 && !code.is_empty() && !code.starts_with([' ', '{']) && code != "where" {
                owner = implemented_type(&code).map_or_default(|it| format!("{it}::"));
            }
            if function_depth.is_none()
                && let Some(name) = function_name(&code)
            {
                (function, function_depth) = (format!("{owner}{name}"), Some(before));
            }
            let Some(outside) = function_depth else { continue };
            if depth == outside && code.ends_with(['}', ';']) {
                (function_depth, is_in_body) = (None, false);
            } else if !is_in_body {
                is_in_body = code.ends_with('{') && depth == outside + 1;
            } else if !code.trim().is_empty() {
                if ASSERTIONS.iter().any(|it| code.contains(it)) {
                    assertion_depth.get_or_insert(before);
                }
                let asserts = assertion_depth.is_some();
                assertion_depth = assertion_depth.filter(|it| depth > *it);
                lines.push(Line { number, start, code, function: function.clone(), asserts });
            }
        }
        Self { path: path.to_owned(), text, lines }
    }

    /// Returns a line as it is written, with its indentation and without its comment.
    pub(crate) fn written(&self, line: &Line) -> &str {
        &self.text[line.start..line.start + line.code.len()]
    }
}

/// Returns how many more brackets some code opens than it closes.
pub(crate) fn opened(code: &str) -> i32 {
    code.chars().map(|it| i32::from("([{".contains(it)) - i32::from(")]}".contains(it))).sum()
}

/// Cuts off the comment of a line, and blanks its strings and character literals. All other bytes keep their offsets.
fn blanked(line: &str, is_in_string: &mut bool) -> String {
    let mut code = String::new();
    while let Some(next) = line[code.len()..].chars().next() {
        let rest = &line[code.len()..];
        let escaped = if next == '\\' { rest[1..].chars().next() } else { None };
        if next == '"' {
            *is_in_string = !*is_in_string;
            code.push(next);
        } else if *is_in_string && next != '\n' {
            code.push_str(
                &"_".repeat(next.len_utf8() + usize::from(matches!(escaped, Some('"' | '\\')))),
            );
        } else if rest.starts_with("//") {
            break;
        } else if next == '\'' && rest.as_bytes().get(2) == Some(&b'\'') {
            code.push_str("'_'");
        } else {
            code.push(next);
        }
    }
    code.trim_end().to_owned()
}

fn identifier(text: &str) -> &str {
    text.split(|it: char| !(it.is_alphanumeric() || it == '_')).next().unwrap_or_default()
}

/// Returns the name of the function that a line begins.
fn function_name(code: &str) -> Option<&str> {
    let (before, after) = code.split_once("fn ")?;
    let is_qualifier =
        |word: &str| word == "const" || word.starts_with("pub") || word.ends_with(')');
    before.split_whitespace().all(is_qualifier).then(|| identifier(after))
}

/// Returns the name of the type whose `impl` block a line begins.
fn implemented_type(code: &str) -> Option<&str> {
    let header = code.strip_prefix("impl")?;
    let mut depth = 0;
    let after_generics = header.trim_start_matches(|it| {
        depth += i32::from(it == '<') - i32::from(it == '>');
        depth > 0 || it != ' '
    });
    after_generics.rsplit(" for ").next().map(|it| identifier(it.trim_start()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_code_of_functions_outside_tests_is_listed() {
        let text = r#"//! A fn in a comment {
#[cfg(test)]
mod tests;
trait Named {
    fn name(&self) -> u8;
}
impl<C: Into<u8>> Named for Group<C> {
    fn tally(
        &self,
    ) -> bool {
        // A comment.
        debug_assert!(
            self.term > 0,
            "a \" and a {{"
        );
        self.is('{') // Why.
    }
}
pub(crate) fn free() {
    go();
}
#[cfg(test)]
mod more {
    fn test() {
        stop();
    }
}
"#;
        let file = SourceFile::new("a.rs", text.to_owned());
        let lines =
            file.lines.iter().map(|it| (it.number, &*it.function, it.code.trim(), it.asserts));
        let expected = [
            (12, "Group::tally", "debug_assert!(", true),
            (13, "Group::tally", "self.term > 0,", true),
            (14, "Group::tally", "\"_____________\"", true),
            (15, "Group::tally", ");", true),
            (16, "Group::tally", "self.is('_')", false),
            (20, "free", "go();", false),
        ];
        assert_eq!(lines.collect::<Vec<_>>(), expected);
        assert_eq!(file.written(&file.lines[4]).trim(), "self.is('{')");
    }
}
