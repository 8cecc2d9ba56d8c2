//! Clients with session tokens, which run alongside the `sessions` workload on the same table.
//!
//! Each client moves to a different node or router before every read, and uses only eventually
//! consistent reads. A client keeps one session for the whole run, and the history must satisfy all
//! four session guarantees.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use ringleader_client::{Client, Outcome, Session};
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::dynamo;
use super::kind::Kind;
use crate::generator::{Operation, Random};
use crate::history::Function;
use crate::judge::{self, Data, Property};
use crate::recorder::{Completion, Recorder};
use crate::verdict::{Row, grouped};

const CLIENTS: usize = 4;
/// The number of items in use at a time.
const ITEMS: u64 = 6;
/// After this many puts, the oldest item is replaced by a new one, so that items spread over the
/// partitions.
const PUTS_PER_ITEM: u64 = 20;

const TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum pause of a client between two items. There is no pause between its operations on the
/// same item.
const PAUSE_MAX_MS: u64 = 100;

struct Shared {
    recorder: Recorder,
    stop: AtomicBool,
    next_process: AtomicU64,
    /// The number of puts so far. Each put stores its own number as its value.
    puts: AtomicU64,
    /// The number of successful reads that directly followed an acknowledged put at a different
    /// node.
    read_back: AtomicU64,
}

struct Roamer {
    shared: Arc<Shared>,
    process: u64,
    /// One client for each node and router, all sharing one session.
    clients: Vec<Client>,
}

impl Roamer {
    /// Performs and records an operation, and returns whether it was acknowledged.
    async fn perform(&mut self, node: usize, operation: &Operation) -> bool {
        self.shared.recorder.invoke(self.process, node, operation);
        let completion =
            dynamo::ask(&mut self.clients[node], Kind::Sessions, "", operation).await.completion;
        self.shared.recorder.complete(self.process, node, operation, &completion);
        if matches!(completion, Completion::Unknown(_)) {
            self.process = self.shared.next_process.fetch_add(1, Ordering::Relaxed);
        }
        matches!(completion, Completion::Done(_))
    }

    async fn work(mut self, mut random: Random) {
        let (shared, nodes) = (Arc::clone(&self.shared), self.clients.len());
        let mut node = random.index(nodes);
        while !shared.stop.load(Ordering::Relaxed) {
            let first = shared.puts.load(Ordering::Relaxed) / PUTS_PER_ITEM;
            let key = format!("token-{}", first + random.below(ITEMS));
            let mut has_put = false;
            if random.below(2) == 0 {
                let value = shared.puts.fetch_add(1, Ordering::Relaxed) + 1;
                has_put = self
                    .perform(node, &Operation::on(Function::Put, &key).with("value", value))
                    .await;
            }
            for _ in 0..2 {
                node = (node + 1 + random.index(nodes.max(2) - 1)) % nodes;
                let is_done = self.perform(node, &Operation::on(Function::Get, &key)).await;
                shared.read_back.fetch_add(
                    u64::from(std::mem::take(&mut has_put) && is_done),
                    Ordering::Relaxed,
                );
            }
            sleep(Duration::from_millis(random.below(PAUSE_MAX_MS))).await;
        }
    }
}

pub(crate) struct Tokens {
    shared: Arc<Shared>,
    clients: JoinSet<()>,
    history: PathBuf,
}

impl Tokens {
    /// Starts the clients, which write their history to a file. Returns `None` if the server is
    /// from a release without session tokens.
    pub(crate) async fn start(
        history: PathBuf,
        apis: &[SocketAddr],
        seed: u64,
    ) -> Result<Option<Self>> {
        let mut probe = dynamo::client(apis[0], TIMEOUT).with_session(Session::new());
        let answer = probe.call("DescribeLimits", &json!({})).await;
        if matches!(answer, Outcome::Unknown(reason) if reason.code == "unreadable") {
            return Ok(None);
        }
        let recorder = Recorder::create(&history);
        let shared = Arc::new(Shared {
            recorder: recorder.with_context(|| format!("cannot write {}", history.display()))?,
            stop: AtomicBool::new(false),
            next_process: AtomicU64::new(0),
            puts: AtomicU64::new(0),
            read_back: AtomicU64::new(0),
        });
        let (mut clients, mut random) = (JoinSet::new(), Random::new(seed));
        for _ in 0..CLIENTS {
            let session = Session::new();
            let connect =
                |api: &SocketAddr| dynamo::client(*api, TIMEOUT).with_session(session.clone());
            let process = shared.next_process.fetch_add(1, Ordering::Relaxed);
            let roamer = Roamer {
                shared: Arc::clone(&shared),
                process,
                clients: apis.iter().map(connect).collect(),
            };
            clients.spawn(roamer.work(Random::new(random.draw())));
        }
        Ok(Some(Self { shared, clients, history }))
    }

    /// Stops the clients, and checks their history.
    pub(crate) async fn finish(mut self) -> Result<Row> {
        self.shared.stop.store(true, Ordering::Relaxed);
        while let Some(ended) = self.clients.join_next().await {
            ended?;
        }
        self.shared.recorder.finish()?;
        let read_back = self.shared.read_back.load(Ordering::Relaxed);
        let report = Property::new(Data::Items, "session").judge(&self.history)?;
        let (all, some) = (grouped(report.operations as u64), grouped(read_back));
        let row = judge::row("tokens: sessions change nodes", &report);
        let detail =
            format!("all four guarantees; {all} operations, {some} puts read back at another node");
        Ok(judge::of_extra_history(row, &self.history, read_back > 0, detail))
    }
}
