//! The errors of an embedded member.

use ringleader_replica::embed::BYTES_MAX;
use std::path::PathBuf;

/// The reason that a call failed, or that a member failed to start or has stopped.
///
/// A command that fails has had no effect and will have none, except with [`Error::Unknown`],
/// [`Error::AnswerTooLong`] and [`Error::AnswerLost`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The command or membership change may or may not have taken effect, and may still take effect
    /// later. Each call is applied at most once, but a new call with the same bytes counts as a
    /// separate command.
    #[error("the outcome is unknown: the request may or may not take effect")]
    Unknown,
    /// No leader took the request before the timeout, or this member has too many calls open. Try again.
    #[error("the cluster is unavailable: {0}")]
    Unavailable(String),
    /// Repeating the request will not help: it is too long or invalid, or the query panicked.
    #[error("the request was refused: {0}")]
    Refused(String),
    /// The command has had no effect, because some member runs a version of the application that
    /// must not or cannot read it. Try again once all members are upgraded.
    #[error("the command was refused: {0}")]
    NeedsUpgrade(String),
    /// The command was applied or the query has run, but the answer was dropped because it is too
    /// long. The value is the answer's length.
    #[error("the request was carried out, but its answer of {0} bytes exceeds {BYTES_MAX}")]
    AnswerTooLong(u64),
    /// The command was applied, but its answer is not available. The first answer did not arrive,
    /// and the retry reached a member that has since restored its
    /// [`DiskStateMachine`](super::DiskStateMachine) or has had to drop the answer. A typed member
    /// also returns this error if it cannot decode an answer.
    #[error("the command was applied, but its answer is lost")]
    AnswerLost,
    /// This member has stopped. [`Member::stopped`](super::Member::stopped) returns the reason.
    #[error("this member has stopped")]
    Stopped,
    /// The [`Config`](super::Config) is invalid.
    #[error("invalid configuration: {0}")]
    Config(String),
    /// The directory holds no member: [`Config::init`](super::Config::init) never ran, or the data is lost.
    #[error(
        "{} holds no data: initialize it if this member has never run, and otherwise replace the \
         member by one with a new id", .0.display()
    )]
    NotInitialized(PathBuf),
    /// [`Config::init`](super::Config::init) found a member's data.
    #[error("{} is initialized already", .0.display())]
    AlreadyInitialized(PathBuf),
    /// The directory is in use, belongs to another member or cluster, holds a state that differs from the others, or cannot be read.
    #[error("data directory {}: {}", .0.display(), .1)]
    Directory(PathBuf, String),
    /// The member could not start or continue. Possible causes are that its port is in use, its
    /// disk has failed, its state machine has failed or diverged from the others, its directory is
    /// an outdated copy, or a recovery has excluded it from the cluster.
    #[error("the member failed: {0}")]
    Failed(String),
}

impl Error {
    pub(super) fn failed(cause: impl std::fmt::Display) -> Self {
        Self::Failed(cause.to_string())
    }
}
