//! The errors of an embedded member.

use ringleader_replica::embed::BYTES_MAX;
use std::path::PathBuf;

/// Why a call failed, or a member did not start or has ended.
///
/// A command that fails has had no effect and will have none, except with [`Error::Unknown`],
/// [`Error::AnswerTooLong`] and [`Error::AnswerLost`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The command or the membership change may have taken effect, may still do so, or may not. A command
    /// is applied at most once; a new call with the same bytes is another command.
    #[error("the outcome is unknown: the request may or may not take effect")]
    Unknown,
    /// No leader took the request before the timeout, or this member has too many calls open. Try again.
    #[error("the cluster is unavailable: {0}")]
    Unavailable(String),
    /// Repeating the request will not help: it is too long or invalid, or the query panicked.
    #[error("the request was refused: {0}")]
    Refused(String),
    /// The command has had no effect, because it requires a version of the application that some member lacks. Try again
    /// once all members are upgraded.
    #[error("the command was refused: {0}")]
    NeedsUpgrade(String),
    /// The command was applied, or the query has run, but its answer of this length is dropped.
    #[error("the request was carried out, but its answer of {0} bytes exceeds {BYTES_MAX}")]
    AnswerTooLong(u64),
    /// The command was applied. Its answer did not arrive, and the retry reached a member that has restored its
    /// [`DiskStateMachine`](super::DiskStateMachine) since, or has had to drop the answer. A typed member
    /// also says this of an answer that it cannot decode.
    #[error("the command was applied, but its answer is lost")]
    AnswerLost,
    /// This member has stopped. [`Member::stopped`](super::Member::stopped) says why.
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
    /// The member could not start or go on: its port is taken, its disk has failed, its state machine
    /// has failed or differs from the others, its directory is an old copy, or a recovery has given it up.
    #[error("the member failed: {0}")]
    Failed(String),
}

impl Error {
    pub(super) fn failed(cause: impl std::fmt::Display) -> Self {
        Self::Failed(cause.to_string())
    }
}
