//! Global tables. The rules are in [`ringleader_core::global`].
//!
//! Each region is a cluster of its own. The leader of each group sends its records to any node of each other region,
//! which routes them to their partitions. The leader of a table's home group also exchanges the table's replicas and
//! settings with the other regions, and runs the rounds that let stamps be deleted.
//!
//! | module | holds |
//! |---|---|
//! | `messages`, `signature`, `link` | what regions say to each other, its authentication, and the connections |
//! | `groups` | commands and reads for the groups of a table |
//! | `jobs` | starting a leader's work |
//! | `sender`, `coordinator` | that work for any group, and for a home group |
//! | `receiver` | answering another region |
//! | `history` | noticing a region that has gone back or was replaced, and stamps that are ahead of the clocks |
//! | `compare` | comparing and mending the items of two regions |
//! | `api` | `ReplicaUpdates`, and the checks of changes that reach all replicas |
//! | `clients` | asking another region to authorize or execute a client's request |
//! | `report`, `switch` | the lag; cutting and evacuating a region |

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
mod report;
mod sender;
mod signature;
mod switch;

pub use clients::{Asker, Forwarded, Host, Petition, Purpose};
pub use link::{REFUSAL, ROUTE, SIGNATURE};
pub use switch::{SWITCH_DELAY_MAX, Switch};

use crate::admission::Admission;
use jobs::{Job, Running};
use link::Links;
use ringleader_api::{ApiError, ErrorKind};
use ringleader_cluster::service::Service;
use ringleader_cluster::settings::ClusterSettings;
use ringleader_platform::config::Config;
use ringleader_platform::exit::Failure;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// A node's or a router's part in global tables.
pub struct Global {
    service: Rc<Service>,
    settings: Rc<ClusterSettings>,
    admission: Option<Rc<Admission>>,
    links: Links,
    backlog_bytes: u64,
    /// How long stamps are kept at least, and the time between two rounds.
    retention: Duration,
    jobs: RefCell<BTreeMap<Job, Rc<Running>>>,
    host: OnceCell<Weak<dyn Host>>,
    /// The other regions that the nodes have named, and when. Only a server without `regions` asks them.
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
