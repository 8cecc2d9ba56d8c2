//! Support for runs with encryption at rest: creates the nodes' key, and searches their files for
//! plaintext that the clients wrote.

use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context, Result};

use crate::verdict::{Row, Verdict};

const PART: &str = "encryption: no file holds the clients' text";

/// The prefix of the item keys in an encrypted run and in Dynamo mode, which the search looks for.
pub(crate) const PLANTED: &str = "planted-";

/// Writes a key file, and returns the configuration line that refers to it. The test data is not
/// secret, so the key is fixed.
pub(crate) fn setting(run: &Path) -> Result<String> {
    let file = std::path::absolute(run.join("test-only.key"))?;
    fs::write(&file, "5a".repeat(32))
        .with_context(|| format!("cannot write {}", file.display()))?;
    Ok(format!(
        "encryption_key_file = {}\n",
        toml::Value::from(file.to_string_lossy().into_owned())
    ))
}

/// Searches the data directories and flight recordings of the stopped nodes for `PLANTED`, and
/// returns the result as a row.
pub(crate) fn row(run: &Path) -> Row {
    search(run, PLANTED).unwrap_or_else(|error| Row::new(PART, Verdict::Void, error.to_string()))
}

fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect()
}

fn search(run: &Path, text: &str) -> io::Result<Row> {
    let (mut paths, mut files) = (entries(run)?, 0);
    let is_of_nodes =
        |name: &str| name.starts_with("data-") || name == crate::validation::DIRECTORY;
    paths.retain(|it| it.file_name().and_then(|it| it.to_str()).is_some_and(is_of_nodes));
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(entries(&path)?);
        } else if memchr::memmem::find(&fs::read(&path)?, text.as_bytes()).is_some() {
            return Ok(Row::new(
                PART,
                Verdict::Violated,
                format!("{} holds {text:?}", path.display()),
            ));
        } else {
            files += 1;
        }
    }
    let verdict = if files == 0 { Verdict::Void } else { Verdict::Holds };
    Ok(Row::new(PART, verdict, format!("{text:?} is in none of the nodes' {files} files")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_in_any_file_of_a_node_is_a_violation() {
        let run = tempfile::tempdir().unwrap();
        let (log, verdict) = (run.path().join("data-2/log"), || row(run.path()).verdict);
        fs::create_dir_all(&log).unwrap();
        assert_eq!(verdict(), Verdict::Void);
        fs::write(log.join("0.wal"), "noise").unwrap();
        assert_eq!(verdict(), Verdict::Holds);
        fs::write(log.join("1.wal"), "\0planted-7").unwrap();
        assert_eq!(verdict(), Verdict::Violated);
    }
}
