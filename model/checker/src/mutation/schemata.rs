//! Mutant schemata: many mutants in one build. Each mutated function is duplicated behind the mutant's
//! number, and an environment variable selects one. A build takes a minute and a run takes a second.
//!
//! Functions are found by their rustfmt indentation. A mutant outside a function, or in one that
//! cannot be duplicated, gets its own build.

use super::Mutant;
use std::ops::Range;

/// The environment variable with the number of the mutant that is meant; none is without it.
pub const SWITCH: &str = "RINGLEADER_MUTANT";

/// What asks for the number, for the end of a crate's first file. Crates without the standard library have it
/// in this build.
pub(super) const ASKS: &str = "
mod planted_mutant {
    extern crate std;
    use std::sync::OnceLock;

    pub(crate) fn is(number: usize) -> bool {
        static MEANT: OnceLock<usize> = OnceLock::new();
        let asked = || std::env::var(\"RINGLEADER_MUTANT\").ok()?.parse().ok();
        *MEANT.get_or_init(|| asked().unwrap_or(0)) == number
    }
}
";

/// A function with mutants in it.
struct Changed<'m> {
    /// Where its body is in the file.
    body: Range<usize>,
    mutants: Vec<(usize, &'m Mutant)>,
}

/// A file with as many of these mutants as fit into it, each behind its number, and the numbers of those.
pub(super) fn plant(text: &str, mutants: &[(usize, &Mutant)]) -> (String, Vec<usize>) {
    let mut functions: Vec<Changed<'_>> = Vec::new();
    for &(number, mutant) in mutants {
        let Some(start) = text.find(&mutant.find) else { continue };
        let Some(body) = body_around(text, &(start..start + mutant.find.len())) else { continue };
        let meets = |it: &&mut Changed<'_>| it.body.start < body.end && body.start < it.body.end;
        match functions.iter_mut().find(meets) {
            Some(same) if same.body == body => same.mutants.push((number, mutant)),
            // One within the other.
            Some(_) => {}
            None => functions.push(Changed { body, mutants: vec![(number, mutant)] }),
        }
    }
    functions.sort_unstable_by_key(|it| it.body.start);
    let (mut planted, mut numbers, mut end) = (String::new(), Vec::new(), 0);
    for Changed { body, mutants } in functions {
        planted.push_str(&text[end..body.start]);
        end = body.end;
        let original = &text[body];
        for (number, mutant) in mutants {
            let changed = original.replacen(&mutant.find, &mutant.replace, 1);
            let condition = format!("if crate::planted_mutant::is({number}) ");
            planted.extend([&condition, "{\n", &changed, "} else "]);
            numbers.push(number);
        }
        planted.extend(["{\n", original, "}\n"]);
    }
    planted.push_str(&text[end..]);
    (planted, numbers)
}

/// The body of the innermost function around a place, without its braces. None if it cannot be there twice:
/// a constant function cannot ask, and each closure that is returned has a type of its own.
fn body_around(text: &str, place: &Range<usize>) -> Option<Range<usize>> {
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
            return (!signature.contains("const ") && !head.contains("-> impl")).then_some(body);
        }
    }
    None
}

/// The indentation of a line that begins a function, and what stands before its name.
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

    fn all(&self) -> impl Iterator<Item = u32> {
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
        let numbered: Vec<_> = (1..).zip(&mutants).collect();
        let (planted, numbers) = plant(SOURCE, &numbered);
        assert_eq!(numbers, [1, 2], "a constant and what cannot be there twice are left");
        let expected = "\
    pub(super) fn votes(&self, count: u32) -> bool {
if crate::planted_mutant::is(1) {
        let half = self.size / 2;
        count >= half
} else if crate::planted_mutant::is(2) {
        let half = self.size / 3;
        count > half
} else {
        let half = self.size / 2;
        count > half
}
    }
";
        assert!(planted.contains(expected), "{planted}");
        assert!(ASKS.contains(SWITCH));
        assert!(planted.ends_with(&SOURCE[SOURCE.find("    const fn").unwrap()..]));
    }
}
