//! `prove --mutant`: runs the refinement checks on mutants, using the build that contains all
//! mutants behind a run-time switch.

use crate::deadline::Deadline;
use crate::refinement::{Bounds, Part};
use crate::report::{Row, Verdict};
use anyhow::{Context, Result, ensure};
use ringleader_catalog::mutation::{self, Mutant, SwitchedBuild};
use serde_json::Value;
use std::path::PathBuf;
use std::process::Stdio;

/// The mutants to try, from a checkout.
pub(crate) struct Selection {
    root: PathBuf,
    all: Vec<Mutant>,
    chosen: Vec<Mutant>,
    /// The refinement checks to run on each mutant.
    parts: Vec<Part>,
}

impl Selection {
    pub(crate) fn of(names: &[String], parts: Vec<Part>) -> Result<Self> {
        let root = mutation::workspace_root()?;
        let all = mutation::all(&root)?;
        let find = |name: &String| {
            let mutant = all.iter().find(|it| it.name == *name).cloned();
            let mutant = mutant.with_context(|| {
                format!("no mutant is called {name:?}: see `cargo model mutants --list`")
            })?;
            let file = mutant.file.display();
            ensure!(
                mutant.file.starts_with("model"),
                "the mutant {name} changes {file}, which the refinement does not run"
            );
            Ok(mutant)
        };
        let chosen = names.iter().map(find).collect::<Result<_>>()?;
        Ok(Self { root, all, chosen, parts })
    }

    /// Tests the mutants, and reports one row for each. The row's verdict is `Violated` if the
    /// mutant breaks the refinement, and `Void` otherwise.
    pub(crate) fn run(
        self,
        (bounds, threads, deadline): (Bounds, usize, Deadline),
        report: &mut dyn FnMut(Row) -> Result<()>,
    ) -> Result<()> {
        let mut build = SwitchedBuild::open(&self.root, self.all)?;
        let mut check = |part: Part, mutant: Option<&Mutant>| -> Result<Value> {
            let mut command = build.program("prove", mutant)?;
            command.args(["--json", "--only", &part.name(), "--threads", &threads.to_string()]);
            command.args([
                "--states",
                &bounds.states.to_string(),
                "--walks",
                &bounds.walks.to_string(),
            ]);
            if let Some(left) = deadline.left() {
                command.args(["--time-limit", &(left.as_secs() + 1).to_string()]);
            }
            let output = command
                .args(["--seed", &bounds.seed.to_string()])
                .stderr(Stdio::inherit())
                .output()?;
            let document = serde_json::from_slice::<Value>(&output.stdout);
            Ok(document.with_context(|| {
                format!("the check ended with {} and no verdict", output.status)
            })?["parts"][0]
                .take())
        };
        let mut controlled = Vec::new();
        for mutant in &self.chosen {
            let detail = "SURVIVED: no checked step breaks the refinement".to_owned();
            let mut row = Row {
                part: mutant.name.clone(),
                verdict: Verdict::Void,
                detail,
                steps: 0,
                explanation: String::new(),
            };
            // First run the checks of any protocol that is mentioned in the mutant's name or in the
            // path of the file that it changes.
            let mut parts = self.parts.clone();
            parts.sort_by_key(|part| {
                let place = format!("{} {}", mutant.file.display(), mutant.name);
                !place.contains(part.name().split('-').next().unwrap_or_default())
            });
            for part in parts {
                let found = check(part, Some(mutant))?;
                if deadline.has_passed() {
                    return report(deadline.row());
                }
                if found["verdict"] != "violated" {
                    continue;
                }
                // A violation shows nothing unless the same check holds without the mutant.
                if !controlled.contains(&part) {
                    let control = check(part, None)?;
                    if deadline.has_passed() {
                        return report(deadline.row());
                    }
                    ensure!(
                        control["verdict"] == "holds",
                        "{} does not hold without a mutant",
                        part.name()
                    );
                    controlled.push(part);
                }
                (row.verdict, row.detail) =
                    (Verdict::Violated, format!("killed by {}", part.name()));
                row.explanation = format!(
                    "broken rule: {}\n{}",
                    mutant.rule,
                    found["explanation"].as_str().unwrap_or_default()
                );
                break;
            }
            report(row)?;
        }
        Ok(())
    }
}
