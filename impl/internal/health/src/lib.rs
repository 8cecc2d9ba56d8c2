//! The health of the cluster, and the readiness of this node or router.
//!
//! | module | job |
//! |---|---|
//! | [`probe`] | asks every node for its current state |
//! | [`survey`] | combines the probes with the control plane's census of the groups |
//! | [`fallback`] | counts the groups when the control leader gives no census |
//! | [`ring`] | assesses the ring of Dynamo mode |
//! | [`clocks`] | describes problems with the clocks |
//! | [`next_start`] | tests whether a restart and new connections would work |
//! | [`report`] | turns a survey into problems, JSON and metrics |
//! | [`reply`] | defines the JSON of the health report |
//! | [`remedies`] | says what to do about each problem |
//! | [`readiness`] | decides the answer of `/readyz` |
//! | [`warnings`] | logs the problems that persist |

#![forbid(unsafe_code)]
#![allow(
    missing_docs,
    clippy::missing_errors_doc,
    clippy::missing_panics_doc,
    clippy::must_use_candidate,
    clippy::return_self_not_must_use,
    rustdoc::private_intra_doc_links,
    reason = "only the other crates of the server call this crate"
)]

mod clocks;
mod fallback;
mod next_start;
mod probe;
mod readiness;
mod remedies;
pub mod reply;
mod report;
mod ring;
mod survey;
mod warnings;

pub use next_start::Load;
pub use readiness::NEW_STORE;

use ringleader_cluster::control::Registry;
use ringleader_cluster::service::Service;
use ringleader_cluster::service::notices::Notices;
use ringleader_kv::Kv;
use ringleader_protocols::host::GroupId;
use ringleader_system::task::spawn_until_stopped;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use survey::Survey;
use tokio::sync::{Mutex, Notify};
use tokio::time::{Instant, sleep};
use warnings::Warnings;

type Node = ringleader_node::Node<ringleader_group_state::NodeState>;

/// The minimum pause between two background surveys.
const INTERVAL_MIN: Duration = Duration::from_secs(2);

/// The pause grows with the cluster, so that the control leader takes at most five censuses a second.
const INTERVAL_PER_NODE: Duration = Duration::from_millis(200);

pub struct Monitor {
    node: Node,
    registry: Registry,
    kv: Kv,
    notices: Notices,
    homes: Vec<GroupId>,
    latest: RefCell<Option<Rc<Survey>>>,
    /// The number of requested surveys that have begun.
    begun: Cell<u64>,
    /// The last requested survey that has finished, with its number. The lock ensures that only one
    /// runs at a time.
    requested: Mutex<Option<(u64, Rc<Survey>)>>,
    /// A description of what the node is still waiting for in order to finish starting. Once this
    /// is `None`, it stays `None`.
    awaited: RefCell<Option<String>>,
    /// Notified when `awaited` becomes `None`.
    started: Notify,
    /// When the local replicas of all home groups last knew their leaders.
    had_leaders: Cell<Option<Instant>>,
    is_stopping: Cell<bool>,
    /// Whether this process throttles requests. `None` until its API port is running.
    has_admission: Cell<Option<bool>>,
    rehearsals: Rc<next_start::Rehearsals>,
}

impl Monitor {
    /// Starts the background tasks. The node must not have run yet.
    pub fn start(service: &Service, kv: &Kv) -> Rc<Self> {
        let monitor = Rc::new(Self {
            node: service.node.clone(),
            registry: service.registry.clone(),
            kv: kv.clone(),
            notices: service.notices.clone(),
            homes: service.router.homes().collect(),
            latest: RefCell::default(),
            begun: Cell::default(),
            requested: Mutex::default(),
            awaited: RefCell::new(Some("the process is starting".to_owned())),
            started: Notify::new(),
            had_leaders: Cell::default(),
            is_stopping: Cell::default(),
            has_admission: Cell::default(),
            rehearsals: Rc::default(),
        });
        monitor.mark_new_store();
        probe::serve(&monitor);
        fallback::serve(&monitor.node);
        spawn_until_stopped(&monitor.node, Box::pin(Rc::clone(&monitor).track_readiness()));
        spawn_until_stopped(&monitor.node, Box::pin(Rc::clone(&monitor).watch()));
        monitor
    }

    /// Notes whether this process throttles requests.
    pub fn set_admission(&self, is_on: bool) {
        self.has_admission.set(Some(is_on));
    }

    /// Marks the node as stopping. From then on it is not ready, and other nodes count it as
    /// stopped.
    pub fn begin_stop(&self) {
        self.is_stopping.set(true);
    }

    /// Returns a survey that began after this call did. Concurrent callers share one survey.
    pub async fn survey(&self) -> Rc<Survey> {
        let earlier = self.begun.get();
        let mut requested = self.requested.lock().await;
        if let Some((_, survey)) = requested.as_ref().filter(|it| it.0 > earlier) {
            return Rc::clone(survey);
        }
        self.begun.update(|it| it + 1);
        if self.node.is_client() {
            // A router receives no probes, which would otherwise trigger this refresh.
            self.rehearsals.refresh().await;
        }
        let survey = self.take_survey(true).await;
        *requested = Some((self.begun.get(), Rc::clone(&survey)));
        survey
    }

    async fn take_survey(&self, confirm: bool) -> Rc<Survey> {
        let survey = Rc::new(Box::pin(Survey::take(self, confirm)).await);
        if self.latest.borrow().as_ref().is_none_or(|it| it.began <= survey.began) {
            self.latest.replace(Some(Rc::clone(&survey)));
        }
        survey
    }

    /// Keeps the metrics and the warnings up to date.
    async fn watch(self: Rc<Self>) {
        let mut warnings = Warnings::default();
        loop {
            let nodes = self.node.peers().len().try_into().unwrap_or(u32::MAX);
            sleep(INTERVAL_MIN.max(INTERVAL_PER_NODE * nodes)).await;
            warnings.log(self.take_survey(false).await.problems());
        }
    }
}
