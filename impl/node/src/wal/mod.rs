//! The node's side of the write-ahead log: the thread that writes it, trimming, and journals.

mod journal;
mod trim;
mod writer;

pub(crate) use journal::Journals;
pub use journal::{Journal, JournalError};
pub(crate) use trim::{release_spares, trim_log};
pub(crate) use writer::LogWriter;
