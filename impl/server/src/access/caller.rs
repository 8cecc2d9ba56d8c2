//! Who makes one request, and the check of its needs.

use super::Access;
use super::decision::Case;
use super::directory::{Snapshot, User};
use super::need::{Need, Part, Resource};
use super::record::Record;
use super::tables::Facts;
use crate::auth::issuer::is_issued;
use crate::auth::signature::unknown_key;
use crate::policy::{Action, Budget};
use hyper::header::HeaderValue;
use ringleader_api::header::{REQUEST_ID_SEED_LENGTH, request_id};
use ringleader_api::{ApiError, ErrorKind};
use ringleader_item::Refusal;
use std::borrow::Cow;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;
use tokio::time::Instant;

pub(crate) struct Caller {
    pub(super) access: Rc<Access>,
    pub(super) address: IpAddr,
    user_agent: Option<HeaderValue>,
    id: [u64; REQUEST_ID_SEED_LENGTH],
    begun: Instant,
    /// Is set once the client is authenticated. It holds no key if the server checks no signatures.
    pub(super) key: OnceCell<Option<Rc<str>>>,
    pub(crate) operation: Cell<&'static str>,
    pub(super) budget: Budget,
    /// Present once it is certain that the request is audited.
    pub(super) record: RefCell<Option<Box<Record>>>,
}

impl Caller {
    pub(crate) fn new(
        access: &Rc<Access>,
        address: IpAddr,
        user_agent: Option<HeaderValue>,
        begun: Instant,
    ) -> Self {
        Self {
            access: Rc::clone(access),
            address: address.to_canonical(),
            user_agent,
            id: access.service.random.numbers(),
            begun,
            key: OnceCell::new(),
            operation: Cell::new("Unknown"),
            budget: Budget::default(),
            record: RefCell::default(),
        }
    }

    pub(crate) fn request_id(&self) -> [u8; 52] {
        request_id(self.id)
    }

    pub(super) fn user_agent(&self) -> Option<Cow<'_, str>> {
        self.user_agent.as_ref().map(|it| String::from_utf8_lossy(it.as_bytes()))
    }

    /// Notes whose signature was verified. Until then no need is met.
    pub(crate) fn signed_by(&self, key: Option<impl Into<Rc<str>>>) {
        assert!(self.key.set(key.map(Into::into)).is_ok(), "a request is authenticated once");
    }

    pub(crate) fn is_user(&self) -> bool {
        self.key.get().is_some_and(|it| it.as_deref().is_some_and(is_issued))
    }

    /// `None` for the root.
    pub(super) fn user<'s>(&self, snapshot: &'s Snapshot) -> Result<Option<&'s User>, ApiError> {
        let key = self.key.get().ok_or_else(unknown_key)?.as_deref().filter(|it| is_issued(it));
        key.map(|key| snapshot.by_key.get(key).map(|it| &**it).ok_or_else(unknown_key)).transpose()
    }

    pub(super) fn decide(
        &self,
        snapshot: &Snapshot,
        need: &Need<'_>,
        facts: Option<&Facts>,
    ) -> Result<(), ApiError> {
        let unnamed = || ApiError::new(ErrorKind::AccessDenied, "The operation has no action name");
        let action = Action::named(need.action).ok_or_else(unnamed)?;
        let case = Case { caller: self, snapshot, user: self.user(snapshot)?, action, need, facts };
        case.decide(&case)
    }

    /// Whether a request on one item is allowed by what is cached, and needs no record. Otherwise
    /// [`Self::authorize`] decides.
    pub(crate) fn passes_at_once(&self, need: &Need<'_>, now: Instant) -> bool {
        let (Access { directory, tables, .. }, is_user) = (&*self.access, self.is_user());
        let snapshot = directory.snapshot();
        let Some(facts) = need.resource.table().and_then(|it| tables.peek(it, is_user, now)) else {
            return false;
        };
        if snapshot.audits(&need.resource) || is_user && directory.confirmation.peek(now).is_none()
        {
            return false;
        }
        let is_unrestricted = self.key.get().is_some() && !is_user && facts.policies.is_empty();
        is_unrestricted || self.decide(&snapshot, need, Some(&facts)).is_ok()
    }

    /// Checks needs before their request has any effect.
    pub(crate) async fn authorize(&self, needs: &[Need<'_>]) -> Result<(), ApiError> {
        let result = match self.check(needs, false).await {
            // Only what was read for this request may deny it, so a new key or permission works at once.
            Err(error) if error.status() < 500 => self.check(needs, true).await,
            result => result,
        };
        self.note(needs, result)
    }

    async fn check(&self, needs: &[Need<'_>], reads_again: bool) -> Result<(), ApiError> {
        let (Access { directory, tables, .. }, is_user) = (&*self.access, self.is_user());
        // A body may take long to arrive.
        let now = Instant::now();
        let since = if (now - self.begun).as_secs() == 0 { self.begun } else { now };
        if is_user && (reads_again || directory.confirmation.peek(now).is_none()) {
            directory.confirmation.read_since(since, |()| true).await?;
        }
        let (snapshot, mut known, mut missing) = (directory.snapshot(), BTreeMap::new(), None);
        self.user(&snapshot)?;
        for need in needs {
            let table = need.resource.table();
            if let Some(name) = table.filter(|it| !known.contains_key(it)) {
                let facts = match tables.peek(name, is_user, now).filter(|_| !reads_again) {
                    None => tables.read_since(name, is_user, since).await?,
                    cached => cached,
                };
                known.insert(name, facts);
            }
            let facts = table.and_then(|it| known[it].as_deref());
            self.decide(&snapshot, need, facts)?;
            if is_user
                && facts.is_none()
                && matches!(need.resource, Resource::Table(_, Part::Itself | Part::Index(_)))
            {
                missing = missing.or(table.zip(Action::named(need.action)));
            }
        }
        // If the request went on, it might meet a new table whose policy nobody has checked.
        let Some((name, action)) = missing else { return Ok(()) };
        let error = ApiError::from(Refusal::TableNotFound(name.clone()));
        Err(match action.name() {
            _ if action.is_data_access() => error,
            it if it.contains("Backup") || it.ends_with("PointInTime") => {
                ApiError::new(ErrorKind::TableNotFound, format!("Table not found: {name}"))
            }
            _ => error.of_table(),
        })
    }
}
