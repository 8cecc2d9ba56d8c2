//! Warns of the kinds of actions and messages that never occurred in a check.
//!
//! A program cannot list the variants of an enum, so they are read from the model's source, if that is at hand.

use super::repin::locate;
use crate::check::{Listed, Report};
use crate::spec::kind_of;
use std::path::{Path, PathBuf};

/// Adds each kind that never occurred to the report's coverage, and a warning to its notes.
pub(super) fn warn_of_unused(model: &dyn Listed, report: &mut Report) {
    let Some(vocabulary) = model.vocabulary() else { return };
    let file = locate(Path::new(vocabulary.place.file())).ok();
    let beside = file.iter().filter_map(|it| it.parent()).flat_map(|it| sources(it, 2));
    let files: Vec<_> = file.clone().into_iter().chain(beside).collect();
    let mut unused = Vec::new();
    for (prefix, type_name) in vocabulary.types {
        let path = type_name.split('<').next().unwrap_or_default();
        let Some((_, name)) = path.rsplit_once("::") else { continue };
        let count = |kind: &str| {
            let named = report.coverage.iter().filter(|it| it.0.strip_prefix(prefix) == Some(kind));
            named.map(|it| it.1).max()
        };
        // Several enums may have this name, so take the first that has a kind which the search has seen.
        let texts = files.iter().filter_map(|it| std::fs::read_to_string(it).ok());
        let mut all = texts.flat_map(|it| enums(&it, name));
        let is_silent = !report.coverage.iter().any(|it| it.0.starts_with(prefix));
        let variants = all.find(|it| is_silent || it.iter().any(|it| count(it).is_some()));
        let missing = variants.into_iter().flatten().map(|it| (it, count(it)));
        for (kind, count) in missing.filter(|it| it.1 <= Some(0)).collect::<Vec<_>>() {
            if count.is_none() {
                report.coverage.push((format!("{prefix}{kind}").leak(), 0));
            }
            let how = if count.is_none() { "never occurs" } else { "never has an effect" };
            unused.push(format!("{name}::{kind} {how}"));
        }
    }
    if !unused.is_empty() {
        report.notes.push(format!("warning: {}", unused.join("; ")));
    }
}

/// Returns the Rust files in a directory, and in up to `depth` levels below it.
fn sources(directory: &Path, depth: u8) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for path in directory.read_dir().into_iter().flatten().flatten().map(|it| it.path()) {
        if path.extension().is_some_and(|it| it == "rs") {
            files.push(path);
        } else if depth > 0 && !path.ends_with("target") {
            files.extend(sources(&path, depth - 1));
        }
    }
    files.sort_unstable();
    files
}

/// Returns the variants of each enum of this name in a source text, as coverage names them.
fn enums(source: &str, name: &str) -> Vec<Vec<&'static str>> {
    let code: Vec<_> = source.lines().filter_map(|it| it.split("//").next()).collect();
    let (code, heading) = (code.join(" "), format!("enum {name}"));
    let bodies = code.split(&heading).skip(1).filter(|it| it.starts_with([' ', '<', '{']));
    bodies.filter_map(|it| Some(variants(it.split_once('{')?.1))).collect()
}

/// Reads variants up to the brace that closes their enum.
fn variants(body: &str) -> Vec<&'static str> {
    let (mut depth, mut outermost) = (0, String::new());
    for letter in body.chars() {
        match letter {
            '(' | '[' | '{' => depth += 1,
            '}' if depth == 0 => break,
            ')' | ']' | '}' => depth -= 1,
            _ if depth == 0 && letter != '#' => outermost.push(letter),
            _ => {}
        }
    }
    let names =
        outermost.split(',').map(str::trim).filter(|it| it.starts_with(char::is_alphabetic));
    names.map(|it| kind_of(&format_args!("{it}"))).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn variants_are_read_past_fields_comments_and_attributes() {
        let source = "enum Actions { No }\nenum Action<T> {\n /// One, {two}\n #[default]\n Lock,\n \
                      Send { to: u8, what: (T, T) },\n Wait(u8, u8) = 3, }\n struct After { a: u8 }";
        assert_eq!(super::enums(source, "Action"), [["Lock", "Send", "Wait"]]);
    }
}
