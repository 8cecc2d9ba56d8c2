//! Reads that this node's replica answers alone, where they arrive: no request, no encoding, no other
//! task. Whether it may is the replica's to say, by the same rule as for a read that queues.

use crate::clock::Clock;
use crate::local::Local;
use crate::system::{self, Hint};
use ringleader_core::host::GroupId;
use ringleader_core::ids::{ReplicaId, Term};
use ringleader_replica::{Replica, ReplicatedState};
use ringleader_wire::recording::Recording;
use std::fmt;
use std::rc::Rc;

/// A look at the state machine of this node's replica. Clones look at the same one; they stay on its
/// thread.
pub struct Reader<S: ReplicatedState> {
    pub(crate) local: Rc<Local<S>>,
    pub(crate) group: GroupId,
    pub(crate) clock: Clock,
}

impl<S: ReplicatedState> Reader<S> {
    /// What `look` finds with the effect of every write that was answered before. Nothing if the
    /// replica cannot say that alone and now: then [`crate::Handle::read`] has it asked.
    pub fn read<T>(&self, look: impl FnOnce(&S) -> T) -> Option<T> {
        if system::loses(Hint::DirectRead) {
            return None;
        }
        self.local.with_replica(self.group, |it| it.readable(self.clock.now()).map(look))?
    }

    /// What `look` finds in what the replica has applied, however old. Nothing if it has stopped,
    /// keeps no state, or is no member of its group.
    pub fn read_eventual<T>(&self, look: impl FnOnce(&S) -> T) -> Option<T> {
        self.local.with_replica(self.group, |it| {
            self.local.readable_eventually(self.group, it).map(look)
        })?
    }

    /// Returns the term in which this replica leads, if its lease lets it answer a strong read alone now.
    #[doc(hidden)]
    #[must_use]
    pub fn leased_term(&self) -> Option<Term> {
        self.local.with_replica(self.group, |it| {
            it.readable(self.clock.now()).map(|_| it.group().term())
        })?
    }

    /// The replica that is catching up to become a member, if this one leads.
    #[must_use]
    pub fn learner(&self) -> Option<ReplicaId> {
        self.local.with_replica(self.group, |it| it.group().learner())?
    }

    /// The latest inputs of the replica's machine. Nothing if the node has stopped.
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
