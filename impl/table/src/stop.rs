//! Why evaluating a command or a read ends early.

use crate::partition::Redirect;
use crate::{TableError, v2};
use ringleader_item::{Refusal, Rejection};

/// A rejection or a redirect, which are answers, or an error of the engine: a pending read or a failure.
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

    /// The answer to a command, unless it is an error.
    pub(crate) fn answer(self) -> Result<v2::Answer, TableError<E>> {
        match self {
            Self::Rejected(rejection) => Ok(v2::Answer::Rejected(rejection)),
            Self::Moved(redirect) => Ok(v2::Answer::Moved(redirect)),
            Self::Failed(error) => Err(error),
        }
    }

    /// The result of a read, unless it is an error.
    pub(crate) fn found(self) -> Result<v2::Found, TableError<E>> {
        match self {
            Self::Rejected(rejection) => Ok(v2::Found::Rejected(rejection)),
            Self::Moved(redirect) => Ok(v2::Found::Moved(redirect)),
            Self::Failed(error) => Err(error),
        }
    }

    /// The same for version 1, which has no redirect.
    pub(crate) fn refusal(self) -> Result<Refusal, TableError<E>> {
        match self {
            Self::Rejected(rejection) => Ok(refusal_of(rejection)),
            Self::Moved(it) => Ok(Refusal::TableBusy(it.schema.description.definition.name)),
            Self::Failed(error) => Err(error),
        }
    }
}

/// A rejection as version 1 can answer it. Of those that it has no variant for, only a key condition
/// that does not fit can arise under its semantics.
fn refusal_of(rejection: Rejection) -> Refusal {
    if let Rejection::Refused(refusal) = rejection {
        return refusal;
    }
    ringleader_item::ReadError::KeyConditionNotSupported.into()
}
