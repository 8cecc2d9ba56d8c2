//! Counts the bytes of the table files that flushes and compactions write.
//!
//! The crate does not report what it has written. But it numbers its tables in order and never
//! modifies a table, so after each piece of work this module measures the tables that have new
//! numbers.

use std::fs;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use lsm_tree::{AbstractTree, Table, TableId};

use super::{Lsm, files};

/// The totals since the tree was opened.
#[derive(Debug, Default)]
pub(super) struct Traffic {
    pub(super) flushes: AtomicU64,
    pub(super) compactions: AtomicU64,
}

/// How a table was created. This attributes each table correctly when a flush and a compaction run
/// at the same time, because then only the flush ingests.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Ingested,
    Merged,
}

impl Origin {
    fn of(table: &Table) -> Self {
        if table.global_seqno() > 0 { Self::Ingested } else { Self::Merged }
    }
}

impl Lsm {
    /// Runs `work`, and adds to `counter` the size of the tables of this origin that were created
    /// meanwhile.
    pub(super) fn counting<T>(
        &self,
        counter: &AtomicU64,
        origin: Origin,
        work: impl FnOnce() -> T,
    ) -> T {
        let first: TableId = self.pacer.behind.next_table_id();
        let result = work();
        let version = self.tree.current_version();
        for table in version.iter_tables().filter(|it| it.id() >= first && Origin::of(it) == origin)
        {
            let file = fs::metadata(self.path().join(files::table_name(table.id())));
            counter.fetch_add(file.map_or(table.metadata.file_size, |it| it.len()), Relaxed);
        }
        result
    }
}
