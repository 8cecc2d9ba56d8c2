//! Reads and checks every file that a restore from a source (a backup or a series) could need, and
//! optionally copies the files to another archive.

use super::catalog::entry_of;
use super::expiry::LAST_NAME;
use super::file::{Check, holds_rows};
use super::inventory::{Kind, Source};
use super::manifest::round_of;
use super::manifest::{Entry, Window, backup_data, backup_manifest, round_manifest, series_data};
use super::{Archive, Error, kv};
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use ringleader_table::backup::Record;
use std::cell::{Cell, RefCell};
use std::time::Duration;
use tokio::time::sleep;

const ROUNDS_AT_ONCE: usize = 4;
const FILES_AT_ONCE: usize = 4;

/// How long to wait after finding a file missing. A cluster that is deleting the source removes
/// another manifest within this time, which distinguishes a deletion from damage.
const DELETION_DELAY: Duration = Duration::from_millis(500);

/// A check that accepts any content. It is used for manifests, which have already been decoded when
/// they are checked as files.
const DECODED: Check = |_| Ok(());

#[derive(Clone, Copy, Default)]
pub struct Counts {
    /// The number of intact files. `bytes` is their stored size.
    pub files: u64,
    pub bytes: u64,
    /// The number of intact files that were copied because the target lacked them.
    pub copied: u64,
}

pub struct Audit<'a> {
    archive: &'a Archive,
    target: Option<&'a Archive>,
    progress: &'a dyn Fn(Counts),
    counts: Cell<Counts>,
    problems: RefCell<Vec<Error>>,
}

impl<'a> Audit<'a> {
    pub fn new(
        archive: &'a Archive,
        target: Option<&'a Archive>,
        progress: &'a dyn Fn(Counts),
    ) -> Self {
        Self { archive, target, progress, counts: Cell::default(), problems: RefCell::default() }
    }

    pub fn counts(&self) -> Counts {
        self.counts.get()
    }

    /// Audits a source and returns a description of each damaged or missing file. Returns `None` if
    /// the source's cluster has deleted the source in the meantime.
    pub async fn run(&self, mut source: Source) -> Result<Option<Vec<String>>, Error> {
        loop {
            self.read(&source).await?;
            let problems = self.problems.take();
            if problems.iter().any(|it| matches!(it, Error::Missing(_))) {
                sleep(DELETION_DELAY).await;
                let now = self.archive.source(source.kind, &source.id).await?;
                let windows = source.window.zip(now.window);
                let has_shrunk = windows.is_some_and(|(old, new)| new.last_round < old.last_round);
                if now.damage.is_empty() && (now.times.is_none() || has_shrunk) {
                    return Ok(None);
                }
                // The oldest rounds of the series expired during the audit, so audit the remaining
                // rounds again.
                if windows.is_some_and(|(old, new)| new.first_round > old.first_round) {
                    source = now;
                    continue;
                }
            }
            if problems.is_empty() && source.times.is_some() && self.target.is_some() {
                self.copy_if_present(&entry_of(&source.folder())).await?;
            }
            source.damage.extend(problems.iter().map(ToString::to_string));
            source.damage.sort_unstable();
            return Ok(Some(source.damage));
        }
    }

    /// Copies the data files that no manifest refers to yet. The cluster's backup catalog may
    /// already refer to them, in which case its next manifest will too.
    pub async fn copy_unnamed(&self, source: &Source) -> Result<(), Error> {
        let (folder, first) =
            (format!("{}/data", source.folder()), source.window.map_or(0, |it| it.last_round + 1));
        let is_unnamed = |name: &&String| {
            name.rsplit('/').next().and_then(round_of).is_some_and(|it| it >= first)
        };
        let folders: &[String] = match source.kind {
            Kind::Series if source.times.is_none() => {
                &[folder, format!("{}/rounds", source.folder())]
            }
            Kind::Backup | Kind::Kv if source.times.is_some() => &[],
            Kind::Backup | Kind::Series | Kind::Kv => &[folder],
        };
        for folder in folders {
            let mut pages = self.archive.objects.names(folder, String::new()..LAST_NAME.to_owned());
            while let Some(page) = pages.try_next().await? {
                for name in page.iter().filter(|it| source.times.is_none() || is_unnamed(it)) {
                    self.copy_if_present(&format!("{folder}/{name}")).await?;
                }
            }
        }
        Ok(())
    }

    async fn copy_if_present(&self, name: &str) -> Result<(), Error> {
        match self.transfer(name, DECODED).await {
            Err(error) if error.is_damage() || matches!(error, Error::Refused(_)) => Ok(()),
            copied => copied.map(drop),
        }
    }

    async fn read(&self, source: &Source) -> Result<(), Error> {
        let (id, numbers) = (&source.id, 0..source.files);
        let manifest = match (source.kind, &source.window) {
            _ if source.times.is_none() => return Ok(()),
            (_, Some(window)) => return self.series(window).await,
            (Kind::Kv, _) => {
                self.files(&mut numbers.map(|it| kv::data(id, it)), holds_rows::<kv::Row>).await?;
                kv::manifest(id)
            }
            _ => {
                self.files(
                    &mut numbers.map(|it| backup_data(id, source.attempt, it)),
                    holds_rows::<Entry>,
                )
                .await?;
                backup_manifest(id)
            }
        };
        if self.problems.borrow().is_empty() {
            self.file(manifest, DECODED).await?;
        }
        Ok(())
    }

    /// Audits the rounds of a series. The rounds after a damaged one are copied too: they may not
    /// depend on it, and without them the copy would look like an intact series that ends earlier.
    async fn series(&self, window: &Window) -> Result<(), Error> {
        let series = window.series;
        let read = |number| async move {
            let Some(round) = self.note(self.archive.round(series, number).await)? else {
                return Ok(None);
            };
            let kinds: [(_, Check); 2] =
                [(round.journals, holds_rows::<Record>), (round.items, holds_rows::<Entry>)];
            for (files, check) in kinds {
                self.files(&mut files.iter().map(|it| series_data(series, &it.name)), check)
                    .await?;
            }
            Ok::<_, Error>(Some(round_manifest(series, number)))
        };
        let mut batches =
            stream::iter(window.first_round..=window.last_round).chunks(ROUNDS_AT_ONCE);
        while let Some(batch) = batches.next().await {
            for manifest in try_join_all(batch.into_iter().map(read)).await?.into_iter().flatten() {
                self.file(manifest, DECODED).await?;
            }
        }
        Ok(())
    }

    async fn files(
        &self,
        names: &mut dyn Iterator<Item = String>,
        check: Check,
    ) -> Result<(), Error> {
        stream::iter(names)
            .map(|it| self.file(it, check))
            .buffered(FILES_AT_ONCE)
            .try_collect()
            .await
    }

    async fn file(&self, name: String, check: Check) -> Result<(), Error> {
        if let Some((bytes, is_copied)) = self.note(self.transfer(&name, check).await)? {
            self.counts.update(|it| Counts {
                files: it.files + 1,
                bytes: it.bytes + bytes as u64,
                copied: it.copied + u64::from(is_copied),
            });
            (self.progress)(self.counts());
        }
        Ok(())
    }

    /// Checks a file, and copies it to the target if the target lacks an intact copy. Returns the
    /// file's size, and whether it was copied.
    async fn transfer(&self, name: &str, check: Check) -> Result<(usize, bool), Error> {
        let Some(target) = self.target else {
            return Ok((self.archive.fetch_checked(name, check).await?.0, false));
        };
        // A target that refuses one file would refuse the others too, so treat a refusal as a
        // misconfiguration, which ends the audit.
        let unusable = |error| {
            if let Error::Refused(cause) = error { Error::Misconfigured(cause) } else { error }
        };
        match target.fetch_checked(name, check).await {
            // The target has the file in cold storage. Rewriting the file would only move it out of
            // there.
            Err(error) if error.is_cold() => Ok((0, false)),
            Err(error) if error.is_damage() => {
                let (size, frame) = self.archive.fetch_checked(name, check).await?;
                let file = target.write(name, size, move || Ok(frame)).await.map_err(unusable)?;
                if target.fetch(name).await.map_err(unusable)? != file {
                    return Err(target.damaged(name, "it differs from what was just written"));
                }
                Ok((file.len(), true))
            }
            found => Ok((found.map_err(unusable)?.0, false)),
        }
    }

    /// Records an error that concerns a single file, and returns `None` in its place. Any other
    /// error, such as an unreachable archive, ends the audit.
    fn note<T>(&self, result: Result<T, Error>) -> Result<Option<T>, Error> {
        match result {
            Err(error @ (Error::Missing(_) | Error::Unreadable(_) | Error::Refused(_))) => {
                self.problems.borrow_mut().push(error);
                Ok(None)
            }
            result => result.map(Some),
        }
    }
}
