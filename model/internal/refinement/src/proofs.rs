//! Runs the proofs for the command line, and selects the solver.

use crate::report::{Row, Verdict};
use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use ringleader_proof::{self as proof, Obligation, Proof, Protocol, Solver};
use std::env;
use std::path::PathBuf;
use std::time::Instant;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Name {
    Z3,
    Cvc5,
}

/// The options that select the solver.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Choice {
    /// The solver. The first run installs it with pip: into target/solvers in a checkout, otherwise into the user's cache.
    #[arg(long, value_enum, default_value = "z3")]
    solver: Name,
    /// Use this z3 program, and install nothing.
    #[arg(long, value_name = "PATH", conflicts_with = "solver")]
    z3: Option<PathBuf>,
}

impl Choice {
    pub(crate) fn solver(&self, threads: usize) -> Result<Solver> {
        let solver = match (&self.z3, self.solver) {
            (Some(program), _) => Solver::z3_at(program),
            (None, Name::Z3) => Solver::z3(&directory()?)?,
            (None, Name::Cvc5) => Solver::cvc5(&directory()?)?,
        };
        Ok(solver.threads(threads))
    }
}

/// Returns the directory for installed solvers. It is in the target directory that holds this
/// program, if there is one, and otherwise in the user's cache.
fn directory() -> Result<PathBuf> {
    let this = env::current_exe()?;
    // Cargo keeps this file in the directory of each profile.
    if let Some(profile) = this.parent().filter(|it| it.join(".cargo-lock").exists()) {
        return Ok(profile.with_file_name("solvers"));
    }
    let cache = env::var_os("XDG_CACHE_HOME").filter(|it| !it.is_empty()).map(PathBuf::from);
    let cache = cache.or_else(|| Some(env::home_dir()?.join(".cache")));
    Ok(cache
        .context("there is no home directory for the solver: pass --z3")?
        .join("ringleader/solvers"))
}

pub(crate) fn prove(
    name: &str,
    protocol: &Protocol,
    solver: &Solver,
    assumes_imports: bool,
) -> Result<Row> {
    let proof = if assumes_imports {
        protocol.prove_assuming_imports(solver)?
    } else {
        protocol.prove(solver)?
    };
    let imports = protocol.imports().collect::<Vec<_>>().join(", ");
    let mut claims = format!("{}: {}", proof.scope, protocol.results().join(", "));
    if assumes_imports && !imports.is_empty() {
        claims = format!("assuming the proof of {imports}, {claims}");
    }
    let targets = protocol.targets().collect::<Vec<_>>().join(", ");
    if !targets.is_empty() {
        claims = format!("{claims}; reaches {targets}");
    }
    let (count, plural) = (proof.obligations, if proof.obligations == 1 { "" } else { "s" });
    Ok(row(name.to_owned(), proof, format!("{claims}; {count} obligation{plural}")))
}

/// Returns the obligations that these names select, or all obligations if `names` is empty. Each
/// comes with the name of its protocol.
pub(crate) fn select<'p>(
    protocols: &'p [(String, Protocol)],
    names: &[String],
) -> Result<Vec<(&'p str, Obligation<'p>)>> {
    let selects = |name: &String, obligation: &Obligation<'_>| {
        let full = obligation.name();
        full == *name || full.split('.').any(|part| part == name)
    };
    let mut all = Vec::new();
    for (file, protocol) in protocols {
        all.extend(protocol.obligations().into_iter().map(|it| (file.as_str(), it)));
    }
    for name in names {
        let is_known = all.iter().any(|it| selects(name, &it.1));
        ensure!(is_known, "no obligation is called {name:?}: see --list");
    }
    all.retain(|it| names.is_empty() || names.iter().any(|name| selects(name, &it.1)));
    Ok(all)
}

pub(crate) fn prove_one(
    (file, obligation): &(&str, Obligation<'_>),
    solver: &Solver,
) -> Result<Row> {
    let (started, proof) = (Instant::now(), obligation.prove(solver)?);
    let seconds = started.elapsed().as_secs_f64();
    let detail = format!("this obligation alone, in {seconds:.2} s");
    Ok(row(format!("{file}.{}", obligation.name()), proof, detail))
}

/// Returns the report row for a proof. `detail` is shown only if the proof holds.
fn row(part: String, proof: Proof, detail: String) -> Row {
    let (verdict, detail) = match proof.verdict {
        proof::Verdict::Holds => (Verdict::Holds, detail),
        proof::Verdict::Fails => (Verdict::Violated, "the proof fails".to_owned()),
        proof::Verdict::Vacuous => (Verdict::Void, "the proof is vacuous".to_owned()),
        proof::Verdict::Unknown | _ => (Verdict::Void, "undecided within the limits".to_owned()),
    };
    Row { part, verdict, detail, steps: 0, explanation: proof.explanation }
}

/// Checks that the proof of a protocol needs each of its guards. Returns `None` if the protocol's
/// own file has no guards.
pub(crate) fn weaken(name: &str, protocol: &Protocol, solver: &Solver) -> Result<Option<Row>> {
    let guards = protocol.weaken_each_guard(solver)?;
    if guards.is_empty() {
        return Ok(None);
    }
    let (mut verdict, mut explanation) = (Verdict::Holds, String::new());
    for guard in guards.iter().filter(|it| it.verdict != proof::Verdict::Fails) {
        let (worse, text) = if guard.verdict == proof::Verdict::Holds {
            (Verdict::Violated, "the proof holds without")
        } else {
            (Verdict::Void, "the solver cannot decide whether the proof needs")
        };
        verdict = verdict.max(worse);
        explanation.extend([text, " `", &guard.name, "`\n"]);
    }
    let needed = guards.iter().filter(|it| it.verdict == proof::Verdict::Fails).count();
    let detail =
        format!("dropping a guard gives a counterexample for {needed} of {} guards", guards.len());
    Ok(Some(Row { part: format!("{name}-guards"), verdict, detail, steps: 0, explanation }))
}
