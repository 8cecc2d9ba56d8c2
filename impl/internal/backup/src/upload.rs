//! Uploads one file's worth of a group's journal or items to the archive. Any node can do this, but
//! the group's leader is preferred because it reads the data locally. An upload has no effect until
//! the coordinator names its file in a round.

use super::calls::Request;
use super::{Backups, Error};
use ringleader_api::ErrorKind;
use ringleader_archive::file_bytes;
use ringleader_archive::manifest::{File, round_manifest, series_data};
use ringleader_archive::snapshot::weight;
use ringleader_cluster::router::Consistency;
use ringleader_protocols::host::GroupId;
use ringleader_system::{Limit, limit};
use ringleader_table::backup::{Found, Read, SeriesId, Span};
use ringleader_table::partition::token_of;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::task::yield_now;
use tokio::time::Instant;

/// How long the items of one file are collected, so that a slow copy does not hold up the rounds.
const COLLECTING_MAX: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Part {
    /// The journal records from the first sequence number up to, but not including, the second.
    Journal(u64, u64),
    Items(Span),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Upload {
    pub(super) group: GroupId,
    pub(super) series: SeriesId,
    pub(super) round: u64,
    pub(super) part: Part,
}

/// The uploaded file, unless there was nothing to write, and the remainder of the part, if any.
type Uploaded = (Option<File>, Option<Part>);

impl Backups {
    /// Asks the group's leader to do an upload. If the leader is not found or takes too long, this
    /// node does the upload itself.
    pub(super) async fn delegate(&self, upload: Upload) -> Result<Uploaded, Error> {
        match self.ask_leader(&Request::Upload(upload.clone())).await {
            Some(Ok(answer)) => {
                serde_json::from_str(&answer).map_err(|it| Error::Passing(it.to_string()))
            }
            Some(Err(error)) if error.kind() != ErrorKind::InternalServer => Err(error.into()),
            Some(Err(_)) | None => self.upload(&upload).await,
        }
    }

    pub(super) async fn upload(&self, upload: &Upload) -> Result<Uploaded, Error> {
        let _turn = self.uploads.acquire().await;
        // Check that this node sees the previous round's manifest. A file written to a folder that
        // only this node sees would be lost.
        let previous = round_manifest(upload.series, upload.round.saturating_sub(1));
        self.archive()?.objects.get(&previous, Some(0..1)).await.map_err(|error| {
            let id = self.service.node.id().0;
            Error::Passing(format!("node {id} does not reach the coordinator's archive: {error}"))
        })?;
        match upload.part.clone() {
            Part::Journal(from, to) => self.upload_journal(upload, from, to).await,
            Part::Items(span) => self.upload_items(upload, span).await,
        }
    }

    /// Uploads journal records. Journals are not rate-limited, because they must keep up with the
    /// writes.
    async fn upload_journal(
        &self,
        upload: &Upload,
        mut from: u64,
        to: u64,
    ) -> Result<Uploaded, Error> {
        let (mut all, mut bytes) = (Vec::new(), 0);
        while from < to && bytes < file_bytes() {
            let until = to.min(from.saturating_add(limit(Limit::Page, usize::MAX) as u64));
            let found = self
                .read(upload.group, Read::Records(upload.series, from, until), Consistency::Strong)
                .await?;
            let records = if let Found::Records(records) = found { records } else { Vec::new() };
            if records.is_empty()
                || records.iter().zip(from..).any(|(it, sequence)| it.sequence != sequence)
            {
                return Err(Error::Passing(format!(
                    "group {} lacks records from {from} on",
                    upload.group.0
                )));
            }
            from += records.len() as u64;
            bytes += records
                .iter()
                .map(|it| weight(&it.key, [it.old.as_ref(), it.new.as_ref()]))
                .sum::<usize>();
            all.extend(records);
            yield_now().await;
        }
        let file = self.store(upload, all, |record| &record.key, bytes).await?;
        Ok((file, (from < to).then_some(Part::Journal(from, to))))
    }

    /// Uploads the items of a span. Stops early if the group has split.
    async fn upload_items(&self, upload: &Upload, span: Span) -> Result<Uploaded, Error> {
        let (mut all, mut bytes, mut rest, begun) = (Vec::new(), 0, Some(span), Instant::now());
        while bytes < file_bytes()
            && begun.elapsed() < COLLECTING_MAX
            && let Some(span) = rest.clone()
        {
            let found = self
                .read(
                    upload.group,
                    Read::Items(upload.series.table, span.clone()),
                    Consistency::Strong,
                )
                .await?;
            let Found::Items(items, after) = found else { break };
            let before = bytes;
            rest = after;
            for (key, item) in items {
                if bytes >= file_bytes() {
                    rest = Some(Span { from: key, ..span });
                    break;
                }
                bytes += weight(&key, [Some(&item), None]);
                all.push((key, item));
            }
            self.pace(bytes - before).await;
        }
        Ok((self.store(upload, all, |entry| &entry.0, bytes).await?, rest.map(Part::Items)))
    }

    async fn store<T: Serialize + Send + 'static>(
        &self,
        upload: &Upload,
        rows: Vec<T>,
        key: fn(&T) -> &[u8],
        bytes: usize,
    ) -> Result<Option<File>, Error> {
        let tokens = || rows.iter().map(|row| token_of(key(row)));
        let Some(tokens) = tokens().min().zip(tokens().max()) else { return Ok(None) };
        let name =
            ringleader_archive::manifest::data_name(upload.round, self.service.random.next());
        self.archive()?.write_data(&series_data(upload.series, &name), rows).await?;
        Ok(Some(File { name, tokens, bytes: bytes as u64 }))
    }
}
