//! The last part of `model check --protocol`: whether the code still refines the proved protocol.
//!
//! The program `prove` decides that. It depends on this crate, so it runs as a process of its own.

use crate::mutation::{cargo, workspace_root};
use anyhow::{Context, Result, ensure};
use ringleader_engine::cli::{Further, Outcome};
use serde::Deserialize;
use std::path::Path;
use std::process::{Command, Stdio};

/// The protocols that have a proof, with the checks of `prove --only` that tie their code to it.
const CHECKS: [(&[&str], &str); 4] = [
    (&["election", "replication"], "raft-quorums,raft-stories,raft-walks,raft-edges"),
    (&["split"], "split-walks,split-edges"),
    (&["dynamo"], "dynamo-quorums,dynamo-walks,dynamo-edges"),
    (&["transaction"], "transaction-walks,transaction-edges"),
];

/// The output of `prove --json`.
#[derive(Deserialize)]
struct Document {
    verdict: String,
    parts: Vec<Row>,
}

#[derive(Deserialize)]
struct Row {
    part: String,
    verdict: String,
    detail: String,
    explanation: String,
}

pub(super) fn checks() -> impl Iterator<Item = Further> {
    CHECKS.into_iter().map(|(protocols, parts)| Further {
        name: "refinement".to_owned(),
        protocols,
        run: Box::new(move |threads| {
            check(parts, threads).unwrap_or_else(|error| Outcome::Undecided(format!("{error:#}")))
        }),
    })
}

fn check(parts: &str, threads: usize) -> Result<Outcome> {
    let program = std::env::current_exe()?.with_file_name("prove");
    if super::is_built_in_a_checkout() {
        build_beside(&program)?;
    } else if !program.exists() {
        return Ok(Outcome::NotRun(
            "it needs the program `prove`, of the package ringleader-refinement".to_owned(),
        ));
    }
    let mut command = Command::new(&program);
    command.args(["--json", "--only", parts, "--threads", &threads.min(255).to_string()]);
    let output = command
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("cannot start {}", program.display()))?;
    let Document { verdict, parts } = serde_json::from_slice(&output.stdout)
        .with_context(|| format!("`prove` ended with {} and no verdict", output.status))?;
    let describe = |Row { part, verdict, detail, explanation }: &Row| match explanation.as_str() {
        "" => format!("\n{:<20} {part}: {detail}", ""),
        _ => format!("\n{:<20} {part} is {verdict} in {explanation}", ""),
    };
    let text = parts.iter().map(describe).collect();
    Ok(match verdict.as_str() {
        "holds" => Outcome::Holds(text),
        "changed" => Outcome::Changed(text),
        "violated" => Outcome::Violated(text),
        _ => Outcome::Undecided(text),
    })
}

/// Builds `prove` in the profile of this program, so that both run the same code.
fn build_beside(program: &Path) -> Result<()> {
    let profile = program.parent().and_then(Path::file_name).filter(|it| *it != "debug");
    let mut command = cargo(&["build", "--quiet", "--workspace", "--bin", "prove", "--profile"]);
    command.arg(profile.unwrap_or("dev".as_ref())).current_dir(workspace_root()?);
    ensure!(
        command.status().context("cannot start cargo")?.success(),
        "cargo could not build `prove`"
    );
    Ok(())
}
