//! Reads that must not return a state older than a session token. The rules are in
//! [`ringleader_protocols::session_token`].

use super::link::Link;
use super::read::Unread;
use super::{Consistency, Key, Router, Target};
use ringleader_item::{TableId, TableName};
use ringleader_protocols::host::GroupId;
use ringleader_protocols::keyspace::range::Token;
use ringleader_protocols::session_token::{POSITIONS_MAX, Position, SessionToken};
use ringleader_system::paced_timeout;
use ringleader_system::task::concurrently;
use ringleader_table::partition::{self, incarnation, name_hash};
use ringleader_table::request::{Found, Read};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// How long the response to a write waits for the leaders' positions. After that, its tables are
/// marked as untracked in the session token.
const LOCATE_MAX: Duration = Duration::from_millis(500);

/// The session token that a request has sent, and the positions that the request has seen since.
pub struct Tracker {
    sent: SessionToken,
    seen: RefCell<SessionToken>,
}

/// An item that a request names.
pub struct NamedItem {
    pub table: TableName,
    /// The id of the table that had this name when the request began, and the item's key. `None` if
    /// the request does not match that table's schema.
    pub key: Option<(TableId, ringleader_item::Key)>,
}

impl Tracker {
    pub fn new(sent: SessionToken) -> Rc<Self> {
        Rc::new(Self { sent, seen: RefCell::default() })
    }

    /// Returns a tracker that sends all reads to the leaders.
    pub fn at_leaders() -> Rc<Self> {
        Self::new(SessionToken::UNTRACKED)
    }

    /// Returns whether the request may return data that was read at this position, however long
    /// ago.
    pub fn allows(&self, position: Option<Position>) -> bool {
        position.is_some_and(|it| self.sent.allows(&it))
    }

    /// Records that the request has seen a table at `position`. The position must be one that the
    /// token allows, or one that a leader has reported during the request. `None` marks the table
    /// as untracked.
    pub fn see(&self, table: &TableName, position: Option<Position>) {
        self.see_all(
            &position.map_or_else(|| SessionToken::untracking(name_hash(table)), Into::into),
        );
    }

    pub fn see_all(&self, seen: &SessionToken) {
        self.seen.borrow_mut().join(seen, POSITIONS_MAX);
    }

    pub fn seen(&self) -> SessionToken {
        self.seen.borrow().clone()
    }

    /// Returns the session token for the response.
    pub fn token(&self) -> SessionToken {
        let mut token = self.sent.clone();
        token.advance(&self.seen.borrow(), POSITIONS_MAX);
        token
    }
}

/// Returns the tables whose items a read returns.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other reads return no items to a client")]
pub(super) fn tables_of(read: &Read) -> Vec<TableName> {
    match read {
        Read::Item(get) => vec![get.table.clone()],
        Read::Items { batch, .. } => batch.tables.keys().cloned().collect(),
        Read::Query(query) => vec![query.table.clone()],
        Read::Scan(scan) => vec![scan.table.clone()],
        Read::Partition(partition::Read::Scan { scan, .. }) => vec![scan.table.clone()],
        Read::After(read, _) => tables_of(read),
        _ => Vec::new(),
    }
}

pub(super) fn has_items(found: &Found) -> bool {
    !matches!(found, Found::Rejected(_) | Found::Moved(_))
}

impl Router {
    /// Returns a clone of this router whose item reads obey and update `tracker`.
    pub fn tracking(&self, tracker: &Rc<Tracker>) -> Self {
        Self(Rc::clone(&self.0), Some(Rc::clone(tracker)))
    }

    /// Reads from any replica if its position satisfies the session token, and otherwise from the
    /// leader.
    pub(super) async fn ask_tracked(
        &self,
        tracker: &Tracker,
        link: &Link,
        read: &Read,
        consistency: Consistency,
    ) -> Result<Found, Unread> {
        let tables = tables_of(read);
        let needs_leader = consistency == Consistency::Strong
            || tables.iter().any(|it| tracker.sent.needs_leader(name_hash(it)));
        let mut answer = None;
        if !needs_leader {
            let (found, positions) = self.ask_group(link, read, &tables, consistency).await?;
            debug_assert_eq!(
                positions.len(),
                tables.len(),
                "a table would escape the check of the session token"
            );
            let is_allowed = positions.iter().all(|it| tracker.allows(*it));
            answer = (is_allowed || !has_items(&found)).then_some((found, positions));
        }
        let (found, positions) = match answer {
            Some(answer) => answer,
            None => self.ask_group(link, read, &tables, Consistency::Strong).await?,
        };
        if has_items(&found) {
            tables.iter().zip(positions).for_each(|(table, it)| tracker.see(table, it));
        }
        Ok(found)
    }

    /// Records the leaders' positions for the items of a write or a transaction that has just
    /// finished. This takes an extra read, because a write's own answer carries no position. That
    /// way, requests without a session token pay nothing.
    pub async fn locate(&self, tracker: &Rc<Tracker>, items: &[NamedItem]) {
        let mut groups: BTreeMap<GroupId, BTreeMap<TableName, Vec<_>>> = BTreeMap::new();
        for NamedItem { table, key } in items {
            let Some((id, key)) = key else {
                tracker.see(table, None);
                continue;
            };
            let token = partition::token_of(key.as_bytes());
            let group = self.group_of(&Target::new(table, Key::Token(token)));
            groups.entry(group).or_default().entry(table.clone()).or_default().push((*id, token));
        }
        let locating = groups.into_iter().map(|(group, keys)| {
            let (router, tracker) = (self.clone(), Rc::clone(tracker));
            async move { router.locate_in(group, &tracker, &keys).await }
        });
        concurrently(locating.collect()).await;
    }

    async fn locate_in(
        &self,
        group: GroupId,
        tracker: &Tracker,
        keys: &BTreeMap<TableName, Vec<(TableId, Token)>>,
    ) {
        let (link, tables) = (self.link(group), keys.keys().cloned().collect::<Vec<_>>());
        let asking = self.ask_group(&link, &Read::Applied, &tables, Consistency::Strong);
        let answer = paced_timeout(LOCATE_MAX, asking).await.ok().and_then(Result::ok);
        let mut positions = answer.into_iter().flat_map(|it| it.1);
        for (table, keys) in keys {
            // Use a position only if the group still owns all the keys, because the map may have
            // become stale.
            let owns_all = |it: &Position| {
                keys.iter()
                    .all(|&(id, token)| it.incarnation == incarnation(id) && it.owned.owns(token))
            };
            tracker.see(table, positions.next().flatten().filter(owns_all));
        }
    }
}
