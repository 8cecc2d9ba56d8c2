//! Finds the last rounds of a series and deletes files, using bounded memory. The bound matters
//! because a busy table has a million rounds in 35 days, and a million data files for each
//! partition.

use super::bucket::PAGE_NAMES;
use super::manifest::{round_manifest, round_of, series_folder};
use super::{Archive, Error};
use futures_util::{StreamExt, TryStreamExt, stream};
use ringleader_table::backup::SeriesId;

const DELETIONS_AT_ONCE: usize = 16;

/// The maximum number of rounds that one pass over an unordered listing returns.
const ROUNDS_MAX: usize = 1 << 16;

/// A string that sorts after every name.
pub(super) const LAST_NAME: &str = "\u{10ffff}";

/// Returns the prefix of the names of a round's files, for use as a bound of a listing. No round
/// number has more than twelve digits.
fn bound(round: u64) -> String {
    if round < 10_u64.pow(12) { format!("{round:012}") } else { LAST_NAME.to_owned() }
}

fn rounds_in(page: &[String]) -> impl Iterator<Item = u64> {
    page.iter().filter_map(|name| round_of(name).filter(|_| name.len() == 12))
}

impl Archive {
    /// Returns some of the last rounds before the round `below`, latest first. The result is empty
    /// only if the series has no such round.
    pub(super) async fn last_rounds(
        &self,
        series: SeriesId,
        below: u64,
    ) -> Result<Vec<u64>, Error> {
        let folder = format!("{}/rounds", series_folder(series));
        let mut rounds = Vec::new();
        if self.objects.has_ordered_pages() {
            rounds = self.search_last_page(&folder, below).await?;
        } else {
            let mut pages = self.objects.names(&folder, String::new()..bound(below));
            while let Some(page) = pages.try_next().await? {
                rounds.extend(rounds_in(&page));
                if rounds.len() >= 2 * ROUNDS_MAX {
                    rounds.sort_unstable_by(|a, b| b.cmp(a));
                    rounds.truncate(ROUNDS_MAX);
                }
            }
        }
        rounds.sort_unstable_by(|a, b| b.cmp(a));
        rounds.truncate(ROUNDS_MAX);
        Ok(rounds)
    }

    /// Finds the last page of rounds by a galloping search, because S3 can list only in ascending
    /// order.
    async fn search_last_page(&self, folder: &str, mut below: u64) -> Result<Vec<u64>, Error> {
        // The rounds from `low` up to `below` remain to be searched.
        let (mut found, mut low, mut step) = (Vec::new(), 0_u64, 0_u64);
        while low < below {
            let from = low.saturating_add(step).min(low.midpoint(below));
            let after = from.checked_sub(1).map_or_else(String::new, bound);
            let page = self
                .objects
                .names(folder, after..bound(below))
                .try_next()
                .await?
                .unwrap_or_default();
            let rounds: Vec<_> = rounds_in(&page).collect();
            let Some(&last) = rounds.last() else {
                below = from;
                continue;
            };
            (found, low, step) = (rounds, last + 1, step.saturating_mul(2).max(PAGE_NAMES as u64));
            if page.len() < PAGE_NAMES {
                break;
            }
        }
        Ok(found)
    }

    /// Deletes the files of all rounds of a series before the round `below`. Manifests are deleted
    /// before the data that they refer to, latest first, so that a partly deleted series never
    /// looks intact.
    pub async fn expire(&self, series: SeriesId, below: u64) -> Result<(), Error> {
        self.check_writable().await?;
        if below == u64::MAX {
            self.delete_entry(&series_folder(series)).await?;
        }
        let mut end = below;
        while let rounds = self.last_rounds(series, end).await?
            && let Some(&lowest) = rounds.last()
        {
            self.delete_all(&mut rounds.iter().map(|it| round_manifest(series, *it))).await?;
            end = lowest;
        }
        let is_expired =
            |name: &str| name.rsplit('/').next().and_then(round_of).is_some_and(|it| it < below);
        self.delete_listed(&format!("{}/data", series_folder(series)), bound(below), &is_expired)
            .await
    }

    /// Deletes the folder of a backup. The catalog entry and the manifest are deleted first.
    pub async fn delete_backup(&self, folder: &str) -> Result<(), Error> {
        self.check_writable().await?;
        self.delete_entry(folder).await?;
        self.objects.delete(&format!("{folder}/manifest")).await?;
        self.delete_listed(folder, LAST_NAME.to_owned(), &|_| true).await
    }

    async fn delete_listed(
        &self,
        folder: &str,
        before: String,
        is_doomed: &dyn Fn(&str) -> bool,
    ) -> Result<(), Error> {
        let mut pages = self.objects.names(folder, String::new()..before);
        while let Some(page) = pages.try_next().await? {
            self.delete_all(
                &mut page.iter().filter(|it| is_doomed(it)).map(|it| format!("{folder}/{it}")),
            )
            .await?;
        }
        Ok(())
    }

    async fn delete_all(&self, names: &mut dyn Iterator<Item = String>) -> Result<(), Error> {
        stream::iter(names)
            .map(|name| self.objects.delete(&name))
            .buffered(DELETIONS_AT_ONCE)
            .try_collect()
            .await
    }
}

#[cfg(test)]
mod tests;
