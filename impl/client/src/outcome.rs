//! The outcome of one request, as far as the client can know it.

use std::fmt;

use crate::request::Item;

/// The outcome of one request.
///
/// A history checker depends on the distinction between `Refused` and `Unknown`. A write that is
/// recorded as refused must never be observed, whereas a write that is recorded as unknown may take
/// effect at any later time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome<T> {
    /// The node answered that it did what was asked.
    Ok(T),
    /// The node answered that the condition did not hold; nothing was written.
    ConditionFailed {
        /// The item that failed the condition. This is `None` if there was no item, or the node did
        /// not report it.
        old: Option<Item>,
    },
    /// The request definitely had no effect: it was never sent, or the node rejected it with a 4xx
    /// status or, on a native connection, with a 503.
    Refused(Reason),
    /// The request may or may not have taken effect, and may still take effect later. The cause is
    /// a timeout, a connection that broke after the request was sent, an unreadable answer, or a
    /// status of 500 or above other than a 503 on a native connection.
    Unknown(Reason),
}

impl<T> Outcome<T> {
    /// Applies `change` to the value of a successful outcome, and leaves any other outcome
    /// unchanged.
    pub fn map<U>(self, change: impl FnOnce(T) -> U) -> Outcome<U> {
        self.and_then(|value| Outcome::Ok(change(value)))
    }

    /// Calls `next` with the value of a successful outcome, and leaves any other outcome unchanged.
    pub fn and_then<U>(self, next: impl FnOnce(T) -> Outcome<U>) -> Outcome<U> {
        match self {
            Self::Ok(value) => next(value),
            Self::ConditionFailed { old } => Outcome::ConditionFailed { old },
            Self::Refused(reason) => Outcome::Refused(reason),
            Self::Unknown(reason) => Outcome::Unknown(reason),
        }
    }
}

/// Why a request was refused or its outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reason {
    /// The name of a DynamoDB error (`ValidationException`), or what happened to the connection:
    /// `not connected`, `not sent`, `no answer`, `broken`, `unreadable`.
    pub code: String,
    /// The error message from the node or the operating system.
    pub message: String,
}

impl Reason {
    /// Returns whether a refusal is transient, so that the same request may succeed later.
    pub(crate) fn is_passing(&self) -> bool {
        matches!(self.code.as_str(), "not connected" | "congested" | "ServiceUnavailableException")
    }

    pub(crate) fn new(code: impl Into<String>, message: impl fmt::Display) -> Self {
        Self { code: code.into(), message: message.to_string() }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.message)
    }
}
