//! The `replay` command.

use super::Catalog;
use super::list::evaluated;
use super::output::{UNDECIDED, VIOLATED, program, say};
use crate::search::panics::NO_PROPERTY_PANIC;
use anyhow::{Context, Result, ensure};
use clap::Args;
use ringleader_trace::{diagram, html};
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

impl Replay {
    pub(super) fn run(self, catalog: &Catalog) -> Result<ExitCode> {
        let path = self.trace.display();
        let trace = super::origin::read_trace(&self.trace)?;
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
