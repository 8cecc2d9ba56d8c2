//! Asks git which lines of the protocols differ from a commit.

use super::instrumented::printed;
use crate::source::FOLDERS;
use anyhow::{Context, Result};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::process::Command;

/// The numbers of the lines that are new or changed, by file.
#[derive(Default)]
pub(crate) struct Change(BTreeMap<String, Vec<Range<usize>>>);

impl Change {
    /// Compares the working tree with a commit. Every line of an untracked file is new.
    pub(crate) fn since(root: &Path, commit: &str) -> Result<Self> {
        let git = |arguments: &[&str]| {
            let mut git = Command::new("git");
            printed(
                git.args(["-c", "core.quotePath=false"])
                    .args(arguments)
                    .arg("--")
                    .args(FOLDERS)
                    .current_dir(root),
            )
        };
        let plain = [
            "diff",
            "--no-color",
            "--no-ext-diff",
            "--no-prefix",
            "--relative",
            "--output-indicator-new=>",
        ];
        let diff =
            git(&[&plain[..], &["-U0", "--inter-hunk-context=0", "--end-of-options", commit]]
                .concat());
        let mut change =
            Self::of(&diff.with_context(|| format!("cannot compare the code with {commit}"))?);
        for file in git(&["ls-files", "--others", "--exclude-standard"])?.lines() {
            change.0.entry(file.to_owned()).or_default().push(0..usize::MAX);
        }
        Ok(change)
    }

    fn of(diff: &str) -> Self {
        let (mut change, mut file) = (Self::default(), "");
        for line in diff.lines() {
            file = line.strip_prefix("+++ ").map_or(file, str::trim_end);
            if let Some(lines) = added_by_hunk(line) {
                change.0.entry(file.to_owned()).or_default().push(lines);
            }
        }
        change
    }

    pub(crate) fn holds(&self, file: &str, line: usize) -> bool {
        self.0.get(file).is_some_and(|ranges| ranges.iter().any(|it| it.contains(&line)))
    }
}

/// Reads a line such as `@@ -7,2 +7,3 @@`.
fn added_by_hunk(line: &str) -> Option<Range<usize>> {
    let added = line.strip_prefix("@@ ")?.split(' ').nth(1)?.strip_prefix('+')?;
    let (first, count) = added.split_once(',').unwrap_or((added, "1"));
    let first: usize = first.parse().ok()?;
    Some(first..first + count.parse::<usize>().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn edited_added_and_untracked_lines_are_the_change() {
        let root = tempfile::tempdir().unwrap();
        let [old, new] = ["model/core/src/old.rs", "model/core/src/new.rs"];
        let write = |file: &str, text: &str| fs::write(root.path().join(file), text).unwrap();
        fs::create_dir_all(root.path().join(FOLDERS[0])).unwrap();
        write(old, "a\nb\nc\nd\ne\n");
        let commit = "-c user.name=n -c user.email=e -c commit.gpgsign=false commit -m m";
        for arguments in ["init", "add .", commit] {
            printed(Command::new("git").args(arguments.split(' ')).current_dir(root.path()))
                .unwrap();
        }
        assert!(Change::since(root.path(), "HEAD").unwrap().0.is_empty());

        write(old, "A\nb\nd\ne\n++ f\ng\n");
        write(new, "a\n");
        let change = Change::since(root.path(), "HEAD").unwrap();
        assert_eq!((1..9).filter(|it| change.holds(old, *it)).collect::<Vec<_>>(), [1, 5, 6]);
        assert!(change.holds(new, 1));
        let error = Change::since(root.path(), "--nosuch").err().unwrap();
        assert_eq!(error.to_string(), "cannot compare the code with --nosuch");
    }
}
