//! Finds the other programs that a run needs. In a checkout cargo builds them; an installed program
//! looks in its own directory.

use std::env;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};
use serde::Deserialize;

/// A program of this workspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Program {
    /// The package that builds it.
    pub package: &'static str,
    /// Its file name.
    pub name: &'static str,
}

/// The node.
pub const SERVER: Program = Program { package: "ringleader", name: "ringleader" };
/// The model checker.
pub const MODEL: Program = Program { package: "ringleader-checker", name: "model" };

/// The package behind `cargo verify`.
const LAUNCHER: &str = "ringleader-launcher";

/// Where each of these programs is, in the same order.
///
/// # Errors
///
/// If cargo cannot build them, or, without cargo, if one is not beside this program.
pub fn find(programs: &[Program]) -> Result<Vec<PathBuf>> {
    let installed = || -> Result<Vec<_>> { programs.iter().map(|it| neighbour(it.name)).collect() };
    match env::var_os("CARGO") {
        // The launcher has just built them.
        Some(_) if is_run_as(LAUNCHER) => installed(),
        Some(cargo) if is_run_from_checkout() => build(Path::new(&cargo), programs),
        // Another project's cargo, running a test or a task that calls an installed program.
        Some(cargo) => installed().or_else(|_| build(Path::new(&cargo), programs)),
        None => installed(),
    }
}

/// Whether cargo started this program from Ringleader's workspace.
fn is_run_from_checkout() -> bool {
    is_run_as(env!("CARGO_PKG_NAME")) || is_run_as(LAUNCHER)
}

fn is_run_as(package: &str) -> bool {
    env::var_os("CARGO").is_some() && env::var_os("CARGO_PKG_NAME").is_some_and(|it| it == package)
}

/// The command that starts a program for this user: its cargo alias in a checkout, otherwise its name.
#[must_use]
pub fn invocation(name: &str) -> String {
    if is_run_from_checkout() { format!("cargo {name}") } else { name.to_owned() }
}

/// Builds the programs in one cargo run, with its progress on standard error, and returns their paths.
fn build(cargo: &Path, programs: &[Program]) -> Result<Vec<PathBuf>> {
    if programs.is_empty() {
        return Ok(Vec::new());
    }
    let mut command = Command::new(cargo);
    for (name, _) in env::vars_os().filter(|(name, _)| is_of_a_package(name)) {
        command.env_remove(name);
    }
    let output = command
        .args(["build", "--release", "--message-format=json-render-diagnostics"])
        .args(programs.iter().flat_map(|it| ["-p", it.package, "--bin", it.name]))
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("cannot start {}", cargo.display()))?;
    if !output.status.success() {
        let names: Vec<_> = programs.iter().map(|program| program.name).collect();
        bail!("cargo could not build {}", names.join(" and "));
    }
    let messages = String::from_utf8_lossy(&output.stdout);
    let path = |program: &Program| {
        executable(&messages, program.name)
            .with_context(|| format!("cargo built no program called {}", program.name))
    };
    programs.iter().map(path).collect()
}

/// Whether cargo set this variable to tell the package that it runs about itself. Some build scripts
/// (that of *ring*) run again when it changes, and everything above them is compiled once more.
fn is_of_a_package(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")
}

/// A message of cargo; of the many kinds only artifacts with an executable matter.
#[derive(Deserialize)]
struct Message {
    executable: Option<PathBuf>,
    target: Option<Target>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
}

fn executable(messages: &str, name: &str) -> Option<PathBuf> {
    messages
        .lines()
        .filter_map(|line| serde_json::from_str::<Message>(line).ok())
        .filter(|message| message.target.as_ref().is_some_and(|target| target.name == name))
        .find_map(|message| message.executable)
}

/// The program of this name in the same directory as this one.
fn neighbour(name: &str) -> Result<PathBuf> {
    let this = env::current_exe().context("cannot find out where this program is")?;
    let path = this.with_file_name(name);
    if !path.is_file() {
        bail!(
            "there is no program {}; install Ringleader's programs into one directory, with the command in its README",
            path.display()
        );
    }
    Ok(path)
}

/// Where results go by default: `target/<name>` of the build this program comes from
/// (it runs as `target/release/verify`), else `<name>` in the current directory.
#[must_use]
pub fn results_directory(name: &str) -> PathBuf {
    let profile = env::current_exe().ok().and_then(|this| this.parent().map(Path::to_owned));
    match profile {
        Some(profile) if profile.ends_with("release") || profile.ends_with("debug") => {
            profile.with_file_name(name)
        }
        _ => PathBuf::from(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_executable_is_found_among_cargos_messages() {
        let messages = r#"{"reason":"compiler-artifact","target":{"name":"ringleader"},"executable":null}
not a message at all
{"reason":"compiler-artifact","target":{"name":"ringleader"},"executable":"/t/release/ringleader"}
{"reason":"compiler-artifact","target":{"name":"model"},"executable":"/t/release/model"}
{"reason":"build-finished","success":true}"#;
        assert_eq!(executable(messages, "ringleader"), Some("/t/release/ringleader".into()));
        assert_eq!(executable(messages, "model"), Some("/t/release/model".into()));
        assert_eq!(executable(messages, "other"), None);
    }
}
