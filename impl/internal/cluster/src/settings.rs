//! The cluster's settings on a running node or router.
//!
//! The settings are stored as one value in the control plane. A node also asks each peer that it
//! connects to, so it can learn them while the control plane is down. The copy with the highest
//! generation wins.

mod changes;
mod encryption;
mod master_key;
pub mod reply;

pub use changes::ChangeError;
pub use encryption::requires_encryption;

use crate::control::Registry;
use crate::peer_service::PeerService;
use crate::store;
use bytes::Bytes;
use ringleader_config::Config;
use ringleader_config::agreed::{Agreed, FILE, KEY, Values};
use ringleader_protocols::host::NodeId;
use ringleader_system::task::{concurrently, spawn_until_stopped};
use ringleader_system::{Work, blocking, paced_timeout};
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const INTERVAL: Duration = Duration::from_millis(200);

/// The polling interval while requests are waiting for the first answer from a peer.
const FIRST_INTERVAL: Duration = Duration::from_millis(10);

/// How long a node waits for a peer's answer. A node that has just started also waits this long for
/// its first peer.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);

/// How often the peers are asked again while the master keys differ. Asking again is necessary
/// because a peer's quick restart with a new key may go unnoticed.
const KEYS_INTERVAL: Duration = Duration::from_secs(2);

const WARNING_INTERVAL: Duration = Duration::from_mins(1);

/// A node's report of its settings.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub requires_signatures: bool,
    pub agreed: Agreed,
    /// Whether the node has credentials. This is also true if it serves no clients.
    credentials: Option<bool>,
    /// The ids of the node's master keys, the current one first.
    master_keys: Vec<String>,
    /// The generation of the settings in the node's data directory.
    stored_generation: u64,
    kv_timeout_ms: u64,
    /// The values with which the node was started.
    running: Option<Values>,
    /// Always true. The previous release refuses to change `copies` unless every node says so.
    follows_copies: bool,
    /// Whether the node knows other regions.
    pub has_regions: bool,
}

impl Report {
    fn has_credentials(&self) -> bool {
        self.credentials.unwrap_or(self.requires_signatures)
    }
}

pub struct ClusterSettings {
    registry: Registry,
    /// The configuration with which this process runs.
    config: Config,
    running: Values,
    has_regions: Cell<bool>,
    master_keys: Vec<String>,
    /// The master key ids of the connected peers.
    peer_keys: RefCell<master_key::Held>,
    agreed: RefCell<Agreed>,
    stored_generation: Cell<u64>,
    /// Whether a peer or the control plane has answered since the start.
    has_heard: Cell<bool>,
    started: Instant,
}

impl ClusterSettings {
    pub fn start(registry: &Registry, config: &Config, agreed: Agreed) -> Rc<Self> {
        let settings = Rc::new(Self {
            registry: registry.clone(),
            config: config.clone(),
            running: config.agreed_values(),
            master_keys: master_key::ids(config),
            peer_keys: RefCell::default(),
            agreed: agreed.clone().into(),
            stored_generation: agreed.generation.into(),
            has_heard: Cell::new(registry.node().is_client()),
            has_regions: Cell::new(!config.regions.is_empty() || config.joins_regions),
            started: Instant::now(),
        });
        settings.learn(settings.recorded().1);
        let node = registry.node();
        spawn_until_stopped(node, Box::pin(Rc::clone(&settings).follow()));
        if !node.is_client() {
            spawn_until_stopped(node, Box::pin(Rc::clone(&settings).store_changes(agreed)));
            spawn_until_stopped(node, Box::pin(Rc::clone(&settings).maintain()));
        }
        settings
    }

    pub fn report(&self) -> Report {
        let (agreed, lacks_credentials) = (self.agreed.borrow().clone(), self.config.is_open());
        Report {
            requires_signatures: agreed.requires_signatures()
                || agreed.generation == 0 && !lacks_credentials,
            agreed,
            credentials: Some(!lacks_credentials),
            master_keys: self.master_keys.clone(),
            stored_generation: self.stored_generation.get(),
            kv_timeout_ms: self.config.kv_timeout_ms,
            running: Some(self.running.clone()),
            follows_copies: true,
            has_regions: !self.config.regions.is_empty(),
        }
    }

    /// Returns whether this process has the setting `regions`, or a peer has reported that it has.
    pub fn has_regions(&self) -> bool {
        self.has_regions.get()
    }

    /// Returns whether the cluster requires signatures and this process cannot check them.
    pub fn lacks_credentials(&self) -> bool {
        self.config.is_open() && self.agreed.borrow().requires_signatures()
    }

    /// Returns whether this process can rely on its view of whether signatures are required. That
    /// is so once a peer has answered. If none answers in time, the node trusts its store, provided
    /// that the store has been part of the cluster.
    pub fn is_known(&self) -> bool {
        self.has_heard.get()
            || self.started.elapsed() >= PEER_TIMEOUT && self.registry.revision() > 0
    }

    /// Waits for [`Self::is_known`], for about as long as a request waits for a leader. It waits
    /// only during the first seconds after the start.
    pub async fn await_known(&self) {
        let deadline = (Instant::now() + 3 * PEER_TIMEOUT).min(self.started + 6 * PEER_TIMEOUT);
        while !self.is_known() && Instant::now() < deadline {
            sleep(FIRST_INTERVAL).await;
        }
    }

    /// Returns the version and the value of the settings in the cache of the control plane.
    fn recorded(&self) -> (u64, Agreed) {
        let (version, bytes) = self.registry.value(KEY).unwrap_or_default();
        (version, serde_json::from_slice(&bytes).unwrap_or_default())
    }

    fn learn(&self, other: Agreed) {
        if other.generation >= self.agreed.borrow().generation.max(1) {
            self.agreed.replace(other);
        }
    }

    /// Asks these nodes for their reports, and returns those that arrive in time.
    async fn ask(&self, nodes: &[NodeId]) -> BTreeMap<NodeId, Report> {
        let ask = |&to: &NodeId| {
            let node = self.registry.node().clone();
            async move {
                let call = node.call(to, PeerService::ClusterSettings.into(), Bytes::new());
                let answer = paced_timeout(PEER_TIMEOUT, call).await.ok()?.ok()?;
                Some((to, serde_json::from_slice(&answer).ok()?))
            }
        };
        concurrently(nodes.iter().map(ask).collect()).await.into_iter().flatten().collect()
    }

    async fn follow(self: Rc<Self>) {
        let node = self.registry.node();
        let (mut asked, mut seen, mut warned) = (Vec::new(), None, None::<Instant>);
        let (first_revision, mut compared) = (self.registry.revision(), Instant::now());
        loop {
            let mut peers = node.peers();
            let is_alone = peers.iter().all(|it| *it == node.id());
            asked.retain(|it| node.is_reachable(*it));
            self.peer_keys.borrow_mut().retain(|it, _| node.is_reachable(*it));
            if compared.elapsed() >= KEYS_INTERVAL && self.differing_keys().is_some() {
                (asked, compared) = (Vec::new(), Instant::now());
            }
            peers.retain(|it| *it != node.id() && node.is_reachable(*it) && !asked.contains(it));
            for (peer, report) in self.ask(&peers).await {
                asked.push(peer);
                self.has_regions.update(|it| it || report.has_regions);
                self.peer_keys.borrow_mut().insert(peer, report.master_keys);
                self.learn(report.agreed);
                if report.requires_signatures && self.agreed.borrow().generation == 0 {
                    self.agreed.borrow_mut().signatures = Some(true);
                }
                seen = None;
            }
            let revision = self.registry.revision();
            if seen.replace(revision) != Some(revision) {
                self.learn(self.recorded().1);
            }
            if is_alone || !asked.is_empty() || revision > first_revision && peers.is_empty() {
                self.has_heard.set(true);
            }
            if warned.is_none_or(|it| it.elapsed() >= WARNING_INTERVAL) && self.warn() {
                warned = Some(Instant::now());
            }
            sleep(if self.is_known() { INTERVAL } else { FIRST_INTERVAL }).await;
        }
    }

    /// Logs how this process's settings differ from the cluster's, and returns whether they do.
    fn warn(&self) -> bool {
        let names = self.agreed.borrow().needing_restart(&self.running).join(", ");
        if !names.is_empty() {
            tracing::warn!(
                names,
                "the cluster has other settings; restart this process to use them"
            );
        }
        if self.lacks_credentials() {
            tracing::warn!(
                "refusing all requests: the cluster requires signatures, and `credentials` is not set"
            );
        }
        let keys = self.differing_keys().inspect(|it| tracing::warn!("{it}"));
        !names.is_empty() || self.lacks_credentials() || keys.is_some()
    }

    async fn store_changes(self: Rc<Self>, mut stored: Agreed) {
        loop {
            sleep(INTERVAL / 2).await;
            if *self.agreed.borrow() == stored {
                continue;
            }
            let agreed = self.agreed.borrow().clone();
            match self.store(&agreed).await {
                Ok(()) => stored = agreed,
                Err(error) => {
                    tracing::warn!(%error, "cannot store the cluster's settings");
                    sleep(5 * PEER_TIMEOUT).await;
                }
            }
        }
    }

    async fn store(&self, agreed: &Agreed) -> std::io::Result<()> {
        let (data_dir, text) = (self.config.data_dir.clone(), agreed.to_json());
        blocking(Work::Write, move || store::write_durably(&data_dir, FILE, &text)).await?;
        self.stored_generation.set(agreed.generation);
        Ok(())
    }
}
