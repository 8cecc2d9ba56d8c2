//! Describes Raft's messages for logs and diagrams.

use ringleader_core::group::{Entry, Message};
use ringleader_wire::Command;

/// Returns a short description of a message, and whether it is a routine message such as a
/// heartbeat.
pub(super) fn describe_message(message: &Message<Command>) -> (String, bool) {
    let entries = |entries: &[Entry<Command>]| match entries {
        [] => "nothing".to_owned(),
        [first, ..] => format!("{} of t{}", entries.len(), first.term.0),
    };
    match message {
        Message::RequestVote { term, log_end, .. } => {
            let (index, last) = (log_end.index.0, log_end.term.0);
            (format!("RequestVote t{}, log {index} of t{last}", term.0), false)
        }
        Message::Vote { term } => (format!("Vote t{}", term.0), false),
        Message::Append { term, prev, entries: new, commit } => {
            let (prev, commit) = (prev.index.0, commit.0);
            let text = format!("Append t{}, {prev}+{}, c{commit}", term.0, entries(new));
            (text, new.is_empty())
        }
        Message::Appended { term, matched } => {
            (format!("Appended t{}, up to {}", term.0, matched.0), false)
        }
        Message::Rejected { term, prev, hint } => {
            (format!("Rejected t{}, {}, try {}", term.0, prev.0, hint.0), false)
        }
        Message::Confirm { term, round } => (format!("Confirm t{}, {round}", term.0), true),
        Message::Confirmed { term, round } => (format!("Confirmed t{}, {round}", term.0), true),
        Message::RequestPreVote { term, poll, .. } => {
            (format!("RequestPreVote t{}, {poll}", term.0), false)
        }
        Message::PreVote { term, poll } => (format!("PreVote t{}, {poll}", term.0), false),
        Message::TakeOver { term } => (format!("TakeOver t{}", term.0), false),
        Message::NewerTerm { term } => (format!("NewerTerm t{}", term.0), false),
        Message::Checkpointed { term, index } => {
            (format!("Checkpointed t{}, {}", term.0, index.0), true)
        }
        Message::Trim { term, end } => (format!("Trim t{}, {}", term.0, end.index.0), false),
        Message::SnapshotPart { term, part, .. } => {
            (format!("SnapshotPart t{}, {part}", term.0), false)
        }
        Message::Staged { term, parts, .. } => (format!("Staged t{}, {parts}", term.0), false),
        Message::Refused { term, .. } => (format!("Refused t{}", term.0), false),
        Message::Pull { term, after } => (format!("Pull t{}, {}", term.0, after.index.0), false),
        Message::Pulled { term, entries: new, .. } => {
            (format!("Pulled t{}, {}", term.0, entries(new)), false)
        }
    }
}
