//! The control plane's view of a cluster, as `GET /ringleader/cluster` gives it.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use ringleader_client::http;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

const REQUEST_MAX: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct View {
    /// The nodes of the control group.
    pub(crate) control: Vec<u64>,
    pub(crate) nodes: Vec<NodeView>,
    pub(crate) partitions: Vec<Partition>,
}

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct NodeView {
    pub(crate) id: u64,
    pub(crate) state: String,
    pub(crate) health: String,
    pub(crate) api_address: String,
    /// The number of groups of which the node is a member.
    pub(crate) replicas: usize,
}

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Partition {
    pub(crate) table: String,
    pub(crate) index: Option<String>,
    pub(crate) start: String,
    pub(crate) end: String,
    pub(crate) bytes: u64,
    pub(crate) leader: Option<u64>,
    /// The partition's voting replicas.
    pub(crate) replicas: Vec<Replica>,
}

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Replica {
    pub(crate) node: u64,
    pub(crate) kind: String,
}

/// Waits until the home groups and the control group of a new cluster have all their replicas.
pub(super) async fn await_copies(api: SocketAddr, time_limit: Duration) -> Result<()> {
    let deadline = Instant::now() + time_limit;
    loop {
        let body = http::get(api, "/ringleader/health", REQUEST_MAX).await.unwrap_or_default();
        let health: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
        let groups = &health["groups"];
        if groups["total"].as_u64() > Some(1) && groups["short_of_copies"] == 0 {
            return Ok(());
        } else if Instant::now() >= deadline {
            bail!("the groups lack copies after {} s: {health}", time_limit.as_secs());
        }
        sleep(POLL_INTERVAL).await;
    }
}

impl Partition {
    /// Returns whether the partition has a leader and exactly three voters, each with a full copy
    /// of the data.
    pub(crate) fn is_whole(&self) -> bool {
        let is_storage = |it: &Replica| it.kind == "storage";
        self.leader.is_some() && self.replicas.len() == 3 && self.replicas.iter().all(is_storage)
    }
}

impl View {
    /// Fetches the view from the first of these nodes that answers.
    pub(crate) async fn fetch(apis: &[SocketAddr]) -> Option<Self> {
        for &api in apis {
            let body = http::get(api, "/ringleader/cluster", REQUEST_MAX).await;
            if let Ok(view) = serde_json::from_slice(&body.unwrap_or_default()) {
                return Some(view);
            }
        }
        None
    }

    /// Polls until a view satisfies `test`. `wanted` describes the condition, for the error message
    /// on timeout.
    pub(crate) async fn until(
        apis: &[SocketAddr],
        (wanted, time_limit): (&str, Duration),
        test: impl Fn(&Self) -> bool,
    ) -> Result<Self> {
        let deadline = Instant::now() + time_limit;
        loop {
            match Self::fetch(apis).await {
                Some(view) if test(&view) => return Ok(view),
                last if Instant::now() >= deadline => {
                    let last = last.map_or("no answer".to_owned(), |it| it.summary());
                    bail!("not within {} s: {wanted}; last seen: {last}", time_limit.as_secs());
                }
                Some(_) | None => sleep(POLL_INTERVAL).await,
            }
        }
    }

    pub(crate) fn node(&self, id: u64) -> Option<&NodeView> {
        self.nodes.iter().find(|it| it.id == id)
    }

    /// Returns the newest node with this API address. A node that loses its data keeps its address,
    /// but gets a higher id.
    pub(crate) fn node_at(&self, api: SocketAddr) -> Option<&NodeView> {
        let address = api.to_string();
        self.nodes.iter().filter(|it| it.api_address == address).max_by_key(|it| it.id)
    }

    /// Finds the first node that holds a replica, starting at index `first` of `apis` and wrapping
    /// around. Returns its index and its id.
    pub(crate) fn busy_node(&self, apis: &[SocketAddr], first: usize) -> Result<(usize, u64)> {
        let busy = |at: usize| Some((at, self.node_at(apis[at]).filter(|it| it.replicas > 0)?.id));
        let found = (first..first + apis.len()).map(|it| it % apis.len()).find_map(busy);
        found.with_context(|| format!("no node holds a replica: {}", self.summary()))
    }

    /// Returns the partitions of a table in token order, excluding those of its indexes.
    pub(crate) fn of_table(&self, table: &str) -> impl Iterator<Item = &Partition> {
        self.partitions.iter().filter(move |it| it.table == table && it.index.is_none())
    }

    fn summary(&self) -> String {
        let node =
            |it: &NodeView| format!("{} {} {} with {}", it.id, it.state, it.health, it.replicas);
        let nodes: Vec<String> = self.nodes.iter().map(node).collect();
        let odd: Vec<_> = self.partitions.iter().filter(|it| !it.is_whole()).take(2).collect();
        format!(
            "nodes {}; {} partitions, among them {odd:?}",
            nodes.join(", "),
            self.partitions.len()
        )
    }
}
