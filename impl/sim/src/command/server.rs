//! Implements `simulate server`. It simulates whole servers for a range of seeds, then shrinks the
//! first failing seed and draws a diagram of it.

use super::batch::run_seeds;
use super::{HOLDS, VIOLATED, VOID};
use crate::server::{
    self, Allowance, EXEMPTIONS, Plan, Preset, Report, hint_for, rare_events,
    rare_events_of_regions,
};
use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum as _;
use ringleader_trace::diagram;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::Write as _;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Instant;

const OPERATIONS: u32 = 200;

/// The prefix of the event name under which each exemption is counted.
const EXEMPTION: &str = "exemption: ";

/// A batch with at least this many seeds must reach every rare event.
const EVERY_EVENT_SEEDS: usize = 200;

/// The most seeds that `--also` adds to a batch in search of the rare events that it has missed.
const SPARE_SEEDS_MAX: usize = 200;

/// The number of spare seeds that run before the missing events are determined again.
const SPARE_SEEDS_AT_ONCE: usize = 4;

/// The most plans that are drawn to find those seeds.
const SEARCHED_PLANS_MAX: usize = 2_000;

/// If a plan has more operations than this, the explanation of its run lists only the faults.
const LISTED_OPERATIONS_MAX: usize = 30;

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "flags")]
pub(crate) struct Arguments {
    /// The first seed.
    #[arg(long, default_value_t = 0, value_name = "S")]
    seed: u64,
    /// How many consecutive seeds to run.
    #[arg(long, default_value_t = 20, value_name = "N")]
    seeds: u64,
    /// Extra seeds to run after the consecutive ones. With this option, even a small batch must
    /// reach every rare event. If it misses some, up to 200 further seeds run until all are reached,
    /// and those that helped are named.
    #[arg(long, value_name = "S,...", value_delimiter = ',', conflicts_with = "having")]
    also: Vec<u64>,
    /// Client operations in each run. A longer run has the same number of faults, spread further
    /// apart.
    #[arg(long, default_value_t = OPERATIONS, value_name = "N", value_parser = clap::value_parser!(u32).range(..=100_000))]
    operations: u32,
    /// Which features the seeds choose from.
    #[arg(long, value_enum, default_value = "all")]
    preset: Preset,
    /// Encrypt the data at rest in every seed, and not only in a quarter of them.
    #[arg(long)]
    encrypted: bool,
    /// Run only the seeds whose settings or faults contain this text, such as `hung disk`,
    /// `loss of several` or `profile: large`. Case is ignored. The option may be repeated.
    #[arg(long, value_name = "TEXT")]
    having: Vec<String>,
    /// How many threads to use. The result does not depend on it.
    #[arg(long, default_value = "1", value_name = "N")]
    threads: NonZeroUsize,
    /// Continue after a failing seed, and list all that fail.
    #[arg(long)]
    keep_going: bool,
    /// Print each request, answer, fault and log entry, and the servers' logs, on standard error. A failing seed is
    /// then not shrunk.
    #[arg(long)]
    log: bool,
    /// Print the output of --log for the shrunk run of a failing seed.
    #[arg(long, conflicts_with = "log")]
    log_shrunk: bool,
    /// Draw the last steps of the first seed, even if it passes.
    #[arg(long)]
    story: bool,
    /// How many steps to draw.
    #[arg(long, default_value_t = 40, value_name = "N")]
    story_steps: usize,
    /// The most runs to spend on shrinking a failing plan.
    #[arg(long, default_value_t = 150, value_name = "N")]
    shrink_runs: u32,
    /// Write the whole trace of the drawn run to this file. If no seed fails, the first seed is
    /// drawn.
    #[arg(long, value_name = "FILE")]
    trace: Option<PathBuf>,
    /// Write the full flight recordings of each seed's nodes to `seed-S` in this new directory, for `prove --recordings`
    /// and `ringleader debug validate`. The runs then have no old disks, clones or disasters, and are neither
    /// shrunk nor drawn. Seeds of several regions are skipped.
    #[arg(long, value_name = "DIRECTORY", conflicts_with_all = ["also", "story", "trace", "log_shrunk"])]
    recordings: Option<PathBuf>,
    /// Print one JSON document on standard output.
    #[arg(long)]
    json: bool,
}

/// The totals over all runs of a batch.
#[derive(Default)]
struct Sum {
    /// How often each event occurred, and in how many seeds.
    counts: BTreeMap<&'static str, (u64, u64)>,
    /// The first seed that reached each event.
    first_seeds: BTreeMap<&'static str, u64>,
    digest: u64,
    virtual_ms: u64,
}

impl Sum {
    fn of(reports: &[(u64, Report)]) -> Self {
        let mut sum = Self::default();
        for (seed, report) in reports {
            for (name, count) in &report.counts {
                let (total, seeds) = sum.counts.entry(name).or_default();
                (*total, *seeds) = (*total + count, *seeds + 1);
                sum.first_seeds.entry(name).or_insert(*seed);
            }
            sum.digest = sum.digest.rotate_left(1) ^ report.digest;
            sum.virtual_ms += report.virtual_ms;
        }
        sum
    }

    /// Returns the number of seeds that reached an event.
    fn seeds_with(&self, event: &str) -> u64 {
        self.counts.get(event).map_or(0, |it| it.1)
    }

    /// Returns each exemption as JSON, with the sentence of the manual that allows it and the
    /// number of seeds that used it.
    fn exemptions(&self) -> Value {
        let describe = |it: &Allowance| {
            let (name, seeds) = (it.event.trim_start_matches(EXEMPTION), self.seeds_with(it.event));
            json!({ "name": name, "page": it.page, "sentence": it.sentence, "seeds": seeds })
        };
        EXEMPTIONS.iter().map(describe).collect()
    }

    /// Writes how often each event occurred, and the share of `seeds` that used each exemption.
    fn write(&self, out: &mut impl std::io::Write, seeds: usize) -> Result<()> {
        writeln!(out, "{:>10} {:>6}  event", "times", "seeds")?;
        for (name, (count, seeds)) in self.counts.iter().filter(|it| !it.0.starts_with(EXEMPTION)) {
            writeln!(out, "{count:>10} {seeds:>6}  {name}")?;
        }
        writeln!(out, "\n{:>10} {:>6}  exemption", "share", "seeds")?;
        for it in EXEMPTIONS {
            let (name, used) = (it.event.trim_start_matches(EXEMPTION), self.seeds_with(it.event));
            let permille = (1_000 * used).div_ceil(seeds as u64);
            writeln!(out, "{:>7}.{}% {used:>6}  {name}", permille / 10, permille % 10)?;
        }
        Ok(())
    }
}

fn required_events(preset: Preset) -> Vec<&'static str> {
    match preset {
        Preset::All => rare_events().collect(),
        Preset::Regions => rare_events_of_regions().collect(),
        Preset::Hosts | Preset::Kv | Preset::Backups => Vec::new(),
    }
}

fn missing_events(preset: Preset, reports: &[(u64, Report)]) -> Vec<&'static str> {
    let mut events = required_events(preset);
    events.retain(|event| reports.iter().all(|it| !it.1.counts.contains_key(event)));
    events
}

fn write_trace(path: &Path, json: &str) -> Result<()> {
    std::fs::write(path, json).with_context(|| format!("cannot write {}", path.display()))
}

fn create_directory(path: &Path) -> Result<()> {
    std::fs::create_dir(path).with_context(|| format!("cannot create {}", path.display()))
}

fn is_violated(report: &Report) -> bool {
    report.violation.is_some() && !report.is_undecided()
}

impl Arguments {
    /// Runs the consecutive seeds and then those of `--also`.
    fn run_all(&self, preset: Preset) -> Result<Vec<(u64, Report)>> {
        let mut ran = self.run_some(preset, self.seeds, &self.also)?;
        ensure!(
            !ran.is_empty() || !self.having.is_empty(),
            "--recordings: each of these seeds has several regions"
        );
        ensure!(!ran.is_empty(), "--having: none of these seeds has {:?}", self.having);
        if !self.also.is_empty() && self.operations >= OPERATIONS {
            self.run_spare_seeds(preset, &mut ran)?;
        }
        Ok(ran)
    }

    /// Runs the seeds after the consecutive ones until no rare event is missing. Any change of the
    /// server changes what a seed reaches, so chosen seeds lose events over time. An event that needs
    /// a certain fault is looked for only in seeds that plan the fault.
    fn run_spare_seeds(&self, preset: Preset, ran: &mut Vec<(u64, Report)>) -> Result<()> {
        let mut unused = (self.seed + self.seeds..u64::MAX).filter(|it| !self.also.contains(it));
        for _ in 0..SPARE_SEEDS_MAX / SPARE_SEEDS_AT_ONCE {
            let mut missing = missing_events(preset, ran);
            if missing.is_empty() || ran.iter().any(|it| is_violated(&it.1)) {
                break;
            }
            let hints: Vec<_> = missing.iter().filter_map(|it| hint_for(it)).collect();
            let suits = |seed: &u64| {
                let summary = self.plan(*seed, preset).summary();
                hints.is_empty() || hints.iter().any(|it| summary.contains(it))
            };
            let suitable = unused.by_ref().take(SEARCHED_PLANS_MAX).filter(suits);
            let seeds: Vec<_> = suitable.take(SPARE_SEEDS_AT_ONCE).collect();
            for (seed, report) in self.run_some(preset, 0, &seeds)? {
                for event in missing.extract_if(.., |it| report.counts.contains_key(it)) {
                    eprintln!("to save time, add --also {seed}, which reaches {event:?}");
                }
                ran.push((seed, report));
            }
        }
        Ok(())
    }

    /// Runs this many consecutive seeds and then `others`, up to the first that fails unless
    /// `--keep-going` is given.
    fn run_some(
        &self,
        preset: Preset,
        consecutive: u64,
        others: &[u64],
    ) -> Result<Vec<(u64, Report)>> {
        let run = |number: u64| -> Option<Result<(u64, Report)>> {
            let further = number.checked_sub(consecutive).and_then(|it| usize::try_from(it).ok());
            let seed = further.map_or_else(|| self.seed + number, |at| others[at]);
            let mut plan = self.plan(seed, preset);
            let directory = self.recordings.as_ref().map(|it| it.join(format!("seed-{seed}")));
            if let Some(directory) = &directory {
                plan = plan.recorded(directory.clone())?;
            }
            let has = |text: &String| plan.summary().to_lowercase().contains(&text.to_lowercase());
            if !self.having.iter().all(has) {
                return None;
            }
            if let Some(Err(error)) = directory.as_deref().map(create_directory) {
                return Some(Err(error));
            }
            let report = server::run(&plan, self.log.then_some(|line| eprintln!("{line}")));
            // Report the failure at once, because the summary of a long batch may be an hour away.
            if let Some(violation) = report.violation.as_ref().filter(|_| self.keep_going) {
                eprintln!("{} fails: {}", violation.check, self.replay(seed, preset));
            }
            Some(Ok((seed, report)))
        };
        let is_last = |ran: &Option<Result<(u64, Report)>>| match ran {
            Some(Ok((_, report))) => is_violated(report) && !self.keep_going,
            Some(Err(_)) => true,
            None => false,
        };
        let count = consecutive.saturating_add(others.len() as u64);
        run_seeds(0..count, self.threads, run, is_last).into_iter().flatten().collect()
    }

    fn plan(&self, seed: u64, preset: Preset) -> Plan {
        let plan = Plan::of_seed(seed, self.operations, preset);
        if self.encrypted { plan.encrypted() } else { plan }
    }

    /// Runs the batch, prints its results, and returns the exit code.
    pub(crate) fn run(&self) -> Result<u8> {
        let Self { seed: first, seeds, .. } = *self;
        ensure!(seeds > 0, "--seeds 0: at least one seed is needed");
        ensure!(
            first.checked_add(seeds).is_some(),
            "--seed {first} --seeds {seeds}: beyond the last seed"
        );
        if let Some(path) = &self.trace {
            // Report an unwritable file before the run. Open it for appending, so that an existing
            // file keeps its content until the run is over.
            let opened = std::fs::File::options().create(true).append(true).open(path);
            opened.with_context(|| format!("cannot write {}", path.display()))?;
        }
        self.recordings.as_deref().map_or(Ok(()), create_directory)?;
        let (preset, start) = (self.preset, Instant::now());
        let reports = self.run_all(preset)?;
        if let Some(path) = &self.trace {
            write_trace(path, "")?;
        }
        let seconds = start.elapsed().as_secs_f64();
        let sum = Sum::of(&reports);
        let is_large = self.operations >= OPERATIONS
            && reports.len() >= EVERY_EVENT_SEEDS
            && self.having.is_empty()
            && self.recordings.is_none();
        let must_reach_all = is_large || reports.len() as u64 > seeds;
        let missing = if must_reach_all { missing_events(preset, &reports) } else { Vec::new() };
        let failed: Vec<_> = reports.iter().filter(|it| it.1.violation.is_some()).collect();
        let violated = failed.iter().find(|it| is_violated(&it.1)).map(|it| it.0);
        let is_shrunk = !self.log && self.recordings.is_none();
        if let Some(seed) = violated.filter(|_| is_shrunk && self.shrink_runs > 0) {
            eprintln!("shrinking a run that fails: {}", self.replay(seed, preset));
        }
        let wants_story = self.story || self.trace.is_some();
        let drawn = violated
            .filter(|_| is_shrunk && self.story_steps > 0 || wants_story)
            .or(wants_story.then_some(reports[0].0));
        let story = drawn.map(|seed| self.story_of(&self.plan(seed, preset))).transpose()?;
        let (code, verdict) = match violated {
            Some(_) => (VIOLATED, "violated"),
            None if failed.is_empty() && missing.is_empty() => (HOLDS, "holds"),
            None => (VOID, "void"),
        };
        let mut out = std::io::stdout().lock();
        let failures = failed.iter().filter_map(|(seed, it)| Some((*seed, it.violation.as_ref()?)));
        if self.json {
            let events = sum.counts.iter().map(|(name, (count, seeds))| {
                let first_seed = sum.first_seeds[name];
                (
                    (*name).to_owned(),
                    json!({ "count": count, "seeds": seeds, "first_seed": first_seed }),
                )
            });
            let failures = failures.map(|(seed, it)| json!({ "seed": seed, "check": it.check, "detail": it.detail, "replay": self.replay(seed, preset) }));
            let document = json!({
                "version": 1,
                "verdict": verdict,
                "seeds": reports.len(),
                "virtual_ms": sum.virtual_ms,
                "seconds": seconds,
                "digest": format!("{:016x}", sum.digest),
                "events": events.collect::<serde_json::Map<_, _>>(),
                "events_missing": missing,
                "exemptions": sum.exemptions(),
                "violations": failures.collect::<Vec<_>>(),
                "diagram": story,
            });
            writeln!(out, "{document:#}")?;
            return Ok(code);
        }
        sum.write(&mut out, reports.len())?;
        for name in missing {
            writeln!(out, "void: no seed has reached {name:?}")?;
        }
        story.iter().try_for_each(|it| writeln!(out, "\n{it}"))?;
        let passed = reports.iter().filter(|it| it.1.violation.is_none()).count();
        for (seed, violation) in failures {
            writeln!(
                out,
                "seed {seed}: {}: {}\n  replay: {}",
                violation.check,
                violation.detail,
                self.replay(seed, preset)
            )?;
        }
        let (ran, virtual_seconds) = (reports.len(), sum.virtual_ms / 1_000);
        writeln!(
            out,
            "{virtual_seconds} s of virtual time in {seconds:.1} s; digest {:016x}",
            sum.digest
        )?;
        writeln!(out, "{passed} of {ran} seeds pass")?;
        Ok(code)
    }

    /// Returns the command line that reruns one seed.
    fn replay(&self, seed: u64, preset: Preset) -> String {
        let mut words = vec![format!("{} server --seed {seed} --seeds 1", super::program())];
        words.extend(
            (self.operations != OPERATIONS).then(|| format!("--operations {}", self.operations)),
        );
        let name = preset.to_possible_value().filter(|_| preset != Preset::All);
        words.extend(name.map(|it| format!("--preset {}", it.get_name())));
        words.extend(self.encrypted.then(|| "--encrypted".to_owned()));
        words.extend(self.recordings.as_ref().map(|_| "--recordings DIRECTORY".to_owned()));
        words.join(" ")
    }

    /// Shrinks a plan if it fails, and returns a description of the plan with a diagram of its run.
    fn story_of(&self, plan: &Plan) -> Result<String> {
        let runs_max = if self.log { 0 } else { self.shrink_runs };
        let (plan, mut story) = (server::shrink(plan, runs_max), String::new());
        writeln!(story, "{} operations and {} faults:", plan.operations(), plan.faults().len())?;
        let mut lines = plan.faults();
        if plan.operations() <= LISTED_OPERATIONS_MAX {
            lines.extend(plan.operation_lines());
        }
        lines.iter().try_for_each(|line| writeln!(story, "  {line}"))?;
        if let Some(path) = &self.trace {
            write_trace(path, &server::draw(&plan, usize::MAX).to_json())?;
        }
        if self.log_shrunk {
            drop(server::run(&plan, Some(|line| eprintln!("{line}"))));
        }
        Ok(story + "\n" + &diagram::text(&server::draw(&plan, self.story_steps)))
    }
}
