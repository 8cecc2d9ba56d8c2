//! Dynamo mode on a node: the `/kv` API, the task that runs the driver, and ring maintenance.
//!
//! Until the cluster has its first such table, the tasks here sleep and nothing is sent or stored.

mod answer;
mod api;
mod catalog;
mod local;
mod parse;
mod status;
mod steward;

pub(crate) use answer::Reply;
pub(crate) use api::Call;
pub(crate) use local::{STREAM, VIEW};

use crate::config::Config;
use crate::control::Registry;
use crate::exit::Failure;
use crate::faults::wall_offset_ms;
use bytes::Bytes;
use local::Local;
use ringleader_dynamo::codec;
use ringleader_state::NodeState;
use std::rc::Rc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::task::spawn_local;

type Node = ringleader_node::Node<NodeState>;

/// One-way packets between drivers.
const PACKETS: u8 = 10;
/// Gives a node a layout and returns its progress.
const PROGRESS: u8 = 11;
/// A call of the API that a router passes on.
const FORWARD: u8 = 12;

/// The entry point of the API. Clones share everything.
#[derive(Clone)]
pub(crate) struct Kv {
    node: Node,
    registry: Registry,
    /// A router has no store, and therefore none.
    local: Option<Rc<Local>>,
}

impl Kv {
    /// For a router, which passes every call to a node.
    pub(crate) fn forwarding(node: &Node, registry: &Registry) -> Self {
        Self { node: node.clone(), registry: registry.clone(), local: None }
    }

    /// Recovers this node's replicas and starts its tasks.
    pub(crate) fn start(
        node: &Node,
        registry: &Registry,
        config: &Config,
    ) -> Result<Self, Failure> {
        let local = Local::start(node, config).map_err(|error| {
            Failure::Storage(format!("storage {}: {error}", config.data_dir.display()))
        })?;
        let kv = Self { local: Some(Rc::clone(&local)), ..Self::forwarding(node, registry) };
        let served = kv.clone();
        node.serve(FORWARD, move |_, call| {
            let kv = served.clone();
            Box::pin(async move {
                let Some(call) = codec::decode(&call) else { return Bytes::new() };
                codec::encode(&kv.answer(call).await).into()
            })
        });
        let steward = steward::run(kv.clone(), local, Duration::from_secs(config.kv_abandon_after));
        let node = node.clone();
        spawn_local(async move {
            tokio::select! {
                () = steward => {}
                () = node.stopped() => {}
            }
        });
        Ok(kv)
    }
}

/// The time of day in microseconds since 1970.
fn now() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let micros = u64::try_from(since.as_micros()).unwrap_or(u64::MAX);
    micros.saturating_add_signed(wall_offset_ms().saturating_mul(1_000))
}
