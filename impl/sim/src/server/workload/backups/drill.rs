//! A disaster recovery drill. It runs `ringleader backup restore` on the archive as it was at some
//! moment, as if the cluster had been lost at that moment.
//!
//! The real command chooses the sources and the time. The running cluster plays the role of the new
//! cluster, and loads the tables under different names.

use super::{Source, Values};
use crate::server::bucket::ARCHIVE;
use crate::server::history::Snapshot;
use crate::server::operator::{self, Printed};
use crate::server::plan::AMPLE_BACKLOG_BYTES;
use crate::server::record::GAP;
use crate::server::workload::Client;
use crate::server::workload::schema::POLL_MS;
use crate::server::workload::table::Table;
use crate::server::world::sleep_ms;
use serde_json::json;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::timeout;

/// How long a drill waits for two tables with point-in-time recovery.
const CREATION_MS_MAX: u64 = 5_000;

/// How long a drill waits for a small backlog to overflow.
const GAP_WAIT: Duration = Duration::from_secs(2);

impl Client {
    pub(super) async fn drill(&mut self) -> Option<()> {
        let world = Rc::clone(&self.world);
        // Wait for the tables, which may not have been created yet.
        let is_on = |it: &Rc<Table>| it.recovery.get().0 == Some(true);
        let deadline_ms = world.record.now_ms() + CREATION_MS_MAX;
        while self.shared.tables.borrow().values().filter(|it| is_on(it)).count() < 2 {
            if world.record.now_ms() >= deadline_ms {
                return None;
            }
            sleep_ms(POLL_MS).await;
        }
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
        if sources.len() <= 1 || !sources.iter().all(Source::is_recoverable) {
            return None;
        }

        let prefix = self.new_copy_name();
        let mut words = format!("restore --archive s3://{ARCHIVE} --no-settings");
        words.extend(sources.iter().flat_map(|it| [" --table ", it.table.name.as_str()]));
        let Printed { is_done, is_in_doubt, .. } = operator::backup(&world, &words, &prefix).await;
        if is_in_doubt {
            self.shared.archive.unknown_ms.set(Some(world.record.now_ms()));
        }
        if !is_done {
            return None;
        }
        let mut values = Values::new();
        for source in &sources {
            let name = format!("{prefix}{}", source.table.name);
            let items = self.try_scan(json!({ "TableName": name, "ConsistentRead": true })).await;
            values.extend(self.values_of(&items.ok()?));
        }
        world.record.count("check: a disaster restore");
        let tables = sources.iter().map(|it| it.table.number).collect();
        let snapshot = Snapshot { tables, values, span: (0, u64::MAX) };
        self.shared.archive.drills.borrow_mut().push(snapshot);
        Some(())
    }
}
