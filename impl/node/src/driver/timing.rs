//! Feeds the [stopwatch](crate::stopwatch) with the current time and with the progress of requests
//! in the local replicas.

use super::{Clocks, Driver};
use crate::input::Asked;
use crate::local::Local;
use crate::stopwatch::{LogProgress, Timeline};
use crate::waits::Wait;
use ringleader_protocols::host::GroupId;
use ringleader_replica::{Replica, ReplicatedState};
use tokio::time::Instant;

/// Records in a request's timeline that it is being passed to the group's local replica.
pub(super) fn hand_to_replica<S: ReplicatedState>(
    local: &Local<S>,
    clocks: &Clocks,
    timeline: &mut Timeline,
    group: GroupId,
    asked: Asked,
) {
    let holds_lease = |it: &Replica<S>| it.group().holds_lease(clocks.leases.now());
    match asked {
        Asked::Write | Asked::WriteHere => local.stopwatch.propose(timeline, group),
        Asked::Read if local.with_replica(group, holds_lease) != Some(true) => {
            local.stopwatch.enter(timeline, Wait::Replication);
        }
        Asked::Read | Asked::ReadEventual => local.stopwatch.enter(timeline, Wait::Apply),
    }
}

impl<S: ReplicatedState + 'static> Driver<S> {
    /// Reads the timer clock, and passes the reading to the stopwatch.
    pub(super) fn read_clock(&mut self) {
        self.instant = Instant::now();
        self.local.stopwatch.advance(self.instant);
    }

    /// Passes the log progress of each group that has open writes to the stopwatch.
    pub(super) fn follow_logs(&self) {
        self.local.stopwatch.follow_logs(|group| {
            self.local.with_replica(group, |replica| {
                let raft = replica.group();
                LogProgress {
                    last: raft.log().last(),
                    durable: raft.durable_end(),
                    committed: raft.commit(),
                }
            })
        });
    }
}
