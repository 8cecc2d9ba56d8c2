//! `model mutants`: mutation tests. Each mutant must be killed by a model, the loop of a protocol, the simulator or a
//! test.

use super::generated::Draw;
use super::output::{BROKEN, UNDECIDED, VIOLATED, remark, say};
use crate::models;
use crate::mutation::judge::{Ending, Judge, Judgement};
use crate::mutation::{
    Check, Mutant, ServerSeeds, SwitchedBuild, Test, all, in_folder, workspace_root,
};
use anyhow::{Context, Result, bail, ensure};
use clap::{Args, ValueEnum};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::Instant;

#[derive(Args)]
#[expect(clippy::struct_excessive_bools, reason = "independent switches of a command line")]
pub(crate) struct Mutants {
    /// Mutants to run [default: all]: file names in model/mutants, without the extension.
    names: Vec<String>,
    /// Take the mutants from this folder instead of model/mutants.
    #[arg(long, value_name = "FOLDER")]
    from: Option<PathBuf>,
    /// Run only the mutants that this kind of check should kill.
    #[arg(long, value_enum, value_name = "CHECK")]
    by: Option<By>,
    /// Skip the few mutants that cannot be switched at run time, each of which needs a build of its own.
    #[arg(long)]
    together: bool,
    /// Also check that the mutant is not killed by a smaller model with the same property.
    #[arg(long)]
    smallest: bool,
    /// List the mutants without running them.
    #[arg(long)]
    list: bool,
    /// Print one JSON document on standard output.
    #[arg(long)]
    json: bool,
    /// Build the simulator with all mutants selectable at run time, and print its path.
    #[arg(long, conflicts_with_all = ["names", "list", "build_server"])]
    build_simulator: bool,
    /// Build the server with this mutant, and print its path.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["names", "list"])]
    build_server: Option<String>,
    #[command(flatten)]
    draw: Draw,
    #[command(flatten)]
    judge: Judge,
}

/// The kinds of check that kill mutants.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum By {
    Model,
    /// `check --protocol`, for the mutants that name protocols.
    Loop,
    /// Includes the mutants that list the simulator in addition to another check.
    Simulator,
    Test,
}

impl By {
    fn should_kill(self, mutant: &Mutant) -> bool {
        self == match mutant.check {
            Check::Model { .. } => Self::Model,
            Check::Loop { .. } => Self::Loop,
            Check::Simulator { .. } => Self::Simulator,
            Check::Test(_) => Self::Test,
        }
    }
}

/// The time limit for checking a model with a mutant. A mutant may enlarge the state space, and the
/// search must end even if the mutant survives.
const TIME_LIMIT_SECONDS: &str = "720";

/// The result of testing one mutant.
struct Tried {
    mutant: Mutant,
    outcome: Outcome,
    seconds: f64,
}

enum Outcome {
    /// The expected check failed.
    Killed(Kill),
    /// The mutant was killed by this model, which is smaller than the model named in the mutant's
    /// file.
    Oversized(&'static str),
    /// The mutant survived the named check: a model, a test or the simulator.
    Survived(String),
    /// The named check, a model or the simulator, ran out of time.
    Undecided(String),
    /// The mutant could not be applied or does not build.
    Broken(String),
}

/// How a mutant was killed.
struct Kill {
    /// The property that was violated, or the test that failed.
    property: String,
    /// The length of the counterexample in steps, or the number of seeds needed. Zero for a test.
    depth: u64,
    /// The model or other check that failed, within the loop of a protocol. Empty for other kinds of check.
    within: String,
    /// A diagram of the failing execution. Empty for a test.
    diagram: String,
}

impl From<Judgement> for Outcome {
    fn from(Judgement { ending, place, report }: Judgement) -> Self {
        match ending {
            Ending::Violated | Ending::Panicked => Self::Killed(Kill {
                property: text_of(&report["property"]),
                depth: report["steps"].as_u64().unwrap_or_default(),
                within: place,
                diagram: text_of(&report["diagram"]),
            }),
            Ending::TimedOut => Self::Undecided(place),
            Ending::Vacuous | Ending::Crashed | Ending::Undecided => {
                Self::Survived(format!("the loop of {place}, {},", ending.describe()))
            }
            Ending::Survived => Self::Survived("the loop".to_owned()),
        }
    }
}

impl Mutants {
    pub(crate) fn run(self) -> Result<ExitCode> {
        let root = workspace_root()?;
        if self.draw.count.is_some() {
            return self.draw.run(&root, &self.judge, self.list, self.json);
        }
        let all = self.from.as_deref().map_or_else(|| all(&root), in_folder)?;
        if let Some(name) = &self.build_server {
            let mutant = select(&all, std::slice::from_ref(name))?.remove(0);
            return build_server(&root, all, &mutant);
        }
        if self.build_simulator {
            let simulator = SwitchedBuild::open(&root, all)?.program("simulate", None)?;
            say(&format!("{}\n", simulator.get_program().display()))?;
            return Ok(ExitCode::SUCCESS);
        }
        let mut mutants = select(&all, &self.names)?;
        for mutant in &mut mutants {
            if self.by == Some(By::Simulator)
                && let Some(ServerSeeds { count: seeds, .. }) = mutant.server
            {
                (mutant.check, mutant.also_in) = (Check::Simulator { seeds }, Vec::new());
            }
        }
        mutants.retain(|mutant| self.by.is_none_or(|by| by.should_kill(mutant)));
        if self.list {
            for Mutant { name, check, rule, .. } in &mutants {
                let (by, expected) = (check.name(), fit(check.expected()));
                say(&format!("{name:<28} {by:<12} {expected:<11} {rule}\n"))?;
            }
            return Ok(ExitCode::SUCCESS);
        }
        let mut build = SwitchedBuild::open(&root, all)?;
        if self.together {
            mutants.retain(|it| build.is_switched(it));
        }
        ensure!(!mutants.is_empty(), "no mutant matches these options");
        self.control(&mut build, &mutants).context("before any mutant")?;
        let (switched, patched): (Vec<_>, Vec<_>) =
            mutants.into_iter().partition(|it| build.is_switched(it));
        let attempts = switched.iter().chain(&patched).map(|it| self.attempt(&mut build, it));
        let tried = attempts.collect::<Result<Vec<_>>>()?;
        if !patched.is_empty() {
            self.control(&mut build, &patched).context("after the last mutant")?;
        }
        if self.json {
            say(&format!("{:#}\n", document(&tried)))?;
        } else {
            let killed = tried.iter().filter(|it| matches!(it.outcome, Outcome::Killed(_)));
            say(&format!("{} of {} mutants killed\n", killed.count(), tried.len()))?;
            if let Some(seeds) = median_seeds(&tried) {
                say(&format!("the simulator needed a median of {seeds} seeds\n"))?;
            }
        }
        Ok(exit_code(&tried))
    }

    /// Tries a mutant, and prints the outcome.
    fn attempt(&self, build: &mut SwitchedBuild, mutant: &Mutant) -> Result<Tried> {
        if !build.is_switched(mutant) {
            remark(&format!("{} cannot be switched, and gets a build of its own\n", mutant.name));
        }
        let started = Instant::now();
        let outcome = self.try_one(build, mutant);
        let outcome = outcome.unwrap_or_else(|error| Outcome::Broken(format!("{error:#}")));
        let seconds = started.elapsed().as_secs_f64();
        let tried = Tried { mutant: mutant.clone(), outcome, seconds };
        if !self.json {
            say(&describe(&tried))?;
        }
        remark(&format!(
            "{}: {} after {seconds:.1} s\n",
            mutant.name,
            verdict_name(&tried.outcome)
        ));
        Ok(tried)
    }

    /// Runs every check without a mutant. Each must pass, or its failure with a mutant would prove
    /// nothing. Seeds are slow, so `try_simulator` does a control run of just the seed that kills a mutant.
    fn control(&self, build: &mut SwitchedBuild, mutants: &[Mutant]) -> Result<()> {
        let checks = || mutants.iter().map(|mutant| &mutant.check);
        let mut tests: Vec<&Test> = Vec::new();
        for check in checks() {
            if let Check::Test(test) = check
                && !tests.contains(&test)
            {
                tests.push(test);
            }
        }
        for test in tests {
            if !build.passes(test, None)? {
                bail!("control: test {} fails without a mutant", test.name);
            }
        }
        let mut models: BTreeSet<&str> = BTreeSet::new();
        for Mutant { check, also_in, .. } in mutants {
            if let Check::Model { model, .. } = check {
                models.insert(model);
                models.extend(also_in.iter().map(String::as_str));
                models.extend(self.smaller_models(check));
            }
        }
        if models.is_empty() {
            return Ok(());
        }
        let checked = run(build, models.iter().copied(), None)?;
        let reports = checked["models"].as_array().into_iter().flatten();
        let failed: Vec<_> = reports
            .filter(|it| it["verdict"] != "holds" && it["verdict"] != "sampled")
            .map(|it| format!("model {} is {}", it["name"], it["verdict"]))
            .collect();
        ensure!(failed.is_empty(), "control: {} without a mutant", failed.join(" and "));
        Ok(())
    }

    fn try_one(&self, build: &mut SwitchedBuild, mutant: &Mutant) -> Result<Outcome> {
        match &mutant.check {
            Check::Model { model, .. } => self.try_models(build, mutant, model),
            Check::Loop { protocols } => Ok(self.judge.judge(build, mutant, protocols)?.into()),
            Check::Simulator { seeds } => try_simulator(build, mutant, *seeds),
            Check::Test(test) => Ok(if build.passes(test, Some(mutant))? {
                Outcome::Survived(test.target.clone())
            } else {
                Outcome::Killed(Kill {
                    property: test.name.clone(),
                    depth: 0,
                    within: String::new(),
                    diagram: String::new(),
                })
            }),
        }
    }

    /// Runs a mutant first in the models that it must survive, and then in those that must kill it.
    /// The model `named` runs last, so that its counterexample is the one returned.
    fn try_models(
        &self,
        build: &mut SwitchedBuild,
        mutant: &Mutant,
        named: &str,
    ) -> Result<Outcome> {
        let mut try_in = |model: &str| try_model(build, model, mutant);
        for model in self.smaller_models(&mutant.check) {
            match try_in(model)? {
                Outcome::Survived(_) => {}
                Outcome::Killed(_) => return Ok(Outcome::Oversized(model)),
                open @ (Outcome::Oversized(_) | Outcome::Undecided(_) | Outcome::Broken(_)) => {
                    return Ok(open);
                }
            }
        }
        for model in &mutant.also_in {
            let outcome = try_in(model)?;
            if !matches!(outcome, Outcome::Killed(_)) {
                return Ok(outcome);
            }
        }
        try_in(named)
    }

    /// Returns the smaller models that a mutant must survive. The list is empty without
    /// `--smallest`.
    fn smaller_models(&self, check: &Check) -> Vec<&'static str> {
        match check {
            Check::Model { model, property } if self.smallest => models::smaller(model, property),
            Check::Model { .. } | Check::Loop { .. } | Check::Simulator { .. } | Check::Test(_) => {
                Vec::new()
            }
        }
    }
}

fn select(all: &[Mutant], names: &[String]) -> Result<Vec<Mutant>> {
    if names.is_empty() {
        return Ok(all.to_vec());
    }
    let find = |name: &String| {
        let found = all.iter().find(|mutant| mutant.name == *name).cloned();
        let known = || all.iter().map(|mutant| mutant.name.as_str()).collect::<Vec<_>>().join(", ");
        found.with_context(|| format!("no mutant is called {name:?}; there are {}", known()))
    };
    names.iter().map(find).collect()
}

fn build_server(root: &Path, all: Vec<Mutant>, mutant: &Mutant) -> Result<ExitCode> {
    let server = SwitchedBuild::open(root, all)?.keep_program("ringleader", mutant)?;
    say(&format!("{:#}\n", json!({ "version": 1, "server": server })))?;
    Ok(ExitCode::SUCCESS)
}

/// Returns the median number of seeds that the simulator needed to kill a mutant.
fn median_seeds(tried: &[Tried]) -> Option<u64> {
    let of_simulator = |it: &&Tried| matches!(it.mutant.check, Check::Simulator { .. });
    let seeds = |it: &Tried| match &it.outcome {
        Outcome::Killed(kill) => Some(kill.depth),
        Outcome::Oversized(_)
        | Outcome::Survived(_)
        | Outcome::Undecided(_)
        | Outcome::Broken(_) => None,
    };
    let mut all: Vec<u64> = tried.iter().filter(of_simulator).filter_map(seeds).collect();
    all.sort_unstable();
    all.get(all.len() / 2).copied()
}

/// Truncates text to fit a column of the listing.
fn fit(text: &str) -> String {
    text.chars().take(24).collect()
}

fn try_model(build: &mut SwitchedBuild, model: &str, mutant: &Mutant) -> Result<Outcome> {
    let property = mutant.check.expected();
    let checked = run(build, [model], Some(mutant))?;
    let report = &checked["models"][0];
    Ok(match report["verdict"].as_str() {
        Some("violated") if report["property"] == property => Outcome::Killed(Kill {
            property: property.to_owned(),
            depth: report["steps"].as_u64().unwrap_or_default(),
            within: String::new(),
            diagram: text_of(&report["diagram"]),
        }),
        Some("incomplete") => Outcome::Undecided(model.to_owned()),
        Some("error") => Outcome::Broken(format!("{model}: {}", text_of(&report["why"]))),
        Some("undecided") => {
            Outcome::Survived(format!("{model} (undecided: {})", text_of(&report["why"])))
        }
        _ => Outcome::Survived(model.to_owned()),
    })
}

/// Searches the first `seeds` seeds of the whole-server simulator for one that fails only with the
/// mutant. No seed is stored, because any change in the server's timing changes what a seed does.
fn try_simulator(build: &mut SwitchedBuild, mutant: &Mutant, seeds: u64) -> Result<Outcome> {
    let simulated = simulate(build, 0..seeds, Some(mutant))?;
    // Seeds with an undecided history are listed before the seed that ended the run.
    let last = simulated["violations"].as_array().and_then(|it| it.last());
    Ok(match simulated["verdict"].as_str() {
        Some("violated") => {
            let violation = last.context("the simulator names no violation")?;
            let seed = violation["seed"].as_u64().context("the simulator names no seed")?;
            let control = simulate(build, seed..seed + 1, None)?;
            ensure!(control["verdict"] == "holds", "seed {seed} fails without a mutant too");
            Outcome::Killed(Kill {
                property: text_of(&violation["check"]),
                depth: seed + 1,
                within: String::new(),
                diagram: text_of(&simulated["diagram"]),
            })
        }
        Some("holds") => Outcome::Survived("the simulator".to_owned()),
        _ => Outcome::Undecided("the simulator".to_owned()),
    })
}

fn text_of(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

/// Runs seeds of the simulator, with a mutant or without, and stops at the first seed that fails.
fn simulate(
    build: &mut SwitchedBuild,
    seeds: Range<u64>,
    mutant: Option<&Mutant>,
) -> Result<Value> {
    let having = mutant.and_then(|it| it.server.as_ref()).into_iter().flat_map(|it| &it.having);
    let mut command = build.program("simulate", mutant)?;
    command.arg("server").args(having.map(|it| format!("--having={it}")));
    let [first, count] = [seeds.start, seeds.end - seeds.start].map(|it| it.to_string());
    let threads = std::thread::available_parallelism()?.to_string();
    command.args(["--seed", &first, "--seeds", &count, "--threads", &threads]);
    // Shrinking a run of whole servers would take longer than finding it.
    command.args(["--json", "--shrink-runs", "0", "--story-steps", "30"]);
    document_of(command)
}

/// Runs `model check`. With a mutant, the search looks only for the expected violation, and has a time limit.
fn run<'a>(
    build: &mut SwitchedBuild,
    models: impl IntoIterator<Item = &'a str>,
    mutant: Option<&Mutant>,
) -> Result<Value> {
    let mut command = build.program("model", mutant)?;
    let traces = Path::new(command.get_program()).with_file_name("traces");
    command.arg("check").args(models).arg("--json").arg("--traces").arg(traces);
    if let Some(Mutant { check, .. }) = mutant {
        command.args(["--property", check.expected(), "--time-limit", TIME_LIMIT_SECONDS]);
    }
    document_of(command)
}

/// Runs a program, and parses the JSON document that it prints.
fn document_of(mut command: Command) -> Result<Value> {
    let output = command.stdin(Stdio::null()).stderr(Stdio::inherit()).output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    serde_json::from_str(&text).with_context(|| {
        format!("{} ended with {} and no verdict", command.get_program().display(), output.status)
    })
}

fn verdict_name(outcome: &Outcome) -> &'static str {
    match outcome {
        Outcome::Killed(_) => "killed",
        Outcome::Oversized(_) => "oversized",
        Outcome::Survived(_) => "survived",
        Outcome::Undecided(_) => "undecided",
        Outcome::Broken(_) => "broken",
    }
}

fn describe(tried: &Tried) -> String {
    let Tried { mutant, outcome, seconds } = tried;
    let verdict = verdict_name(outcome);
    let Mutant { name, rule, check, .. } = mutant;
    let (by, expected) = (check.name(), check.expected());
    let head = format!("{name}: {verdict}, {seconds:.1} s\n  broken rule: {rule}\n");
    match outcome {
        Outcome::Killed(Kill { property, depth, within, diagram }) => match check {
            Check::Loop { .. } => {
                format!(
                    "{head}  {property} is violated in {within} after {depth} steps\n\n{diagram}\n"
                )
            }
            Check::Model { model, .. } => {
                format!(
                    "{head}  {property} is violated in model {model} after {depth} steps\n\n{diagram}\n"
                )
            }
            Check::Simulator { .. } => {
                let seed = depth.saturating_sub(1);
                format!(
                    "{head}  {property} is violated in the simulator, at seed {seed}\n\n{diagram}\n"
                )
            }
            Check::Test(test) => format!("{head}  {}: {property} fails\n", test.target),
        },
        Outcome::Oversized(model) => {
            format!(
                "{head}  {expected} is already violated in the smaller model {model}: name it instead of {by}\n"
            )
        }
        Outcome::Survived(within) => {
            format!("{head}  {within} did not kill it; expected: {expected}\n")
        }
        Outcome::Undecided(within) => format!("{head}  the time ran out in {within}\n"),
        Outcome::Broken(reason) => format!("{head}  {reason}\n"),
    }
}

fn document(tried: &[Tried]) -> Value {
    let mutants: Vec<Value> = tried.iter().map(mutant_value).collect();
    json!({ "version": 1, "mutants": mutants })
}

fn mutant_value(tried: &Tried) -> Value {
    let Tried { mutant, outcome, seconds } = tried;
    let mut value = json!({
        "name": mutant.name,
        "rule": mutant.rule,
        "model": mutant.check.name(),
        "expected_property": mutant.check.expected(),
        "verdict": verdict_name(outcome),
        "seconds": seconds,
    });
    match outcome {
        Outcome::Killed(kill) => {
            value["property"] = json!(kill.property);
            if !kill.within.is_empty() {
                value["killed_in"] = json!(kill.within);
            }
            value["depth"] = json!(kill.depth);
            value["diagram"] = json!(kill.diagram);
        }
        Outcome::Broken(reason) => value["reason"] = json!(reason),
        Outcome::Oversized(model) => value["smallest_model"] = json!(model),
        Outcome::Undecided(within) => value["undecided_in"] = json!(within),
        Outcome::Survived(within) => value["survived_in"] = json!(within),
    }
    value
}

fn exit_code(tried: &[Tried]) -> ExitCode {
    let any = |name: &str| tried.iter().any(|it| verdict_name(&it.outcome) == name);
    if any("broken") {
        ExitCode::from(BROKEN)
    } else if any("survived") || any("oversized") {
        ExitCode::from(VIOLATED)
    } else if any("undecided") {
        ExitCode::from(UNDECIDED)
    } else {
        ExitCode::SUCCESS
    }
}
