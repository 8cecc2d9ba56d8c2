//! The client for a node's backup routes.

use super::output::{Output, text};
use crate::cli::endpoint::{self, Signer, Trust};
use crate::cli::key::Key;
use crate::cli::simulated::console;
use crate::cli::status;
use hyper::Method;
use ringleader_platform::exit::Failure;
use serde_json::{Value, json};
use std::cell::OnceCell;
use std::io;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The timeout of a request. It is longer than a node takes to transfer one file of a `/kv` table.
const TIMEOUT: Duration = Duration::from_mins(5);

/// How long a request is retried while the cluster answers that it is unavailable.
const UNAVAILABLE_MAX: Duration = Duration::from_mins(1);

const ROUTES: &str = "/ringleader/backups";

const INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, clap::Args)]
pub(super) struct Address {
    /// The API address of a node.
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8000")]
    endpoint: String,
    #[command(flatten)]
    key: Key,
    #[command(flatten)]
    trust: Trust,
}

impl Address {
    fn silent(&self, error: &io::Error) -> Failure {
        Failure::NoAnswer(format!("{}: {error}", self.endpoint))
    }

    pub(super) fn connect<'a>(&'a self, output: &'a Output) -> Result<Cluster<'a>, Failure> {
        if let Some(console) = console() {
            let (id, has_regions) = (console.cluster(), false.into());
            return Ok(Cluster { id, address: self, signer: None, has_regions, output });
        }
        let status =
            endpoint::status(&self.endpoint, &self.trust).map_err(|it| self.silent(&it))?;
        let id = status["cluster"].as_str().map(str::to_owned);
        let signer = self.key.signer_for(&status)?;
        Ok(Cluster { id, address: self, signer, has_regions: OnceCell::new(), output })
    }
}

pub(super) struct Cluster<'a> {
    pub(super) id: Option<String>,
    address: &'a Address,
    signer: Option<Signer>,
    has_regions: OnceCell<bool>,
    pub(super) output: &'a Output,
}

/// Returns a failed job, as a placeholder for a job that did not start.
pub(super) fn failed(error: &str) -> Value {
    json!({ "state": "failed", "error": error })
}

pub(super) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

impl Cluster<'_> {
    /// Returns whether the cluster is connected to other regions.
    pub(super) fn has_regions(&self) -> bool {
        *self.has_regions.get_or_init(|| {
            let report = status::regions(&self.address.endpoint, &self.address.trust);
            report.is_ok_and(|it| it["regions"] != json!({}))
        })
    }

    pub(super) fn send(&self, method: Method, route: &str) -> Result<(u16, Value), Failure> {
        let (Address { endpoint: at, trust, .. }, path) =
            (self.address, format!("{ROUTES}{route}"));
        match endpoint::exchange(at, (method, &path), TIMEOUT, trust, self.signer.as_ref()) {
            Ok((403, refusal)) => Err(Failure::Configuration(text(&refusal["reason"]))),
            Err(error) if error.kind() == io::ErrorKind::Other => {
                let cause = "the node gave no answer; it has stopped, or runs an earlier release";
                Err(self.address.silent(&io::Error::other(cause)))
            }
            answer => answer.map_err(|it| self.address.silent(&it)),
        }
    }

    /// Sends a request, and retries while the node answers that it is temporarily unavailable. A
    /// refusal is returned as a failed job.
    pub(super) async fn ask(&self, method: Method, route: &str) -> Result<Value, Failure> {
        let begun = Instant::now();
        loop {
            let (status, document) = match console() {
                Some(console) => console.ask(method.as_str(), &format!("{ROUTES}{route}")).await,
                None => self.send(method.clone(), route)?,
            };
            let reason = text(&document["reason"]);
            match status {
                200 => return Ok(document),
                503 if begun.elapsed() > UNAVAILABLE_MAX => return Err(Failure::NoAnswer(reason)),
                503 => self.output.progress(&format!("waiting: {reason}")),
                _ => return Ok(failed(&reason)),
            }
            sleep(INTERVAL).await;
        }
    }

    /// Polls one of the backup coordinator's jobs until it ends, and prints its progress.
    pub(super) async fn follow(&self, table: &str, mut job: Value) -> Result<Value, Failure> {
        while job["state"] == "running" {
            sleep(INTERVAL).await;
            let report = self.ask(Method::GET, "").await?;
            let Some(now) = list(&report["jobs"]).iter().find(|it| it["id"] == job["id"]) else {
                return Ok(failed("the cluster no longer reports its job"));
            };
            for member in ["state", "percent", "items", "bytes", "error"] {
                job[member] = now[member].clone();
            }
            self.output.job(table, &job);
        }
        Ok(job)
    }
}
