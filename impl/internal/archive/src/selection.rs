//! Describes the archive's sources to [`ringleader_protocols::backup::restore`], which chooses among
//! them, and turns its decisions into messages for the user.

use super::inventory::{Kind, Source};
use super::time_text;
use ringleader_item::TableId;
use ringleader_protocols::backup::restore::{self, Note, Refusal};

impl Source {
    /// Returns the facts about this source on which the choice depends.
    pub fn facts(&self, is_included: bool) -> restore::Source<'_, TableId> {
        restore::Source {
            kind: match self.kind {
                Kind::Backup if self.is_system => restore::Kind::SystemBackup,
                Kind::Backup => restore::Kind::Backup,
                Kind::Series => restore::Kind::Series,
                Kind::Kv => restore::Kind::Kv,
            },
            is_included,
            table: self.table.as_deref(),
            table_id: self.table_id,
            generation: self.generation,
            table_created_ms: self.table_created_ms,
            is_restored: self.is_restored,
            writer: self.writer.as_ref().map(|it| restore::Writer {
                cluster: &it.cluster,
                era: it.era,
                branch: it.branch,
                since_ms: it.since_ms,
            }),
            times: self.times,
            is_damaged: !self.damage.is_empty(),
            started_ms: self.started_ms(),
            has_recovery: self.recovery_days.is_some(),
            common_ms: self.common_ms,
            named: &self.others,
        }
    }
}

pub fn note_text(note: Note) -> String {
    let split = "the time of the other tables, so transactions with them may be split";
    match note {
        Note::SetBack(it) => {
            format!("the other tables end there; --newest restores {}", time_text(it))
        }
        Note::Ahead(it) => format!("it has no state from {}, {split}", time_text(it)),
        Note::Behind(it) => {
            format!("it is behind, and may lack writes up to {}, {split}", time_text(it))
        }
    }
}

pub fn refusal_text(refusal: Refusal, all: &[Source], wanted_ms: Option<u64>) -> String {
    let wanted = wanted_ms.map(time_text);
    let cluster = |at: usize| all[at].writer.as_ref().map_or("", |it| &it.cluster);
    let choose = |one: usize, other: usize| {
        format!("choose {} or {} with --backup", all[one].id, all[other].id)
    };
    let older = |unix_ms| format!("--allow-older accepts the state of {}", time_text(unix_ms));
    match refusal {
        Refusal::NoCopy => {
            let when = wanted.map(|it| format!(" from {it} or earlier"));
            format!("the archive has no complete copy{}", when.unwrap_or_default())
        }
        Refusal::TwoClusters(one, other) => format!(
            "the clusters {} and {} both have this table; choose one with --cluster",
            cluster(one),
            cluster(other)
        ),
        Refusal::TwoCopies(one, other) => {
            format!(
                "two copies of one cluster have both written this table; {}",
                choose(one, other)
            )
        }
        Refusal::TwoTables(one, other) => {
            format!("two tables had this name at the same time; {}", choose(one, other))
        }
        Refusal::Future(at, unix_ms) => format!(
            "{} is dated {}, so a clock was ahead or this machine's is behind, and another source may be \
             newer; choose one with --backup or --time",
            all[at].id,
            time_text(unix_ms)
        ),
        Refusal::Damaged(at, unix_ms) => {
            format!("{}, and it may describe a later state; {}", all[at].damage[0], older(unix_ms))
        }
        Refusal::Split(note) => format!("{}; --allow-older accepts that", note_text(note)),
        Refusal::NotRestorable(unix_ms) => {
            format!("{} is not restorable; {}", wanted.unwrap_or_default(), older(unix_ms))
        }
    }
}
