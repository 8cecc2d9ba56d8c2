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
    /// Of its consistency models that lincheck has, the one that implies the others.
    pub(crate) level: Option<LevelName>,
    /// The consistency models that `level` does not cover.
    unchecked: Vec<String>,
    pub(crate) accounts: Option<Vec<Datum>>,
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
        let models = field(":consistency-models");
        let (level, unchecked) =
            strongest(models.as_ref().and_then(Datum::members).unwrap_or_default());
        // A long list is abbreviated with `...`.
        let is_whole = |all: &Vec<Datum>| !all.iter().any(|it| matches!(it, Datum::Other(_)));
        Self {
            accounts: field(":accounts")
                .and_then(|it| Some(it.members()?.to_vec()))
                .filter(is_whole),
            level,
            unchecked,
            total: field(":total-amount").and_then(|it| i64::try_from(it.whole()?).ok()),
            negative_balances: field(":negative-balances?") == Some(Datum::Bool(true)),
        }
    }

    /// How the isolation level follows from the test map, if that names any.
    pub(crate) fn level_note(&self) -> Option<String> {
        let unchecked = self.unchecked.join(", ");
        match (self.level, self.unchecked.is_empty()) {
            (None, true) => None,
            (Some(_), true) => Some(
                "the level is that of the test map in jepsen.log; --level sets another".to_owned(),
            ),
            (Some(_), false) => Some(format!(
                "the level is that of the test map in jepsen.log, which also asks for {unchecked}; \
                 lincheck has no such level, and --level sets another"
            )),
            (None, false) => Some(format!(
                "the test map in jepsen.log asks for {unchecked}, which no single level of lincheck \
                 matches; the verdict is for the stronger strict-serializable, and --level sets another"
            )),
        }
    }
}

/// The level among `models` that implies all others that lincheck has, and the models that remain.
fn strongest(models: &[Datum]) -> (Option<LevelName>, Vec<String>) {
    let name = |model: &Datum| model.word().map_or_else(|| model.to_string(), str::to_owned);
    let known = |name: &str| {
        let level = LevelName::from_str(name, false).ok()?;
        Some((level, level.isolation()?))
    };
    let mut names: Vec<String> = models.iter().map(name).collect();
    let levels: Vec<_> = names.iter().filter_map(|name| known(name)).collect();
    let best = levels.iter().find(|(_, it)| levels.iter().all(|(_, other)| it.is_at_least(*other)));
    names.retain(|name| best.is_none() || known(name).is_none());
    (best.map(|(level, _)| *level), names)
}
