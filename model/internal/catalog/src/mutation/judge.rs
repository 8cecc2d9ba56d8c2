//! Judges a mutant by the designer's loop, `model check --protocol NAME`, and by nothing else.

use super::{Mutant, SwitchedBuild};
use anyhow::{Context, Result, ensure};
use clap::Args;
use ringleader_engine::cli::output::remark;
use ringleader_engine::search::panics::NO_PANIC;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};

/// The memory that a loop may allocate, because a mutant can allocate without end within one step.
const MEMORY_KIB_MAX: u64 = 8 << 20;

/// How the designer's loop is run on a mutant.
#[derive(Args)]
pub(crate) struct Judge {
    /// Stop the loop of one protocol after this much processor time.
    #[arg(long, value_name = "SECONDS", default_value_t = 600, value_parser = clap::value_parser!(u64).range(1..))]
    cpu_limit: u64,
    /// Threads for the loop of a protocol [default: all cores].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=256))]
    threads: Option<u16>,
}

/// How a loop ended, from the clearest finding to none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Ending {
    /// A property is violated.
    Violated,
    /// The protocol panics, and the loop shows a trace to the panic.
    Panicked,
    /// Nothing is violated, but a model no longer reaches something that it must reach.
    Vacuous,
    /// The loop failed without a trace.
    Crashed,
    /// The loop ran out of processor time.
    TimedOut,
    /// The loop left something unchecked.
    Undecided,
    /// Everything holds, although perhaps with other numbers of states.
    Survived,
}

impl Ending {
    /// Returns whether the mutant counts as killed, which takes a counterexample.
    pub(crate) fn kills(self) -> bool {
        self <= Self::Panicked
    }

    pub(crate) fn describe(self) -> &'static str {
        match self {
            Self::Violated => "killed by a property",
            Self::Panicked => "killed by a panic",
            Self::Vacuous => "only vacuous",
            Self::Crashed => "crashed without a trace",
            Self::TimedOut => "timed out",
            Self::Undecided => "undecided",
            Self::Survived => "survived",
        }
    }
}

/// What the loop made of a mutant.
pub(crate) struct Judgement {
    pub(crate) ending: Ending,
    /// The protocol whose loop ended so, and the check within it, if one is to blame.
    pub(crate) place: String,
    /// That check's part of the loop's JSON document, or null.
    pub(crate) report: Value,
}

impl Judge {
    /// Runs the loops of these protocols in turn, until one kills the mutant. Returns the clearest finding.
    ///
    /// # Errors
    ///
    /// If the mutant does not build, or a loop that kills it also fails without it.
    pub(crate) fn judge(
        &self,
        build: &mut SwitchedBuild,
        mutant: &Mutant,
        protocols: &[String],
    ) -> Result<Judgement> {
        let mut all = Vec::new();
        for protocol in protocols {
            let judgement = self.run(&build.looping_checker(Some(mutant))?, protocol)?;
            if judgement.ending.kills() {
                self.control(build, protocol)?;
                return Ok(judgement);
            }
            all.push(judgement);
        }
        all.into_iter().min_by_key(|it| it.ending).context("the mutant names no protocol")
    }

    /// Makes sure that a loop holds without a mutant. A file beside the program remembers for which build it did.
    fn control(&self, build: &mut SwitchedBuild, protocol: &str) -> Result<()> {
        let checker = build.looping_checker(None)?;
        let program = Path::new(checker.get_program());
        let times = [program, &program.with_file_name("prove")].map(|it| it.metadata()?.modified());
        let (file, stamp) = (program.with_extension(protocol), format!("{times:?}"));
        if fs::read_to_string(&file).is_ok_and(|it| it == stamp) {
            return Ok(());
        }
        remark(&format!("running the loop of {protocol} without a mutant\n"));
        let Judgement { ending, place, .. } = self.run(&checker, protocol)?;
        let is_clean = ending == Ending::Survived;
        ensure!(is_clean, "control: even without a mutant, {place} ends as: {}", ending.describe());
        Ok(fs::write(file, stamp)?)
    }

    fn run(&self, checker: &Command, protocol: &str) -> Result<Judgement> {
        // A limit on processor time gives the same result on a busy machine, and also binds the loop's own children.
        let limits =
            format!("ulimit -c 0; ulimit -S -t {}; ulimit -d {MEMORY_KIB_MAX}", self.cpu_limit);
        let program = Path::new(checker.get_program());
        let mut command = Command::new("sh");
        command.args(["-c", &format!("{limits}; exec \"$@\""), "sh"]).arg(program);
        command.envs(checker.get_envs().filter_map(|(name, value)| Some((name, value?))));
        // With this variable, the checker would take itself for the checkout's own.
        command.env_remove("CARGO_PKG_NAME");
        command.args(["check", "--protocol", protocol, "--fail-fast", "--json", "--traces"]);
        command.arg(program.with_file_name("traces"));
        command.args(self.threads.map(|it| format!("--threads={it}")));
        let output = command.stdin(Stdio::null()).output().context("cannot start sh")?;
        let complaint = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.code() != Some(2), "the loop of {protocol} cannot run: {complaint}");
        let document = serde_json::from_slice(&output.stdout).unwrap_or_default();
        Ok(Judgement::of(protocol, output.status, &document))
    }
}

impl Judgement {
    fn of(protocol: &str, status: ExitStatus, document: &Value) -> Self {
        let lists = document.as_object().into_iter().flat_map(|it| it.values());
        let checks: Vec<&Value> = lists.filter_map(Value::as_array).flatten().collect();
        let first = |verdicts: &[&str]| {
            checks.iter().copied().find(|check| verdicts.iter().any(|it| check["verdict"] == *it))
        };
        let (ending, check) = match (status.code(), first(&["violated"])) {
            (Some(1), Some(it)) if it["property"] == NO_PANIC => (Ending::Panicked, Some(it)),
            (Some(1), Some(it)) => (Ending::Violated, Some(it)),
            (Some(1), None) => (Ending::Vacuous, first(&["vacuous", "not exercised", "survived"])),
            (Some(0 | 4), _) => (Ending::Survived, None),
            (Some(3), _) => (Ending::Undecided, first(&["undecided", "incomplete", "cut"])),
            _ if status.signal() == Some(Signal::XCPU.as_raw()) => (Ending::TimedOut, None),
            _ => (Ending::Crashed, first(&["error"])),
        };
        let name = check.and_then(|it| it["name"].as_str());
        let place = name.map_or_else(|| protocol.to_owned(), |it| format!("{protocol} ({it})"));
        Self { ending, place, report: check.cloned().unwrap_or_default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_a_counterexample_kills() {
        let judge = |status: i32, verdict: &str, property: &str| {
            let expected = json!({ "name": "a", "verdict": "refuted", "property": "READ-1" });
            let last = json!({ "name": "b", "verdict": verdict, "property": property });
            let document = json!({ "models": [expected, last], "verdict": "violated" });
            let judgement = Judgement::of("split", ExitStatus::from_raw(status), &document);
            (judgement.ending, judgement.ending.kills(), judgement.place)
        };
        let (in_b, in_loop) = (|| "split (b)".to_owned(), || "split".to_owned());
        assert_eq!(judge(1 << 8, "violated", "OWNER-1"), (Ending::Violated, true, in_b()));
        assert_eq!(judge(1 << 8, "violated", NO_PANIC), (Ending::Panicked, true, in_b()));
        assert_eq!(judge(1 << 8, "not exercised", ""), (Ending::Vacuous, false, in_b()));
        assert_eq!(judge(4 << 8, "changed", ""), (Ending::Survived, false, in_loop()));
        assert_eq!(judge(101 << 8, "error", ""), (Ending::Crashed, false, in_b()));
        assert_eq!(judge(Signal::XCPU.as_raw(), "", ""), (Ending::TimedOut, false, in_loop()));
    }
}
