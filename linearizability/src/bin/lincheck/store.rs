//! The store directories of Jepsen and Maelstrom: `store/TEST/TIME/history.edn`, with links such as
//! `latest` beside the runs.

use std::fs;
use std::path::{Path, PathBuf};

use clap::ValueEnum as _;
use lincheck::format::datum::Datum;
use lincheck::format::edn::Parser;

use crate::names::LevelName;
use crate::output::read_start;

/// The files of a run that hold its history, the best first.
const HISTORIES: [&str; 5] =
    ["history.edn", "history.json", "history.jsonl", "history.txt", "jepsen.log"];

/// How far below a directory runs are looked for.
const DEPTH_MAX: usize = 4;

/// The files that an argument stands for: for a directory, the history of each run in or below it.
pub(crate) fn expand(argument: &str) -> Vec<String> {
    let mut files = Vec::new();
    if argument != "-" {
        collect(Path::new(argument), 0, &mut files);
    }
    if files.is_empty() { vec![argument.to_owned()] } else { files }
}

fn collect(directory: &Path, depth: usize, files: &mut Vec<String>) {
    let Ok(entries) = fs::read_dir(directory) else { return };
    let present = HISTORIES.iter().map(|name| directory.join(name)).filter(|it| it.is_file());
    // A run that was interrupted may have left an empty history beside its log.
    if let Some(file) = present.min_by_key(|it| it.metadata().is_ok_and(|it| it.len() == 0)) {
        return files.push(file.to_string_lossy().into_owned());
    }
    // Links only repeat runs.
    let below = entries.flatten().filter(|it| it.file_type().is_ok_and(|it| it.is_dir()));
    let mut below: Vec<PathBuf> = below.map(|it| it.path()).collect();
    below.sort();
    for directory in below.iter().filter(|_| depth < DEPTH_MAX) {
        collect(directory, depth + 1, files);
    }
}

/// Why a directory for which [`expand`] found nothing cannot be checked.
pub(crate) fn why_empty(directory: &Path) -> String {
    let binary =
        ["test.jepsen", "test.fressian"].into_iter().find(|it| directory.join(it).exists());
    match binary {
        Some(file) => {
            format!("this run has only the binary {file}; export its history as history.edn")
        }
        None => format!(
            "a directory without a history; expected one of {} in or below it",
            HISTORIES.join(", ")
        ),
    }
}

/// What the test map in a run's `jepsen.log` asks of the history.
#[derive(Default)]
pub(crate) struct TestMap {
    pub(crate) level: Option<LevelName>,
    pub(crate) total: Option<i64>,
    pub(crate) negative_balances: bool,
}

impl TestMap {
    /// That of the run to which a history belongs; empty if it belongs to none.
    pub(crate) fn of(file: &str) -> Self {
        let path = Path::new(file);
        let is_of_run = path.file_name().is_some_and(|name| HISTORIES.iter().any(|it| name == *it));
        let log = path.with_file_name("jepsen.log");
        let log = is_of_run.then(|| read_start(&log.to_string_lossy()).ok()).flatten();
        let log = String::from_utf8_lossy(log.as_deref().unwrap_or_default());
        let field = |name: &str| {
            let mut values =
                log.split(name).skip(1).filter(|it| it.starts_with(char::is_whitespace));
            Parser::new(values.next()?).value().ok()
        };
        let level = field(":consistency-models").and_then(|models| match models.members()? {
            [only] => LevelName::from_str(only.word()?, false).ok(),
            _ => None,
        });
        Self {
            level: level.filter(|level| level.isolation().is_some()),
            total: field(":total-amount").and_then(|it| i64::try_from(it.whole()?).ok()),
            negative_balances: field(":negative-balances?") == Some(Datum::Bool(true)),
        }
    }
}
