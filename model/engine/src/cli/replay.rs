//! The `replay` command.

use super::Catalog;
use super::list::evaluated;
use super::output::{UNDECIDED, VIOLATED, program, say};
use crate::search::panics::NO_PROPERTY_PANIC;
use anyhow::{Context, Result, ensure};
use clap::Args;
use ringleader_trace::{Trace, diagram, html};
use std::io::Read;
use std::path::PathBuf;
use std::process::ExitCode;

#[derive(Args)]
pub struct Replay {
    /// A trace that `check` wrote.
    trace: PathBuf,
    /// Also write it as a self-contained HTML page.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

/// The maximum size of a trace file. Even a trace with the maximum number of steps is far smaller.
const BYTES_MAX: u64 = 64 << 20;

impl Replay {
    pub(super) fn run(self, catalog: &Catalog) -> Result<ExitCode> {
        let path = self.trace.display();
        // Limit the read instead of checking the file size, because a pipe or a device has no size.
        let mut text = String::new();
        let file = std::fs::File::open(&self.trace);
        let bytes = file.and_then(|it| it.take(BYTES_MAX + 1).read_to_string(&mut text));
        let bytes = bytes.with_context(|| format!("cannot read {path}"))?;
        ensure!(
            bytes as u64 <= BYTES_MAX,
            "{path}: longer than the {BYTES_MAX} bytes that are read"
        );
        let trace = Trace::from_json(&text).with_context(|| path.to_string())?;
        let entry = catalog.choose(&trace.model, &[]).with_context(|| path.to_string())?;
        let (nodes, model) = (entry.nodes(), &entry.title);
        let named = trace.nodes;
        // Earlier releases recorded the traces of an `ActorModel` in one column.
        ensure!(nodes == named || named == 1, "{path}: {named} nodes, model {model} has {nodes}");
        let (known, property) =
            ([evaluated(&*entry), entry.situations()].concat(), trace.property.as_str());
        let all = known.join(", ");
        ensure!(
            known.contains(&property) || property == NO_PROPERTY_PANIC,
            "{path}: model {model} has no {property:?}; it has {all}"
        );
        let replayed = entry.replay(&trace).with_context(|| path.to_string())?;
        let is_situation = !evaluated(&*entry).contains(&property) && property != NO_PROPERTY_PANIC;
        let (verdict, code) = if is_situation && entry.is_example(&trace) {
            (format!("reached here: {property}"), 0)
        } else if is_situation {
            (format!("the recorded example of {property} does not occur"), UNDECIDED)
        } else if !entry.judges_states(property) && trace.lasso().is_none() {
            (
                format!(
                    "{property} is a liveness property; `{} check {model}` decides it",
                    program()
                ),
                0,
            )
        } else if replayed.violated.contains(&property) {
            (format!("violated here: {}", replayed.violated.join(", ")), VIOLATED)
        } else {
            (format!("the recorded violation of {property} does not occur"), UNDECIDED)
        };
        let initial = entry.initial_state(&trace);
        let shown = diagram::initial_state(&initial) + &diagram::text(&replayed.trace);
        say(&format!("{shown}{verdict}\n"))?;
        if let Some(path) = &self.html {
            let mut about = format!("{}. Bounds: {}.", entry.question(), entry.describe_bounds());
            if !initial.is_empty() {
                about = format!("{about} Initially: {}.", initial.join("; "));
            }
            std::fs::write(path, html::page(&replayed.trace, &about, &verdict))
                .with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(ExitCode::from(code))
    }
}
