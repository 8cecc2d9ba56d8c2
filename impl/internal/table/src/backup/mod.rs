//! A group's part in backups and restores. The rules are in [`ringleader_protocols::backup`].
//!
//! | module | holds |
//! |---|---|
//! | `journal` | sealing, reading and releasing a journal |
//! | `items` | copying a table's items, and loading those of a new one |
//! | `documents` | what the coordinator stores |

mod documents;
mod items;
mod journal;

pub use crate::request::backup::*;

use crate::state::{Stop, Table, Tables, WriteBatch};
use ringleader_item::TableId;
use ringleader_storage::engine::Engine;

impl<E: Engine> Tables<E> {
    pub(crate) fn evaluate_backup(
        &self,
        batch: &mut WriteBatch,
        operation: &Operation,
    ) -> Result<BackupAnswer, Stop<E::Error>> {
        match *operation {
            Operation::Seal { series, .. }
            | Operation::Release(series, _)
            | Operation::Close(series)
                if self.live(series.table).is_none() =>
            {
                Ok(BackupAnswer::Stale)
            }
            Operation::Seal { series, until_ms, sealed_ms, archived, bytes_max } => {
                Ok(self.seal(batch, series, until_ms, (sealed_ms, archived), bytes_max))
            }
            Operation::Release(series, below) => self.release(batch, series, below),
            Operation::Close(series) => self.close(batch, series),
            Operation::Unguard(series) => Ok(self.unguard(batch, series)),
            Operation::Freeze(table) => Ok(self.freeze(batch, table)),
            Operation::Thaw(table) => Ok(self.thaw(batch, table)),
            Operation::Load(ref name, id, ref items) => self.load_items(batch, (name, id), items),
            Operation::LoadSome(ref name, id, ref items) => {
                self.load_some(batch, (name, id), items)
            }
            Operation::Activate(id) => self.activate(batch, id),
            Operation::Discard(id) => Ok(self.discard(batch, id)),
            Operation::Store(revision, ref changes) => {
                self.store_documents(batch, revision, changes)
            }
        }
    }

    pub(crate) fn read_backup(&self, read: &Read) -> Result<Found, Stop<E::Error>> {
        match *read {
            Read::Status(table) | Read::Items(table, _) if self.live(table).is_none() => {
                Ok(Found::Missing)
            }
            Read::Status(table) => {
                Ok(Found::Status(self.status(table, self.journals.get(table), self.journals.clock)))
            }
            Read::Records(series, from, to) => self.journal_records(series, from..to),
            Read::Items(table, ref span) => self.copy_items(table, span),
            Read::Revision => Ok(Found::Documents(self.revision()?, Vec::new())),
            Read::Documents(ref after) => self.documents(after),
        }
    }

    /// Returns the table with this id, unless its deletion has begun.
    fn live(&self, id: TableId) -> Option<&Table> {
        self.by_id(id).filter(|_| self.check_not_deleted(id).is_ok())
    }
}
