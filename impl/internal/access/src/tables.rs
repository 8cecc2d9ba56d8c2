//! A cache of the facts about tables that authorization depends on: their key schemas, tags and
//! policies.

use super::cached::Cached;
use crate::policy::{Owner, Policy};
use futures_util::FutureExt as _;
use ringleader_api::{ApiError, ErrorKind};
use ringleader_cluster::router::Consistency;
use ringleader_cluster::service::Service;
use ringleader_item::{Security, TableDetails, TableName};
use ringleader_system::paced_timeout;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

pub(super) const CACHED_MAX: usize = 4_096;

/// How long a request by the root waits for the leader before it falls back to any replica.
const LEADER_MAX: Duration = Duration::from_millis(500);

pub struct Facts {
    pub details: TableDetails,
    pub(super) arn: String,
    /// The parsed resource policies, keyed by the label of their stream or by [`Security::TABLE`].
    pub(super) policies: Arc<BTreeMap<u64, Policy>>,
}

/// Parses the stored policy of a table, or of its stream with this label.
pub(super) fn parsed(table: &str, label: u64, text: &str) -> Policy {
    let owner = if label == Security::TABLE { Owner::Table } else { Owner::Stream };
    Policy::parse(text, owner(table)).unwrap_or_else(Policy::denying_all)
}

impl Facts {
    /// Builds the facts about a table. Reuses the parsed policies of `earlier` if they have not
    /// changed.
    pub(super) fn new(
        service: &Service,
        details: TableDetails,
        earlier: Option<Arc<Self>>,
    ) -> Self {
        let (name, security) = (&details.description().definition.name, &details.options.security);
        let parse = |(&label, (_, text)): (&u64, &(u64, String))| {
            (label, parsed(name.as_str(), label, text))
        };
        let policies = match earlier.filter(|it| it.details.options.security == *security) {
            Some(earlier) => Arc::clone(&earlier.policies),
            None => Arc::new(security.policies.iter().map(parse).collect()),
        };
        Self { arn: service.place.table(name), policies, details }
    }
}

/// The cached facts about one table, or `None` if the table does not exist. A cached `None` is
/// never relied on.
type Entry = Rc<Cached<Option<Arc<Facts>>>>;

pub struct Tables {
    service: Rc<Service>,
    grace: Duration,
    /// The facts as read from a leader. They are used for all requests by users, and for the root's
    /// changes to tables. The root's other requests use `of_root`, which any replica can fill, so
    /// that they are served whenever their table is available.
    of_leader: RefCell<BTreeMap<TableName, Entry>>,
    of_root: RefCell<BTreeMap<TableName, Entry>>,
}

async fn read_for_root(
    service: &Service,
    name: &TableName,
    asks_leader: bool,
) -> Result<TableDetails, ApiError> {
    if !asks_leader && let Some(table) = service.table_here(name) {
        return Ok(table);
    }
    match paced_timeout(LEADER_MAX, service.table(name, Consistency::Strong)).await {
        Ok(Ok(table)) => Ok(table),
        Ok(Err(error)) if error.status() < 500 => Err(error),
        Ok(Err(_)) | Err(_) => service.table_from_any_group(name, Consistency::Eventual).await,
    }
}

impl Tables {
    pub(super) fn new(service: &Rc<Service>, grace: Duration) -> Self {
        Self {
            service: Rc::clone(service),
            grace,
            of_leader: RefCell::default(),
            of_root: RefCell::default(),
        }
    }

    fn cache(&self, needs_leader: bool) -> &RefCell<BTreeMap<TableName, Entry>> {
        if needs_leader { &self.of_leader } else { &self.of_root }
    }

    fn entry(&self, name: &TableName, needs_leader: bool) -> Entry {
        let known = self.cache(needs_leader).borrow().get(name).cloned();
        known.unwrap_or_else(|| self.insert(name, needs_leader, false))
    }

    /// Creates the cache entry of a table. If `has_changed` is set, the entry's first read goes to
    /// the leader.
    fn insert(&self, name: &TableName, needs_leader: bool, has_changed: bool) -> Entry {
        let shared = Rc::new((Rc::clone(&self.service), name.clone(), RefCell::new(Weak::new())));
        let has_changed = Cell::new(has_changed);
        let read = move || {
            let (shared, asks_leader) = (Rc::clone(&shared), has_changed.take());
            let reading = async move {
                let (service, name, latest) = &*shared;
                let details = if needs_leader {
                    service.table_from_any_group(name, Consistency::Strong).await
                } else {
                    read_for_root(service, name, asks_leader).await
                };
                if details.as_ref().is_err_and(|it| it.kind() == ErrorKind::ResourceNotFound) {
                    return Ok(None);
                }
                let facts = Arc::new(Facts::new(service, details?, latest.borrow().upgrade()));
                latest.replace(Arc::downgrade(&facts));
                Ok(Some(facts))
            };
            reading.boxed_local()
        };
        let entry = Cached::new(if needs_leader { self.grace } else { Duration::MAX }, read);
        let mut cache = self.cache(needs_leader).borrow_mut();
        if cache.len() >= CACHED_MAX {
            cache.retain(|_, _| !self.service.random.next().is_multiple_of(8));
        }
        cache.insert(name.clone(), Rc::clone(&entry));
        entry
    }

    pub(super) fn peek(
        &self,
        name: &TableName,
        needs_leader: bool,
        now: Instant,
    ) -> Option<Arc<Facts>> {
        self.entry(name, needs_leader).peek(now).flatten()
    }

    pub(super) async fn read_since(
        &self,
        name: &TableName,
        needs_leader: bool,
        since: Instant,
    ) -> Result<Option<Arc<Facts>>, ApiError> {
        let facts = self.entry(name, needs_leader).read_since(since, Option::is_some).await?;
        if facts.is_none() {
            self.cache(needs_leader).borrow_mut().remove(name);
        }
        Ok(facts)
    }

    /// Invalidates a table that was changed through this server, so that the server's next request
    /// sees the change. The root's entry is invalidated only if the table has a policy or
    /// `concerns_root` is set, because the root's requests do not otherwise depend on the
    /// definition.
    pub fn changed(&self, name: &TableName, concerns_root: bool) {
        self.of_leader.borrow_mut().remove(name);
        let old = self.of_root.borrow().get(name).and_then(|it| it.latest()).flatten();
        if concerns_root || old.is_some_and(|it| !it.policies.is_empty()) {
            self.insert(name, false, true);
        }
    }
}
