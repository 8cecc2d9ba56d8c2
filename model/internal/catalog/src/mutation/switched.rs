//! A single build that contains all mutants. Each run selects one mutant by name.

use super::schemata::{Branch, SWITCH};
use super::scratch_workspace::{Changes, ScratchWorkspace};
use super::{Mutant, Test};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Cargo arguments that turn off the core's assertions when building the checker and `prove`. A
/// mutant must be killed by a property, so an assertion must not end the search before that
/// property is violated.
const WITHOUT_CORE_ASSERTIONS: [&str; 4] = [
    "--config=profile.dev.package.ringleader-protocols.debug-assertions=false",
    "--config=profile.dev.package.ringleader-protocols.overflow-checks=false",
    "--config=profile.dev.package.ringleader-core.debug-assertions=false",
    "--config=profile.dev.package.ringleader-core.overflow-checks=false",
];

/// The programs and tests of a workspace, with every mutant behind one run-time switch.
///
/// The build always contains all mutants, even if only some are tried, so that later runs need not
/// recompile. A mutant that cannot be switched, or does not compile behind the switch, is patched
/// into the source while it is being tried.
#[non_exhaustive]
pub struct SwitchedBuild {
    scratch_workspace: ScratchWorkspace,
    /// The mutants to put behind the switch. A mutant that fails to compile there is removed from
    /// this list.
    mutants: Vec<Mutant>,
    /// The names of the mutants that are behind the switch when no other mutant is patched in.
    switched: BTreeSet<String>,
    /// The mutant that is patched into the copy now.
    patched: Option<String>,
    /// The branches that the copy holds now, with their files.
    branches: Vec<(PathBuf, Branch)>,
    /// The cargo command lines that have succeeded since the copy last changed.
    built: BTreeSet<String>,
    /// The destination of cargo's progress output.
    progress: fn() -> Stdio,
    /// Keeps another process from changing the copy.
    _lock: File,
}

impl SwitchedBuild {
    /// Copies the workspace and inserts the mutants. Waits while another process is using the copy.
    ///
    /// # Errors
    ///
    /// If a file cannot be read or written.
    pub fn open(root: &Path, mutants: Vec<Mutant>) -> Result<Self> {
        Self::in_scratch_workspace(ScratchWorkspace::of(root), mutants, Stdio::inherit)
    }

    fn in_scratch_workspace(
        scratch_workspace: ScratchWorkspace,
        mutants: Vec<Mutant>,
        progress: fn() -> Stdio,
    ) -> Result<Self> {
        let lock = lock(&scratch_workspace.directory);
        let lock =
            lock.with_context(|| format!("cannot lock {}", scratch_workspace.directory.display()))?;
        let mut build = Self {
            scratch_workspace,
            mutants,
            switched: BTreeSet::new(),
            patched: None,
            branches: Vec::new(),
            built: BTreeSet::new(),
            progress,
            _lock: lock,
        };
        build.plant(None)?;
        build.switched = build.branches.iter().map(|(_, it)| it.label.clone()).collect();
        Ok(build)
    }

    /// Returns whether a mutant runs from the common build.
    #[must_use]
    pub(crate) fn is_switched(&self, mutant: &Mutant) -> bool {
        self.switched.contains(&mutant.name)
    }

    /// Builds a program, and returns a command that runs it with this mutant or with none.
    ///
    /// # Errors
    ///
    /// If the mutant does not apply, or the program does not build.
    pub fn program(&mut self, name: &str, mutant: Option<&Mutant>) -> Result<Command> {
        let (settings, profile) = match name {
            "model" | "prove" => (&WITHOUT_CORE_ASSERTIONS[..], "debug"),
            // The simulator runs long enough to be worth an optimized build.
            "simulate" => (&["--profile=seeds"][..], "seeds"),
            _ => (&[][..], "debug"),
        };
        self.build(&[&["build", "--workspace", "--bin", name], settings].concat(), mutant)?;
        let mut command = Command::new(self.scratch_workspace.program_of(profile, name));
        command.env(SWITCH, label(mutant));
        Ok(command)
    }

    /// Builds the programs of `model check --protocol` as a designer does, with all assertions. Returns a command that
    /// runs `model` with this mutant or with none.
    pub(crate) fn looping_checker(&mut self, mutant: Option<&Mutant>) -> Result<Command> {
        self.build(&["build", "--workspace", "--bin", "model", "--bin", "prove"], mutant)?;
        let mut command = Command::new(self.scratch_workspace.program_of("debug", "model"));
        command.env(SWITCH, label(mutant));
        Ok(command)
    }

    /// Builds a program, and returns the path of a script that runs it with this mutant in any environment. Later
    /// builds leave the script and its program as they are.
    ///
    /// # Errors
    ///
    /// If the mutant does not apply, the program does not build, or a file cannot be written.
    pub(crate) fn keep_program(&mut self, name: &str, mutant: &Mutant) -> Result<PathBuf> {
        let program = PathBuf::from(self.program(name, Some(mutant))?.get_program());
        let directory = self.scratch_workspace.directory.join("programs").join(&mutant.name);
        let kept = keep(&program, &directory, &mutant.name);
        kept.with_context(|| format!("cannot write to {}", directory.display()))
    }

    /// Builds a test, and runs it with this mutant or with none. Returns whether the test passed.
    ///
    /// # Errors
    ///
    /// If the mutant does not apply, the test does not build, or there is no such test.
    pub fn passes(&mut self, test: &Test, mutant: Option<&Mutant>) -> Result<bool> {
        self.build(&[&test.cargo_arguments()[..], &["--no-run"]].concat(), mutant)?;
        self.scratch_workspace.run_test(test, label(mutant))
    }

    /// Runs cargo on a copy that holds this mutant. If the compiler rejects the branch of any mutant, removes that
    /// branch and tries again, so that one outdated mutant does not stop the others.
    fn build(&mut self, arguments: &[&str], mutant: Option<&Mutant>) -> Result<()> {
        let line = arguments.join(" ");
        let mut has_lost_a_branch = false;
        loop {
            let patched = mutant.filter(|it| !self.is_switched(it));
            if has_lost_a_branch || patched.map(|it| &it.name) != self.patched.as_ref() {
                self.plant(patched)?;
            }
            if self.built.contains(&line) {
                return Ok(());
            }
            let mut cargo = self.scratch_workspace.cargo(arguments);
            let output = cargo.arg("--message-format=json").stderr((self.progress)()).output();
            let output = output.context("cannot start cargo")?;
            if output.status.success() {
                // Two builds of one program with different settings leave it at the same path.
                self.built.retain(|it| !(it.starts_with("build") && line.starts_with("build")));
                self.built.insert(line);
                return Ok(());
            }
            let errors = compiler_errors(&String::from_utf8_lossy(&output.stdout));
            let rejected = self.rejected(&errors);
            let text: String = errors.iter().filter_map(|it| it["rendered"].as_str()).collect();
            // In a patched build, blame the patch for every error, even one reported in another
            // mutant's branch.
            has_lost_a_branch = patched.is_none() && !rejected.is_empty();
            ensure!(
                has_lost_a_branch,
                "cargo {line} fails in {}\n{text}",
                self.scratch_workspace.copy().display()
            );
            for name in &rejected {
                eprintln!(
                    "the mutant {name} does not compile behind the switch; building without it"
                );
                self.switched.remove(name);
            }
            self.mutants.retain(|it| !rejected.contains(&it.name));
        }
    }

    /// Writes the workspace copy with all mutants behind the switch, and with `patched`, if any,
    /// patched into the source.
    fn plant(&mut self, patched: Option<&Mutant>) -> Result<()> {
        let changes = patched.map_or(Ok(Changes::new()), |it| self.scratch_workspace.patch(it))?;
        let labelled = self.mutants.iter().map(|it| (it.name.clone(), it));
        self.built.clear();
        self.patched = patched.map(|it| it.name.clone());
        self.branches = self.scratch_workspace.plant_switched(changes, labelled)?;
        Ok(())
    }

    /// Returns the names of the mutants in whose branches these errors lie. If an error lies outside all branches, the
    /// checkout itself does not compile, and no mutant is to blame.
    fn rejected(&self, errors: &[Value]) -> BTreeSet<String> {
        let mutant_at = |(file, line): (&str, usize)| {
            let holds =
                |it: &&(PathBuf, Branch)| it.0 == Path::new(file) && it.1.lines.contains(&line);
            self.branches.iter().find(holds).map(|(_, branch)| branch.label.clone())
        };
        let located = errors.iter().map(places).filter(|places| !places.is_empty());
        let blamed = located.map(|places| places.into_iter().find_map(mutant_at));
        blamed.collect::<Option<_>>().unwrap_or_default()
    }
}

/// Returns the value of [`SWITCH`] that selects this mutant, or the empty string for no mutant.
fn label(mutant: Option<&Mutant>) -> &str {
    mutant.map_or("", |it| &it.name)
}

fn lock(directory: &Path) -> std::io::Result<File> {
    fs::create_dir_all(directory)?;
    let file = File::create(directory.join("lock"))?;
    if file.try_lock().is_err() {
        eprintln!("waiting for another run of the mutants to end");
        file.lock()?;
    }
    Ok(file)
}

/// Links a program into an empty directory, beside a script that starts the link with this value of [`SWITCH`].
/// Returns the path of the script.
fn keep(program: &Path, directory: &Path, label: &str) -> std::io::Result<PathBuf> {
    if directory.exists() {
        fs::remove_dir_all(directory)?;
    }
    fs::create_dir_all(directory)?;
    let link = directory.join("program");
    fs::hard_link(program, &link)?;
    let script = directory.join(program.file_name().unwrap_or_default());
    let [label, link] = [label, &link.to_string_lossy()].map(|it| it.replace('\'', r"'\''"));
    fs::write(&script, format!("#!/bin/sh\nexport {SWITCH}='{label}'\nexec '{link}' \"$@\"\n"))?;
    fs::set_permissions(&script, fs::metadata(program)?.permissions())?;
    Ok(script)
}

/// Returns the compiler's errors among cargo's JSON messages.
fn compiler_errors(messages: &str) -> Vec<Value> {
    let parsed = messages.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    parsed.map(|mut it| it["message"].take()).filter(|it| it["level"] == "error").collect()
}

/// Returns the files and lines that an error points to, including the calls of the macros in which it lies.
fn places(error: &Value) -> Vec<(&str, usize)> {
    let mut places = Vec::new();
    for mut span in error["spans"].as_array().into_iter().flatten() {
        while let (Some(file), Some(line)) =
            (span["file_name"].as_str(), span["line_start"].as_u64())
        {
            places.extend(usize::try_from(line).map(|line| (file, line)));
            span = &span["expansion"]["span"];
        }
    }
    places
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutation::Check;

    const SOURCE: &str = "\
const BASE: u32 = 10;

fn main() {
    let offset = 1;
    print!(\"{}\", each(&[BASE + offset]).sum::<u32>());
}

fn each(terms: &[u32]) -> impl Iterator<Item = u32> + '_ {
    terms.iter().copied()
}
";

    /// Creates a workspace with one program, which prints 11.
    fn workspace() -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("model/src")).unwrap();
        for (file, text) in [
            (
                "Cargo.toml",
                "workspace = { members = ['model'], resolver = '3', package.version = '0.1.0' }",
            ),
            ("Cargo.lock", "version = 4\npackage = [{ name = 'switched-sum', version = '0.1.0' }]"),
            (
                "model/Cargo.toml",
                "package = { name = 'switched-sum', edition = '2024', version.workspace = true }",
            ),
            ("model/src/main.rs", SOURCE),
        ] {
            fs::write(root.path().join(file), text).unwrap();
        }
        root
    }

    fn mutant(name: &str, find: &str, replace: &str) -> Mutant {
        Mutant {
            name: name.into(),
            rule: String::new(),
            source: String::new(),
            file: "model/src/main.rs".into(),
            find: find.into(),
            replace: replace.into(),
            check: Check::Simulator { seeds: 1 },
            also_in: Vec::new(),
            cluster: None,
            server: None,
        }
    }

    fn printed(mut command: Command) -> String {
        String::from_utf8(command.output().unwrap().stdout).unwrap()
    }

    #[test]
    fn each_run_has_its_own_mutant_and_no_other() {
        let root = workspace();
        let mutants = [
            mutant("it's-two", "offset = 1", "offset = 2"),
            mutant("minus", "BASE + offset", "BASE - offset"),
            mutant("constant", "u32 = 10", "u32 = 20"),
            mutant("ill-typed", "BASE + offset", "BASE + \"1\""),
            mutant("outdated", "no such text", ""),
            mutant("twice", "copied()", "map(|it| 2 * it)"),
        ];
        let [two, minus, constant, ill_typed, outdated, twice] = &mutants;
        let scratch_workspace = ScratchWorkspace::with_target(root.path(), Path::new("target"));
        let mut build =
            SwitchedBuild::in_scratch_workspace(scratch_workspace, mutants.to_vec(), Stdio::null)
                .unwrap();
        let program = build.scratch_workspace.program_of("debug", "switched-sum");
        let linked = || program.metadata().unwrap().modified().unwrap();
        let mut run = |mutant| build.program("switched-sum", mutant).map(printed);

        assert_eq!(run(None).unwrap(), "11");
        let first = linked();
        assert_eq!([run(Some(two)).unwrap(), run(Some(minus)).unwrap()], ["12", "9"]);
        assert_eq!(run(Some(twice)).unwrap(), "22");
        assert_eq!(linked(), first, "one build serves all four runs");

        assert_eq!(run(Some(constant)).unwrap(), "21");
        assert!(run(Some(ill_typed)).unwrap_err().to_string().contains("cannot add"));
        assert!(run(Some(outdated)).unwrap_err().to_string().contains("occurs 0 times"));
        assert_eq!(run(None).unwrap(), "11");
        assert_eq!(
            mutants.each_ref().map(|it| build.is_switched(it)),
            [true, true, false, false, false, true]
        );

        let kept = [two, constant].map(|it| build.keep_program("switched-sum", it).unwrap());
        assert_eq!(printed(build.program("switched-sum", None).unwrap()), "11");
        assert_eq!(kept.map(|it| printed(Command::new(it))), ["12", "21"]);
        let target = &build.scratch_workspace.directory.with_file_name("debug");
        assert!(target.is_dir() && !target.join("switched-sum").exists());
    }
}
