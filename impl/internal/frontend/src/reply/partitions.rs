//! The reply of `/ringleader/partitions` and `/ringleader/cluster`.

use ringleader_cluster::open_enum;
use ringleader_health::reply::Liveness;
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Document {
    pub(crate) version: u32,
    #[serde(flatten)]
    pub(crate) cluster: Option<Cluster>,
    pub partitions: Vec<Partition>,
}

impl Document {
    /// Returns the nodes. Only `/ringleader/cluster` lists them.
    pub fn nodes(&self) -> &[Node] {
        self.cluster.as_ref().map_or(&[], |it| &it.nodes)
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Cluster {
    /// The node that answers.
    pub(crate) node: u64,
    /// The nodes of the control group.
    pub(crate) control: Vec<u64>,
    pub(crate) nodes: Vec<Node>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Node {
    pub id: u64,
    pub zone: String,
    pub(crate) weight: u32,
    pub state: State,
    pub health: Liveness,
    pub api_address: String,
    pub(crate) peer_address: String,
    pub replicas: usize,
    pub leaders: u32,
    pub(crate) load_percent: u32,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Partition {
    pub id: u64,
    pub table: String,
    pub index: Option<String>,
    /// The partition's first token and, in `end`, its last, as 32 hexadecimal digits. Tokens are
    /// too large for JSON numbers.
    pub start: String,
    pub end: String,
    pub epoch: u64,
    pub leader: Option<u64>,
    pub bytes: u64,
    pub replicas: Vec<Replica>,
    #[serde(flatten)]
    pub details: Option<Details>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    pub(crate) items: u64,
    pub(crate) reads_per_second: u32,
    pub(crate) writes_per_second: u32,
    pub(crate) task: String,
    pub(crate) joining: Option<Replica>,
    pub not_split: Option<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Replica {
    pub node: u64,
    pub zone: String,
    pub kind: ReplicaKind,
}

open_enum! {
    /// The state of a node in the control plane.
    pub enum State {
        Active = "active",
        Draining = "draining",
        Removed = "removed",
    }
}

open_enum! {
    pub enum ReplicaKind {
        Storage = "storage",
        /// The replica holds a log but no tables.
        Log = "log",
    }
}
