//! Installs an SMT solver with `pip`, and runs it as a process.

use crate::smt::has_arithmetic;
use anyhow::{Context, Result, bail, ensure};
use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

/// The z3 package. Solver versions are pinned, because the time that a proof takes depends on the
/// solver's heuristics.
const Z3: &str = "z3-solver==5.5.0.0";
const CVC5: &str = "cvc5==1.4.2";

/// How long a solver may exceed its time limit before it is killed. A solver does not check that
/// limit in every phase.
const GRACE: Duration = Duration::from_secs(5);

/// An SMT solver. It remembers what it has proved, so a file that several protocols import is proved once.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Solver {
    /// The program to run: either z3 itself, or a Python interpreter with cvc5 installed.
    program: PathBuf,
    is_cvc5: bool,
    pub(crate) time_limit: Duration,
    deadline: Option<Instant>,
    pub(crate) threads: usize,
    proved: Arc<Mutex<HashSet<String>>>,
}

/// A solver's answer for a script.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Satisfiability {
    /// The script is satisfiable. The string is the output of the commands after `check-sat`.
    Satisfiable(String),
    Unsatisfiable,
    Unknown,
}

impl Solver {
    /// Returns a solver that runs z3. Installs z3 into a Python environment under `directory`,
    /// unless an earlier call has done so.
    ///
    /// # Errors
    ///
    /// If the installation fails. The error names the command to run.
    pub fn z3(directory: &Path) -> Result<Self> {
        Ok(Self::z3_at(install(directory, Z3)?.join("z3")))
    }

    /// Returns a solver that runs cvc5, which is installed in the same way as by [`Solver::z3`].
    ///
    /// # Errors
    ///
    /// If the installation fails.
    pub fn cvc5(directory: &Path) -> Result<Self> {
        Ok(Self { is_cvc5: true, ..Self::z3_at(install(directory, CVC5)?.join("python")) })
    }

    /// Returns a solver that runs an existing z3 program.
    pub fn z3_at(program: impl Into<PathBuf>) -> Self {
        let threads = thread::available_parallelism().map_or(1, usize::from);
        Self {
            program: program.into(),
            is_cvc5: false,
            time_limit: Duration::from_mins(1),
            deadline: None,
            threads,
            proved: Arc::default(),
        }
    }

    /// Sets how long one run of the solver may take. The default is a minute.
    #[must_use]
    pub fn time_limit(self, time_limit: Duration) -> Self {
        Self { time_limit, ..self }
    }

    /// Sets a deadline for all work. A proof that has not finished by then is
    /// [`Unknown`](crate::Verdict::Unknown).
    #[must_use]
    pub fn deadline(self, deadline: Instant) -> Self {
        Self { deadline: Some(deadline), ..self }
    }

    /// Returns whether the deadline has passed.
    #[must_use]
    pub(crate) fn is_out_of_time(&self) -> bool {
        self.time_left().is_zero()
    }

    fn time_left(&self) -> Duration {
        self.deadline.map_or(Duration::MAX, |it| it.saturating_duration_since(Instant::now()))
    }

    /// Sets how many solver processes run at once. The default is one for each core.
    #[must_use]
    pub fn threads(self, threads: usize) -> Self {
        Self { threads: threads.max(1), ..self }
    }

    /// Returns the scripts of the obligations that this solver has proved.
    pub(crate) fn proved(&self) -> MutexGuard<'_, HashSet<String>> {
        self.proved.lock().expect("no thread panics while it holds the lock")
    }

    /// Runs a script. Each value of `attempt` selects different heuristics.
    pub(crate) fn ask(
        &self,
        script: &str,
        attempt: u32,
        time_limit: Duration,
    ) -> Result<Satisfiability> {
        if self.is_out_of_time() {
            return Ok(Satisfiability::Unknown);
        }
        let mut command = Command::new(&self.program);
        let time_limit = time_limit.min(self.time_limit);
        let milliseconds = time_limit.as_millis().clamp(1, u32::MAX.into());
        if self.is_cvc5 {
            command.args(["-c", include_str!("run_cvc5.py"), "produce-models=true"]);
            command.arg(format!("tlimit-per={milliseconds}")).arg(format!("seed={attempt}"));
            command.arg(if attempt == 1 { "finite-model-find=true" } else { "enum-inst=true" });
        } else {
            command.args([
                "-in",
                &format!("-t:{milliseconds}"),
                // This hard limit ends z3 even if our own process is killed.
                &format!("-T:{}", milliseconds / 1_000 + u128::from(GRACE.as_secs())),
                &format!("smt.random_seed={attempt}"),
            ]);
            // z3 finds no model of "every number has a greater one" unless it eliminates the quantifiers first.
            command.args(has_arithmetic(script).then_some("tactic.default_tactic=(then qe smt)"));
        }
        let name = self.program.display();
        let child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut child = child.with_context(|| format!("cannot start the solver {name}"))?;
        let mut input = child.stdin.take().context("the solver has no standard input")?;
        let script = script.to_owned();
        // Ignore write errors. A solver that stops reading has failed, and its output says why.
        thread::spawn(move || input.write_all(script.as_bytes()));
        let (output, errors) = (read_all(child.stdout.take()), read_all(child.stderr.take()));
        let Ok(said) = output.recv_timeout(time_limit.saturating_add(GRACE).min(self.time_left()))
        else {
            child.kill()?;
            child.wait()?;
            return Ok(Satisfiability::Unknown);
        };
        let (said, status) = (said?, child.wait()?);
        // Accept an answer only on the first line, because the solver prints any errors in the
        // script before its answer.
        let (answer, rest) = said.split_once('\n').unwrap_or((&said, ""));
        match answer.split(' ').next().unwrap_or_default() {
            "sat" => Ok(Satisfiability::Satisfiable(rest.to_owned())),
            "unsat" => Ok(Satisfiability::Unsatisfiable),
            "unknown" | "timeout" => Ok(Satisfiability::Unknown),
            _ => {
                let complaint = errors.recv()??;
                bail!("the solver {name} gave no answer ({status}): {answer} {}", complaint.trim())
            }
        }
    }
}

/// Reads a pipe to its end on a separate thread, so that the caller can stop waiting.
fn read_all(pipe: Option<impl Read + Send + 'static>) -> Receiver<io::Result<String>> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        let mut bytes = Vec::new();
        let read = pipe.map_or(Ok(0), |mut it| it.read_to_end(&mut bytes));
        sender.send(read.map(|_| String::from_utf8_lossy(&bytes).into_owned()))
    });
    receiver
}

/// Installs a package into its own Python environment, and returns the directory of that
/// environment's programs.
fn install(directory: &Path, package: &str) -> Result<PathBuf> {
    let environment = directory.join(package.replace("==", "-"));
    let (programs, marker) = (environment.join("bin"), environment.join("installed"));
    if marker.exists() {
        return Ok(programs);
    }
    let run = |command: &mut Command| {
        let output = command.stdin(Stdio::null()).output();
        let output =
            output.with_context(|| format!("cannot start {}", command.get_program().display()))?;
        let said = [output.stdout, output.stderr].concat();
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&said).trim());
        Ok(())
    };
    let install = || {
        fs::create_dir_all(directory)?;
        let lock = File::create(directory.join("lock"))?;
        lock.lock()?;
        if !marker.exists() {
            eprintln!("installing {package} from PyPI into {}", environment.display());
            run(Command::new("python3").args(["-m", "venv"]).arg(&environment))?;
            run(Command::new(programs.join("pip")).args(["install", "--quiet", package]))?;
            fs::write(&marker, "")?;
        }
        anyhow::Ok(())
    };
    install().with_context(|| {
        let environment = environment.display();
        format!("cannot install the solver with `python3 -m venv {environment} && {environment}/bin/pip install {package}`")
    })?;
    Ok(programs)
}
