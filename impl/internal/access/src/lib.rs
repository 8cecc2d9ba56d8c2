//! Access control. Every request has a [`Caller`], which authorizes the request and writes its
//! audit record.
//!
//! A request is broken into *needs*, each of which is the permission for one action on one
//! resource. A need is met if the user's policies or the resource's policy allow it, and no policy
//! denies it. The keys of the credentials file act as the account's *root*, which needs no Allow
//! statement. On a server without a credentials file, every client is the root.
//!
//! | module | contents |
//! |---|---|
//! | `policy`, `audit` | parsing and evaluating a policy; writing the audit log |
//! | `need`, `subject` | the needs of each request, and the keys and attributes that they touch |
//! | `requester` | the sender of a request |
//! | `caller`, `decision` | checking a whole request, and checking one need |
//! | `precheck` | the part of the check that runs on front-end threads |
//! | `record`, `changes` | a request's audit record, and how the record describes a change to a table |
//! | `regional` | checking and auditing requests from other regions |
//! | `directory`, `tables` | the users and their policies; the policies and tags of tables |
//! | `deleted_users`, `deleted_tables` | what becomes of a policy when its user or its table is deleted |
//! | `cached` | how long cached users and policies may be used |
//! | `commands`, `explain` | the commands of `ringleader access` |
//! | `resource_policy` | AWS's operations on the policies of tables and streams |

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

pub mod audit;
mod cached;
mod caller;
mod changes;
mod commands;
mod decision;
mod deleted_tables;
mod deleted_users;
mod directory;
mod explain;
mod named;
pub mod need;
pub mod policy;
mod precheck;
mod record;
mod regional;
pub mod reply;
mod requester;
mod resource_policy;
mod subject;
mod tables;

pub use caller::Caller;
pub use commands::Command;
pub use precheck::{Precheck, Verdict};
pub use requester::Requester;

use crate::audit::AuditLog;
use crate::policy::{Owner, Policy};
use directory::Directory;
use ringleader_api::{ApiError, ErrorKind, Place};
use ringleader_cluster::router::Consistency;
use ringleader_cluster::service::Service;
use ringleader_item::TableName;
use ringleader_metrics::Page;
use std::cell::Cell;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use tables::Tables;
use tokio::time::{Instant, sleep};

const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// The properties of this server that a policy can refer to.
#[derive(Clone)]
pub struct Site {
    place: Place,
    /// Whether clients connect by TLS.
    pub is_secure: bool,
}

impl Site {
    fn principal_arn(&self, user: Option<&str>) -> String {
        let account = &self.place.account;
        user.map_or_else(
            || format!("arn:aws:iam::{account}:root"),
            |it| format!("arn:aws:iam::{account}:user/{it}"),
        )
    }
}

pub struct Access {
    service: Rc<Service>,
    directory: Directory,
    pub tables: Tables,
    pub log: Rc<AuditLog>,
    pub site: Site,
    denials: Cell<u64>,
    /// The names of the other regions. A user's policy may refer to tables in these regions too.
    pub other_regions: RefCell<BTreeSet<String>>,
}

impl Access {
    /// Creates the server's access control. `grace` is how long cached keys and policies stay in
    /// use when they cannot be confirmed to be current.
    pub fn new(
        service: &Rc<Service>,
        log: Rc<AuditLog>,
        grace: Duration,
        is_secure: bool,
    ) -> Rc<Self> {
        Rc::new(Self {
            service: Rc::clone(service),
            directory: Directory::new(&service.registry, grace),
            tables: Tables::new(service, grace),
            log,
            site: Site { place: service.place.clone(), is_secure },
            denials: Cell::new(0),
            other_regions: RefCell::default(),
        })
    }

    /// Periodically confirms that the cached users are current. Otherwise the grace period of an
    /// idle server could already be over when an outage begins.
    pub async fn keep_confirmed(self: Rc<Self>) {
        loop {
            sleep(IDLE_INTERVAL).await;
            if self.has_keys() {
                self.directory.confirmation.peek(Instant::now());
            }
        }
    }

    fn has_keys(&self) -> bool {
        !self.directory.snapshot().by_key.is_empty()
    }

    /// Waits, before a table is created, until the servers' cached data about an earlier table of
    /// the same name has expired. Otherwise a server might authorize users against the key schema
    /// and the policy of that earlier table.
    pub async fn outwait_predecessor(&self, name: &TableName) {
        if self.has_keys() && self.service.table(name, Consistency::Strong).await.is_err() {
            sleep(cached::AGE_MAX).await;
        }
    }

    /// Validates a new policy and returns its warnings. Refuses a policy that the server would not
    /// enforce as intended.
    fn check_policy(&self, text: &str, owner: Owner<'_>) -> Result<Vec<String>, String> {
        let policy = Policy::parse(text, owner)?;
        let Place { region, account } = &self.service.place;
        policy.check_place(region, &self.other_regions.borrow(), account)?;
        Ok(policy.warnings)
    }

    /// In Prometheus's text format.
    pub fn write_metrics(&self, page: &mut Page) {
        let help = "Requests refused for their key or by a policy.";
        page.counter("ringleader_access_denied_total", help).value(self.denials.get());
        self.log.write_metrics(page);
    }
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorKind::Validation, message)
}

fn unavailable(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorKind::ServiceUnavailable, message)
}
