//! The per-request state of access control, and the check of a request's needs.

use super::Access;
use super::decision::Circumstances;
use super::directory::Snapshot;
use super::need::{Need, Part, Resource};
use super::precheck::Verdict;
use super::record::Record;
use super::requester::Requester;
use super::tables::Facts;
use crate::policy::{Action, Budget};
use ringleader_api::{ApiError, ErrorKind};
use ringleader_cluster::router::Tracker;
use ringleader_item::Refusal;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use tokio::time::Instant;

pub struct Caller {
    pub(super) access: Rc<Access>,
    pub from: Requester,
    pub operation: Cell<&'static str>,
    pub(super) budget: Budget,
    /// The result of the front-end thread's precheck, if the request comes from such a thread.
    pub verdict: Option<Verdict>,
    /// The tracker of the request's session, if the request has a session token.
    pub session: Option<Rc<Tracker>>,
    /// The audit record, which is created once it is certain that the request is audited.
    pub(super) record: RefCell<Option<Box<Record>>>,
}

/// Returns whether the need's action changes something other than items.
fn changes_table(need: &Need<'_>) -> bool {
    Action::named(need.action).is_some_and(|it| !it.is_data_access() && !it.is_read_only())
}

impl Caller {
    pub fn new(access: &Rc<Access>, from: Requester) -> Self {
        Self {
            access: Rc::clone(access),
            from,
            operation: Cell::new("Unknown"),
            budget: Budget::default(),
            verdict: None,
            session: None,
            record: RefCell::default(),
        }
    }

    pub(super) fn circumstances(&self) -> Circumstances<'_> {
        Circumstances { site: &self.access.site, from: &self.from, budget: &self.budget }
    }

    fn decide(
        &self,
        snapshot: &Arc<Snapshot>,
        need: &Need<'_>,
        facts: Option<&Arc<Facts>>,
    ) -> Result<(), ApiError> {
        if let Some((verdict, facts)) = self.verdict.as_ref().zip(facts)
            && (self.from.is_user() || !facts.policies.is_empty())
            && verdict.stands(snapshot, facts)
        {
            return Ok(());
        }
        self.circumstances().decide(snapshot, need, facts.map(|it| &**it))
    }

    /// Returns whether the cached policies allow a single-item request and the request needs no
    /// audit record. If this returns false, [`Self::authorize`] must decide.
    pub fn passes_at_once(&self, need: &Need<'_>, now: Instant) -> bool {
        let (Access { directory, tables, .. }, is_user) = (&*self.access, self.from.is_user());
        let snapshot = directory.snapshot();
        let Some(facts) = need.resource.table().and_then(|it| tables.peek(it, is_user, now)) else {
            return false;
        };
        if self.is_audited(&snapshot, &need.resource)
            || is_user && directory.confirmation.peek(now).is_none()
        {
            return false;
        }
        let is_unrestricted =
            self.from.key.get().is_some() && !is_user && facts.policies.is_empty();
        is_unrestricted || self.decide(&snapshot, need, Some(&facts)).is_ok()
    }

    /// Checks that all of `needs` are met. Call this before the request has any effect.
    pub async fn authorize(&self, needs: &[Need<'_>]) -> Result<(), ApiError> {
        let result = match self.check(needs, false).await {
            // Before denying a request, check it again against freshly read policies, so that a new
            // key or permission works at once.
            Err(error) if error.status() < 500 => self.check(needs, true).await,
            result => result,
        };
        self.note(needs, result)
    }

    async fn check(&self, needs: &[Need<'_>], reads_again: bool) -> Result<(), ApiError> {
        let (Access { directory, tables, .. }, is_user) = (&*self.access, self.from.is_user());
        // The request's body may have taken long to arrive. If the request is a second old or more,
        // measure freshness from now instead of from its start.
        let now = Instant::now();
        let since = if (now - self.from.begun).as_secs() == 0 { self.from.begun } else { now };
        if is_user && (reads_again || directory.confirmation.peek(now).is_none()) {
            directory.confirmation.read_since(since, |()| true).await?;
        }
        let (mut snapshot, mut known, mut missing) = (directory.snapshot(), BTreeMap::new(), None);
        self.from.user(&snapshot)?;
        // A replica that has just started may lack a policy. A change to a table needs a leader
        // anyway, so reading the policy from the leader does not reduce availability for the root.
        let asks_leader = is_user || needs.iter().any(changes_table);
        for need in needs {
            let table = need.resource.table();
            if let Some(name) = table.filter(|it| !known.contains_key(it)) {
                let facts = match tables.peek(name, asks_leader, now).filter(|_| !reads_again) {
                    None => tables.read_since(name, asks_leader, since).await?,
                    cached => cached,
                };
                known.insert(name, facts);
            }
            let facts = table.and_then(|it| known[it].as_ref());
            let is_left =
                matches!(need.resource, Resource::Table(_, Part::Stream(_) | Part::Job(_)));
            if is_user && is_left && facts.is_none() {
                // The table may have been deleted a moment ago. Its denials were stored before that.
                directory.confirmation.read_since(Instant::now(), |()| true).await?;
                snapshot = directory.snapshot();
            }
            self.decide(&snapshot, need, facts)?;
            if is_user
                && facts.is_none()
                && matches!(need.resource, Resource::Table(_, Part::Itself | Part::Index(_)))
            {
                missing = missing.or(table.zip(Action::named(need.action)));
            }
        }
        // Fail a user's request for a missing table here. If the request went on, it might reach a
        // newly created table whose policy has not been checked.
        let Some((name, action)) = missing else { return Ok(()) };
        let error = ApiError::from(Refusal::TableNotFound(name.clone()));
        Err(match action.name() {
            _ if action.is_data_access() => error,
            "ExportTableToPointInTime" => {
                let arn = self.access.service.place.table(name);
                ApiError::new(ErrorKind::TableNotFound, format!("Table not found: {arn}"))
            }
            it if it.contains("Backup") || it.ends_with("PointInTime") => {
                ApiError::new(ErrorKind::TableNotFound, format!("Table not found: {name}"))
            }
            _ => error.of_table(),
        })
    }
}
