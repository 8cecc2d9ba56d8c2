//! Finds the lines and branches of the protocols that no model or walk runs, with the compiler's coverage.

mod change;
mod instrumented;

pub(crate) use change::Change;

use crate::source::{Line, SourceFile};
use anyhow::{Context, Result};
use instrumented::{Build, Instrumented, Segment, Segments};
use ringleader_engine::check::Listed;
use ringleader_engine::cli::output::remark;
use serde::Deserialize;
use std::path::Path;
use std::time::{Duration, Instant};

/// The file that says why some code stays unreached, relative to the workspace root.
pub(crate) const REASONS: &str = "model/internal/catalog/unreached.toml";

/// The states of the models that share one run, so that its start costs little beside them.
const STATES_PER_RUN: usize = 100_000;

/// What a model costs besides its states, in states.
const STATES_PER_MODEL: usize = 5_000;

/// How long an unoptimized build looks for the lines of a change. Most lines run within seconds, which saves the minutes
/// of an optimized build.
const UNOPTIMIZED_FOR: Duration = Duration::from_secs(45);

/// What has become of a line of code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Ran,
    /// The line ran, except for these parts. A `}` is the missing `else` of an `if`, and a `?` is its early return.
    Partly(Vec<String>),
    Unreached,
}

/// A line of code, and what has become of it.
pub(crate) struct Finding<'s> {
    pub(crate) file: &'s SourceFile,
    pub(crate) line: &'s Line,
    pub(crate) fate: Fate,
    /// Whether the line counts in percentages. A line without a counter, such as a pattern, does not.
    pub(crate) is_counted: bool,
}

impl Finding<'_> {
    /// Returns whether the line holds code that did not run. A branch that has no code of its own is no such code.
    pub(crate) fn has_unreached_code(&self) -> bool {
        match &self.fate {
            Fate::Ran => false,
            Fate::Partly(parts) => parts.iter().any(|it| is_code(it)),
            Fate::Unreached => true,
        }
    }

    pub(crate) fn code(&self) -> &str {
        self.file.written(self.line).trim()
    }

    /// Formats the place and the code on one line.
    pub(crate) fn describe(&self) -> String {
        let parts = match &self.fate {
            Fate::Partly(parts) if parts == &["}"] => {
                "    <- the condition was never false".to_owned()
            }
            Fate::Partly(parts) => format!("    <- never ran: `{}`", parts.join("`, `")),
            Fate::Ran | Fate::Unreached => String::new(),
        };
        format!("{}:{}: {}{parts}", self.file.path, self.line.number, self.code())
    }
}

/// Why some code stays unreached.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Reason {
    file: String,
    /// The function, as in `Group::tally`. Without it, the reason is for the whole file.
    function: Option<String>,
    /// The lines, without their indentation. Without them, the reason is for the whole function.
    #[serde(default)]
    lines: Vec<String>,
    #[serde(rename = "reason")]
    pub(crate) text: String,
}

impl Reason {
    pub(crate) fn read_all(root: &Path) -> Result<Vec<Self>> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Written {
            #[serde(default)]
            unreached: Vec<Reason>,
        }
        let text = std::fs::read_to_string(root.join(REASONS)).context(REASONS)?;
        Ok(toml::from_str::<Written>(&text).context(REASONS)?.unreached)
    }

    pub(crate) fn explains(&self, file: &SourceFile, line: &Line) -> bool {
        self.file == file.path
            && self.function.as_ref().is_none_or(|it| *it == line.function)
            && (self.lines.is_empty()
                || self.lines.iter().any(|it| it == file.written(line).trim()))
    }
}

fn is_code(text: &str) -> bool {
    text.contains(char::is_alphanumeric)
}

/// Runs all these models, and returns what has become of each line of code.
pub(crate) fn measure<'s>(
    root: &Path,
    files: &'s [SourceFile],
    models: &[&dyn Listed],
) -> Result<Vec<Finding<'s>>> {
    let mut build = Instrumented::build(root, Build::Optimized, runs(models))?;
    while build.advance(None)? {}
    Ok(findings(files, &build.segments(files.iter().map(|it| &*it.path))?))
}

/// Returns the lines of a change that hold code which none of these models runs. Stops as soon as there are none, and
/// builds nothing if the change has no code.
///
/// A reason excuses a line only if it quotes the line. Otherwise a reason for old code would cover new code beside it.
pub(crate) fn unreached_by<'s>(
    root: &Path,
    (files, change): (&'s [SourceFile], &Change),
    models: &[&dyn Listed],
) -> Result<Option<Vec<Finding<'s>>>> {
    let reasons = Reason::read_all(root)?;
    let must_run = |file: &SourceFile, line: &Line| {
        change.holds(&file.path, line.number)
            && is_code(&line.code)
            && !line.asserts
            && !reasons.iter().any(|it| !it.lines.is_empty() && it.explains(file, line))
    };
    let changed: Vec<_> =
        files.iter().filter(|file| file.lines.iter().any(|it| must_run(file, it))).collect();
    if changed.is_empty() {
        return Ok(None);
    }
    // Without counters, every line is unreached.
    let mut left = findings(changed.iter().copied(), &Segments::new());
    left.retain(|it| must_run(it.file, it.line));
    for (build, limit) in [(Build::Unoptimized, Some(UNOPTIMIZED_FOR)), (Build::Optimized, None)] {
        let mut build = Instrumented::build(root, build, runs(models))?;
        let deadline = limit.map(|it| Instant::now() + it);
        while build.advance(deadline)? {
            let mut missed = findings(
                changed.iter().copied(),
                &build.segments(changed.iter().map(|it| &*it.path))?,
            );
            missed.retain(|it| {
                it.has_unreached_code() && left.iter().any(|old| std::ptr::eq(old.line, it.line))
            });
            left = missed;
            if left.is_empty() {
                return Ok(Some(left));
            }
        }
        if build.is_done() {
            break;
        }
        let lines: Vec<_> = left.iter().map(Finding::describe).collect();
        remark(&format!(
            "the smallest models do not run these changed lines:\n  {}\n",
            lines.join("\n  ")
        ));
    }
    Ok(Some(left))
}

/// Divides models among runs of `check`, and returns the arguments of each. The runs that reach the most in the least
/// time come first: the first seconds of the walks, and then the smallest models.
fn runs(models: &[&dyn Listed]) -> Vec<Vec<String>> {
    let (walks, mut searches): (Vec<&dyn Listed>, Vec<_>) =
        models.iter().partition(|it| it.is_sampled());
    let walk = |it: &&dyn Listed| vec![it.name().to_owned()];
    let brief = walks.iter().map(|it| [walk(it), vec!["--time-limit=3".to_owned()]].concat());
    let (mut runs, mut room): (Vec<_>, usize) = (brief.collect(), 0);
    searches.sort_by_key(|it| it.pinned());
    for model in searches {
        let cost = model.pinned() + STATES_PER_MODEL;
        match runs.last_mut() {
            Some(run) if cost <= room => run.push(model.name().to_owned()),
            Some(_) | None => {
                runs.push(walk(&model));
                room = STATES_PER_RUN;
            }
        }
        room = room.saturating_sub(cost);
    }
    runs.extend(walks.iter().map(walk));
    runs
}

fn findings<'s>(
    files: impl IntoIterator<Item = &'s SourceFile>,
    segments: &Segments,
) -> Vec<Finding<'s>> {
    let of_file = |file: &'s SourceFile| {
        let segments = segments.get(&file.path).map_or(&[][..], Vec::as_slice);
        file.lines
            .chunk_by(|a, b| a.function == b.function)
            .flat_map(move |it| of_function(file, it, segments))
    };
    files.into_iter().flat_map(of_file).collect()
}

/// Returns what has become of the lines of one function. Assertions are left out, because their failures must not run.
fn of_function<'s>(
    file: &'s SourceFile,
    lines: &'s [Line],
    segments: &[Segment],
) -> Vec<Finding<'s>> {
    let lines: Vec<_> =
        lines.iter().filter(|it| !it.asserts).map(|it| (it, parts(file, it, segments))).collect();
    let own_fate = |parts: &[(&str, bool)]| {
        let mut code = parts.iter().filter(|it| is_code(it.0)).peekable();
        code.peek()?;
        Some(code.any(|it| it.1))
    };
    let fates: Vec<_> = lines.iter().map(|it| own_fate(&it.1)).collect();
    // The linker drops a function that nothing calls, together with its counters.
    let has_counters = fates.iter().any(Option::is_some);
    let mut found = Vec::new();
    for (position, (line, parts)) in lines.into_iter().enumerate() {
        let (earlier, later) =
            (fates[..position].iter().rev().flatten(), fates[position..].iter().flatten());
        // A pattern has no counter, and shares the fate of the code after it. A bracket shares that of the code before it.
        let nearest = if is_code(&line.code) {
            later.chain(earlier).next()
        } else {
            earlier.chain(later).next()
        };
        let missed: Vec<_> = parts.iter().filter(|it| !it.1).map(|it| it.0.to_owned()).collect();
        let fate = match nearest {
            Some(true) if missed.is_empty() => Fate::Ran,
            Some(true) => Fate::Partly(missed),
            Some(false) | None => Fate::Unreached,
        };
        if is_code(&line.code) || matches!(fate, Fate::Partly(_)) {
            let is_counted = fates[position].is_some() || !has_counters;
            found.push(Finding { file, line, fate, is_counted });
        }
    }
    found
}

/// Returns the parts of a line that have counters, each with whether it has run.
fn parts<'s>(file: &'s SourceFile, line: &Line, segments: &[Segment]) -> Vec<(&'s str, bool)> {
    let text = file.written(line);
    let offset = |segment: Segment| match segment.start {
        (number, column) if number == line.number => column.saturating_sub(1).min(text.len()),
        (number, _) if number < line.number => 0,
        _ => text.len(),
    };
    let first = segments.partition_point(|it| it.start.0 < line.number).saturating_sub(1);
    let pairs = segments[first..].windows(2).take_while(|pair| pair[0].start.0 <= line.number);
    let part = |pair: &[Segment]| {
        Some((text.get(offset(pair[0])..offset(pair[1]))?.trim(), pair[0].has_run?))
    };
    pairs.filter_map(part).filter(|it| !it.0.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = "\
fn step(input: Input) {
    match input {
        Input::Old
        | Input::New => {
            go(a || b);
        }
        Input::Read
        | Input::Peek => read(),
    }
    if ready {
        go(c);
    }
    debug_assert!(ready, \"why\");
}
fn unused() {
    go(d);
}
";

    #[test]
    fn a_line_has_run_wholly_partly_or_not_at_all() {
        let regions = [
            ("input {", 5, true),
            ("go(a", 4, true),
            ("b);", 1, false),
            ("read()", 6, false),
            ("ready {", 5, true),
            ("go(c)", 5, true),
            ("}\n    debug", 1, false),
            ("\"why\"", 5, false),
        ];
        let segments = regions.into_iter().flat_map(|(text, length, has_run)| {
            let before = &SOURCE[..SOURCE.find(text).unwrap()];
            let (line, column) = (before.lines().count(), before.lines().last().unwrap().len() + 1);
            [(column, Some(has_run)), (column + length, None)]
                .map(|(at, has_run)| Segment { start: (line, at), has_run })
        });
        let file = SourceFile::new("a.rs", SOURCE.to_owned());
        let found = findings([&file], &[("a.rs".to_owned(), segments.collect())].into());
        let missed = found.iter().filter(|it| it.fate != Fate::Ran);
        let missed: Vec<_> =
            missed.map(|it| (it.describe(), it.has_unreached_code(), it.is_counted)).collect();
        let expected = [
            ("a.rs:5: go(a || b);    <- never ran: `b`", true, true),
            ("a.rs:7: Input::Read", true, false),
            ("a.rs:8: | Input::Peek => read(),", true, true),
            ("a.rs:12: }    <- the condition was never false", false, false),
            ("a.rs:16: go(d);", true, true),
        ];
        assert_eq!(missed, expected.map(|it| (it.0.to_owned(), it.1, it.2)));
    }

    #[test]
    fn every_reason_is_about_code_that_exists() {
        let root = crate::mutation::workspace_root().unwrap();
        let files = crate::source::read(&root).unwrap();
        for it in Reason::read_all(&root).unwrap() {
            let applies =
                files.iter().any(|file| file.lines.iter().any(|line| it.explains(file, line)));
            assert!(applies && !it.text.is_empty(), "{REASONS}: {} {:?}", it.file, it.function);
        }
    }
}
