//! Describes the differences between two values, given their `Debug` output.
//!
//! The text is parsed as a tree of brackets and commas, so a state needs to implement only `Debug`.
//!
//! ```
//! use ringleader_engine::changes::between;
//!
//! let before = "State { votes: [No, No], sent: {Ask} }";
//! let after = "State { votes: [No, Yes], sent: {Ask, Vote(1)} }";
//! assert_eq!(between(before, after), ["votes[1]: No → Yes", "sent: + Vote(1)"]);
//! ```

/// The maximum number of changes listed for one step.
const CHANGES_MAX: usize = 12;
/// The maximum number of characters shown of a changed value. `PART_MAX` is the same limit for each
/// part of a whole state.
const VALUE_MAX: usize = 160;
const PART_MAX: usize = 600;

/// Returns one line for each part that differs between the two `Debug` strings.
#[must_use]
pub fn between(before: &str, after: &str) -> Vec<String> {
    let mut changes = Vec::new();
    compare("", before, after, &mut changes);
    if changes.len() > CHANGES_MAX {
        let more = changes.len() + 1 - CHANGES_MAX;
        changes.truncate(CHANGES_MAX - 1);
        changes.push(format!("and {more} more changes"));
    }
    changes
}

/// Splits a value's `Debug` string into lines: one per field for a struct, and a single line for
/// anything else.
#[must_use]
pub fn parts(value: &str) -> Vec<String> {
    let fields = Group::of(value).filter(Group::is_struct).map(|it| it.items);
    fields.unwrap_or_else(|| vec![value]).into_iter().map(|it| shortened(it, PART_MAX)).collect()
}

/// A value of the form `Head { a, b }`, `Head(a, b)` or `[a, b]`.
struct Group<'t> {
    head: &'t str,
    bracket: char,
    items: Vec<&'t str>,
}

impl<'t> Group<'t> {
    fn of(text: &'t str) -> Option<Self> {
        let (head, rest) = text.split_at(text.find(['(', '[', '{'])?);
        let bracket = rest.chars().next()?;
        let inner = rest[1..].strip_suffix([')', ']', '}'])?;
        let is_name = head.trim_end().chars().all(|it| it.is_alphanumeric() || it == '_');
        let items = split(inner, ',').filter(|_| is_name)?;
        Some(Self { head, bracket, items: items.into_iter().filter(|it| !it.is_empty()).collect() })
    }

    fn is_struct(&self) -> bool {
        self.bracket == '{' && !self.head.is_empty()
    }

    /// Returns the items as key-value pairs, if this is a struct or a map.
    fn entries(&self) -> Option<Vec<(&'t str, &'t str)>> {
        let entry = |item: &&'t str| {
            let key = *split(item, ':').filter(|it| it.len() > 1)?.first()?;
            Some((key, item[key.len()..].strip_prefix(": ")?))
        };
        self.items.iter().map(entry).collect::<Option<_>>().filter(|_| self.bracket == '{')
    }
}

/// Splits a text at the separators outside of brackets and quotes. Returns `None` if its brackets do not match.
fn split(text: &str, separator: char) -> Option<Vec<&str>> {
    let (mut pieces, mut first, mut depth) = (Vec::new(), 0, 0_usize);
    let (mut quote, mut is_escaped) = (None, false);
    for (at, character) in text.char_indices() {
        match (quote, character) {
            (Some(_), _) if is_escaped => is_escaped = false,
            (Some(_), '\\') => is_escaped = true,
            (Some(open), _) if open == character => quote = None,
            (None, '"' | '\'') => quote = Some(character),
            (None, '(' | '[' | '{') => depth += 1,
            (None, ')' | ']' | '}') => depth = depth.checked_sub(1)?,
            (None, _) if character == separator && depth == 0 => {
                pieces.push(text[first..at].trim());
                first = at + 1;
            }
            _ => {}
        }
    }
    pieces.push(text[first..].trim());
    (depth == 0 && quote.is_none()).then_some(pieces)
}

fn compare(path: &str, before: &str, after: &str, changes: &mut Vec<String>) {
    if before == after {
        return;
    }
    let known = changes.len();
    if let Some((old, new)) = Group::of(before).zip(Group::of(after))
        && (old.head, old.bracket) == (new.head, new.bracket)
    {
        compare_groups(path, &old, &new, changes);
    }
    if changes.len() == known {
        let [before, after] = [before, after].map(|it| shortened(it, VALUE_MAX));
        changes.push(labelled(path, &format!("{before} → {after}")));
    }
}

/// Compares two groups item by item. Adds nothing to `changes` if it is clearer to show the whole
/// old and new values.
fn compare_groups(path: &str, old: &Group<'_>, new: &Group<'_>, changes: &mut Vec<String>) {
    let field =
        |name: &str| if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
    if let Some((before, after)) = old.entries().zip(new.entries()) {
        for (key, value) in &after {
            let place = if old.is_struct() { field(key) } else { format!("{path}[{key}]") };
            let was = before.iter().find(|it| it.0 == *key).map_or("absent", |it| it.1);
            compare(&place, was, value, changes);
        }
        for (key, value) in before.iter().filter(|old| after.iter().all(|new| new.0 != old.0)) {
            compare(&format!("{path}[{key}]"), value, "absent", changes);
        }
    } else if old.bracket != '{' && old.items.len() == new.items.len() {
        let is_wrapper = old.bracket == '(' && old.items.len() == 1;
        for (at, (before, after)) in old.items.iter().zip(&new.items).enumerate() {
            match old.bracket {
                '[' => compare(&format!("{path}[{at}]"), before, after, changes),
                _ if !is_wrapper => compare(&field(&at.to_string()), before, after, changes),
                _ if Group::of(before).is_some() => compare(path, before, after, changes),
                _ => {}
            }
        }
    } else if old.bracket != '(' {
        let (mut removed, mut added) = (old.items.clone(), Vec::new());
        for item in &new.items {
            match removed.iter().position(|it| it == item) {
                Some(at) => drop(removed.remove(at)),
                None => added.push(*item),
            }
        }
        for (sign, items) in [('-', removed), ('+', added)] {
            let line = |item| labelled(path, &format!("{sign} {}", shortened(item, VALUE_MAX)));
            changes.extend(items.into_iter().map(line));
        }
    }
}

fn labelled(path: &str, change: &str) -> String {
    if path.is_empty() { change.to_owned() } else { format!("{path}: {change}") }
}

/// Shortens a long value after one of its items if it has several, so that no field's name is cut.
fn shortened(text: &str, most: usize) -> String {
    let Some((full, _)) = text.char_indices().nth(most) else { return text.to_owned() };
    let end = [", ", " "].iter().find_map(|it| Some(text[..full].rfind(it)? + it.len()));
    format!("{}…", &text[..end.unwrap_or(full)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_shape_names_only_what_changed() {
        let cases: [(&str, &str, &[&str]); 11] = [
            ("3", "3", &[]),
            ("3", "4", &["3 → 4"]),
            ("(1, A)", "(1, B)", &["1: A → B"]),
            ("S { a: Some(1) }", "S { a: Some(2) }", &["a: Some(1) → Some(2)"]),
            ("S { a: Some(T { b: 1 }) }", "S { a: Some(T { b: 2 }) }", &["a.b: 1 → 2"]),
            ("S { a: Up { b: 1 } }", "S { a: Down }", &["a: Up { b: 1 } → Down"]),
            ("{1: A, 2: B}", "{2: C, 3: D}", &["[2]: B → C", "[3]: absent → D", "[1]: A → absent"]),
            ("S { m: {} }", "S { m: {M { to: 1 }} }", &["m: + M { to: 1 }"]),
            ("[1, 1, 2]", "[1, 2]", &["- 1"]),
            (r#"S { a: "x, \"(", b: '}' }"#, r#"S { a: "x, \"(", b: ',' }"#, &["b: '}' → ','"]),
            ("[a] ü [b", "[a] ü [c]", &["[a] ü [b → [a] ü [c]"]),
        ];
        for (before, after, expected) in cases {
            assert_eq!(between(before, after), expected, "{before} to {after}");
        }
    }

    #[test]
    fn long_lists_and_values_are_cut() {
        let changes = between(&format!("{:?}", [0; 20]), &format!("{:?}", [1; 20]));
        assert_eq!((changes.len(), &*changes[11]), (12, "and 9 more changes"));
        assert!(between("a", &"ü".repeat(500))[0].ends_with("ü…"));
        assert_eq!(parts("S { a: [1, 2], b: T { c: 3 } }"), ["a: [1, 2]", "b: T { c: 3 }"]);
        assert_eq!(shortened("S { term: 1, commit: 2 }", 16), "S { term: 1, …");
        assert_eq!(parts("(1, 2)"), ["(1, 2)"]);
    }
}
