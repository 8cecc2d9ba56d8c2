//! `ringleader backup verify`, and `copy`, which verifies what it copies.

use super::output::{Output, text};
use super::sources::{Sources, describe, label, unusable};
use crate::archive::Archive;
use crate::archive::audit::{Audit, Counts};
use crate::config::archive::{Location, S3};
use crate::exit::Failure;
use serde_json::json;
use std::cell::Cell;

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  ringleader backup verify --archive s3://backups/prod
  ringleader backup verify --archive /mnt/backups --table orders --json

Exit codes: 0 intact, 1 a file is damaged or missing, 2 bad arguments, 4 the archive cannot be used.")]
pub(super) struct Arguments {
    #[command(flatten)]
    sources: Sources,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  ringleader backup copy --archive /mnt/backups --to s3://offsite/prod
  ringleader backup copy --archive s3://backups/prod --to orders-archive --table orders

Run it again to resume, to bring the copy up to date, or to repair it. It deletes nothing.
With a master key, every file that it writes is encrypted.

Exit codes: 0 done, 1 a file is damaged or missing, 2 bad arguments, 4 an archive cannot be used.")]
pub(super) struct CopyArguments {
    #[command(flatten)]
    sources: Sources,
    /// The archive to copy to: a folder or `s3://BUCKET/PREFIX`.
    #[arg(long, value_name = "LOCATION")]
    to: Location,
    /// Its S3 service, if that is another.
    #[arg(long, value_name = "URL")]
    to_s3_endpoint: Option<String>,
    /// Its region, if that is another.
    #[arg(long, value_name = "NAME")]
    to_s3_region: Option<String>,
}

pub(super) async fn run(arguments: &Arguments, output: &Output) -> Result<bool, Failure> {
    audit(&arguments.sources, None, output).await
}

pub(super) async fn copy(arguments: &CopyArguments, output: &Output) -> Result<bool, Failure> {
    let CopyArguments { sources, to, to_s3_endpoint, to_s3_region } = arguments;
    let s3 = S3 {
        endpoint: to_s3_endpoint.as_ref().or(sources.s3.endpoint.as_ref()).cloned(),
        region: to_s3_region.as_ref().or(sources.s3.region.as_ref()).cloned(),
    };
    if *to == sources.archive && s3.endpoint == sources.s3.endpoint {
        return Err(Failure::Configuration("--to names the archive itself".to_owned()));
    }
    audit(sources, Some(&sources.open(to, &s3)?), output).await
}

async fn audit(
    sources: &Sources,
    target: Option<&Archive>,
    output: &Output,
) -> Result<bool, Failure> {
    let (archive, all) = sources.read().await?;
    let mut included: Vec<_> = all.iter().filter(|it| sources.includes(it)).collect();
    if let Some(target) = target {
        target.prepare(target.last_cluster().await.as_deref()).await.map_err(|it| unusable(&it))?;
        included.retain(|it| sources.backup.is_some() || !it.is_spent(&all));
    }
    let (number, total) = (Cell::new(0), included.len());
    let summary = |it: Counts| {
        let copied = target.map(|_| format!(", {} of them copied", it.copied)).unwrap_or_default();
        format!("{} files verified ({} bytes){copied}", it.files, it.bytes)
    };
    let progress = |it| output.progress(&format!("{} of {total}: {}", number.get(), summary(it)));
    let (audit, mut rows, mut damaged) = (Audit::new(&archive, target, &progress), Vec::new(), 0);
    for source in included {
        number.update(|it| it + 1);
        let problems = audit.run(source.clone()).await.map_err(|it| unusable(&it))?;
        let state = match &problems {
            None => "deleted",
            Some(problems) if !problems.is_empty() => "damaged",
            Some(_) if source.times.is_none() => "unfinished",
            Some(_) => "intact",
        };
        let (mut row, problems) = (describe(source), problems.unwrap_or_default());
        output.line(&format!(
            "{} {}: {state}",
            label(source.is_kv(), &text(&row["table"])),
            source.id
        ));
        for problem in &problems {
            output.line(&format!("  {problem}"));
        }
        damaged += problems.len();
        (row["state"], row["problems"]) = (state.into(), problems.into());
        rows.push(row);
    }
    let counts @ Counts { files, bytes, copied } = audit.counts();
    output.line(&format!("{}; {damaged} damaged or missing", summary(counts)));
    output.document(&json!({
        "version": 1, "sources": rows, "files": files, "bytes": bytes, "copied": copied, "damaged": damaged,
    }));
    Ok(damaged == 0)
}
