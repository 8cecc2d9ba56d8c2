//! Evaluates policies on a front-end thread, to spare the protocol thread that work.
//!
//! Only the protocol thread knows which policies are in force. A front-end thread goes by those that earlier requests
//! met, and names them in its verdict. The verdict stands if the protocol thread would consult the same objects.
//! Otherwise, and for every denial, that thread decides. So a thread's cache never prolongs a right.

use super::decision::Circumstances;
use super::directory::Snapshot;
use super::requester::Requester;
use super::tables::{CACHED_MAX, Facts};
use super::{Site, need};
use crate::policy::Budget;
use ringleader_api::{Call, Request};
use ringleader_item::TableName;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

/// The users and the tables by which a request was judged. A weak pointer keeps its address from being used again.
#[derive(Default)]
struct Inputs {
    snapshot: Weak<Snapshot>,
    tables: Vec<Weak<Facts>>,
}

/// Goes to the protocol thread with a request, and comes back with its answer.
pub(crate) struct Verdict {
    is_user: bool,
    /// What meets all needs of the request. It is empty if the front-end thread has not allowed the request.
    allowed_by: Inputs,
    /// What the protocol thread has consulted instead.
    newer: RefCell<Inputs>,
}

impl Verdict {
    /// Whether the needs on a table are known to be met under these policies. If not, it remembers the policies.
    pub(super) fn stands(&self, snapshot: &Arc<Snapshot>, facts: &Arc<Facts>) -> bool {
        let stands = self.allowed_by.snapshot.as_ptr() == Arc::as_ptr(snapshot)
            && self.allowed_by.tables.iter().any(|it| it.as_ptr() == Arc::as_ptr(facts));
        if !stands {
            let mut newer = self.newer.borrow_mut();
            newer.snapshot = Arc::downgrade(snapshot);
            newer.tables.push(Arc::downgrade(facts));
        }
        stands
    }
}

/// The policies that one thread has heard of.
#[derive(Default)]
pub(crate) struct Precheck {
    snapshot: Weak<Snapshot>,
    /// For the root, and for users.
    tables: [BTreeMap<TableName, Weak<Facts>>; 2],
}

impl Precheck {
    /// `None` for a call whose needs are not all known before it runs, such as a statement.
    pub(crate) fn judge(&self, site: &Site, from: &Requester, call: &Call) -> Option<Verdict> {
        let Call::Request(request) = call else { return None };
        let allowed_by =
            self.allow(Circumstances { site, from, budget: &Budget::default() }, request);
        Some(Verdict {
            is_user: from.is_user(),
            allowed_by: allowed_by.unwrap_or_default(),
            newer: RefCell::default(),
        })
    }

    fn allow(&self, circumstances: Circumstances<'_>, request: &Request) -> Option<Inputs> {
        let (snapshot, known) =
            (self.snapshot.upgrade()?, &self.tables[usize::from(circumstances.from.is_user())]);
        let allow = |need: &need::Need<'_>| {
            let facts = known.get(need.resource.table()?)?;
            circumstances
                .decide(&snapshot, need, Some(&*facts.upgrade()?))
                .ok()
                .map(|()| facts.clone())
        };
        let tables = need::of_request(request).iter().map(allow).collect::<Option<_>>()?;
        Some(Inputs { snapshot: self.snapshot.clone(), tables })
    }

    pub(crate) fn learn(&mut self, verdict: Verdict) {
        let (newer, known) =
            (verdict.newer.into_inner(), &mut self.tables[usize::from(verdict.is_user)]);
        for facts in newer.tables.iter().filter_map(Weak::upgrade) {
            if known.len() >= CACHED_MAX {
                known.clear();
            }
            known.insert(
                facts.details.description().definition.name.clone(),
                Arc::downgrade(&facts),
            );
            self.snapshot = newer.snapshot.clone();
        }
    }
}
