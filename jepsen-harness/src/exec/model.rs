//! Tries the model of a user's workload before the load, so that a mistake in it does not cost a run.

use std::fs::File;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::Command;

use super::Unusable;
use super::process::{Process, tail};
use super::workload::Workload;
use crate::generator::Random;
use crate::judge::OwnModel;
use crate::outcome::Claim;
use crate::workload::Size;

/// The time that `lincheck` gives a model for one reply.
const REPLY_TIME: Duration = Duration::from_secs(10);

/// Asks the model of a workload, if it has one, about a write with an unknown outcome in the initial
/// state. That is the only request that the harness can make up without knowing the results.
pub(super) async fn try_out(
    workload: Workload,
    claim: &Claim,
    directory: &Path,
    size: Size,
) -> Result<()> {
    let Some(OwnModel { command, initial }) = &claim.property.model else { return Ok(()) };
    let mut traffic = workload.traffic(claim.property.level, Random::new(0), size);
    let write = std::iter::repeat_with(|| traffic.next(0, false)).find(|it| !it.f.only_reads());
    let write = workload.scoped(&write.context("the workload has no write")?);
    let state: Value = serde_json::from_str(initial)?;
    let mut request = json!({
        "state": state, "f": write.f, "key": write.key, "value": null, "unknown": true,
        "process": 0, "time": 0, "node": 0,
    });
    for (name, value) in write.fields {
        request[name] = value;
    }
    let log = directory.join(format!("model-{}.log", workload.name));
    let errors = File::create(&log).with_context(|| format!("cannot write {}", log.display()))?;
    let mut shell = Command::new("sh");
    shell.args(["-c", command]).env("PYTHONUNBUFFERED", "1");
    shell.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(errors);
    let mut process = Process::spawn(&mut shell).context("cannot start sh")?;
    let pipes = process.input.as_mut().zip(process.child.stdout.as_mut());
    let (input, output) = pipes.context("the model has no pipes")?;
    let mut reply = String::new();
    let exchange = async {
        input.write_all(format!("{request}\n").as_bytes()).await?;
        BufReader::new(output).read_line(&mut reply).await
    };
    let problem = match tokio::time::timeout(REPLY_TIME, exchange).await {
        Err(_) => {
            format!("did not reply within {} s; it must flush each line", REPLY_TIME.as_secs())
        }
        Ok(_) if serde_json::from_str::<Vec<Value>>(&reply).is_ok() => return Ok(()),
        Ok(_) if reply.is_empty() => "ended without a reply".to_owned(),
        Ok(_) => {
            let start: String = reply.trim().chars().take(200).collect();
            format!("printed {start:?} instead of a JSON array of states")
        }
    };
    let (name, log) = (workload.name, tail(&log));
    Err(Unusable(format!("workload.{name}.model {problem}\n  the request was {request}\n  {log}"))
        .into())
}
