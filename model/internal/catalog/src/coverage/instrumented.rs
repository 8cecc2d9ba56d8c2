//! Builds the checker with the compiler's coverage counters, runs models in it, and reads the counters with LLVM's tools.

use crate::mutation::{cargo, target_directory};
use anyhow::{Context, Result, ensure};
use ringleader_engine::cli::output::remark;
use serde_json::Value;
use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Calls the compiler for the workspace's own crates. The protocols are generic, so their counters exist only if the
/// crates that instantiate them are instrumented too. The search engines are not, which keeps them fast.
const WRAPPER: &str = r#"#!/bin/sh
case "$CARGO_PKG_NAME" in
  ringleader-core | ringleader-protocols | ringleader-database-models | ringleader-catalog | ringleader-refinement)
    exec "$@" -Cinstrument-coverage FLAGS ;;
  *) exec "$@" FLAGS ;;
esac
"#;

/// Which of two builds to use.
#[derive(Clone, Copy)]
pub(super) enum Build {
    /// Several times quicker to compile, and about ten times slower to run.
    Unoptimized,
    /// As optimized as the checker itself.
    Optimized,
}

/// The beginning of a stretch of source text, which lasts until the next segment of its file.
#[derive(Clone, Copy)]
pub(super) struct Segment {
    /// The line, and the byte within it, both counted from 1.
    pub(super) start: (usize, usize),
    /// Whether the stretch has run. `None` if it has no counter.
    pub(super) has_run: Option<bool>,
}

/// The segments of each file, by its path relative to the workspace root.
pub(super) type Segments = BTreeMap<String, Vec<Segment>>;

/// An instrumented build of `model`, and its runs.
pub(super) struct Instrumented {
    root: PathBuf,
    directory: PathBuf,
    profdata: PathBuf,
    cov: PathBuf,
    /// The arguments of each `check` that has not begun.
    waiting: VecDeque<Vec<String>>,
    /// The checks that are running, each with the file to which it will write its counters.
    running: Vec<(Child, PathBuf)>,
    /// Keeps another process from using the directory.
    _lock: File,
}

impl Instrumented {
    pub(super) fn build(root: &Path, build: Build, checks: Vec<Vec<String>>) -> Result<Self> {
        let (profdata, cov) = (tool(root, "llvm-profdata")?, tool(root, "llvm-cov")?);
        let (name, flags) = match build {
            Build::Unoptimized => ("unoptimized", "-Copt-level=0"),
            Build::Optimized => ("optimized", ""),
        };
        let directory = target_directory(root).join("model-coverage").join(name);
        let lock = prepare(&directory, &WRAPPER.replace("FLAGS", flags))
            .with_context(|| format!("cannot write to {}", directory.display()))?;
        remark(&format!("building an {name} checker with coverage counters\n"));
        let mut cargo = cargo(&["build", "--quiet", "--workspace", "--bin", "model"]);
        // The wrapper gives the workspace's crates files of their own, so third-party crates can be shared.
        cargo.env("RUSTC_WORKSPACE_WRAPPER", directory.join("rustc")).current_dir(root);
        cargo
            .env("CARGO_BUILD_BUILD_DIR", target_directory(root))
            .env("CARGO_TARGET_DIR", &directory);
        printed(&mut cargo)?;
        let (root, waiting) = (root.to_owned(), checks.into());
        Ok(Self { root, directory, profdata, cov, waiting, running: Vec::new(), _lock: lock })
    }

    /// Runs checks until one ends, and adds its counters to the others. Returns false if no check is left, or the
    /// deadline has passed.
    ///
    /// Each check has one thread, because threads would race for the counters. The compiler derives some counts from
    /// others by subtraction, so a lost increment could make a line seem to have run.
    pub(super) fn advance(&mut self, deadline: Option<Instant>) -> Result<bool> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        while self.running.len() < cores
            && let Some(arguments) = self.waiting.pop_front()
        {
            let file = self.directory.join(format!("counts/{}.profraw", self.waiting.len()));
            let mut check = Command::new(self.directory.join("debug/model"));
            check.arg("check").args(arguments).args(["--threads=1", "--traces"]);
            check.arg(self.directory.join("counts")).env("LLVM_PROFILE_FILE", &file);
            check.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
            self.running
                .push((check.spawn().context("cannot start the instrumented checker")?, file));
        }
        while !self.running.is_empty() && deadline.is_none_or(|it| Instant::now() < it) {
            for position in 0..self.running.len() {
                let Some(status) = self.running[position].0.try_wait()? else { continue };
                let (_, file) = self.running.swap_remove(position);
                ensure!(
                    matches!(status.code(), Some(0 | 1 | 3 | 4)),
                    "the instrumented checker ended with {status}"
                );
                let (mut merge, total) = (Command::new(&self.profdata), self.total());
                merge.args(["merge", "-sparse", "-o"]).args([&total, &file]);
                printed(merge.args(total.exists().then_some(&total)))?;
                fs::remove_file(file)?;
                return Ok(true);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(false)
    }

    /// Returns whether every check has ended.
    pub(super) fn is_done(&self) -> bool {
        self.waiting.is_empty() && self.running.is_empty()
    }

    /// Returns what the checks that have ended ran of these files.
    pub(super) fn segments<'f>(&self, files: impl Iterator<Item = &'f str>) -> Result<Segments> {
        let mut export = Command::new(&self.cov);
        export
            .args(["export", "-skip-functions", "-skip-expansions", "-instr-profile"])
            .arg(self.total());
        export.arg(self.directory.join("debug/model")).args(files).current_dir(&self.root);
        let document: Value = serde_json::from_str(&printed(&mut export)?)?;
        let root = self.root.canonicalize()?;
        let of_file = |file: &Value| {
            let path = Path::new(file["filename"].as_str()?).strip_prefix(&root).ok()?;
            let segments = file["segments"].as_array()?.iter().filter_map(segment);
            Some((path.to_string_lossy().into_owned(), segments.collect()))
        };
        Ok(document["data"][0]["files"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(of_file)
            .collect())
    }

    fn total(&self) -> PathBuf {
        self.directory.join("counts/total.profdata")
    }
}

impl Drop for Instrumented {
    fn drop(&mut self) {
        for (child, _) in &mut self.running {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Reads one of `llvm-cov`'s segments: a line, a column, a count, and whether it has a count, begins a region, or is a gap.
fn segment(fields: &Value) -> Option<Segment> {
    let number = |at: usize| usize::try_from(fields[at].as_u64()?).ok();
    let is_counted = fields[3] == true && fields[5] == false;
    Some(Segment { start: (number(0)?, number(1)?), has_run: is_counted.then(|| fields[2] != 0) })
}

/// Locks the directory, writes the wrapper, and removes the counters of an earlier run.
fn prepare(directory: &Path, script: &str) -> std::io::Result<File> {
    let (counts, wrapper) = (directory.join("counts"), directory.join("rustc"));
    fs::create_dir_all(&counts)?;
    let lock = File::create(directory.join("lock"))?;
    lock.lock()?;
    fs::remove_dir_all(&counts)?;
    fs::create_dir(&counts)?;
    if !fs::read_to_string(&wrapper).is_ok_and(|it| it == script) {
        fs::write(&wrapper, script)?;
        fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755))?;
    }
    Ok(lock)
}

/// Finds a tool of the compiler's own version of LLVM, where rustup puts it or on the `PATH`. No other version reads the
/// counters.
fn tool(root: &Path, name: &str) -> Result<PathBuf> {
    let rustc =
        |arguments: &[&str]| printed(Command::new("rustc").args(arguments).current_dir(root));
    let about = rustc(&["-vV"])?;
    let version = about.lines().find_map(|it| it.strip_prefix("LLVM version: ")?.split('.').next());
    let version = version.context("rustc names no version of LLVM")?;
    let installed = Path::new(rustc(&["--print", "target-libdir"])?.trim()).with_file_name("bin");
    let fits = |tool: &PathBuf| {
        printed(Command::new(tool).arg("--version"))
            .is_ok_and(|it| it.contains(&format!("version {version}.")))
    };
    [installed.join(name), name.into()].into_iter().find(fits).with_context(|| {
        format!("there is no {name} of LLVM {version}: run `rustup component add llvm-tools`, or put that version on the PATH")
    })
}

/// Runs a program, and returns its standard output.
pub(super) fn printed(command: &mut Command) -> Result<String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output =
        command.stdin(Stdio::null()).output().with_context(|| format!("cannot start {name}"))?;
    ensure!(
        output.status.success(),
        "{name} failed: {}",
        String::from_utf8_lossy(&output.stderr).trim_end()
    );
    Ok(String::from_utf8_lossy_owned(output.stdout))
}
