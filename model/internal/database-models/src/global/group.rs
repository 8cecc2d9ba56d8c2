//! One group's part of a global table. It holds the same state that `impl/internal/table/src/global` stores.

use super::{KEYS, Verdict};
use ringleader_protocols::global::{MemberId, Outbox, Pass, Receipt, Stamp, View};
use std::ops::Range;
use std::sync::Arc;

/// A group's state for one key.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct Row {
    pub(super) item: Option<u8>,
    pub(super) stamp: Option<Stamp>,
    /// The row's latest stamp, which is kept even after `stamp` has been deleted. Only the
    /// properties read it.
    pub(super) version: Stamp,
}

/// A batch of at most one record, with the receipt that its sender records once the batch is
/// applied.
#[derive(Clone, Debug, Hash)]
pub(super) struct Batch {
    pub(super) record: Option<(u8, Row)>,
    pub(super) receipt: Receipt,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Source {
    Log,
    Passes,
}

#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Group {
    /// The group's view of the table's replicas, or `None` while the table is not global.
    pub(super) view: Option<Arc<View>>,
    pub(super) outbox: Outbox,
    pub(super) keys: Range<u8>,
    pub(super) rows: [Row; KEYS],
    /// The key that a transaction has locked.
    pub(super) lock: Option<u8>,
    /// The log of local writes, as positions, keys and rows. Each record counts as one byte.
    log: Vec<(u64, u8, Row)>,
}

impl Group {
    pub(super) fn new(keys: u8, item: Option<u8>) -> Self {
        Self { keys: 0..keys, rows: [Row { item, ..Row::default() }; KEYS], ..Self::default() }
    }

    pub(super) fn row(&self, key: u8) -> Row {
        self.rows[usize::from(key)]
    }

    pub(super) fn follow(&mut self, view: Option<Arc<View>>) {
        match &view {
            Some(view) => self.outbox.follow(view),
            None => self.outbox.end(),
        }
        self.view = view;
        self.trim();
    }

    /// Applies a client's write at the time `now`, or an expiry if that is `None`.
    pub(super) fn write(&mut self, key: u8, item: Option<u8>, now: Option<u64>) -> Verdict {
        let (old, row) = (self.row(key), &mut self.rows[usize::from(key)]);
        row.item = item;
        if self.outbox.links.is_empty() {
            return Ok(());
        }
        let stamp = match now {
            Some(now) => self.outbox.stamp(old.stamp, now),
            None => self.outbox.expiry_stamp(old.stamp),
        };
        (row.stamp, row.version) = (Some(stamp), stamp);
        self.log.push((self.outbox.append(1), key, *row));
        if stamp > old.version { Ok(()) } else { Err("GLOBAL-2") }
    }

    pub(super) fn read(&self, peer: MemberId, source: Source) -> Option<Batch> {
        let link = self.outbox.links.get(&peer)?;
        if source == Source::Log {
            let &(at, key, row) = self.log.iter().find(|it| it.0 >= link.cursor)?;
            return Some(Batch { record: Some((key, row)), receipt: Receipt::Log(at + 1) });
        }
        let (pass, from) = link.current_pass()?;
        let is_scanned =
            |row: Row| if pass == Pass::Copy { row.item.is_some() } else { row.stamp.is_some() };
        let mut keys =
            self.keys.clone().filter(|it| Some(it) >= from.first() && is_scanned(self.row(*it)));
        let record = keys.next().map(|key| (key, self.row(key)));
        let next = keys.next().map(|key| vec![key]);
        Some(Batch { record, receipt: Receipt::Pass { pass, epoch: link.epoch, next } })
    }

    pub(super) fn apply(&mut self, key: u8, new: Row) -> Verdict {
        let old = self.row(key);
        if !self.outbox.admits(new.stamp.unwrap_or_default(), old.stamp, old.item.is_some()) {
            return Ok(());
        }
        self.rows[usize::from(key)] = new;
        if new.version < old.version {
            return Err(if old.item.is_none() && new.item.is_some() {
                "GLOBAL-3"
            } else {
                "GLOBAL-2"
            });
        }
        // A write counts as applied twice only if both its stamp and its item are unchanged. A new
        // region may legitimately get an item without its stamp from one region, and then the stamp
        // from another.
        if (new.stamp, new.item) == (old.stamp, old.item) { Err("GLOBAL-4") } else { Ok(()) }
    }

    pub(super) fn trim(&mut self) {
        let first = self.outbox.needed_from();
        self.log.retain(|it| it.0 >= first);
    }

    pub(super) fn has_obsolete_stamps(&self) -> bool {
        self.rows.iter().filter_map(|it| it.stamp).any(|it| self.outbox.is_obsolete(it))
    }

    pub(super) fn sweep(&mut self) {
        for row in &mut self.rows {
            row.stamp.take_if(|it| self.outbox.is_obsolete(*it));
        }
    }

    /// Splits off the last key into a new group, and returns that group.
    pub(super) fn split(&mut self) -> Self {
        let keys = self.keys.end - 1..self.keys.end;
        let at = usize::from(keys.start);
        self.keys.end = keys.start;
        let mut child =
            Self { view: self.view.clone(), outbox: self.outbox.fork(), keys, ..Self::default() };
        child.rows[at] = std::mem::take(&mut self.rows[at]);
        child.lock = self.lock.take_if(|it| child.keys.contains(it));
        child
    }
}
