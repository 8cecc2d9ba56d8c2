//! The two rounds of a read transaction. It takes no locks and writes nothing: the second round checks that no
//! item has changed since the first.

use super::{Found, Read};
use crate::stop::Stop;
use crate::{Tables, layout};
use ringleader_core::transaction::confirms_read;
use ringleader_storage::engine::{Change, Engine};
use std::sync::OnceLock;

/// Items share so many counters. A write to another item of the same counter only causes a retry.
const COUNTERS: usize = 2048;

/// The log index of the last write of each item, or a later one. A replica keeps track of that only from its
/// first read transaction on, and only in memory.
#[derive(Debug, Default)]
pub(super) struct Writes {
    /// The index at which it began to keep track.
    since: OnceLock<u64>,
    last: Vec<u64>,
}

fn counter_of(engine_key: &[u8]) -> usize {
    let mix = |hash: usize, &byte: &u8| hash.wrapping_mul(31).wrapping_add(byte.into());
    engine_key.iter().fold(0, mix) % COUNTERS
}

impl Writes {
    pub(super) fn note(&mut self, index: u64, changes: &[Change]) {
        if self.since.get().is_some() {
            self.last.resize(COUNTERS, 0);
            for change in changes.iter().filter(|change| layout::is_item(change.key())) {
                self.last[counter_of(change.key())] = index;
            }
        }
    }

    fn written_at(&self, engine_key: &[u8], applied: u64) -> u64 {
        let since = *self.since.get_or_init(|| applied);
        self.last.get(counter_of(engine_key)).map_or(since, |&last| last.max(since))
    }
}

impl<E: Engine> Tables<E> {
    pub(crate) fn read_two_phase(&self, read: &Read) -> Result<Found, Stop<E::Error>> {
        let applied = self.applied().0;
        match read {
            Read::Observe(gets) => {
                self.open.writes.since.get_or_init(|| applied);
                let read = crate::Read::Moment(gets.clone());
                let crate::Found::Moment { items, consumed } = self.evaluate_read(&read)? else {
                    unreachable!("a read transaction finds its items");
                };
                Ok(Found::Observed(items, consumed, applied))
            }
            Read::Confirm(gets, read_at) => {
                let mut written_at = 0;
                for get in &gets.gets {
                    let key = self.engine_key(&get.table, &get.key)?;
                    self.check_readable(&key)?;
                    written_at = written_at.max(self.open.writes.written_at(&key, applied));
                }
                Ok(Found::Confirmed(confirms_read(*read_at, written_at)))
            }
            Read::Holders(read) => self.holders(read).map(Found::Holders),
            Read::After(..) => unreachable!("it is answered like a plain read"),
        }
    }
}
