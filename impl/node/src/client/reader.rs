//! Direct reads from this node's replica, which need no request, no encoding and no other task. The
//! replica decides whether it may answer, by the same rule as for a queued read.

use crate::clock::Clock;
use crate::local::Local;
use crate::system::{self, Hint};
use ringleader_core::ids::Term;
use ringleader_protocols::host::GroupId;
use ringleader_replica::{Replica, ReplicatedState};
use ringleader_wire::recording::Recording;
use std::fmt;
use std::rc::Rc;

/// Read-only access to the state machine of this node's replica. Clones refer to the same replica,
/// and must stay on its thread.
pub struct Reader<S: ReplicatedState> {
    pub(crate) local: Rc<Local<S>>,
    pub(crate) group: GroupId,
    pub(crate) clock: Clock,
}

impl<S: ReplicatedState> Reader<S> {
    /// Calls `look` on a state that reflects every write acknowledged so far. Returns `None` if the
    /// replica cannot guarantee that immediately and without its peers. The caller should then use
    /// [`crate::Handle::read`].
    pub fn read<T>(&self, look: impl FnOnce(&S) -> T) -> Option<T> {
        if system::loses(Hint::DirectRead) {
            return None;
        }
        self.local.with_replica(self.group, |it| it.readable(self.clock.now()).map(look))?
    }

    /// Calls `look` on the replica's applied state, however stale it is. Returns `None` if the
    /// replica has stopped, keeps no state, or is not a member of its group.
    pub fn read_eventual<T>(&self, look: impl FnOnce(&S) -> T) -> Option<T> {
        self.local.with_replica(self.group, |it| {
            self.local.readable_eventually(self.group, it).map(look)
        })?
    }

    /// Notes that a direct read has answered a client, so that long reads give way to such reads.
    pub fn note_answered(&self) {
        self.local.has_short_work.set(true);
    }

    /// Returns the term in which this replica leads, if its lease lets it answer a strong read alone now.
    #[must_use]
    pub fn leased_term(&self) -> Option<Term> {
        self.local.with_replica(self.group, |it| {
            it.readable(self.clock.now()).map(|_| it.group().term())
        })?
    }

    /// Returns the flight recording of the replica's latest inputs, or `None` if the node has
    /// stopped.
    #[must_use]
    pub fn flight(&self) -> Option<Recording> {
        self.local.with_replica(self.group, Replica::recording)
    }
}

impl<S: ReplicatedState> Clone for Reader<S> {
    fn clone(&self) -> Self {
        Self { local: Rc::clone(&self.local), group: self.group, clock: self.clock.clone() }
    }
}

impl<S: ReplicatedState> fmt::Debug for Reader<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").field("group", &self.group).finish_non_exhaustive()
    }
}
