//! Runs the reads that a replica has declined because they are long, such as a page of a scan.
//!
//! Only the copying of a read's data happens on the protocol thread. A read must first get a turn,
//! so a burst of them cannot hold that thread either. Turns go round among the tables, and within a
//! table among its clients. A read that gets no turn in time is refused.

use super::Driver;
use super::requests::Number;
use crate::error::NodeError;
use crate::input::{Client, Input, LongReadEnd};
use crate::limits::{
    LONG_READ_PAUSE_MAX, LONG_READ_WAIT_MAX, LONG_READS_MAX, LONG_READS_PER_TABLE,
    STORE_PROGRESS_MAX, long_read_pause_factor,
};
use crate::local::Local;
use crate::outcome::{Outcome, RefusedBecause};
use crate::system::{Work, blocking, cores};
use ringleader_protocols::host::GroupId;
use ringleader_replica::{LongRead, Outcome as ReplicaOutcome, ReplicatedState, StateError};
use ringleader_wire::peer::Response;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, timeout};

/// A queue in which long reads wait for their turn.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Queue {
    /// The reads of one client whose queries are not decoded yet.
    Undecoded(Client),
    /// One client's scans of a table if the flag is set, and otherwise its other reads of it.
    Client(Client, String, bool),
    Table(String),
    Node,
}

/// What the long reads of a node share.
#[derive(Debug, Default)]
pub(super) struct Turns {
    /// The queues in which some read waits or has its turn.
    queues: RefCell<BTreeMap<Queue, Weak<Semaphore>>>,
    /// When a long read last found that the node had served short requests.
    last_short_work: Cell<Option<Instant>>,
    pause_factor: OnceCell<u32>,
}

impl Turns {
    /// Waits for a turn in each of the queues, one after the other. Each queue passes on only a few
    /// reads at a time, so no one queue can fill the next.
    async fn take<const N: usize>(&self, queues: [Queue; N]) -> Vec<OwnedSemaphorePermit> {
        let mut turns = Vec::with_capacity(N);
        for queue in queues {
            turns.extend(self.semaphore(queue).acquire_owned().await);
        }
        turns
    }

    fn semaphore(&self, queue: Queue) -> Arc<Semaphore> {
        let mut all = self.queues.borrow_mut();
        all.get(&queue).and_then(Weak::upgrade).unwrap_or_else(|| {
            all.retain(|_, it| it.strong_count() > 0);
            let turns = if queue == Queue::Node { LONG_READS_MAX } else { LONG_READS_PER_TABLE };
            let new = Arc::new(Semaphore::new(turns));
            all.insert(queue, Arc::downgrade(&new));
            new
        })
    }
}

/// Decodes a read, and waits for its turn.
async fn admit<S: 'static>(
    turns: &Turns,
    client: Client,
    mut read: Box<dyn LongRead<S>>,
) -> (Vec<OwnedSemaphorePermit>, Box<dyn LongRead<S>>) {
    let turn = turns.take([Queue::Undecoded(client)]).await;
    let ((table, is_scan), read) = blocking(Work::Compute, move || (read.decode(), read)).await;
    drop(turn);
    let queues = [Queue::Client(client, table.clone(), is_scan), Queue::Table(table), Queue::Node];
    (turns.take(queues).await, read)
}

async fn run<S: ReplicatedState + 'static>(
    local: &Local<S>,
    group: GroupId,
    mut read: Box<dyn LongRead<S>>,
) -> Result<(ReplicaOutcome, Duration), StateError> {
    loop {
        // Let the thread look at its sockets first.
        yield_now().await;
        let begun = Instant::now();
        let collected =
            local.with_replica(group, |it| it.readable_eventually().map(|it| read.collect(it)));
        match collected.flatten() {
            Some(Ok(())) => {
                let answer = blocking(Work::Compute, || read.finish()).await;
                return Ok((ReplicaOutcome::Done(answer), begun.elapsed()));
            }
            Some(Err(error)) if error.is_pending() => {
                let _ = timeout(STORE_PROGRESS_MAX, local.store_progress()).await;
            }
            Some(Err(error)) => return Err(error),
            None => return Ok((ReplicaOutcome::NotLeader { leader: None }, Duration::ZERO)),
        }
    }
}

/// Pauses after a long read, if the node has lately served short requests. Those then seldom find
/// the protocol thread or the cores taken. The pause grows if the read had to wait for a core.
///
/// It shrinks as the wait for a turn nears its limit, so that pauses never get a read refused.
async fn give_way(has_short_work: bool, turns: &Turns, waited: Duration, took: Duration) {
    if has_short_work {
        turns.last_short_work.set(Some(Instant::now()));
    }
    if turns.last_short_work.get().is_some_and(|at| at.elapsed() < LONG_READ_PAUSE_MAX) {
        let factor = *turns.pause_factor.get_or_init(|| long_read_pause_factor(cores()));
        let slack = (1.0 - 1.5 * waited.div_duration_f64(LONG_READ_WAIT_MAX)).max(0.0);
        sleep((factor * took).min(LONG_READ_PAUSE_MAX.mul_f64(slack))).await;
    }
}

impl<S: ReplicatedState + 'static> Driver<S> {
    /// Handles the local replica's reply, which may only say that a read is long.
    pub(super) fn on_replica_reply(
        &mut self,
        group: GroupId,
        number: Number,
        outcome: ReplicaOutcome,
    ) {
        let read = if let ReplicaOutcome::Done(it) = &outcome { S::long_read(it) } else { None };
        let Some((read, client)) = read.and_then(|it| Some((it, self.requests.client_of(number)?)))
        else {
            self.local.has_short_work.set(true);
            return self.on_reply(number, outcome);
        };
        let (local, turns) = (Rc::clone(&self.local), Rc::clone(&self.turns));
        let inputs = self.services.inputs.clone();
        self.services.spawner.spawn(async move {
            let begun = Instant::now();
            let (_turn, ended) =
                match timeout(LONG_READ_WAIT_MAX, admit(&turns, client, read)).await {
                    Ok((turn, read)) => (turn, run(&local, group, read).await.map(Some)),
                    Err(_) => (Vec::new(), Ok(None)),
                };
            let took = if let Ok(Some((_, took))) = ended { took } else { Duration::ZERO };
            let waited = begun.elapsed().saturating_sub(took);
            // The driver may have stopped.
            let _ = inputs.send(Input::LongRead(number, ended.map(|it| it.map(|it| it.0)))).await;
            give_way(local.has_short_work.take(), &turns, waited, took).await;
        });
    }

    pub(super) fn on_long_read(
        &mut self,
        number: Number,
        ended: LongReadEnd,
    ) -> Result<(), NodeError> {
        match (ended?, self.requests.client(number).is_some()) {
            (Some(outcome), _) => self.on_reply(number, outcome),
            (None, true) => self.requests.end(number, Outcome::Refused(RefusedBecause::Behind)),
            (None, false) => {
                if let Some(peer) = self.requests.take_peer(number) {
                    self.respond(peer, Response::Behind);
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::task::{LocalSet, spawn_local};

    #[tokio::test(start_paused = true)]
    async fn long_reads_pause_only_while_there_are_short_requests() {
        let (turns, short) = (Turns::default(), Duration::from_millis(1));
        let pause = async |has_short_work, waited, took| {
            let begun = Instant::now();
            give_way(has_short_work, &turns, waited, took).await;
            begun.elapsed()
        };
        let (none, long) = (Duration::ZERO, 1_000 * short);
        assert_eq!(pause(false, none, short).await, none);
        assert_eq!(pause(true, none, short).await, long_read_pause_factor(cores()) * short);
        assert_eq!(pause(false, none, long).await, LONG_READ_PAUSE_MAX);
        assert_eq!(pause(false, none, short).await, none);
        assert_eq!(pause(true, LONG_READ_WAIT_MAX * 3 / 4, long).await, none);
    }

    #[tokio::test]
    async fn a_read_passes_the_waiting_reads_of_other_clients_tables_and_kinds() {
        let (turns, served) = (Rc::new(Turns::default()), Rc::new(RefCell::new(Vec::new())));
        let flood = std::iter::repeat_n((1, "events", true), 50);
        let others = [(2, "events", true), (1, "orders", true), (1, "events", false)];
        let reads = flood.chain(others).map(|read @ (client, table, is_scan)| {
            let (turns, served) = (Rc::clone(&turns), Rc::clone(&served));
            spawn_local(async move {
                let own = Queue::Client(Client::Local(client), table.to_owned(), is_scan);
                let _turns = turns.take([own, Queue::Table(table.to_owned()), Queue::Node]).await;
                served.borrow_mut().push(read);
                yield_now().await;
            })
        });
        let all = async {
            for read in reads.collect::<Vec<_>>() {
                read.await.unwrap();
            }
        };
        LocalSet::new().run_until(all).await;
        let first = &served.borrow()[..2 * LONG_READS_PER_TABLE + 3];
        assert!(others.iter().all(|it| first.contains(it)), "{first:?}");
    }
}
