//! Why evaluating a command or a read ends early.

use super::Tables;
use crate::request::partition::Redirect;
use crate::request::{Found, TableAnswer};
use crate::wire::refusal_of;
use ringleader_item::{Refusal, Rejection};
use ringleader_storage::engine::Engine;
use std::fmt::Write as _;

/// The reason why a call did not complete. It is never a client's fault. Unless the error is
/// [`TableError::Long`], or [`Tables::is_pending`] is true for it, the replica must stop.
#[derive(Debug, thiserror::Error)]
pub enum TableError<E> {
    /// The engine failed.
    #[error(transparent)]
    Engine(E),
    /// The engine returned bytes that this state machine never stored.
    #[error("damaged {what} under the engine key {}", hex(.key))]
    Damaged {
        /// The kind of data that is damaged, such as a catalog record or an item.
        what: &'static str,
        /// The key in the engine.
        key: Vec<u8>,
    },
    /// A snapshot is still being loaded, or another thread still computes a part of the entry.
    #[error("the tables wait for other work")]
    Pending,
    /// A read that had to be short is not.
    #[error("the read is too long for this thread")]
    Long,
}

/// Formats the start of an engine key: its kind, table and token. The rest is an item's key, which
/// must never appear in a log.
fn hex(bytes: &[u8]) -> String {
    bytes.iter().take(1 + 16 + 16).fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("a String takes every text");
        text
    })
}

/// The reason why an evaluation stops early. A rejection or a redirect becomes the answer. An
/// engine error is either a pending read or a failure.
#[derive(Debug)]
pub(crate) enum Stop<E> {
    Rejected(Rejection),
    Moved(Box<Redirect>),
    Failed(TableError<E>),
}

impl<E> From<Refusal> for Stop<E> {
    fn from(refusal: Refusal) -> Self {
        Self::Rejected(refusal.into())
    }
}

impl<E> From<Rejection> for Stop<E> {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

impl<E> From<TableError<E>> for Stop<E> {
    fn from(error: TableError<E>) -> Self {
        Self::Failed(error)
    }
}

impl<E> Stop<E> {
    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::Rejected(Rejection::Invalid(message.into()))
    }

    /// Converts this to a command's answer, or returns the engine's error.
    pub(crate) fn answer(self) -> Result<TableAnswer, TableError<E>> {
        match self {
            Self::Rejected(rejection) => Ok(TableAnswer::Rejected(rejection)),
            Self::Moved(redirect) => Ok(TableAnswer::Moved(redirect)),
            Self::Failed(error) => Err(error),
        }
    }

    /// Converts this to a read's result, or returns the engine's error.
    pub(crate) fn found(self) -> Result<Found, TableError<E>> {
        match self {
            Self::Rejected(rejection) => Ok(Found::Rejected(rejection)),
            Self::Moved(redirect) => Ok(Found::Moved(redirect)),
            Self::Failed(error) => Err(error),
        }
    }

    /// Converts this to a refusal, or returns the engine's error. Used for version 1, which has no
    /// redirects.
    pub(crate) fn refusal(self) -> Result<Refusal, TableError<E>> {
        match self {
            Self::Rejected(rejection) => Ok(refusal_of(rejection)),
            Self::Moved(it) => Ok(it.into_refusal()),
            Self::Failed(error) => Err(error),
        }
    }
}

impl<E: Engine> Tables<E> {
    /// Whether a call failed only because the engine has yet to fetch, sync or compute something. The call had no
    /// effect, and succeeds when it is repeated after the engine's jobs.
    #[must_use]
    pub fn is_pending(error: &TableError<E::Error>) -> bool {
        match error {
            TableError::Engine(error) => E::is_pending(error),
            TableError::Pending => true,
            TableError::Damaged { .. } | TableError::Long => false,
        }
    }

    /// Returns a pending error while an [`Tables::install`] has started but has not yet finished
    /// loading.
    pub(crate) fn check_loaded(&self) -> Result<(), TableError<E::Error>> {
        match self.loading {
            Some(_) => Err(TableError::Pending),
            None => Ok(()),
        }
    }
}
