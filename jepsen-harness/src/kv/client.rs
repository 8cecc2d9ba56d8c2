//! One client of a Dynamo mode workload. Every put writes a unique number, and a cart is a list of
//! such numbers.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ringleader_client::Outcome;
use ringleader_client::kv::{KvClient, Options, Versions};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::attempted_writes::AttemptedWrites;
use super::{TIMEOUT, TOMBSTONE_GRACE, Workload};
use crate::generator::{Operation, Random};
use crate::history::Function;
use crate::recorder::{Completion, Recorder};

/// Each key is used for about this many writes, so that many keys get their last write during a
/// fault.
const WRITES_PER_KEY: u64 = 20;

/// Returns the distinct numbers in all sibling values, in ascending order.
pub(super) fn numbers(versions: &Versions) -> Vec<u64> {
    let words = versions.values.iter().flat_map(|value| value.split(|byte| *byte == b' '));
    let numbers = words.map(|word| String::from_utf8_lossy(word).parse().unwrap_or(u64::MAX));
    numbers.collect::<BTreeSet<_>>().into_iter().collect()
}

/// A client's session state for the key that it is using.
struct Session {
    key: String,
    context: String,
    /// The puts that `context` covers.
    seen: BTreeSet<u64>,
    renewed: Instant,
}

pub(super) struct Client {
    workload: Workload,
    table: String,
    nodes: Vec<KvClient>,
    node: usize,
    attempted: Arc<Mutex<AttemptedWrites>>,
    recorder: Arc<Recorder>,
    random: Random,
    session: Option<Session>,
}

impl Client {
    pub(super) fn new(
        workload: Workload,
        apis: &[SocketAddr],
        node: usize,
        attempted: Arc<Mutex<AttemptedWrites>>,
        recorder: Arc<Recorder>,
        seed: u64,
    ) -> Self {
        let nodes = apis.iter().map(|api| KvClient::new(*api, TIMEOUT)).collect();
        Self {
            workload,
            table: workload.name(),
            nodes,
            node,
            attempted,
            recorder,
            random: Random::new(seed),
            session: None,
        }
    }

    fn attempted(&self) -> MutexGuard<'_, AttemptedWrites> {
        self.attempted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) async fn run(mut self, stop: watch::Receiver<bool>) {
        while !*stop.borrow() {
            let key = format!(
                "{}{}",
                crate::encryption::PLANTED,
                self.attempted().writes() / WRITES_PER_KEY
            );
            // Drop an old session well before its token expires, which happens after the
            // tombstones' grace period.
            self.session.take_if(|it| it.key != key || it.renewed.elapsed() > TOMBSTONE_GRACE / 4);
            match (self.workload, self.random.below(10)) {
                (Workload::Strong, choice) => self.register(&key, choice).await,
                (Workload::Cart, _) => {
                    self.session = None;
                    if self.read(&key).await {
                        self.write(&key, false).await;
                    }
                }
                (_, 0..4) => drop(self.read(&key).await),
                (_, choice) => self.write(&key, choice < 6 && self.session.is_some()).await,
            }
            if self.workload == Workload::Sessions {
                self.node = self.random.index(self.nodes.len());
            }
            sleep(Duration::from_millis(20 + self.random.below(40))).await;
        }
    }

    fn renew(&mut self, key: &str, context: String, seen: BTreeSet<u64>) {
        self.session =
            Some(Session { key: key.to_owned(), context, seen, renewed: Instant::now() });
    }

    async fn read(&mut self, key: &str) -> bool {
        let mut options = Options::default().sloppy();
        let mut seen = BTreeSet::new();
        if let (Workload::Sessions, Some(session)) = (self.workload, &self.session) {
            (options, seen) = (options.context(&session.context), session.seen.clone());
        }
        let outcome = self.nodes[self.node].get(&self.table, key.as_bytes(), &options).await;
        self.attempted().count(&outcome);
        let Outcome::Ok(versions) = outcome else { return false };
        let found = numbers(&versions);
        self.attempted().check_session(key, &seen, &found);
        seen.extend(found);
        self.renew(key, versions.context, seen);
        true
    }

    async fn write(&mut self, key: &str, is_delete: bool) {
        let (mut options, mut seen) = (Options::default().sloppy(), BTreeSet::new());
        if let Some(session) = &self.session {
            (options, seen) = (options.context(&session.context), session.seen.clone());
        }
        let number = self.attempted().begin(key, is_delete, &seen, self.node, self.recorder.now());
        seen.extend((!is_delete).then_some(number));
        let items = seen.iter().filter(|it| self.workload == Workload::Cart || **it == number);
        let value = items.map(u64::to_string).collect::<Vec<_>>().join(" ");
        let node = &mut self.nodes[self.node];
        let outcome = if is_delete {
            node.delete(&self.table, key.as_bytes(), &options).await
        } else {
            node.put(&self.table, key.as_bytes(), value.as_bytes(), &options).await
        };
        self.attempted().end(number, &outcome, self.recorder.now());
        if let Outcome::Ok(versions) = outcome {
            self.renew(key, versions.context, seen);
        }
    }

    /// Performs one operation on a strong table, and records it for the linearizability checker.
    async fn register(&mut self, key: &str, choice: u64) {
        let number = (choice >= 5).then(|| {
            self.attempted().begin(
                key,
                choice == 5,
                &BTreeSet::new(),
                self.node,
                self.recorder.now(),
            )
        });
        let operation = match number {
            None => Operation::on(Function::Get, key),
            Some(_) if choice == 5 => Operation::on(Function::Delete, key),
            Some(number) => Operation::on(Function::Put, key).with("value", number),
        };
        let process = self.attempted().next_process();
        self.recorder.invoke(process, self.node, &operation);
        let (node, options) = (&mut self.nodes[self.node], Options::default());
        let outcome = match number {
            None => node.get(&self.table, key.as_bytes(), &options).await,
            Some(_) if choice == 5 => node.delete(&self.table, key.as_bytes(), &options).await,
            Some(number) => {
                node.put(&self.table, key.as_bytes(), number.to_string().as_bytes(), &options).await
            }
        };
        let end = match &outcome {
            Outcome::Ok(versions) if number.is_none() => {
                Completion::read(numbers(versions).first().copied())
            }
            Outcome::Ok(_) => Completion::done(),
            Outcome::Refused(reason) => Completion::NoEffect(reason.to_string()),
            Outcome::Unknown(reason) => Completion::Unknown(reason.to_string()),
            Outcome::ConditionFailed { .. } => Completion::Unknown("a condition failed".to_owned()),
        };
        self.recorder.complete(process, self.node, &operation, &end);
        match number {
            Some(number) => self.attempted().end(number, &outcome, self.recorder.now()),
            None => self.attempted().count(&outcome),
        }
    }
}
