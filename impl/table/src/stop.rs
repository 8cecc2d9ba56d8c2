//! Why evaluating a command or a read ends early.

use crate::TableError;
use ringleader_item::{Refusal, Rejection};

/// A rejection, which is an answer, or a failure of the engine, which ends the replica.
#[derive(Debug)]
pub(crate) enum Stop<E> {
    Rejected(Rejection),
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

    /// The rejection as a value, the failure as an error.
    pub(crate) fn rejection(self) -> Result<Rejection, TableError<E>> {
        match self {
            Self::Rejected(rejection) => Ok(rejection),
            Self::Failed(error) => Err(error),
        }
    }
}

/// A rejection as version 1 can answer it. Of those that it has no variant for, only a key condition
/// that does not fit can arise under its semantics.
pub(crate) fn refusal_of(rejection: Rejection) -> Refusal {
    if let Rejection::Refused(refusal) = rejection {
        return refusal;
    }
    ringleader_item::ReadError::KeyConditionNotSupported.into()
}
