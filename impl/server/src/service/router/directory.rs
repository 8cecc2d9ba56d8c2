//! Filling the cache from the control plane's map.
//!
//! No request waits for this: redirects alone lead to every owner. A look-up runs beside the first requests
//! for a table and saves later ones the walk. It also tells where moved partitions are.

use super::{Router, increment};
use ringleader_core::control::Route;
use ringleader_item::{IndexName, TableId, TableName};
use ringleader_node::LocalBoxFuture;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::spawn_local;
use tokio::time::sleep;

/// A router begins a look-up of a table no sooner than this after its last one has ended.
const PAUSE: Duration = Duration::from_secs(1);

/// The routes of a table, with `None`, and of its global indexes. Any may be missing or stale.
pub(crate) type Routes = Rc<[(Option<String>, Route)]>;

/// Asks the control plane.
pub(super) type LookUp = Box<dyn Fn(TableId) -> LocalBoxFuture<Routes>>;

impl Router {
    /// Lets the router ask the control plane for the partitions of a table.
    #[allow(dead_code, reason = "not called yet")]
    pub(crate) fn set_directory(
        &self,
        look_up: impl Fn(TableId) -> LocalBoxFuture<Routes> + 'static,
    ) {
        self.0.directory.replace(Some(Box::new(look_up)));
    }

    /// Begins a look-up of a cached table, unless one is running or has just ended.
    pub(super) fn look_up(&self, table: &TableName) {
        let directory = self.0.directory.borrow();
        let Some((look_up, schema)) = directory.as_ref().zip(self.cached_schema(table)) else {
            return;
        };
        let id = schema.description.id;
        if !self.0.looking_up.borrow_mut().insert(id) {
            return;
        }
        increment(&self.0.counters.look_ups);
        let (router, table, answer) = (self.clone(), table.clone(), look_up(id));
        spawn_local(async move {
            router.learn_routes(&table, id, &answer.await);
            sleep(PAUSE).await;
            router.0.looking_up.borrow_mut().remove(&id);
        });
    }

    fn learn_routes(&self, table: &TableName, id: TableId, routes: &Routes) {
        let mut tables = self.0.tables.borrow_mut();
        let Some(map) = tables.get_mut(table).filter(|it| it.schema.description.id == id) else {
            return;
        };
        for (index, route) in routes.iter() {
            let Ok(index) = index.as_ref().map(IndexName::new).transpose() else { continue };
            self.introduce(table, route.group, &route.nodes);
            self.link(route.group).set_hints(self.node(), &route.nodes);
            if map.learn_owner(index.as_ref(), route.descriptor, route.group) {
                increment(&self.0.generation);
            }
        }
    }
}
