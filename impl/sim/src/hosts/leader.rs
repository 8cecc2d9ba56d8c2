//! What the leader of a group does with other groups: it recovers transactions, and feeds the global index.

use super::router::{Cache, Error, Router, wrong};
use super::tasks::{Job, Owner};
use super::world::World;
use crate::oracle::Violation;
use ringleader_core::host::GroupId;
use ringleader_core::keyspace::range::Token;
use ringleader_core::transaction::{Decision, TransactionId};
use ringleader_item::{TableId, TableName};
use ringleader_state::routed::{self, Watch, routing::Routing as _};
use ringleader_table::changes::{Batch, Delivery, Found, Operation, Read, Work};
use ringleader_table::request;
use ringleader_table::two_phase::Unfinished;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// What a process remembers for that.
#[derive(Default)]
pub(super) struct Memory {
    cache: Rc<RefCell<Cache>>,
    watches: BTreeMap<GroupId, Watch>,
}

struct Leader {
    router: Router,
    group: GroupId,
}

impl routed::Leader<Router> for Leader {
    async fn propose(&self, operation: Operation) -> Result<(), Error> {
        self.router.write(self.group, request::Operation::Changes(operation)).await.map(drop)
    }

    async fn read_log(
        &self,
        _: (&TableName, TableId),
        token: Token,
        read: Read,
    ) -> Result<Found, Error> {
        let found = self.router.read_at((None, token), &request::Read::Changes(read)).await?;
        if let request::Found::Changes(found) = found { Ok(found) } else { Err(wrong(found)) }
    }

    async fn deliveries(&self, batch: Batch) -> Vec<Delivery> {
        batch.into_deliveries()
    }
}

impl Leader {
    async fn recover(self, stalled: BTreeMap<TransactionId, Unfinished>) -> Result<(), Violation> {
        let Self { router, group } = &self;
        let outcomes = router.unreliably(4, routed::recover(router, *group, stalled)).await;
        for outcome in outcomes.into_iter().flatten() {
            match outcome {
                Ok(Decision::Commit) => router.world.count("transactions recovered: commit"),
                Ok(_) => router.world.count("transactions recovered: abort"),
                Err(Error::Unknown) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    async fn feed(self, work: Work) -> Result<(), Violation> {
        let router = &self.router;
        match router.unreliably(6, routed::feed_indexes(router, &self, work)).await {
            Some(Ok(true)) => router.world.count("index batches"),
            Some(Ok(false) | Err(Error::Unknown)) => {}
            Some(Err(error)) => return Err(error.into()),
            None => router.world.count("index batches interrupted"),
        }
        Ok(())
    }
}

impl World {
    /// Starts the jobs that are due in the groups that a node leads.
    pub(super) fn lead(&mut self, at: usize) -> Result<(), Violation> {
        let (incarnation, now) = (self.nodes[at].incarnation, Duration::from_micros(self.now));
        let Some(process) = &mut self.nodes[at].process else { return Ok(()) };
        let (host, memory) = (&process.host, &mut process.leader);
        let mut watches = std::mem::take(&mut memory.watches);
        let (cache, mut due) = (Rc::clone(&memory.cache), Vec::new());
        for group in host.groups() {
            let replica = host.replica(group).filter(|it| it.group().is_leader());
            let Some(state) = replica.and_then(|it| it.readable_eventually()) else { continue };
            let mut watch = watches.remove(&group).unwrap_or_default();
            let stalled = watch.stalled(state.tables().unfinished_transactions(), now);
            memory.watches.insert(group, watch);
            let read = request::Read::Changes(Read::Work { until_unix_ms: u64::MAX });
            due.push((group, stalled, state.tables().lookup(&read).ok()));
        }
        for (group, stalled, found) in due {
            let (owner, world) =
                (|job| Owner::Node { at, incarnation, group, job }, self.tasks.handle.clone());
            let leader = || Leader { router: Router::new(world.clone(), Rc::clone(&cache)), group };
            if !stalled.is_empty() && !self.tasks.has_task_of(owner(Job::Recover)) {
                self.spawn(owner(Job::Recover), leader().recover(stalled))?;
            }
            if let Some(request::Found::Changes(Found::Work(Some(work)))) = found
                && !self.tasks.has_task_of(owner(Job::Feed))
            {
                self.spawn(owner(Job::Feed), leader().feed(*work))?;
            }
        }
        Ok(())
    }
}
