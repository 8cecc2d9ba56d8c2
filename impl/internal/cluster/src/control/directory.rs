//! Looks up the partitions of a table in the control plane's map, for routers.
//!
//! Concurrent lookups of one table share one request, and its answer is reused for a short time.
//! Many requests on a router with an empty cache therefore cause only one request to the control
//! plane. An answer may be stale: only a partition's own log is authoritative.

use super::Registry;
use super::messages::{Request, Response};
use ringleader_item::TableId;
use ringleader_protocols::control::Route;
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_protocols::keyspace::range::Token;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::time::Instant;

/// How long a look-up waits for each page.
const PAGE_TIMEOUT: Duration = Duration::from_secs(1);

/// How long an answer is reused.
const REUSE: Duration = Duration::from_millis(100);

/// The routes of a table and of its global indexes, each in token order. Each route comes with the
/// name of its index, or `None` for the table itself.
pub(crate) type Routes = Rc<[(Option<String>, Route)]>;

type LookUp = Rc<OnceCell<(Routes, Instant)>>;

/// A client for partition lookups. Clones share their pending and recent lookups.
#[derive(Clone)]
pub struct Directory {
    registry: Registry,
    recent: Rc<RefCell<BTreeMap<TableId, LookUp>>>,
}

impl Directory {
    pub fn new(registry: Registry) -> Self {
        Self { registry, recent: Rc::default() }
    }

    /// Returns the nodes with a storage replica of a home group, if they are known.
    pub(crate) fn nodes_of(&self, group: GroupId) -> Vec<NodeId> {
        self.registry.nodes_of(group)
    }

    /// Returns the partitions of a table. The result is empty if the table is in its home group, or
    /// if the control plane is down.
    pub(crate) async fn lookup(&self, table: TableId) -> Routes {
        let look_up = {
            let mut recent = self.recent.borrow_mut();
            recent.retain(|_, it| {
                it.get().map_or(Rc::strong_count(it) > 1, |it| it.1.elapsed() < REUSE)
            });
            Rc::clone(recent.entry(table).or_default())
        };
        let fetch = || async { (self.fetch(table).await, Instant::now()) };
        Rc::clone(&look_up.get_or_init(fetch).await.0)
    }

    async fn fetch(&self, table: TableId) -> Routes {
        let (mut all, mut next) = (Vec::new(), Some((None, Token(0))));
        while let Some(from) = next.take() {
            let answer =
                self.registry.ask(&Request::Routes { table: table.0, from }, PAGE_TIMEOUT).await;
            if let Some(Response::Routes { routes, next: rest }) = answer {
                all.extend(routes);
                next = rest;
            }
        }
        let node = self.registry.node();
        let mut nodes = all.iter().flat_map(|(_, route)| &route.nodes);
        if nodes.any(|&it| it != node.id() && node.address(it).is_none()) {
            self.registry.refresh().await;
        }
        all.into()
    }
}
