//! Tells the [stopwatch](crate::stopwatch) the time, and what the local replicas do with requests.

use super::{Clocks, Driver};
use crate::input::Asked;
use crate::local::Local;
use crate::stopwatch::{LogProgress, Timeline};
use crate::waits::Wait;
use ringleader_core::host::GroupId;
use ringleader_replica::{Replica, ReplicatedState};
use tokio::time::Instant;

/// Notes that the local replica of a group gets a request.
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

impl<S: ReplicatedState> Driver<S> {
    /// Reads the clock of timers, for the driver and for its stopwatch.
    pub(super) fn read_clock(&mut self) {
        self.instant = Instant::now();
        self.local.stopwatch.advance(self.instant);
    }

    /// Tells the stopwatch how far the logs with open writes have come.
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
