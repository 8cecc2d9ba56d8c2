//! Finds the histories in a directory, and accounts for every other file in it.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use crate::guess::Sample;
use crate::input::read_start;
use crate::json_origin;
use crate::store::{SETTINGS, read_settings};

/// The files to which Jepsen writes copies of the same history, in order of preference.
const COPIES: [&str; 3] = ["history.edn", "history.txt", "jepsen.log"];

/// A file with one of these extensions anywhere in its name is treated as a history. It is an error
/// if such a file cannot be parsed.
const EXTENSIONS: [&str; 4] = ["jsonl", "ndjson", "edn", "lch"];

/// The maximum number of skipped files that one line of console output lists for a directory.
const NAMES_MAX: usize = 12;

/// A file or directory that is not checked.
pub(crate) struct Skipped {
    pub(crate) path: PathBuf,
    pub(crate) reason: &'static str,
}

/// The files to check and the files to skip, after the directories among a command's arguments have
/// been expanded.
#[derive(Default)]
pub(crate) struct Inputs {
    pub(crate) files: Vec<String>,
    pub(crate) skipped: Vec<Skipped>,
}

impl Inputs {
    /// Expands each directory to all the histories in or below it. A directory without any history
    /// stays in the list, so that its check reports an error.
    pub(crate) fn of(arguments: &[String]) -> Self {
        let mut inputs = Self::default();
        for argument in arguments {
            let before = inputs.files.len();
            if argument != "-" && Path::new(argument).is_dir() {
                inputs.walk(Path::new(argument));
            }
            if inputs.files.len() == before {
                inputs.files.push(argument.clone());
            }
        }
        inputs
    }

    fn walk(&mut self, root: &Path) {
        // Symbolic links are visited last, so that a run is listed under its own name and not as
        // `latest`.
        let (mut queue, mut seen) = (VecDeque::from([root.to_owned()]), BTreeSet::new());
        while let Some(directory) = queue.pop_front() {
            if !seen.insert(directory.canonicalize().unwrap_or_else(|_| directory.clone())) {
                self.skip(directory, "a link to a directory that is checked");
                continue;
            }
            let paths =
                fs::read_dir(&directory).and_then(|all| all.map(|it| Ok(it?.path())).collect());
            let Ok(paths): std::io::Result<Vec<PathBuf>> = paths else {
                // Treat the unreadable directory as an input, so that its check reports the error.
                self.files.push(directory.to_string_lossy().into_owned());
                continue;
            };
            // A run that was interrupted may have left an empty history beside its log.
            let copies = COPIES.iter().map(|name| directory.join(name)).filter(|it| it.is_file());
            let best = copies.min_by_key(|it| it.metadata().is_ok_and(|it| it.len() == 0));
            let (below, mut files): (BTreeSet<_>, BTreeSet<_>) =
                paths.into_iter().partition(|it| it.is_dir());
            // A history that the settings name is always checked, so a missing one is an error.
            // Settings that cannot be read are reported with each history.
            let named = read_settings(&directory.join(SETTINGS)).unwrap_or_default();
            let named: BTreeSet<PathBuf> = named.keys().map(|it| directory.join(it)).collect();
            files.extend(named.iter().cloned());
            for file in files {
                match why_skipped(&file, best.as_deref()).filter(|_| !named.contains(&file)) {
                    Some(reason) => self.skip(file, reason),
                    None => self.files.push(file.to_string_lossy().into_owned()),
                }
            }
            for path in below.into_iter().rev() {
                if best.is_some() && path.ends_with("independent") {
                    self.skip(path, "Jepsen's copy of the history, by key");
                } else if !named.is_empty() && is_node_data(&path) {
                    self.skip(path, "a node's data");
                } else if path.is_symlink() {
                    queue.push_back(path);
                } else {
                    queue.push_front(path);
                }
            }
        }
    }

    fn skip(&mut self, path: PathBuf, reason: &'static str) {
        self.skipped.push(Skipped { path, reason });
    }

    /// Lists the skipped files, with one line for each directory and reason.
    pub(crate) fn skipped_text(&self) -> String {
        let mut skipped: Vec<&Skipped> = self.skipped.iter().collect();
        skipped.sort_by_key(|it| (it.path.parent(), it.reason));
        let mut text = String::new();
        for group in
            skipped.chunk_by(|a, b| (a.path.parent(), a.reason) == (b.path.parent(), b.reason))
        {
            let names: Vec<_> =
                group.iter().take(NAMES_MAX).map(|it| file_name(&it.path)).collect();
            let directory = group[0].path.parent().unwrap_or(Path::new("")).display();
            let _ =
                write!(text, "skipped in {directory} ({}): {}", group[0].reason, names.join(", "));
            if group.len() > NAMES_MAX {
                let _ = write!(text, " and {} more, which --json lists", group.len() - NAMES_MAX);
            }
            text.push('\n');
        }
        text
    }
}

fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Returns whether a directory is the `data-N` that the test harness keeps beside `node-N.log`. A
/// node's own files, such as an audit log in JSON lines, can be named like histories.
fn is_node_data(directory: &Path) -> bool {
    let has_log = |node: &str| directory.with_file_name(format!("node-{node}.log")).is_file();
    file_name(directory).strip_prefix("data-").is_some_and(has_log)
}

/// Returns the reason to skip `file`, or `None` if it should be checked. `best` is the preferred
/// one of Jepsen's copies of the history in the same directory.
fn why_skipped(file: &Path, best: Option<&Path>) -> Option<&'static str> {
    let name = file_name(file).to_lowercase();
    let parts: Vec<&str> = name.split('.').collect();
    let is_report = matches!(parts[parts.len() - 1], "html" | "xml" | "svg" | "png" | "md");
    if COPIES.contains(&name.as_str()) && best.is_some_and(|best| best != file) {
        return Some("Jepsen's copy of the history");
    }
    if name == SETTINGS {
        return Some("the settings for the histories");
    }
    if is_report || name == "results.edn" || name == "history.fressian" {
        return Some("not a history");
    }
    // The log of a Jepsen run may hold only the test map, beside a history in JSON.
    let has_json =
        ["history.json", "history.jsonl"].iter().any(|it| file.with_file_name(it).is_file());
    let is_named = parts[0].starts_with("history")
        || name == "jepsen.log" && !has_json
        || parts[1..].iter().any(|part| EXTENSIONS.contains(part));
    (!is_named && !has_events(file)).then_some("not a history")
}

/// Returns whether a file starts like a history. Also returns true if the file cannot be opened, so
/// that its check reports the error.
fn has_events(file: &Path) -> bool {
    if file.metadata().is_ok_and(|it| !it.is_file()) {
        return false;
    }
    let Ok(start) = read_start(&file.to_string_lossy()) else { return true };
    let text = String::from_utf8_lossy(&start);
    let is_data = text.trim_start().starts_with(['{', '[', '(']);
    is_data && ["\"invoke\"", ":invoke"].iter().any(|word| text.contains(word))
        || json_origin::with_format(None, &start, |format| Ok(Sample::has_event(format, &start)))
            == Ok(true)
}

/// Returns the error message for a directory in which no history was found.
pub(crate) fn why_empty(directory: &Path) -> String {
    if let Err(error) = fs::read_dir(directory) {
        return error.to_string();
    }
    match ["test.jepsen", "test.fressian"].into_iter().find(|it| directory.join(it).exists()) {
        Some(file) => {
            format!("this run has only the binary {file}; export its history as history.edn")
        }
        None => "a directory without a history in or below it".to_owned(),
    }
}
