//! The program behind `cargo verify`. An alias can build only one program, so it builds this one, which has no
//! dependencies. This builds `verify`, the server, the checker and the simulator together, and then becomes `verify`.

use std::env;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

/// Each package with its program.
const PROGRAMS: [(&str, &str); 4] = [
    ("jepsen-harness", "verify"),
    ("ringleader", "ringleader"),
    ("ringleader-checker", "model"),
    ("ringleader-sim", "simulate"),
];

/// The exit code of `verify` for a program that is missing or did not build.
const BROKEN: u8 = 101;

fn main() -> ExitCode {
    eprintln!("error: {}", launch().unwrap_or_else(|error| error));
    ExitCode::from(BROKEN)
}

/// Returns only if `verify` could not be started.
fn launch() -> io::Result<io::Error> {
    let mut build = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // Some build scripts run again when these variables change, and everything above them is compiled once more.
    for (name, _) in env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|it| name.to_string_lossy().starts_with(it))
        {
            build.env_remove(name);
        }
    }
    let this = env::current_exe()?;
    build.args(["build", "--release", "--manifest-path"]);
    build.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml"));
    build.args(PROGRAMS.iter().flat_map(|(package, program)| ["-p", package, "--bin", program]));
    if !build.status()?.success() {
        return Err(io::Error::other(
            "cargo could not build verify, ringleader, model and simulate",
        ));
    }
    Ok(Command::new(this.with_file_name("verify")).args(env::args_os().skip(1)).exec())
}
