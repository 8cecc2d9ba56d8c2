//! Global tables. The rules are in [`ringleader_protocols::global`].
//!
//! Each region is a separate cluster. The leader of each group sends the group's records to any
//! node of each other region, which routes them to their partitions. The leader of a table's home
//! group also exchanges the table's list of replicas and its settings with the other regions. It
//! runs the *rounds* that determine when old stamps (the timestamps that resolve conflicts) can be
//! deleted.
//!
//! | module | contents |
//! |---|---|
//! | `messages`, `signature`, `link` | the messages between regions, their authentication, and the connections |
//! | `groups` | commands and reads for the groups of a table |
//! | `jobs` | starting a leader's jobs |
//! | `sender`, `coordinator` | the jobs of any group, and those of a home group |
//! | `receiver` | answering another region |
//! | `history` | detecting a region that was rolled back or replaced, and stamps that are ahead of the clocks |
//! | `compare` | comparing and repairing the items of two regions |
//! | `api` | `ReplicaUpdates`, and the checks of changes that affect all replicas |
//! | `clients` | asking another region to authorize or execute a client's request |
//! | `report`, `reply`, `switch` | the replication lag; its JSON for operators; cutting off and evacuating a region |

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

mod api;
mod clients;
mod compare;
mod coordinator;
mod groups;
mod history;
mod jobs;
mod link;
mod messages;
mod receiver;
pub mod reply;
mod report;
mod sender;
mod signature;
mod switch;

pub use clients::{Asker, Forwarded, Host, Petition, Purpose};
pub use link::{REFUSAL, ROUTE, SIGNATURE};
pub use switch::{SWITCH_DELAY_MAX, Switch};

use jobs::{Job, Running};
use link::Links;
use ringleader_admission::Admission;
use ringleader_api::{ApiError, ErrorKind};
use ringleader_cluster::service::Service;
use ringleader_cluster::settings::ClusterSettings;
use ringleader_config::Config;
use ringleader_system::exit::Failure;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// The global tables service of one node or router.
pub struct Global {
    service: Rc<Service>,
    settings: Rc<ClusterSettings>,
    admission: Option<Rc<Admission>>,
    links: Links,
    backlog_bytes: u64,
    /// The minimum time for which stamps are kept, which is also the time between two rounds.
    retention: Duration,
    jobs: RefCell<BTreeMap<Job, Rc<Running>>>,
    host: OnceCell<Weak<dyn Host>>,
    /// The names of the other regions as last reported by the nodes, with the time of that report.
    /// Only a server without the setting `regions` needs this.
    heard_of: RefCell<Option<(Instant, BTreeSet<String>)>>,
    hold: Cell<Option<switch::Hold>>,
}

impl Global {
    pub fn start(
        config: &Config,
        service: &Rc<Service>,
        settings: &Rc<ClusterSettings>,
        admission: Option<Rc<Admission>>,
    ) -> Result<Rc<Self>, Failure> {
        let global = Rc::new(Self {
            service: Rc::clone(service),
            settings: Rc::clone(settings),
            admission,
            links: Links::new(config).map_err(Failure::Configuration)?,
            backlog_bytes: config.replication_backlog_bytes,
            retention: Duration::from_secs(config.replication_tombstone_seconds),
            jobs: RefCell::default(),
            host: OnceCell::new(),
            heard_of: RefCell::default(),
            hold: Cell::default(),
        });
        if !service.node.is_client() {
            link::serve(&global);
            report::serve(&global);
        }
        Ok(global)
    }
}

fn unavailable(cause: impl std::fmt::Display) -> ApiError {
    ApiError::new(ErrorKind::ServiceUnavailable, format!("{cause}"))
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorKind::Validation, message)
}
