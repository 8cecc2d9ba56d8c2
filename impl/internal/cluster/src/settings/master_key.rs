//! The cluster's master key: how it is recorded, and which nodes are refused because of it.
//!
//! | once | the cluster refuses |
//! |---|---|
//! | one node has a key | a new or wiped node without that key, and the encryption of a store with another key |
//! | every node has a key | every node without a key |
//!
//! A key rotation ends when every living node has the same new key on the first line of its key
//! file. Nodes exchange only the ids of keys, never the keys.

use super::{ClusterSettings, FIRST_INTERVAL, INTERVAL, Report};
use ringleader_config::Config;
use ringleader_config::agreed::{Agreed, FILE};
use ringleader_protocols::control::NodeState;
use ringleader_protocols::host::NodeId;
use ringleader_system::{MasterKeys, files};
use std::collections::BTreeMap;
use tokio::time::sleep;

/// The ids in each node's key file, the current one first.
pub(super) type Held = BTreeMap<NodeId, Vec<String>>;

/// Returns the ids in this node's key file, the current one first. The list is empty without a key
/// file.
pub(super) fn ids(config: &Config) -> Vec<String> {
    let keys = MasterKeys::read(config.encryption_key_file.as_deref()).ok().flatten();
    keys.as_ref().map_or_default(MasterKeys::ids)
}

/// Returns the list of key ids of each node that has a key.
fn key_files(reports: &BTreeMap<NodeId, Report>) -> impl Iterator<Item = &Vec<String>> {
    reports.values().map(|it| &it.master_keys).filter(|it| !it.is_empty())
}

/// Returns the key that the most nodes hold. A tie goes to the key that the most nodes use as their
/// current one.
pub(super) fn most_held(reports: &BTreeMap<NodeId, Report>) -> Option<String> {
    let support = |key: &&String| {
        let holders = key_files(reports).filter(|it| it.contains(key));
        holders.fold((0, 0), |(all, current), it| (all + 1, current + usize::from(it[0] == **key)))
    };
    key_files(reports).flatten().max_by_key(support).cloned()
}

/// Returns the current key, if it is the same on all nodes that have one.
fn common_current(reports: &BTreeMap<NodeId, Report>) -> Option<&String> {
    let key = &key_files(reports).next()?[0];
    key_files(reports).all(|it| it[0] == *key).then_some(key)
}

/// Describes which nodes have which current key. Returns `None` if all have the same.
fn describe(held: &Held) -> Option<String> {
    let mut nodes = BTreeMap::<_, Vec<_>>::new();
    for (node, ids) in held {
        nodes.entry(ids.first()).or_default().push(node.to_string());
    }
    let part = |(key, nodes): (Option<&String>, Vec<String>)| {
        let key = key.map_or("no encryption".to_owned(), |it| format!("the master key {it}"));
        format!("{key} on node {}", nodes.join(", "))
    };
    (nodes.len() > 1).then(|| {
        let parts: Vec<_> = nodes.into_iter().map(part).collect();
        format!("the nodes are not encrypted alike: {}", parts.join("; "))
    })
}

/// Returns the key that a node with the keys `own` must have to start encrypting. Until the cluster
/// has recorded a key, the current key of any peer is acceptable, because an earlier release
/// allowed each node to have its own.
fn needed_key<'a>(peers: &'a [Report], own: &[String]) -> Option<&'a String> {
    let latest = peers.iter().map(|it| &it.agreed).max_by_key(|it| it.generation)?;
    let current = peers.iter().filter_map(|it| it.master_keys.first());
    latest.master_key.as_ref().or(current.max_by_key(|it| own.contains(it)))
}

impl Report {
    /// Fails if a node that is about to encrypt its store for the first time lacks the key of these
    /// peers.
    pub fn check_first_key(peers: &[Self], config: &Config) -> Result<(), String> {
        let own = ids(config);
        let master_key = needed_key(peers, &own).cloned();
        Agreed { master_key, ..Agreed::default() }.check_master_key(&own)
    }

    /// Fails if a node that is about to get a new store lacks the master key of this peer's
    /// cluster.
    pub fn check_new_store(&self, config: &Config) -> Result<(), String> {
        let (agreed, own) = (&self.agreed, ids(config));
        if config.encryption_key_file.is_some() {
            // Until the cluster has recorded its settings, take the peer's key as the cluster's.
            let of_peer = self.master_keys.first().filter(|_| agreed.generation == 0);
            let master_key = agreed.master_key.as_ref().or(of_peer).cloned();
            return Agreed { master_key, ..Agreed::default() }.check_master_key(&own);
        }
        let has_begun = agreed.master_key.is_some() || !self.master_keys.is_empty();
        // An existing member that has not been encrypted yet may still be repaired without a key.
        let is_member = files().exists(&config.data_dir.join(FILE));
        if has_begun && agreed.encrypted != Some(false) && !is_member {
            return Err(agreed.lacks_key_file());
        }
        agreed.check_encryption(config)
    }
}

impl ClusterSettings {
    /// Describes how the keys of this node and its peers differ, if they do.
    pub fn differing_keys(&self) -> Option<String> {
        let (node, mut held) = (self.registry.node(), self.peer_keys.borrow().clone());
        held.insert(node.id(), self.master_keys.clone());
        describe(&held).filter(|_| !node.is_client())
    }

    /// Waits until this node learns that it lacks the cluster's key, and returns the error message.
    pub async fn lacks_key(&self) -> String {
        loop {
            if let Err(cause) = self.check_own_key() {
                return cause;
            }
            sleep(if self.is_known() { INTERVAL } else { FIRST_INTERVAL }).await;
        }
    }

    /// Fails if this node lacks the cluster's master key. The recorded key may predate a rotation,
    /// so a mismatch counts only if more peers have the recorded key without this node's key than
    /// have this node's key.
    fn check_own_key(&self) -> Result<(), String> {
        let (agreed, peers) = (self.agreed.borrow(), self.peer_keys.borrow());
        let Some((own, recorded)) = self.master_keys.first().zip(agreed.master_key.as_ref()) else {
            return agreed.check_encryption(&self.config);
        };
        let sharing = peers.values().filter(|it| it.contains(own)).count();
        let others = peers.values().filter(|it| !it.contains(own) && it.contains(recorded)).count();
        if others > sharing { agreed.check_master_key(&self.master_keys) } else { Ok(()) }
    }

    /// Returns whether these reports are from all nodes, including founders that have never run.
    pub(super) fn is_everyone(&self, reports: &BTreeMap<NodeId, Report>) -> bool {
        let records = self.registry.nodes();
        let is_removed =
            |id: &NodeId| records.iter().any(|it| it.id == *id && it.state == NodeState::Removed);
        let mut all = records.iter().map(|it| it.id).chain(self.registry.node().peers());
        all.all(|it| reports.contains_key(&it) || is_removed(&it))
    }

    /// Returns whether these reports are from all nodes that are not dead. Dead nodes are ignored
    /// because a node that has lost its disk leaves a dead record behind.
    async fn is_all_living(&self, reports: &BTreeMap<NodeId, Report>) -> bool {
        self.living().await.is_some_and(|all| all.iter().all(|it| reports.contains_key(it)))
    }

    /// Returns whether the cluster's settings name a master key.
    fn has_master_key(&self) -> bool {
        self.agreed.borrow().master_key.is_some()
    }

    /// Returns whether an operator has switched encryption off while some node still has the master
    /// key.
    pub fn is_dropping_key(&self) -> bool {
        self.has_master_key() && self.agreed.borrow().encrypted == Some(false)
    }

    /// Returns whether neither the settings nor any living node has a master key. The nodes must be
    /// asked too, because the first node with a key may write encrypted files before the settings
    /// name that key.
    pub async fn is_keyless(&self) -> bool {
        if self.has_master_key() {
            return false;
        }
        let reports = self.ask_all().await.1;
        key_files(&reports).next().is_none() && self.is_all_living(&reports).await
    }

    /// Returns the next record of the settings, if the nodes' keys require a change.
    pub(super) async fn after_key_change(&self, recorded: &Agreed) -> Option<Agreed> {
        // Skip asking the other nodes if this node's own keys already rule out a change.
        let is_settled = self.master_keys.first() == recorded.master_key.as_ref()
            && match recorded.encrypted {
                None => recorded.master_key.is_none() && self.differing_keys().is_none(),
                Some(_) => recorded.master_key.is_some(),
            };
        if is_settled {
            return None;
        }
        let (reports, mut next) = (self.ask_all().await.1, recorded.clone());
        let (is_everyone, keyed) = (self.is_everyone(&reports), key_files(&reports).count());
        let is_off = recorded.encrypted == Some(false);
        if keyed == 0 && (is_everyone || is_off && self.is_all_living(&reports).await) {
            (next.master_key, next.encrypted) = (None, None);
        } else if is_everyone && keyed == reports.len() {
            next.encrypted.get_or_insert(true);
        }
        if recorded.master_key.is_none() {
            // Record a key only if all nodes with keys hold it. An earlier release allowed each
            // node to have its own key, and such nodes must keep running.
            let is_shared = |key: &String| key_files(&reports).all(|it| it.contains(key));
            if let Some(key) = most_held(&reports).filter(is_shared)
                && (is_everyone || self.is_all_living(&reports).await)
            {
                next.master_key = Some(key);
            }
        } else if let Some(key) = common_current(&reports)
            && recorded.master_key.as_ref() != Some(key)
            && self.is_all_living(&reports).await
        {
            next.master_key = Some(key.clone());
        }
        (next != *recorded).then_some(Agreed { generation: recorded.generation + 1, ..next })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds reports from a compact notation. Each word is a node's key file, with one letter for
    /// each key.
    fn reports(files: &str) -> BTreeMap<NodeId, Report> {
        let report = |file: &str| Report {
            master_keys: file.matches(char::is_alphabetic).map(str::to_owned).collect(),
            ..Report::default()
        };
        (0..).map(NodeId).zip(files.split(' ').map(report)).collect()
    }

    #[test]
    fn a_conversion_needs_the_recorded_key_or_else_that_of_a_peer() {
        for (files, recorded, needed) in [
            ("- -", None, None),
            ("- a", None, Some("a")),
            ("a b c", None, Some("b")),
            ("a b", Some("a"), Some("a")),
        ] {
            let mut peers: Vec<_> = reports(files).into_values().collect();
            peers[0].agreed.generation = 1;
            peers[0].agreed.master_key = recorded.map(str::to_owned);
            let found = needed_key(&peers, &["b".to_owned()]);
            assert_eq!(found.map(String::as_str), needed, "{files}");
        }
    }

    #[test]
    fn the_old_key_is_the_clusters_until_every_node_has_the_new_one() {
        for (files, held, current) in [
            ("- -", None, None),
            ("- a -", Some("a"), Some("a")),
            ("ba ba a", Some("a"), None),
            ("ba ba ba", Some("b"), Some("b")),
            ("a a b", Some("a"), None),
        ] {
            assert_eq!(most_held(&reports(files)).as_deref(), held, "{files}");
            assert_eq!(common_current(&reports(files)).map(String::as_str), current, "{files}");
        }
    }
}
