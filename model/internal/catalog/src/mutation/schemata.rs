//! Mutant schemata: many mutants in one build. The body of each mutated function is repeated once for each of its
//! mutants, and an environment variable selects a copy at run time.
//!
//! Functions are found by their rustfmt indentation. A change outside a function's body, or in a body that cannot be
//! repeated, cannot be switched.

use super::Mutant;
use std::ops::Range;

/// The environment variable that selects a mutant. Without the variable, no mutant is active.
pub(crate) const SWITCH: &str = "RINGLEADER_MUTANT";

/// The source of the module that reads [`SWITCH`]. The module links the standard library even into
/// a `no_std` crate.
const SWITCH_MODULE: &str = "
mod planted_mutant {
    extern crate std;
    use std::{boxed::Box, string::String, sync::OnceLock};

    pub(crate) fn boxed<'a, T>(it: impl Iterator<Item = T> + 'a) -> Box<dyn Iterator<Item = T> + 'a> {
        Box::new(it)
    }

    #[inline]
    pub(crate) fn is(label: &str) -> bool {
        static SELECTED: OnceLock<String> = OnceLock::new();
        SELECTED.get_or_init(|| std::env::var(\"RINGLEADER_MUTANT\").unwrap_or_default()) == label
    }
}
";

/// The copy of a function's body that holds one mutant.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Branch {
    /// The value of [`SWITCH`] that selects the copy.
    pub(super) label: String,
    /// The lines of the copy in the changed file, counted from 1.
    pub(super) lines: Range<usize>,
}

/// The body of a function, without its braces.
#[derive(PartialEq, Eq)]
struct Body {
    /// The byte range of the body in the file.
    place: Range<usize>,
    /// The function returns `impl Iterator`, so each copy must box its result to give all copies one type.
    returns_iterator: bool,
}

impl Body {
    /// Returns a copy of this body as a block.
    fn block(&self, copy: &str) -> String {
        if self.returns_iterator {
            format!("{{ crate::planted_mutant::boxed({{\n{copy}}}) }}")
        } else {
            format!("{{\n{copy}}}")
        }
    }
}

/// A function with mutants in it.
struct Changed<'m> {
    body: Body,
    /// The label of each mutant, and the body with that mutant.
    copies: Vec<(&'m str, String)>,
}

/// Adds the switch module to the root file of a crate, and silences the warnings that mutants
/// cause. All existing lines keep their numbers.
pub(super) fn with_switch(root_file: &str) -> String {
    format!(
        "#![allow(warnings, reason = \"mutants leave code unused\")] {root_file}{SWITCH_MODULE}"
    )
}

/// Inserts into a file's text a branch for each mutant that can be switched, selected by the
/// mutant's label. Returns the new text and the branches.
pub(super) fn plant(text: &str, mutants: &[(String, &Mutant)]) -> (String, Vec<Branch>) {
    let mut functions: Vec<Changed<'_>> = Vec::new();
    for (label, mutant) in mutants {
        let Some((body, copy)) = changed_body(text, mutant) else { continue };
        let meets = |it: &&mut Changed<'_>| {
            it.body.place.start < body.place.end && body.place.start < it.body.place.end
        };
        match functions.iter_mut().find(meets) {
            Some(same) if same.body == body => same.copies.push((label, copy)),
            // One function is nested in the other, so this mutant cannot be switched.
            Some(_) => {}
            None => functions.push(Changed { body, copies: vec![(label, copy)] }),
        }
    }
    functions.sort_unstable_by_key(|it| it.body.place.start);
    let next_line = |text: &str| text.matches('\n').count() + 1;
    let (mut planted, mut branches, mut end) = (String::new(), Vec::new(), 0);
    for Changed { body, copies } in functions {
        planted.push_str(&text[end..body.place.start]);
        end = body.place.end;
        for (label, copy) in copies {
            let first = next_line(&planted);
            planted
                .extend([format!("if crate::planted_mutant::is({label:?}) "), body.block(&copy)]);
            branches.push(Branch { label: label.to_owned(), lines: first..next_line(&planted) });
            planted.push_str(" else ");
        }
        planted.extend([&body.block(&text[body.place.clone()]), "\n"]);
    }
    planted.push_str(&text[end..]);
    (planted, branches)
}

/// Returns the function body that a mutant changes, and the changed text of that body. Unchanged
/// context lines, which `find` includes only to be unique, may lie outside the body.
fn changed_body(text: &str, mutant: &Mutant) -> Option<(Body, String)> {
    let changed = mutant.apply(text).ok()?;
    let (old, new) = (text.split_inclusive('\n'), changed.split_inclusive('\n'));
    let start = equal_length(old.zip(new));
    let (old, new) = (text[start..].split_inclusive('\n'), changed[start..].split_inclusive('\n'));
    let body = body_around(text, &(start..text.len() - equal_length(old.rev().zip(new.rev()))))?;
    let copy = changed[body.place.start..changed.len() - (text.len() - body.place.end)].to_owned();
    Some((body, copy))
}

/// Returns the length in bytes of the leading lines that are the same in both texts.
fn equal_length<'t>(lines: impl Iterator<Item = (&'t str, &'t str)>) -> usize {
    lines.take_while(|(old, new)| old == new).map(|(line, _)| line.len()).sum()
}

/// Returns the body of the innermost function around a place. Two kinds of body cannot be repeated: a `const fn` cannot
/// read the switch, and the copies in a function that returns an `impl Trait` other than an iterator would return
/// different types.
fn body_around(text: &str, place: &Range<usize>) -> Option<Body> {
    let mut lines = Vec::new();
    let mut start = 0;
    for line in text.split_inclusive('\n') {
        lines.push((start, line));
        start += line.len();
    }
    let last = lines.iter().rposition(|(start, _)| *start <= place.start)?;
    for first in (0..=last).rev() {
        let Some((indentation, signature)) = function_begins(lines[first].1) else { continue };
        let opens = (first..lines.len()).find(|&at| lines[at].1.trim_end().ends_with('{'))?;
        let closing = format!("{indentation}}}\n");
        let closes = (opens..lines.len()).find(|&at| lines[at].1 == closing)?;
        let body = lines[opens + 1].0..lines[closes].0;
        if body.start <= place.start && place.end <= body.end {
            let head = &text[lines[first].0..body.start];
            let returns_iterator = returns_plain_iterator(head);
            let has_one_type = returns_iterator || !head.contains("-> impl");
            let can_be_repeated = has_one_type && !signature.contains("const ");
            return can_be_repeated.then_some(Body { place: body, returns_iterator });
        }
    }
    None
}

/// Returns whether a signature returns `impl Iterator` with no other trait bound. A boxed iterator
/// might not satisfy another bound.
fn returns_plain_iterator(signature: &str) -> bool {
    let Some((_, result)) = signature.split_once("-> impl Iterator<") else { return false };
    result.split(" + ").skip(1).all(|bound| bound.starts_with('\''))
}

/// If a line begins a function, returns its indentation and the qualifiers before `fn`.
fn function_begins(line: &str) -> Option<(&str, &str)> {
    let trimmed = line.trim_start();
    let (before, _) = trimmed.split_once("fn ")?;
    let is_qualifier = |word: &str| {
        matches!(word, "const" | "async" | "pub") || word.starts_with("pub(") || word.ends_with(')')
    };
    let begins = before.split_whitespace().all(is_qualifier);
    begins.then(|| (&line[..line.len() - trimmed.len()], before))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutation::Check;

    const SOURCE: &str = "\
const LIMIT: u32 = 3;

impl Group {
    pub(super) fn votes(&self, count: u32) -> bool {
        let half = self.size / 2;
        count > half
    }

    const fn limit() -> u32 {
        LIMIT + 1
    }

    fn all(&self) -> impl Iterator<Item = u32> + Clone {
        0..self.size
    }
}
";

    fn mutant(find: &str, replace: &str) -> Mutant {
        Mutant {
            name: "m".into(),
            rule: String::new(),
            source: String::new(),
            file: "f".into(),
            find: find.into(),
            replace: replace.into(),
            check: Check::Simulator { seeds: 1 },
            also_in: Vec::new(),
            cluster: None,
            server: None,
        }
    }

    #[test]
    fn functions_are_there_once_more_for_each_mutant() {
        let mutants = [
            mutant("count > half", "count >= half"),
            mutant("self.size / 2", "self.size / 3"),
            mutant("LIMIT: u32 = 3", "LIMIT: u32 = 4"),
            mutant("LIMIT + 1", "LIMIT"),
            mutant("0..self.size", "1..self.size"),
        ];
        let labelled: Vec<_> = ('a'..).map(String::from).zip(&mutants).collect();
        let (planted, branches) = plant(SOURCE, &labelled);
        let branch = |label: &str, lines| Branch { label: label.to_owned(), lines };
        assert_eq!(
            branches,
            [branch("a", 5..8), branch("b", 8..11)],
            "the others cannot be switched"
        );
        let expected = "\
    pub(super) fn votes(&self, count: u32) -> bool {
if crate::planted_mutant::is(\"a\") {
        let half = self.size / 2;
        count >= half
} else if crate::planted_mutant::is(\"b\") {
        let half = self.size / 3;
        count > half
} else {
        let half = self.size / 2;
        count > half
}
    }
";
        assert!(planted.contains(expected), "{planted}");
        assert!(SWITCH_MODULE.contains(SWITCH));
        assert!(planted.ends_with(&SOURCE[SOURCE.find("    const fn").unwrap()..]));
    }

    #[test]
    fn only_the_lines_that_change_must_lie_in_a_body() {
        let copy = |find, replace| changed_body(SOURCE, &mutant(find, replace)).map(|it| it.1);
        let inserted = copy("-> bool {", "-> bool {\n        return true;").unwrap();
        assert!(inserted.starts_with("        return true;\n        let half"), "{inserted}");
        let last = copy("half\n    }\n\n    const fn", "0\n    }\n\n    const fn").unwrap();
        assert!(last.ends_with("count > 0\n"), "{last}");
        assert_eq!(copy("votes(&self", "votes(&mut self"), None);
        assert_eq!(copy("no such text", ""), None);
    }
}
