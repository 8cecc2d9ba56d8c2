//! `prove`: proves the abstract Raft and two-phase commit for every size, and checks that the Rust code refines them.
//!
//! The protocols are in `protocols`. `docs/internals/proofs.md` says what is proved, checked and trusted.
#![forbid(unsafe_code)]

mod mutants;
mod proofs;
mod raft;
mod refinement;
mod report;
mod search;
mod transaction;

use anyhow::Result;
use clap::{ArgGroup, CommandFactory, Parser, ValueEnum};
use clap_complete::Shell;
use refinement::{Bounds, Part};
use report::{Row, Verdict, overall};
use ringleader_engine::cli::output::{self, BROKEN, remark, say};
use ringleader_proof::{Obligation, Protocol};
use std::num::NonZero;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

/// Prove Raft and two-phase commit for every size with an SMT solver, and check that the Rust code refines them.
#[derive(Parser)]
#[command(
    name = "prove",
    version,
    group = ArgGroup::new("job").args(["files", "proofs", "refinement", "only", "recordings", "mutant"]),
    after_help = "Examples:
  prove
  prove model/gallery/proofs/two_phase.proof
  prove --proofs --guards --solver cvc5
  prove --refinement --states 300000 --walks 5000
  prove --recordings target/verify/flights
  prove --mutant commit-by-counting

Exit codes: 0 everything holds, 1 a proof fails or the refinement breaks (with --mutant: every mutant is killed),
2 bad arguments or input, or no solver, 3 void: unknown, vacuous or incomplete (with --mutant: one survived),
101 a mutant did not build."
)]
#[expect(clippy::struct_excessive_bools, reason = "independent switches of a command line")]
struct Arguments {
    /// Prove the protocols in these files instead of Ringleader's.
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Run only the proofs, and the check that Raft's quorums satisfy their axioms.
    #[arg(long)]
    proofs: bool,
    /// After each proof, drop each guard in turn, and require that the proof then fails.
    #[arg(long, conflicts_with_all = ["refinement", "only", "recordings", "mutant"])]
    guards: bool,
    /// Take the proofs of imported files for granted. This saves time while you work on a file.
    #[arg(long, requires = "files")]
    assume_imports: bool,
    /// Prove only these obligations: `ACTION.INVARIANT`, `initially.INVARIANT`, or all those of an action or a claim.
    #[arg(long, value_name = "NAME", value_delimiter = ',', conflicts_with_all = ["guards", "refinement", "only", "recordings", "mutant"])]
    obligation: Vec<String>,
    /// Print the names of the obligations, and prove nothing.
    #[arg(long, conflicts_with_all = ["guards", "refinement", "only", "recordings", "mutant", "json"])]
    list: bool,
    /// Print the solver's input for the selected obligations in SMT-LIB, and prove nothing.
    #[arg(long, requires = "obligation", conflicts_with_all = ["list", "json"])]
    smt: bool,
    /// Check only the refinement, which needs no solver.
    #[arg(long)]
    refinement: bool,
    /// Run only this check of the refinement.
    #[arg(long, value_enum, value_name = "CHECK")]
    only: Option<Part>,
    /// Check only that a real cluster has refined Raft. Takes its full flight recordings, or their directories.
    #[arg(long, value_name = "PATH", num_args = 1..)]
    recordings: Vec<PathBuf>,
    /// Apply each of these mutants (file names in model/mutants), and expect the refinement to break. Needs a checkout.
    #[arg(long, value_name = "NAME", num_args = 1..)]
    mutant: Vec<String>,
    #[command(flatten)]
    solver: proofs::Choice,
    #[command(flatten)]
    bounds: Bounds,
    /// The number of threads [default: one for each core].
    #[arg(long, value_name = "N")]
    threads: Option<NonZero<u8>>,
    /// Print one JSON document on standard output.
    #[arg(long)]
    json: bool,
    /// Print a shell completion script and exit.
    #[arg(long, value_name = "SHELL", exclusive = true)]
    completions: Option<Shell>,
}

fn main() -> ExitCode {
    output::exit_code(Arguments::parse().run())
}

impl Arguments {
    fn run(&self) -> Result<ExitCode> {
        if let Some(shell) = self.completions {
            return output::completions(shell, Self::command());
        }
        if self.list || self.smt {
            let protocols = self.protocols()?;
            let selected = proofs::select(&protocols, &self.obligation)?;
            let show = |(file, it): &(&str, Obligation<'_>)| {
                if self.smt { it.script() } else { format!("{file:<19} {}\n", it.name()) }
            };
            let shown: Vec<String> = selected.iter().map(show).collect();
            say(&shown.join(if self.smt { "(reset)\n" } else { "" }))?;
            return Ok(ExitCode::SUCCESS);
        }
        let cores = || std::thread::available_parallelism().map_or(1, usize::from);
        let threads = self.threads.map_or_else(cores, |it| it.get().into());
        let (started, mut rows) = (Instant::now(), Vec::new());
        let mut report = |row: Row| {
            let printed = if self.json { Ok(()) } else { say(&row.text()) };
            rows.push(row);
            printed
        };
        if self.mutant.is_empty() {
            self.check(threads, &mut report)?;
        } else if let Err(error) =
            mutants::Selection::of(&self.mutant)?.run(self.bounds, threads, &mut report)
        {
            remark(&format!("prove: {error:#}\n"));
            return Ok(ExitCode::from(BROKEN));
        }
        let killed = rows.iter().filter(|row| row.verdict == Verdict::Violated).count();
        // One surviving mutant must not hide behind the others.
        let verdict = if killed < self.mutant.len() { Verdict::Void } else { overall(&rows) };
        let seconds = started.elapsed().as_secs_f64();
        say(&if self.json {
            format!("{:#}\n", report::document(verdict, &rows, seconds))
        } else if self.mutant.is_empty() {
            format!("prove: {} ({seconds:.0} s)\n", verdict.name())
        } else {
            format!("prove: {killed} of {} mutants killed ({seconds:.0} s)\n", rows.len())
        })?;
        Ok(ExitCode::from(verdict.exit_code()))
    }

    fn check(&self, threads: usize, report: &mut dyn FnMut(Row) -> Result<()>) -> Result<()> {
        if !self.recordings.is_empty() {
            return report(raft::recordings::check(&self.recordings)?);
        }
        if !self.obligation.is_empty() {
            let protocols = self.protocols()?;
            let selected = proofs::select(&protocols, &self.obligation)?;
            let solver = self.solver.solver(threads)?;
            return selected.iter().try_for_each(|it| report(proofs::prove_one(it, &solver)?));
        }
        if !self.refinement && self.only.is_none() {
            let protocols = self.protocols()?;
            let solver = self.solver.solver(threads)?;
            for (name, protocol) in &protocols {
                let row = proofs::prove(name, protocol, &solver, self.assume_imports)?;
                let weakens = self.guards && row.verdict == Verdict::Holds;
                report(row)?;
                if weakens {
                    report(proofs::weaken(name, protocol, &solver)?)?;
                }
            }
        }
        if self.files.is_empty() {
            // The proof of Raft says nothing about quorums that break its axioms, so `--proofs` checks those too.
            let only = if self.proofs { Some(Part::RaftQuorums) } else { self.only };
            for part in
                Part::value_variants().iter().filter(|it| only.is_none_or(|only| only == **it))
            {
                report(part.check(self.bounds, threads))?;
            }
        }
        Ok(())
    }

    /// The protocols to prove, with their names.
    fn protocols(&self) -> Result<Vec<(String, Protocol)>> {
        if self.files.is_empty() {
            let ours = [
                // A file comes after the files that it imports.
                ("raft", &raft::PROTOCOL),
                ("transaction", &transaction::PROTOCOL),
            ];
            return Ok(ours
                .map(|(name, protocol)| (name.to_owned(), Protocol::clone(protocol)))
                .into());
        }
        let read = |file: &PathBuf| {
            let protocol = Protocol::read(file)?;
            Ok((file.file_stem().unwrap_or_default().to_string_lossy().into_owned(), protocol))
        };
        self.files.iter().map(read).collect()
    }
}
