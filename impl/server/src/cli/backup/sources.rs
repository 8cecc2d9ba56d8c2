//! The flags that select an archive, and the backups and series in it.

use super::output::printable;
use ringleader_archive::inventory::Source;
use ringleader_archive::keys::dev_key_file;
use ringleader_archive::{self as archive, Archive, time_text};
use ringleader_config::archive::{Location, S3};
use ringleader_system::MasterKeys;
use ringleader_system::exit::Failure;
use serde_json::{Value, json};
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
pub(super) struct Sources {
    /// The archive: a folder or `s3://BUCKET/PREFIX`.
    #[arg(long, value_name = "LOCATION", env = "RINGLEADER_ARCHIVE")]
    pub(super) archive: Location,
    #[command(flatten)]
    pub(super) s3: S3,
    /// The master key of an encrypted archive. The key of a `dev` cluster is found automatically,
    /// beside its archive.
    #[arg(long, value_name = "FILE", env = "RINGLEADER_ENCRYPTION_KEY_FILE")]
    encryption_key_file: Option<PathBuf>,
    /// Only this table. May be repeated.
    #[arg(long, value_name = "NAME", value_parser = super::name)]
    pub(super) table: Vec<String>,
    /// Only `/kv` tables.
    #[arg(long)]
    kv: bool,
    /// No `/kv` tables.
    #[arg(long, conflicts_with = "kv")]
    no_kv: bool,
    /// Only the backup or series with this id, ARN or name.
    #[arg(long, value_name = "ID")]
    pub(super) backup: Option<String>,
    /// Only backups and series written by the cluster with this id or id prefix.
    #[arg(long, value_name = "ID", value_parser = super::name)]
    cluster: Option<String>,
}

pub(super) fn unusable(error: &archive::Error) -> Failure {
    Failure::Storage(printable(&error.to_string()))
}

/// Returns the display name of a table. A `/kv` table gets a prefix, because it may have the same
/// name as an ordinary table.
pub(super) fn label(is_kv: bool, table: &str) -> String {
    format!("{}{table}", if is_kv { "/kv/" } else { "" })
}

pub(super) fn describe(source: &Source) -> Value {
    let state = match source.times {
        _ if source.lacks_key => "locked",
        _ if !source.damage.is_empty() => "damaged",
        None => "unfinished",
        Some(_) if source.is_degraded => "degraded",
        Some(_) => "available",
    };
    json!({
        "table": source.table,
        "kind": if source.is_system { "system" } else { source.kind.name() },
        "id": source.id,
        "name": source.name,
        "cluster": source.writer.as_ref().map(|it| &it.cluster),
        "state": state,
        "from": source.times.map(|it| time_text(it.0)),
        "to": source.times.map(|it| time_text(it.1)),
        "items": source.items,
        "bytes": source.bytes,
        "recovery_days": source.recovery_days,
        "problems": source.damage,
    })
}

impl Sources {
    /// Opens the archive at `location` with the master keys that the flags provide. `location` may
    /// differ from `--archive`.
    pub(super) fn open(&self, location: &Location, s3: &S3) -> Result<Archive, Failure> {
        let file = self.encryption_key_file.clone().or_else(|| dev_key_file(&self.archive));
        let opened = MasterKeys::read(file.as_deref())
            .and_then(|keys| Ok(Archive::open(location, s3)?.with_keys(keys)));
        opened.map_err(Failure::Configuration)
    }

    /// Returns whether the flags select `source`. A source whose table is unknown matches any
    /// `--table`, because it may belong to any table.
    pub(super) fn includes(&self, source: &Source) -> bool {
        let is_named = |it: &String| {
            it.rsplit('/').next() == Some(&source.id) || source.name.as_ref() == Some(it)
        };
        let is_writer = |id: &String| {
            source
                .writer
                .as_ref()
                .map_or(!source.damage.is_empty(), |it| it.cluster.starts_with(id))
        };
        let is_excluded = if source.is_kv() { self.no_kv } else { self.kv };
        !is_excluded
            && (self.table.is_empty()
                || source.table.as_ref().is_none_or(|it| self.table.contains(it)))
            && self.backup.as_ref().is_none_or(is_named)
            && self.cluster.as_ref().is_none_or(is_writer)
    }

    /// Opens the archive and lists all its sources. Fails if a table, backup or cluster that the
    /// flags select is missing, unless it could be in a damaged source.
    pub(super) async fn read(&self) -> Result<(Archive, Vec<Source>), Failure> {
        if let Location::Folder(path) = &self.archive
            && matches!(path.try_exists(), Ok(false))
        {
            return Err(Failure::Storage(format!("the folder {} does not exist", self.archive)));
        }
        let archive = self.open(&self.archive, &self.s3)?;
        let all = archive.inventory().await.map_err(|it| unusable(&it))?;
        let included = || all.iter().filter(|it| self.includes(it));
        let may_hold =
            |it: &Source, name| it.table.as_ref().map_or(!it.damage.is_empty(), |it| it == name);
        let table = self.table.iter().find(|name| !included().any(|it| may_hold(it, *name)));
        let missing = match (&self.backup, table) {
            (Some(backup), _) if included().next().is_none() => format!("backup {backup:?}"),
            _ if self.cluster.is_some() && included().next().is_none() => {
                "such backup of that cluster".to_owned()
            }
            (_, Some(table)) => format!("table {table}"),
            _ => return Ok((archive, all)),
        };
        Err(Failure::Configuration(format!(
            "{} has no {missing}; see `ringleader backup list`",
            self.archive
        )))
    }
}
