//! Offers Ringleader's cluster ten times the load that it can handle, and measures what share of
//! its capacity it still achieves.
//!
//! Each command takes a fixed time to apply, so that one thread can generate the overload without
//! taking CPU from the members. The load is spread over all three members, and does not wait for
//! responses.

use crate::state::Map;
use crate::{Cluster, KEYS, Ringleader, command, free_addresses};
use ringleader_node::embed::{BoxError, Context, Error, Halt, Member, StateMachine};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::task::{JoinSet, LocalSet};
use tokio::time::sleep;

/// The times that applying a command takes in the two measurements. With the first, a member can
/// work through its whole queue within the timeout. With the second, it cannot.
const COSTS: [Duration; 2] = [Duration::from_micros(50), Duration::from_millis(10)];
const CAPACITY_RUN: Duration = Duration::from_secs(10);

/// A map that sleeps while it applies each command.
struct Slow(Map, Duration);

impl StateMachine for Slow {
    fn apply(&mut self, cx: &mut Context, command: &[u8]) -> Result<Vec<u8>, Halt> {
        std::thread::sleep(self.1);
        self.0.apply(cx, command)
    }

    fn query(&self, query: &[u8]) -> Vec<u8> {
        self.0.query(query)
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        self.0.restore(snapshot)
    }
}

/// The outcomes of the calls in a run.
#[derive(Default)]
struct Tally {
    /// The number of commands that were answered while the load was being offered. `answered_later`
    /// counts those answered afterward.
    answered: u32,
    answered_later: u32,
    unavailable: u32,
    /// The number of calls that failed with any other error.
    failed: u32,
    longest: Duration,
}

/// Measures the commands per second that 256 clients achieve when each waits for one command before
/// sending the next.
async fn capacity(leader: &Member) -> Result<f64, BoxError> {
    let (began, mut clients) = (Instant::now(), JoinSet::new());
    for key in 0..256 {
        let leader = leader.clone();
        clients.spawn_local(async move {
            let mut count = 0;
            while began.elapsed() < CAPACITY_RUN {
                leader.apply(command(key)).await?;
                count += 1;
            }
            Ok::<u32, Error>(count)
        });
    }
    let count = clients.join_all().await.into_iter().sum::<Result<u32, _>>()?;
    Ok(f64::from(count) / began.elapsed().as_secs_f64())
}

/// Offers `rate` commands per second, and waits until every call has ended.
async fn offer(members: &[Member], rate: f64, duration: Duration) -> Tally {
    let (tally, began) = (Rc::new(RefCell::new(Tally::default())), Instant::now());
    let (mut calls, mut offered) = (JoinSet::new(), 0_u32);
    while began.elapsed() < duration {
        let due = rate * began.elapsed().as_secs_f64();
        while f64::from(offered) < due {
            offered += 1;
            let call =
                members[offered as usize % members.len()].apply(command(u64::from(offered) % KEYS));
            let (tally, sent) = (Rc::clone(&tally), Instant::now());
            calls.spawn_local(async move {
                let (result, mut tally) = (call.await, tally.borrow_mut());
                tally.longest = tally.longest.max(sent.elapsed());
                match result {
                    Ok(_) if began.elapsed() < duration => tally.answered += 1,
                    Ok(_) => tally.answered_later += 1,
                    Err(Error::Unavailable(_)) => tally.unavailable += 1,
                    Err(_) => tally.failed += 1,
                }
            });
        }
        sleep(Duration::from_millis(1)).await;
        while calls.try_join_next().is_some() {}
    }
    calls.join_all().await;
    tally.take()
}

/// Returns this process's peak resident memory as text. Works only on Linux.
fn peak_memory() -> String {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|it| it.strip_prefix("VmHWM:"));
    let kib = line.and_then(|it| it.split_whitespace().next()?.parse::<u64>().ok());
    kib.map_or("unknown".to_owned(), |it| format!("{} MiB", it >> 10))
}

pub(crate) async fn measure_all(duration: Duration) -> Result<(), BoxError> {
    println!(
        "| A command takes | Capacity, a second | Completed under overload | Answered | `Unavailable` | Other errors | \
         Longest call | Elections | Peak memory |\n|---|---|---|---|---|---|---|---|---|"
    );
    for cost in COSTS {
        let (directory, local) = (tempfile::tempdir()?, LocalSet::new());
        let start = |config, _: &_| Ok(Member::start(config, Slow(Map::default(), cost))?);
        let cluster = Ringleader::of(directory.path(), &free_addresses()?, start).await?;
        let (term, capacity) = (cluster.term(), local.run_until(capacity(&cluster.0[0])).await?);
        let Tally { answered, answered_later, unavailable, failed, longest } =
            local.run_until(offer(&cluster.0, 10.0 * capacity, duration)).await;
        let share = 100.0 * f64::from(answered) / duration.as_secs_f64() / capacity;
        println!(
            "| {cost:?} | {capacity:.0} | {share:.0} % | {} | {unavailable} | {failed} | {longest:.1?} | {} | {} |",
            answered + answered_later,
            cluster.term() - term,
            peak_memory()
        );
        cluster.stop().await?;
    }
    Ok(())
}
