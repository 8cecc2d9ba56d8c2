//! Fills the router's cache from the control plane's map of partitions.
//!
//! No request waits for a lookup, because redirects alone lead to every owner. A lookup runs
//! concurrently with the first requests for a table, and saves later requests from following
//! redirects. It also finds partitions that have moved to other nodes.

use super::link::Link;
use super::{Router, increment};
use ringleader_item::{IndexName, TableId, TableName};
use ringleader_node::LocalBoxFuture;
use ringleader_protocols::control::Route;
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_system::task::spawn;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::sleep;

/// The minimum time between the end of one lookup of a table and the start of the next.
const PAUSE: Duration = Duration::from_secs(1);

/// The routes of a table and of its global indexes. Each route comes with the name of its index, or
/// `None` for the table itself. Any route may be missing or stale.
pub type Routes = Rc<[(Option<String>, Route)]>;

/// The router's interface to the control plane.
pub trait Directory {
    /// Returns the partitions of a table. The result is empty if the control plane does not answer.
    fn routes(&self, table: TableId) -> LocalBoxFuture<Routes>;

    /// Returns the nodes that were last reported to have a storage replica of a home group.
    fn home_nodes(&self, group: GroupId) -> Vec<NodeId>;
}

impl Directory for crate::control::Directory {
    fn routes(&self, table: TableId) -> LocalBoxFuture<Routes> {
        let directory = self.clone();
        Box::pin(async move { directory.lookup(table).await })
    }

    fn home_nodes(&self, group: GroupId) -> Vec<NodeId> {
        self.nodes_of(group)
    }
}

impl Router {
    /// Sets the directory through which the router asks the control plane.
    pub fn set_directory(&self, directory: impl Directory + 'static) {
        self.0.directory.replace(Some(Box::new(directory)));
    }

    /// Changes where the node searches for a group that it has failed to reach.
    ///
    /// Any current hints are dropped, so that the node searches among all peers. A home group
    /// without hints gets those from the directory instead, so the two methods alternate: hints may
    /// be stale, and searching all peers may be slow.
    pub(super) fn search_elsewhere(&self, link: &Link) {
        let directory = self.0.directory.borrow();
        let directory = directory.as_ref().filter(|_| link.group.is_home() && !link.has_hints());
        link.set_hints(
            self.node(),
            &directory.map_or_else(Vec::new, |it| it.home_nodes(link.group)),
        );
    }

    /// Starts a background lookup of a cached table, unless one is running or has just ended.
    pub(super) fn look_up(&self, table: &TableName) {
        let directory = self.0.directory.borrow();
        let Some((directory, schema)) = directory.as_ref().zip(self.cached_schema(table)) else {
            return;
        };
        let id = schema.description.id;
        if !self.0.looking_up.borrow_mut().insert(id) {
            return;
        }
        increment(&self.0.counters.look_ups);
        let (router, table, answer) = (self.clone(), table.clone(), directory.routes(id));
        spawn(async move {
            router.learn_routes(&table, id, &answer.await);
            sleep(PAUSE).await;
            debug_assert!(
                router.0.looking_up.borrow().contains(&id),
                "two lookups of a table overlap"
            );
            router.0.looking_up.borrow_mut().remove(&id);
        });
    }

    fn learn_routes(&self, table: &TableName, id: TableId, routes: &Routes) {
        let named = routes.iter().filter_map(|(index, route)| {
            Some((index.as_ref().map(IndexName::new).transpose().ok()?, route))
        });
        let named: Vec<_> = named.collect();
        self.with_maps(|maps| {
            maps.learn_routes((table, id.0), &named, |it| self.connect(it));
            for (_, route) in named {
                maps.partition(route.group).inspect(|it| it.1.set_hints(self.node(), &route.nodes));
            }
        });
    }
}
