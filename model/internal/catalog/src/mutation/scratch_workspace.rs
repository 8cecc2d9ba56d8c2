//! The copy of the workspace in which mutants are built.
//!
//! The copy reuses the checkout's build of third-party crates. Cargo identifies a workspace's own
//! crates only by relative path and version, so the copy's crates get a different version.
//! Otherwise cargo could mistake a mutated crate for the checkout's, or the reverse. The copy's
//! programs go to a separate directory.

use super::schemata::{self, Branch, SWITCH};
use super::{Mutant, Test};
use anyhow::{Context, Result, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use toml::{Table, Value};

/// A scratch copy of the workspace, in which mutants are built.
pub(crate) struct ScratchWorkspace {
    root: PathBuf,
    /// The checkout's target directory.
    checkout_target: PathBuf,
    /// The directory that holds the copy and its programs.
    pub(super) directory: PathBuf,
    /// The root manifest and the lock file, rewritten with the copy's version. Empty if some crate
    /// does not inherit the workspace's version, in which case the copy shares no build output with
    /// the checkout.
    manifests: Changes,
}

/// The contents of the files that differ from the checkout, keyed by path relative to the workspace
/// root.
pub(super) type Changes = BTreeMap<PathBuf, String>;

/// The parts of a workspace that cargo needs to build it.
const PARTS: [&str; 11] = [
    "model",
    "impl",
    "linearizability",
    "jepsen-harness",
    "tests",
    "tooling",
    "Cargo.toml",
    "Cargo.lock",
    "clippy.toml",
    "rust-toolchain.toml",
    ".cargo",
];

impl ScratchWorkspace {
    /// Computes the paths of a workspace's copy, without writing anything.
    pub(super) fn of(root: &Path) -> Self {
        Self::with_target(root, &target_directory(root))
    }

    /// Computes the paths of a copy under this target directory, which may be relative to `root`.
    pub(super) fn with_target(root: &Path, target: &Path) -> Self {
        let root = std::path::absolute(root).unwrap_or_else(|_| root.to_owned());
        let checkout_target = root.join(target);
        let manifests = with_own_version(&root).unwrap_or_default();
        Self { root, directory: checkout_target.join("mutants"), checkout_target, manifests }
    }

    /// Returns the one file that a mutant changes, with the change.
    pub(super) fn patch(&self, mutant: &Mutant) -> Result<Changes> {
        let text = self.read(&Changes::new(), &mutant.file);
        let text = text.with_context(|| format!("mutant {}", mutant.name))?;
        Ok([(mutant.file.clone(), mutant.apply(&text)?)].into())
    }

    /// Writes `changes` to the copy, and adds a branch for each mutant that can be switched.
    /// Returns those branches and their files.
    pub(super) fn plant_switched<'m>(
        &self,
        mut changes: Changes,
        labelled: impl Iterator<Item = (String, &'m Mutant)>,
    ) -> Result<Vec<(PathBuf, Branch)>> {
        let mut files: BTreeMap<&Path, Vec<(String, &Mutant)>> = BTreeMap::new();
        for (label, mutant) in labelled {
            files.entry(&mutant.file).or_default().push((label, mutant));
        }
        let (mut planted, mut root_files) = (Vec::new(), BTreeSet::new());
        for (file, mutants) in files {
            // A mutant whose file is gone fails when it is tried, and must not stop the others.
            let (Ok(text), Some(root_file)) = (self.read(&changes, file), self.root_file(file))
            else {
                continue;
            };
            let (text, branches) = schemata::plant(&text, &mutants);
            changes.insert(file.to_owned(), text);
            planted.extend(branches.into_iter().map(|branch| (file.to_owned(), branch)));
            root_files.insert(root_file);
        }
        for file in root_files {
            let text = schemata::with_switch(&self.read(&changes, &file)?);
            changes.insert(file, text);
        }
        self.write(changes)?;
        Ok(planted)
    }

    /// Runs a test that is built already, with this value of [`SWITCH`]. Returns whether the test passed.
    pub(super) fn run_test(&self, test: &Test, label: &str) -> Result<bool> {
        let mut command = self.cargo(&test.cargo_arguments());
        command.args(["--", "--include-ignored", "--exact", &test.name]).env(SWITCH, label);
        let output = command.output().context("cannot start cargo")?;
        let said = String::from_utf8_lossy(&output.stdout);
        ensure!(said.contains("running 1 test"), "{} has no test {}", test.target, test.name);
        Ok(output.status.success())
    }

    /// Returns the path at which cargo leaves a program of the copy that is built with this
    /// profile.
    pub(super) fn program_of(&self, profile: &str, name: &str) -> PathBuf {
        self.directory.join(format!("target/{profile}/{name}{}", std::env::consts::EXE_SUFFIX))
    }

    /// Returns a command that runs cargo in the copy.
    pub(super) fn cargo(&self, arguments: &[&str]) -> Command {
        let mut command = cargo(arguments);
        let target = self.directory.join("target");
        let intermediate = if self.manifests.is_empty() { &target } else { &self.checkout_target };
        command.env("CARGO_BUILD_BUILD_DIR", intermediate).env("CARGO_TARGET_DIR", &target);
        command.current_dir(self.copy());
        command
    }

    pub(super) fn copy(&self) -> PathBuf {
        self.directory.join("workspace")
    }

    /// Returns the text of a file after these changes.
    fn read(&self, changes: &Changes, file: &Path) -> Result<String> {
        let original = || fs::read_to_string(self.root.join(file));
        let text = changes.get(file).cloned().map_or_else(original, Ok);
        text.with_context(|| format!("cannot read {}", file.display()))
    }

    /// Returns the root file of the crate that a source file belongs to.
    fn root_file(&self, file: &Path) -> Option<PathBuf> {
        let sources = file.ancestors().find(|it| it.ends_with("src"))?;
        let candidates = ["lib.rs", "main.rs"].map(|name| sources.join(name));
        candidates.into_iter().find(|it| self.root.join(it).is_file())
    }

    /// Makes the copy equal to the checkout with these changes.
    fn write(&self, mut changes: Changes) -> Result<()> {
        changes.extend(self.manifests.clone());
        for part in PARTS.map(Path::new).into_iter().filter(|it| self.root.join(it).exists()) {
            let mirrored = mirror((&self.root, &self.copy()), part, &changes);
            mirrored.with_context(|| format!("cannot copy {}", part.display()))?;
        }
        Ok(())
    }
}

impl Test {
    /// Returns the arguments with which cargo builds and runs the program that holds this test.
    pub(super) fn cargo_arguments(&self) -> Vec<&str> {
        let mut arguments = vec!["test", "--package", &self.package];
        match self.target.as_str() {
            "lib" => arguments.push("--lib"),
            "bins" => arguments.push("--bins"),
            "examples" => arguments.push("--examples"),
            target => arguments.extend(["--test", target]),
        }
        arguments
    }
}

/// Returns the directory into which cargo builds a workspace.
pub(crate) fn target_directory(root: &Path) -> PathBuf {
    let target = root.join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()));
    std::path::absolute(&target).unwrap_or(target)
}

/// Returns a command that runs cargo, even from a program that cargo has started.
pub(crate) fn cargo(arguments: &[&str]) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // Some build scripts rerun when these variables change, which would recompile every crate
    // that depends on them.
    for (name, _) in std::env::vars_os().filter(|(name, _)| describes_a_package(name)) {
        command.env_remove(name);
    }
    command.args(arguments).stdin(Stdio::null());
    command
}

fn describes_a_package(variable: &OsStr) -> bool {
    ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|it| variable.to_string_lossy().starts_with(it))
}

/// Returns the root manifest and the lock file with `+mutants` appended to the workspace's version.
/// Returns `None` unless every member inherits that version.
fn with_own_version(root: &Path) -> Option<Changes> {
    let read = |file: &Path| fs::read_to_string(root.join(file)).ok()?.parse::<Table>().ok();
    let mark = |package: &mut Value| {
        let version = package.get_mut("version")?;
        *version = format!("{}+mutants", version.as_str()?).into();
        Some(())
    };
    let [manifest_file, lock_file] = ["Cargo.toml", "Cargo.lock"].map(PathBuf::from);
    let (mut manifest, mut lock) = (read(&manifest_file)?, read(&lock_file)?);
    let workspace = manifest.get_mut("workspace")?;
    for member in workspace.get("members")?.as_array()? {
        let member = read(&Path::new(member.as_str()?).join("Cargo.toml"))?;
        member.get("package")?.get("version")?.get("workspace")?;
    }
    mark(workspace.get_mut("package")?)?;
    let locked = lock.get_mut("package")?.as_array_mut()?;
    locked.iter_mut().filter(|it| it.get("source").is_none()).try_for_each(mark)?;
    Some([(manifest_file, manifest.to_string()), (lock_file, lock.to_string())].into())
}

/// Mirrors `path` from the directory `from` to the directory `to`, applying `changes`. Writes only
/// the files that differ, because cargo recompiles any file that has been written.
fn mirror((from, to): (&Path, &Path), path: &Path, changes: &Changes) -> std::io::Result<()> {
    let (source, copy) = (from.join(path), to.join(path));
    if source.is_file() {
        let replacement = changes.get(path).map(|text| Ok(text.clone().into_bytes()));
        let bytes = replacement.unwrap_or_else(|| fs::read(&source))?;
        if !fs::read(&copy).is_ok_and(|known| known == bytes) {
            if let Some(parent) = copy.parent() {
                fs::create_dir_all(parent)?;
            }
            // An earlier copy may be read-only.
            let _ = fs::remove_file(&copy);
            fs::write(&copy, bytes)?;
        }
        // Keep the permissions, because cargo runs the compiler through an executable script in the
        // workspace.
        return fs::set_permissions(copy, source.metadata()?.permissions());
    }
    fs::create_dir_all(&copy)?;
    let mut names = BTreeSet::new();
    for entry in fs::read_dir(source)? {
        let entry = entry?;
        let name = entry.file_name();
        // Directories with such a name hold build products, not sources.
        let is_built = entry.file_type()?.is_dir() && name.to_string_lossy().starts_with("target");
        // A link to a directory is only another name for a package that is copied anyway.
        if is_built || entry.file_type()?.is_symlink() && entry.path().is_dir() {
            continue;
        }
        mirror((from, to), &path.join(&name), changes)?;
        names.insert(name);
    }
    for entry in fs::read_dir(copy)? {
        let entry = entry?;
        if names.contains(&entry.file_name()) {
            continue;
        }
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirror_writes_only_what_differs_and_removes_what_is_gone() {
        let base = tempfile::tempdir().unwrap();
        let (from, to) = (base.path().join("from"), base.path().join("to"));
        fs::create_dir_all(from.join("a/target")).unwrap();
        fs::write(from.join("a/one"), "1").unwrap();
        fs::write(from.join("a/changed"), "before").unwrap();
        let executable = std::env::current_exe().unwrap().metadata().unwrap().permissions();
        fs::set_permissions(from.join("a/one"), executable.clone()).unwrap();
        let changes = [("a/changed".into(), "after".to_owned())].into();
        let written =
            || ["a/one", "a/changed"].map(|it| to.join(it).metadata().unwrap().modified().unwrap());
        mirror((&from, &to), Path::new("a"), &changes).unwrap();
        let first = written();
        fs::write(to.join("a/two"), "2").unwrap();
        mirror((&from, &to), Path::new("a"), &changes).unwrap();
        assert_eq!(written(), first);
        assert_eq!(to.join("a/one").metadata().unwrap().permissions(), executable);
        assert_eq!(fs::read_to_string(to.join("a/changed")).unwrap(), "after");
        assert!(!to.join("a/two").exists() && !to.join("a/target").exists());
    }

    #[test]
    fn the_copy_shares_a_build_only_if_all_its_crates_get_another_version() {
        let checkout = with_own_version(&super::super::workspace_root().unwrap()).unwrap();
        assert!(checkout.values().all(|text| text.contains("+mutants\"")));

        let root = tempfile::tempdir().unwrap();
        let write = |file: &str, text: &str| fs::write(root.path().join(file), text).unwrap();
        fs::create_dir(root.path().join("a")).unwrap();
        write("Cargo.toml", "workspace = { members = ['a'], package.version = '1.0.0' }");
        write(
            "Cargo.lock",
            "package = [{ version = '1.0.0' }, { version = '2.0.0', source = 'registry' }]",
        );
        write("a/Cargo.toml", "package.version.workspace = true");
        let lock = &with_own_version(root.path()).unwrap()[Path::new("Cargo.lock")];
        assert!(lock.contains("\"1.0.0+mutants\"") && lock.contains("\"2.0.0\""), "{lock}");
        write("a/Cargo.toml", "package.version = '1.0.0'");
        assert_eq!(with_own_version(root.path()), None);
    }
}
