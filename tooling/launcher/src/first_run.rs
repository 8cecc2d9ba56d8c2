//! Checks the models before `verify` itself has been built, so that a fresh clone gives its first verdicts sooner.
//!
//! `verify` needs the HTTP client, TLS and the harness, and compiling those would delay the first verdict by more than
//! a third. The model checker needs none of them. So the first `cargo verify` builds the checker alone, runs it, and
//! then hands its results to `verify`, which does not check the models again.

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

/// Checks the quick models with the checker in the directory `programs`. Returns the arguments that pass the results
/// to `verify`.
///
/// Returns no arguments if a model does not hold. `verify` then checks the models itself, and reports the failure as it
/// does in any other run.
pub(crate) fn check_models(programs: &Path) -> io::Result<Vec<OsString>> {
    let results = programs.join("quick-models.json");
    eprintln!("checking the models at quick bounds");
    let start = Instant::now();
    let status = Command::new(programs.join("model"))
        .args(["check", "--bounds", "quick", "--json", "--traces"])
        .arg(programs.with_file_name("verify").join("traces"))
        .stdout(File::create(&results)?)
        .status()?;
    if !status.success() {
        return Ok(Vec::new());
    }
    let seconds = start.elapsed().as_secs().to_string();
    Ok(vec!["--explored".into(), results.into(), "--explored-seconds".into(), seconds.into()])
}
