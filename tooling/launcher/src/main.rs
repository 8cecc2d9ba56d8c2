//! The program behind every cargo alias: `launch PROGRAM ARGUMENT...` builds a program of the workspace and runs it.
//!
//! `cargo run` cannot do that job, because it selects the dependencies' features for one package, and so compiles the
//! dependencies again for each program. The launcher has no dependencies, and builds with `--workspace`.

mod first_run;

use std::env;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};

/// Each program with its package.
const PROGRAMS: [(&str, &str); 7] = [
    ("jepsen", "jepsen-harness"),
    ("lincheck", "ringleader-lincheck"),
    ("model", "ringleader-catalog"),
    ("prove", "ringleader-refinement"),
    ("ringleader", "ringleader"),
    ("simulate", "ringleader-sim"),
    ("verify", "jepsen-harness"),
];

/// The exit code for a program that is missing or did not build, as in `cargo run`.
const BROKEN: u8 = 101;

fn main() -> ExitCode {
    eprintln!("error: {}", launch().unwrap_or_else(|error| error));
    ExitCode::from(BROKEN)
}

/// Replaces this process with the program. Returns only if the program could not be built or started.
fn launch() -> io::Result<io::Error> {
    let mut arguments = env::args_os().skip(1);
    let name = arguments.next().unwrap_or_default();
    let Some((program, package)) = PROGRAMS.into_iter().find(|it| name == it.0) else {
        let known = PROGRAMS.map(|it| it.0).join(", ");
        return Err(io::Error::other(format!("the first argument must be one of {known}")));
    };
    let this = env::current_exe()?;
    let mut arguments: Vec<OsString> = arguments.collect();
    if program == "verify" {
        // Arguments can ask for something other than the models, such as `--help` or a mutant.
        if arguments.is_empty() && !this.with_file_name(program).exists() {
            build(&["model"], &this)?;
            arguments = first_run::check_models(this.parent().unwrap_or(&this))?;
        }
        // `verify` builds the remaining programs itself, while it checks the models.
        build(&["model", "verify"], &this)?;
    } else if program == "model" && arguments.iter().any(|it| it == "--protocol") {
        // The check of a protocol ends with `prove`, which is built sooner beside `model` than after it.
        build(&["model", "prove"], &this)?;
    } else {
        build(&[program], &this)?;
    }
    // A program reads its package's name, as `cargo run` sets it, to learn that it runs from a checkout.
    Ok(Command::new(this.with_file_name(program))
        .args(arguments)
        .env("CARGO_PKG_NAME", package)
        .exec())
}

/// Builds these programs in the profile of the launcher, and so into its directory.
fn build(programs: &[&str], launcher: &Path) -> io::Result<()> {
    let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // Some build scripts run again when these variables change, and everything above them is compiled again.
    for (name, _) in env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|it| name.to_string_lossy().starts_with(it))
        {
            command.env_remove(name);
        }
    }
    let profile = launcher.parent().and_then(Path::file_name).filter(|it| *it != "debug");
    command.args(["build", "--workspace", "--profile"]).arg(profile.unwrap_or(OsStr::new("dev")));
    command.args(programs.iter().flat_map(|program| ["--bin", program]));
    if !command.status()?.success() {
        return Err(io::Error::other(format!("cargo could not build {}", programs.join(" and "))));
    }
    Ok(())
}
