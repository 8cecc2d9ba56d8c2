//! A drill of disaster recovery: `ringleader backup restore` on the archive as it was at some moment, as if the
//! cluster had been lost then.
//!
//! The real command chooses the sources and the time. The running cluster stands for the new one, and loads the tables
//! under other names.

use super::{Source, Values};
use crate::server::bucket::ARCHIVE;
use crate::server::history::Snapshot;
use crate::server::operator::{self, Printed};
use crate::server::plan::AMPLE_BACKLOG_BYTES;
use crate::server::record::GAP;
use crate::server::workload::Client;
use crate::server::workload::schema::POLL_MS;
use crate::server::world::sleep_ms;
use serde_json::json;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::timeout;

/// How long a drill waits for a small backlog to overflow.
const GAP_WAIT: Duration = Duration::from_secs(3);

/// What a drill has restored.
pub(super) struct Drill {
    pub(super) snapshot: Snapshot,
    /// Whether the command has said that transactions may be split.
    pub(super) has_warned: bool,
}

impl Client {
    pub(super) async fn drill(&mut self) -> Option<()> {
        let world = Rc::clone(&self.world);
        let sources: Vec<_> =
            self.shared.tables.borrow().values().map(|it| Source::of(it, &world)).collect();
        for source in &sources {
            while source.is_recoverable() && self.windows(source).await.is_empty() {
                sleep_ms(3 * POLL_MS).await;
            }
        }
        if world.setup.backlog_bytes != Some(AMPLE_BACKLOG_BYTES) {
            // The drill takes place whether or not a gap comes.
            let _ = timeout(GAP_WAIT, world.record.watch(GAP)).await;
        }
        sleep_ms(self.random.between(200, 2_000)).await;
        (sources.len() > 1 && sources.iter().all(Source::is_recoverable)).then_some(())?;

        let prefix = self.new_copy_name();
        let mut words = format!("restore --archive s3://{ARCHIVE} --no-settings");
        sources.iter().for_each(|it| words.extend([" --table ", &it.table.name]));
        let Printed { is_done, text, is_in_doubt } =
            operator::backup(&world, &words, &prefix).await;
        if is_in_doubt {
            self.shared.archive.unknown_ms.set(Some(world.record.now_ms()));
        }
        is_done.then_some(())?;
        let mut values = Values::new();
        for source in &sources {
            let name = format!("{prefix}{}", source.table.name);
            let items = self.try_scan(json!({ "TableName": name, "ConsistentRead": true })).await;
            values.extend(self.values_of(&items.ok()?));
        }
        world.record.count("check: a disaster restore");
        let tables = sources.iter().map(|it| it.table.number).collect();
        let snapshot = Snapshot { tables, values, span: (0, u64::MAX) };
        let has_warned = text.contains("split") || text.contains("behind");
        self.shared.archive.drills.borrow_mut().push(Drill { snapshot, has_warned });
        Some(())
    }
}
