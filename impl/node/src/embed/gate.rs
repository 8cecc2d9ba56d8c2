//! Decides which requests reach this member's replica, and stamps each write with the time.
//!
//! Only the leader appends a write, so only its clock moves the replicated time.

use super::report::has_applied_own_term;
use super::service::{Service, State};
use ringleader_protocols::history::Era;
use ringleader_protocols::host::NodeId;
use ringleader_protocols::host::member_table::Standing;
use ringleader_replica::embed::{Request, micros_of};
use ringleader_wire::Command;
use std::time::SystemTime;

/// The indexes that a leap allows for each microsecond since the Unix epoch. No cluster keeps up
/// this many commands, so a later leap also passes the indexes that followed an earlier one.
const INDEXES_PER_MICROSECOND: u64 = 4;

pub(super) fn clock() -> u64 {
    micros_of(SystemTime::now()).max(1)
}

/// Returns an index above any that a lost history may have used after `last`.
pub(super) fn leap_after(last: u64) -> u64 {
    // The era suffices for one lost history, even if the clock is wrong.
    Era::of(last).next().floor().max(clock().saturating_mul(INDEXES_PER_MICROSECOND))
}

impl<S: State> Service<S> {
    /// Returns whether a process is a member, as far as this member knows. A process that was
    /// removed or never added may still have the secret, so the handshake does not settle this.
    /// A hosted group serves every host.
    pub(super) fn is_insider(&self, node: NodeId) -> bool {
        if node == self.node.id() || self.root.upgrade().is_some_and(|it| it.is_insider(node)) {
            return true;
        }
        let is_listed = self.with_replica(|it| {
            let members = it.state().members();
            members.member(node).is_some_and(|(member, standing)| {
                standing != Standing::Leaving || members.voters.contains(member.slot)
            })
        });
        is_listed == Some(true) && !self.offered.borrow().has_left(node)
    }

    /// Returns whether this process has learned that it no longer belongs to the cluster.
    pub(super) fn has_left(&self) -> bool {
        if let Some(root) = self.root.upgrade() {
            return root.has_left();
        }
        let own = self.node.id();
        self.offered.borrow().has_left(own)
            || self.with_replica(|it| it.state().members().has_left(own)) == Some(true)
    }

    /// Returns the request to pass to the replica, or `None` to refuse it. The caller may try again.
    pub(super) fn pass(&self, from: NodeId, is_write: bool, request: Command) -> Option<Command> {
        // Any other replica only names the leader, and may not have heard of a new member yet.
        let leads = self.with_replica(|it| it.group().is_leader()) == Some(true);
        if leads && !self.is_insider(from) {
            return None;
        }
        if !is_write {
            return Some(request);
        }
        if leads && self.leap.borrow().as_ref().is_some_and(|it| *it != request) {
            return None;
        }
        if self.may_stamp() {
            return Some(Request::stamped(&request, clock()));
        }
        // A leader that has not applied its log cannot know yet that the log has stamps.
        (!leads || self.with_replica(has_applied_own_term) == Some(true)).then_some(request)
    }

    /// Returns whether this member has applied an entry with a stamp.
    pub(super) fn has_time(&self) -> bool {
        self.with_replica(|it| it.state().bookkeeping().timeline().time() > 0) == Some(true)
    }

    /// Returns whether entries of the fourth format version may be written. Release 3d75ac93 stops
    /// at them, so a cluster that it has founded waits until every member runs a later release.
    pub(super) fn may_stamp(&self) -> bool {
        let is_upgraded = |node| node == self.node.id() || self.fitness_of(node).is_some();
        self.has_time()
            || self.is_hosted()
            || self.leap.borrow().is_some()
            || self.is_being_founded()
            || self.applied_members().listed().iter().all(|it| is_upgraded(it.0.node))
    }

    /// Holds back all writes until the index has leapt past any that a lost history may have used.
    /// That keeps fencing tokens growing after a restore or a recovery.
    pub(super) fn owe_leap(&self) {
        let last = self.with_replica(|it| {
            it.state().bookkeeping().index_of(it.group(), it.group().log().last())
        });
        self.leap.replace(Some(Request::Leap(leap_after(last.unwrap_or_default())).encode()));
    }

    /// Writes the leap that is owed, if any. Returns whether none is owed any more.
    pub(super) async fn pay_leap(&self) -> bool {
        let leap = self.leap.borrow().clone();
        if let Some(leap) = leap
            && let crate::Outcome::Done(_) = self.node.write_here(self.group, leap.clone()).await
        {
            self.leap.borrow_mut().take_if(|it| *it == leap);
        }
        self.leap.borrow().is_none()
    }
}
