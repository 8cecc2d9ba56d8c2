//! Access control. Every request has a [`Caller`], which checks it and writes its audit record.
//!
//! A request is broken into *needs*: one action on one resource each. A need is met if the user's policies or the
//! resource's policy allow it, and none denies it. The keys of the credentials file, and all clients of a server
//! without one, are the account's *root*, which needs no Allow.
//!
//! | module | holds |
//! |---|---|
//! | `need`, `subject` | the needs of each request, and the keys and attributes that they touch |
//! | `requester` | who has sent it |
//! | `caller`, `decision` | checking a request, and one need |
//! | `precheck` | the share of that work that front-end threads do |
//! | `record`, `changes` | its audit record, and what that says about a change of a table |
//! | `regional` | checking and auditing what other regions ask of this one |
//! | `directory`, `tables` | the users and their policies; the policies and tags of tables |
//! | `cached` | how old those may be |
//! | `commands`, `explain` | what `ringleader access` asks for |
//! | `resource_policy` | AWS's operations on the policies of tables and streams |

mod cached;
mod caller;
mod changes;
mod commands;
mod decision;
mod directory;
mod explain;
mod named;
pub(crate) mod need;
mod precheck;
mod record;
mod regional;
mod requester;
mod resource_policy;
mod subject;
mod tables;

pub(crate) use caller::Caller;
pub use commands::Command;
pub(crate) use precheck::{Precheck, Verdict};
pub(crate) use requester::Requester;

use crate::audit::AuditLog;
use crate::policy::{Owner, Policy};
use directory::Directory;
use ringleader_api::{ApiError, ErrorKind, Place};
use ringleader_cluster::router::Consistency;
use ringleader_cluster::service::Service;
use ringleader_item::TableName;
use ringleader_platform::metrics::Page;
use std::cell::Cell;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use tables::Tables;
use tokio::time::{Instant, sleep};

const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// What policies may ask about the server.
#[derive(Clone)]
pub(crate) struct Site {
    place: Place,
    /// Whether clients connect by TLS.
    pub(crate) is_secure: bool,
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

pub(crate) struct Access {
    service: Rc<Service>,
    directory: Directory,
    pub(crate) tables: Tables,
    pub(crate) log: Rc<AuditLog>,
    pub(crate) site: Site,
    denials: Cell<u64>,
    /// The other regions, whose tables the policies of users may name too.
    pub(crate) other_regions: RefCell<BTreeSet<String>>,
}

impl Access {
    /// `grace` is for how long users are served by keys and policies that cannot be confirmed.
    pub(crate) fn new(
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

    /// Confirms the users now and then, so that an idle server has its grace period too when an outage begins.
    pub(crate) async fn keep_confirmed(self: Rc<Self>) {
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

    /// Precedes the creation of a table. Otherwise a server might judge users by the key and the policy of an earlier
    /// table of the name.
    pub(crate) async fn outwait_predecessor(&self, name: &TableName) {
        if self.has_keys() && self.service.table(name, Consistency::Strong).await.is_err() {
            sleep(cached::AGE_MAX).await;
        }
    }

    /// Refuses a new policy that the server would not enforce as it is meant. Returns its warnings.
    fn check_policy(&self, text: &str, owner: Owner<'_>) -> Result<Vec<String>, String> {
        let policy = Policy::parse(text, owner)?;
        let Place { region, account } = &self.service.place;
        policy.check_place(region, &self.other_regions.borrow(), account)?;
        match policy.warnings.first() {
            // An earlier release could not read the policy, and would deny its users everything.
            Some(warning) if !self.service.has_level_7() => {
                Err(format!("{warning}; such a policy needs feature level 7"))
            }
            Some(_) | None => Ok(policy.warnings),
        }
    }

    /// In Prometheus's text format.
    pub(crate) fn write_metrics(&self, page: &mut Page) {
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
