//! Passes many strong reads to the Raft machine as one.
//!
//! The machine starts a round of confirmations for the first read that it gets, and a round serves
//! no read that arrives after its start. Reads that came in together would therefore need two
//! rounds. So a leader holds its reads back until the driver takes its actions and no round is in
//! flight, and then makes one request for all of them.
//!
//! This adds no rule of its own. The request is made after each of the reads has arrived, so to the
//! machine they are a single read that has arrived late.

use crate::replica::Replica;
use crate::state::{ReplicatedState, StateError};
use ringleader_core::group::Request;
use ringleader_core::ids::{LogIndex, RequestId, Tick};
use ringleader_core::machine::Input;
use std::collections::BTreeMap;

/// The strong reads whose read index is not known yet.
#[derive(Debug, Default)]
pub(crate) struct ReadBatches {
    /// The reads that the Raft machine has not been asked about, oldest first.
    held: Vec<RequestId>,
    /// The reads behind each request of the machine that does not stand for just itself.
    batches: BTreeMap<RequestId, Vec<RequestId>>,
    /// The commit index at the previous heartbeat.
    commit: LogIndex,
}

impl ReadBatches {
    /// Returns the requests to which the machine's response to `id` applies, and forgets their batch.
    pub(crate) fn take(&mut self, id: RequestId) -> impl Iterator<Item = RequestId> + use<> {
        let batch = self.batches.remove(&id);
        batch.is_none().then_some(id).into_iter().chain(batch.into_iter().flatten())
    }
}

impl<S: ReplicatedState> Replica<S> {
    /// Holds an open strong read back if it needs a round, and otherwise passes it on at once.
    pub(crate) fn batch_read(&mut self, now: Tick, id: RequestId) -> Result<(), StateError> {
        let raft = &self.group;
        if raft.is_leader() && raft.needs_peers_to_commit() && !raft.holds_lease(now) {
            self.read_batches.held.push(id);
            return Ok(());
        }
        self.feed(now, Input::Request { id, request: Request::Read })
    }

    /// Passes the held reads to the machine, unless they would only wait there for a round to end.
    pub(crate) fn flush_reads(&mut self, now: Tick) -> Result<(), StateError> {
        let ReadBatches { held, batches, .. } = &mut self.read_batches;
        if held.is_empty() || self.group.has_open_round() {
            return Ok(());
        }
        let id = held[0];
        batches.insert(id, std::mem::take(held));
        self.feed(now, Input::Request { id, request: Request::Read })
    }

    /// Starts a round for no read if entries are waiting and none was committed since the previous heartbeat.
    ///
    /// A follower answers a heartbeat only once its disk has the earlier entries, but confirms a round at once. Without
    /// the round, a leader would take slow disks for dead followers and step down, and no election could replace it.
    pub(crate) fn confirm_if_stalled(&mut self, now: Tick) -> Result<(), StateError> {
        let (raft, commit) = (&self.group, self.group.commit());
        let is_stalled = std::mem::replace(&mut self.read_batches.commit, commit) == commit
            && commit < raft.log().last();
        if !is_stalled || !raft.is_leader() || raft.has_open_round() {
            return Ok(());
        }
        let id = self.next_request();
        self.read_batches.batches.insert(id, Vec::new());
        self.feed(now, Input::Request { id, request: Request::Read })
    }
}
