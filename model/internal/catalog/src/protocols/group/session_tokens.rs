//! Models of a single client that reads from any replica, with or without a session token.
//!
//! The token is the index of the last entry that the client wrote or read. The client makes one
//! request at a time. Source: Terry et al. 1994, "Session Guarantees for Weakly Consistent
//! Replicated Data", section 3.

use super::{Event, Ghost, GroupProtocol, always, sometimes};
use crate::protocols::history::Value;
use ringleader_core::group::{Payload, Request};
use ringleader_core::ids::{LogIndex, RequestId};
use ringleader_world::protocol::Property;

/// The clients that make a model's writes and eventual reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Clients {
    /// Each request comes from a different client.
    Unrelated,
    /// A single client, which sends no token.
    OneWithoutToken,
    /// A single client, which sends its token with each read.
    OneWithToken,
}

/// The observations of the single client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Seen {
    is_waiting: bool,
    /// The log index of the client's last acknowledged write.
    written: LogIndex,
    /// The log index of the value that the client read last.
    read: LogIndex,
    /// Whether each guarantee has been violated, in the order of [`properties`].
    broken: [bool; 3],
}

impl Seen {
    fn token(&self) -> LogIndex {
        self.written.max(self.read)
    }
}

/// Restricts the possible requests for a single client: it sends nothing while it waits for a
/// response, and adds its token, if any, to each eventual read.
pub(super) fn restrict(
    clients: Clients,
    seen: &Seen,
    requests: &mut Vec<(RequestId, Request<Value>)>,
) {
    if seen.is_waiting {
        requests.clear();
    }
    for (_, request) in requests {
        if clients == Clients::OneWithToken && *request == Request::ReadEventual {
            *request = Request::ReadAfter(seen.token());
        }
    }
}

/// Records the single client's requests and responses, and any guarantee that they violate.
pub(super) fn remember(ghost: &mut Ghost, event: &Event) {
    let Ghost { committed, seen, .. } = ghost;
    let index_of = |value: Value| {
        let mut entries = (1..).map(LogIndex).zip(committed.iter());
        let found = entries.find(|(_, it)| it.entry.payload == Payload::Command(value));
        found.map_or(LogIndex::ZERO, |(index, _)| index)
    };
    match *event {
        Event::AskedToWrite | Event::AskedToPeek => seen.is_waiting = true,
        Event::Peeked { value, .. } => {
            let index = value.map_or(LogIndex::ZERO, index_of);
            seen.broken[0] |= index < seen.read;
            seen.broken[1] |= index < seen.written;
            (seen.read, seen.is_waiting) = (index, false);
        }
        Event::Answered(value) => {
            seen.broken[2] |= index_of(value) <= seen.token();
            (seen.written, seen.is_waiting) = (index_of(value), false);
        }
        Event::Ended(..) => seen.is_waiting = false,
        Event::Client(_)
        | Event::Committed(..)
        | Event::AskedToRead
        | Event::AskedToChange
        | Event::AskedToTransfer
        | Event::GaveUp(_)
        | Event::AskedAgain { .. } => {}
    }
}

/// Returns the properties for the four session guarantees. With a single log, monotonic writes and
/// writes-follow-reads are the same property, `WRITE-ORDER`: each write comes after the client's
/// token.
pub(super) fn properties() -> Vec<Property<GroupProtocol>> {
    vec![
        always("MONOTONIC-READS", |_, it| !it.ghost.seen.broken[0]),
        always("READ-YOUR-WRITES", |_, it| !it.ghost.seen.broken[1]),
        always("WRITE-ORDER", |_, it| !it.ghost.seen.broken[2]),
        sometimes("a read waits for a replica that lags", |_, it| {
            it.nodes.iter().any(|node| !node.host.reads.is_empty())
        }),
    ]
}
