//! Keeps the name of a deleted table from being reused while nodes that have missed the deletion can still serve it.
//!
//! Requests do not need the control plane, so owners that are cut off keep serving a deleted table.
//! If its name were reused, they would acknowledge writes that the new table never gets. The
//! control plane therefore keeps a list of reserved names. A table is added before its deletion,
//! and is removed once the owners that have missed the deletion are too few to form a quorum.

use super::Kv;
use super::answer::{Problem, UNCONFIRMED};
use super::catalog::{RETRY_DELAY, Reports, TABLES_MAX, UPDATE_TIMEOUT, no_control_plane};
use ringleader_dynamo::codec;
use ringleader_protocols::dynamo::{Guarantee, Layout, Table};
use ringleader_protocols::host::NodeId;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

/// The name of the list among the control plane's values. It is a JSON array.
const DELETED: &str = "kv/deleted";

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Deleted {
    name: String,
    id: u64,
    n: u8,
    /// The name stays reserved while this many owners of any key may have missed the deletion.
    quorum: u8,
    /// The members of the ring at the time of the deletion.
    nodes: Vec<u64>,
}

impl Deleted {
    fn of(table: &Table, layout: &Layout) -> Self {
        let &Table { id, n, r, w, .. } = table;
        // For a table with only the eventual guarantee, a minority of the owners does not keep the
        // name reserved. Healing the ring follows the same rule.
        let is_eventual = table.guarantee(table.quorums()) == Guarantee::Eventual;
        let quorum = if is_eventual { n / 2 + 1 } else { r.min(w) };
        let nodes = layout.ring.members().iter().map(|it| it.node.0).collect();
        Self { name: table.name.clone(), id, n, quorum, nodes }
    }

    fn may_be_served(&self, layout: &Layout, reports: &Reports) -> bool {
        let is_unaware = |node: &NodeId| {
            !layout.lost.contains(node)
                && reports.get(node).is_none_or(|it| it.epoch < layout.epoch)
        };
        // Once the table is deleted, the ring may heal. A node that has left the ring since then
        // may have owned any key.
        let has_left =
            |it: &NodeId| self.nodes.contains(&it.0) && layout.ring.member(*it).is_none();
        let departed = layout.nodes().into_iter().filter(has_left).filter(is_unaware).count();
        let has_quorum = |(slot, _)| {
            let owners = layout.ring.preference_list(slot, self.n.into());
            departed + owners.into_iter().filter(is_unaware).count() >= self.quorum.into()
        };
        layout.table(self.id).is_some() || layout.ring.tokens().any(has_quorum)
    }
}

fn unconfirmed(what: &str) -> Problem {
    let message = format!(
        "too few replicas have confirmed the deletion of {what}; start or drain the nodes that are down"
    );
    Problem::new(503, UNCONFIRMED, message)
}

impl Kv {
    /// Returns the version and the content of the cached list of deleted tables.
    fn deleted(&self) -> (u64, Vec<Deleted>) {
        let (version, bytes) = self.registry.value(DELETED).unwrap_or_default();
        (version, serde_json::from_slice(&bytes).unwrap_or_default())
    }

    async fn store_deleted(&self, version: u64, list: &[Deleted]) -> bool {
        let bytes = serde_json::to_vec(list).expect("numbers and names are JSON");
        self.registry.put(DELETED, version, Some(bytes)).await.is_ok()
    }

    /// Fails if the name is reserved in the cached list of deleted tables.
    pub(super) fn check_name_is_free(&self, name: &str) -> Result<(), Problem> {
        if self.deleted().1.iter().any(|it| it.name == name) {
            return Err(unconfirmed(&format!("the earlier table {name}")));
        }
        Ok(())
    }

    /// Reserves the name of a table that is about to be deleted.
    pub(super) async fn reserve_name(&self, table: &Table, layout: &Layout) -> Result<(), Problem> {
        if self.deleted().1.len() >= TABLES_MAX {
            self.confirm_deletions().await;
        }
        let deadline = Instant::now() + UPDATE_TIMEOUT;
        while Instant::now() < deadline {
            let (version, mut list) = self.deleted();
            if list.iter().any(|it| it.id == table.id) {
                return Ok(());
            }
            if list.len() >= TABLES_MAX {
                return Err(unconfirmed(&format!("{TABLES_MAX} other tables")));
            }
            list.push(Deleted::of(table, layout));
            if self.store_deleted(version, &list).await {
                return Ok(());
            }
            sleep(RETRY_DELAY).await;
        }
        Err(no_control_plane())
    }

    /// Sends the layout to the nodes, and releases the names whose deletion enough nodes have
    /// confirmed.
    pub(super) async fn confirm_deletions(&self) {
        if let (_, Some(layout)) = self.stored_layout() {
            let reports = self.poll(&layout.nodes(), codec::encode(&layout).into()).await;
            self.release_names(&reports).await;
        }
    }

    /// Releases the names of the deleted tables that cannot be served anymore, according to
    /// `reports`. If this fails, the next attempt to create a table with such a name tries again.
    pub(super) async fn release_names(&self, reports: &Reports) {
        // There is no await between these two reads, so both see the same revision.
        let ((version, mut list), (_, layout)) = (self.deleted(), self.stored_layout());
        let count = list.len();
        list.retain(|it| layout.as_ref().is_none_or(|layout| it.may_be_served(layout, reports)));
        if list.len() < count {
            self.store_deleted(version, &list).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_of_version_1_is_read() {
        let list: Vec<Deleted> =
            serde_json::from_str(r#"[{"name":"carts","id":7,"n":3,"quorum":2,"nodes":[0,1,64]}]"#)
                .unwrap();
        assert_eq!(
            list,
            [Deleted { name: "carts".to_owned(), id: 7, n: 3, quorum: 2, nodes: vec![0, 1, 64] }]
        );
    }
}
