//! A group's part in checking stored data against other copies, and in repairing it.
//!
//! | module | holds |
//! |---|---|
//! | `records` | the engine's records, by which replicas are compared |
//! | `sides` | items and index entries, by which indexes and regions are compared |
//! | `mend` | repairing an index by feeding items to it again |
//! | `retimestamp` | correcting timestamps that came from a wrong clock |

mod mend;
mod records;
mod retimestamp;
mod sides;

pub use crate::request::check::*;
pub use retimestamp::AHEAD_MAX_MS;

use crate::request::partition::Source;
use crate::state::{Stop, Tables, WriteBatch};
use ringleader_item::Token;
use ringleader_storage::engine::Engine;

/// A read stops after this many bytes, because writes wait while it runs.
const PAGE_BYTES_MAX: usize = 256 << 10;

/// A read stops after this many keys.
const PAGE_KEYS_MAX: usize = 512;

/// The maximum number of records of unknown size that are fetched from disk together.
const FETCHED_MAX: usize = 32;

/// The maximum number of items that a sender puts into one [`Operation::Refeed`], which reads each
/// item and its index entry.
pub const REFED_MAX: usize = 16;

/// Returns the digest of a record and its keys. All releases and regions must compute the same
/// value.
fn digest(key: &[u8], place: &[u8], content: &[u8]) -> u64 {
    let hashes = [key, place, content].map(|it| Token::of(it).0);
    let all = Token::of(hashes.as_flattened()).0;
    u64::from_be_bytes(*all.first_chunk().expect("a token has 16 bytes"))
}

/// Returns the digest of a page.
#[must_use]
pub fn digest_of(rows: &[Row]) -> u64 {
    rows.iter().fold(0, |sum, row| sum.wrapping_add(row.digest))
}

impl<E: Engine> Tables<E> {
    pub(crate) fn evaluate_check(
        &self,
        batch: &mut WriteBatch,
        operation: &Operation,
    ) -> Result<CheckAnswer, Stop<E::Error>> {
        match operation {
            Operation::Fingerprint(id, keys) => {
                batch.fingerprints = Some((*id, self.fingerprint(keys)?));
            }
            Operation::Refeed(subject, items) => self.refeed(batch, subject, items)?,
            Operation::SkipSequences(first) => self.skip_sequences(batch, *first),
            Operation::RedateRecords(table, from) => {
                return self.retimestamp_records(batch, *table, *from);
            }
            Operation::Redate => self.retimestamp(batch)?,
        }
        Ok(CheckAnswer::Done)
    }

    pub(crate) fn read_check(&self, read: &Read) -> Result<Found, Stop<E::Error>> {
        match read {
            Read::Page(subject, from) => self.page_of(subject, from),
            Read::Keys(subject, keys, extra) => self.held(subject, keys, *extra),
            Read::Unwritten(subject, keys, since) => self.unwritten(subject, keys, *since),
            Read::Watermarks(subject, token) => self.watermarks(subject, *token),
            Read::Backlog(table) => {
                let outbox = self.outboxes.get(table).map(|it| &it.outbox);
                let has_pass =
                    outbox.is_some_and(|it| it.links.values().any(|it| !it.passes.is_empty()));
                let children = self.placement(&Source::table(*table)).children;
                Ok(Found::Backlog {
                    next: outbox.map_or(0, |it| it.next),
                    delivered: (!has_pass).then(|| {
                        outbox.map_or(0, ringleader_protocols::global::Outbox::needed_from)
                    }),
                    children: children.iter().map(|it| it.group).collect(),
                })
            }
            Read::Records(from, until) => self.record_page(from, until.as_deref()),
            Read::Fingerprints(id) => {
                let noted = self.fingerprints.iter().find(|it| it.0 == *id);
                Ok(noted.map_or(Found::NotYet, |it| Found::Fingerprints(it.1.clone())))
            }
            Read::Reported(subject) => Ok(Found::Reported(self.reported(subject))),
            Read::Describe(key) => self.describe_record(key).map(Found::Description),
        }
    }
}
