//! Reads the settings that are stored next to a history: the test map in the `jepsen.log` of a
//! Jepsen or Maelstrom run, and `lincheck.json`.

use std::collections::BTreeMap;
use std::path::Path;

use clap::ValueEnum as _;
use lincheck::format::datum::Datum;
use lincheck::format::edn::Parser;

use crate::input::read_start;
use crate::names::{LevelName, ModelName};

/// The file that names the model and the level of each history in its directory.
pub(crate) const SETTINGS: &str = "lincheck.json";

/// Reads a [`SETTINGS`] file, and returns its entries keyed by the name of their history.
pub(crate) fn read_settings(
    path: &Path,
) -> Result<BTreeMap<String, BTreeMap<String, String>>, String> {
    let text = std::fs::read(path).map_err(|error| error.to_string())?;
    serde_json::from_slice(&text).map_err(|error| error.to_string())
}

/// Returns the model and the level that the [`SETTINGS`] file in the same directory specifies for a
/// history.
pub(crate) fn settings(file: &str) -> Result<(Option<ModelName>, Option<LevelName>), String> {
    let path = Path::new(file).with_file_name(SETTINGS);
    if file == "-" || !path.exists() {
        return Ok((None, None));
    }
    let wrong = |error: String| format!("{}: {error}", path.display());
    let mut all = read_settings(&path).map_err(wrong)?;
    let name = Path::new(file).file_name().unwrap_or_default().to_string_lossy();
    let mut own = all.remove(name.as_ref()).unwrap_or_default();
    let model = own.remove("model").map(|it| ModelName::from_str(&it, false)).transpose();
    let level = own.remove("level").map(|it| LevelName::from_str(&it, false)).transpose();
    match own.keys().next() {
        Some(other) => Err(wrong(format!("unknown setting {other:?}; expected model or level"))),
        None => Ok((model.map_err(wrong)?, level.map_err(wrong)?)),
    }
}

/// The requirements that the test map in a run's `jepsen.log` places on the history.
#[derive(Default)]
pub(crate) struct TestMap {
    /// The requested consistency models that lincheck supports, except those implied by another
    /// requested model.
    pub(crate) levels: Vec<LevelName>,
    /// The requested consistency models that lincheck does not support.
    pub(crate) unknown: Vec<String>,
    pub(crate) accounts: Option<Vec<Datum>>,
    pub(crate) total: Option<i64>,
    pub(crate) negative_balances: bool,
}

impl TestMap {
    /// Reads the test map of the run that a history belongs to. The result is empty if the history
    /// belongs to no run.
    pub(crate) fn of(file: &str) -> Self {
        let path = Path::new(file);
        let is_of_run =
            path.file_stem().is_some_and(|it| it == "history") || path.ends_with("jepsen.log");
        let log = path.with_file_name("jepsen.log");
        let log = is_of_run.then(|| read_start(&log.to_string_lossy()).ok()).flatten();
        let log = String::from_utf8_lossy(log.as_deref().unwrap_or_default());
        let field = |name: &str| {
            let mut values =
                log.split(name).skip(1).filter(|it| it.starts_with(char::is_whitespace));
            Parser::new(values.next()?).value().ok()
        };
        let models = field(":consistency-models");
        let (levels, unknown) =
            strongest(models.as_ref().and_then(Datum::elements).unwrap_or_default());
        // A long list is abbreviated with `...`.
        let is_whole = |all: &Vec<Datum>| !all.iter().any(|it| matches!(it, Datum::Other(_)));
        Self {
            accounts: field(":accounts")
                .and_then(|it| Some(it.elements()?.to_vec()))
                .filter(is_whole),
            levels,
            unknown,
            total: field(":total-amount").and_then(|it| i64::try_from(it.whole()?).ok()),
            negative_balances: field(":negative-balances?") == Some(Datum::Bool(true)),
        }
    }
}

/// Returns the levels among `models` that no other of them implies, and the names of the models
/// that lincheck has no level for.
fn strongest(models: &[Datum]) -> (Vec<LevelName>, Vec<String>) {
    let (mut levels, mut unknown): (Vec<LevelName>, _) = (Vec::new(), Vec::new());
    for model in models {
        let name = model.word().map_or_else(|| model.to_string(), str::to_owned);
        match LevelName::from_str(&name, false).ok().filter(|it| it.is_isolation()) {
            Some(level) if levels.iter().any(|it| it.implies(level)) => {}
            Some(level) => {
                levels.retain(|it| !level.implies(*it));
                levels.push(level);
            }
            None if name == "linearizable" => levels = vec![LevelName::StrictSerializable],
            None => unknown.push(name),
        }
    }
    (levels, unknown)
}
