//! Rewrites a model's pinned state count, either in the catalog's pin file or in the source code
//! that calls `states`.

use super::Catalog;
use super::output::grouped;
use crate::check::Listed;
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};

/// Sets a model's pinned state count to `states`. Returns the file that was changed, or `None` if
/// the model has no pin.
pub(super) fn repin(
    catalog: &Catalog,
    model: &dyn Listed,
    states: usize,
) -> Result<Option<PathBuf>> {
    let (file, line) = match (&catalog.pins, model.pinned_at()) {
        (Some(file), _) => (file.as_path(), None),
        (None, Some(call)) => (Path::new(call.file()), Some(call.line())),
        (None, None) => return Ok(None),
    };
    let path = locate(file)?;
    let text = std::fs::read_to_string(&path)
        .with_context(|| format!("cannot read {}", path.display()))?;
    let changed = match line {
        None => with_line(&text, model.name(), states),
        Some(line) => with_argument(&text, line, model.pinned(), states).with_context(|| {
            let (path, pinned) = (path.display(), literal(model.pinned()));
            format!("{path}:{line} has no call `states({pinned})`; change the pin of {} to {states} by hand", model.name())
        })?,
    };
    // Replace the file atomically, so that an interruption cannot leave a truncated source file.
    let beside = path.with_added_extension("repinned");
    let replace = std::fs::write(&beside, changed).and_then(|()| std::fs::rename(&beside, &path));
    replace.with_context(|| format!("cannot write {}", path.display()))?;
    Ok(Some(file.to_owned()))
}

/// Finds a source file, given the path that the compiler recorded. That path is relative to the
/// workspace root, which is the package's directory or one of its ancestors.
pub(super) fn locate(file: &Path) -> Result<PathBuf> {
    let start = std::env::var_os("CARGO_MANIFEST_DIR")
        .map_or_else(std::env::current_dir, |it| Ok(it.into()))?;
    start.ancestors().map(|it| it.join(file)).find(|it| it.is_file()).with_context(|| {
        format!(
            "--repin needs the source: there is no {} in {} or above",
            file.display(),
            start.display()
        )
    })
}

fn literal(number: usize) -> String {
    grouped(number).replace(',', "_")
}

/// Returns the text of a pin file with this model's line added or replaced. Comments come first,
/// and the other lines are sorted.
fn with_line(text: &str, name: &str, states: usize) -> String {
    let own = format!("{name} {}", literal(states));
    let others = text.lines().filter(|it| !it.is_empty() && it.split(' ').next() != Some(name));
    let (comments, mut pins): (Vec<_>, Vec<_>) =
        others.chain([own.as_str()]).partition(|it| it.starts_with('#'));
    pins.sort_unstable();
    [comments, pins].concat().join("\n") + "\n"
}

/// Returns the source text with the call `states(pinned)` on `line` changed to pass `states`, or
/// `None` if that line has no such call.
fn with_argument(text: &str, line: u32, pinned: usize, states: usize) -> Option<String> {
    const CALL: &str = "states(";
    let mut lines = text.split_inclusive('\n');
    let start: usize = lines.by_ref().take(line.checked_sub(1)? as usize).map(str::len).sum();
    let line = lines.next()?;
    line.match_indices(CALL).find_map(|(at, _)| {
        let (argument, _) = line[at + CALL.len()..].split_once(')')?;
        let (before, rest) = text.split_at(start + at + CALL.len());
        let is_pin = argument.trim().replace('_', "").parse() == Ok(pinned);
        is_pin.then(|| format!("{before}{}{}", literal(states), &rest[argument.len()..]))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_pins_gets_one_sorted_line_for_each_model() {
        let text = "# Pins.\nlease 7\nlease-reads 8\n";
        assert_eq!(with_line(text, "lease", 1_234), "# Pins.\nlease 1_234\nlease-reads 8\n");
        assert_eq!(with_line(text, "alone", 3), "# Pins.\nalone 3\nlease 7\nlease-reads 8\n");
    }

    #[test]
    fn only_the_literal_of_the_call_is_replaced() {
        let text = "a.states(1_000);\r\n(b.states(5), c.states(1_000))\r\nd.states(COUNT)";
        let changed = "a.states(1_000);\r\n(b.states(5), c.states(12))\r\nd.states(COUNT)";
        assert_eq!(with_argument(text, 2, 1_000, 12).as_deref(), Some(changed));
        for line in [0, 3, 4] {
            assert_eq!(with_argument(text, line, 1_000, 12), None);
        }
    }
}
