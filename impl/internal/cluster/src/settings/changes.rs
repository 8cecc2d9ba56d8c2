//! Records the cluster's settings for the first time, and applies later changes.

use super::reply::{NodeSettings, SettingsReport};
use super::{ClusterSettings, INTERVAL, KEY, PEER_TIMEOUT, Report, master_key};
use crate::control::PutError;
use crate::control::messages::{Request, Response};
use ringleader_config::Config;
use ringleader_config::agreed::{Agreed, GRACE, Values};
use ringleader_protocols::control::{Health, NodeState};
use ringleader_protocols::host::{GroupId, NodeId};
use serde_json::json;
use std::collections::BTreeMap;
use std::rc::Rc;
use tokio::time::{Instant, sleep};

#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    #[error("{0}")]
    Refused(String),
    #[error("the cluster has not recorded its settings yet; every running node needs this release")]
    Unrecorded,
    #[error(transparent)]
    Control(#[from] PutError),
}

/// Derives the first record of the settings from the nodes' reports.
///
/// The record takes the most common master key and the most common value of each setting. As
/// exceptions, it takes the longest grace period, and requires signatures if any node does. Returns
/// `None` if a report lacks its values.
fn first(reports: &BTreeMap<NodeId, Report>, is_everyone: bool) -> Option<Agreed> {
    let all: Vec<&Values> =
        reports.values().map(|it| it.running.as_ref()).collect::<Option<_>>()?;
    let mut values = Values::new();
    for name in all.iter().flat_map(|it| it.keys()) {
        let given = || all.iter().rev().filter_map(|it| it.get(name));
        let chosen = if name == GRACE {
            given().max_by_key(|it| it.as_integer())
        } else {
            given().max_by_key(|value| given().filter(|it| it == value).count())
        };
        values.insert(name.clone(), chosen?.clone());
    }
    let signatures = reports.values().any(|it| it.requires_signatures).then_some(true);
    let all_have_keys = is_everyone && reports.values().all(|it| !it.master_keys.is_empty());
    (!all.is_empty()).then(|| Agreed {
        generation: 1,
        signatures,
        values,
        encryption: false,
        encrypted: all_have_keys.then_some(true),
        master_key: master_key::most_held(reports),
        copies_are_exact: false,
    })
}

impl ClusterSettings {
    /// Asks all nodes that are not removed for their reports. Returns the ids of those nodes, and
    /// the reports that arrive.
    pub(super) async fn ask_all(&self) -> (Vec<NodeId>, BTreeMap<NodeId, Report>) {
        let nodes = self.registry.nodes().into_iter().filter(|it| it.state != NodeState::Removed);
        let nodes: Vec<_> = nodes.map(|it| it.id).collect();
        let reports = self.ask(&nodes).await;
        (nodes, reports)
    }

    /// Returns the nodes that are neither removed nor dead, or `None` if the control plane does not
    /// answer.
    pub(super) async fn living(&self) -> Option<Vec<NodeId>> {
        let Response::Nodes(mut nodes) = self.registry.ask(&Request::Nodes, PEER_TIMEOUT).await?
        else {
            return None;
        };
        nodes.retain(|it| it.record.state != NodeState::Removed && it.health != Health::Dead);
        Some(nodes.into_iter().map(|it| it.record.id).collect())
    }

    pub(super) async fn record(&self, version: u64, agreed: Agreed) -> Result<(), PutError> {
        self.registry.put(KEY, version, Some(agreed.to_json().into())).await?;
        let (generation, signatures) = (agreed.generation, agreed.requires_signatures());
        tracing::info!(generation, signatures, "recorded the cluster's settings");
        self.learn(agreed);
        Ok(())
    }

    /// Makes the automatic changes to the settings, whenever this node leads the control group.
    pub(super) async fn maintain(self: Rc<Self>) {
        let node = self.registry.node();
        loop {
            sleep(INTERVAL).await;
            if node.leader(GroupId::CONTROL) != Some(node.id()) || self.registry.revision() == 0 {
                continue;
            }
            let (version, recorded) = self.recorded();
            if let Some(next) = self.successor(recorded).await {
                // Ignore a failure, because the next round tries again.
                let _ = self.record(version, next).await;
            } else {
                sleep(PEER_TIMEOUT).await;
            }
        }
    }

    async fn successor(&self, recorded: Agreed) -> Option<Agreed> {
        // The local copy can be newer than the record after `dev` has rewritten the nodes' copies,
        // or after `recover` has rolled the control plane back.
        if self.agreed.borrow().generation > recorded.generation {
            return Some(self.agreed.borrow().clone());
        }
        if recorded.generation == 0 {
            let (nodes, reports) = self.ask_all().await;
            let is_complete =
                reports.len() == nodes.len() || self.started.elapsed() > 3 * PEER_TIMEOUT;
            return first(&reports, self.is_everyone(&reports)).filter(|_| is_complete);
        }
        if let Some(next) = self.after_key_change(&recorded).await {
            return Some(next);
        }
        // Signatures become required when the last node gets credentials. If an operator has set
        // `false`, that rule is suspended until every node has dropped its credentials.
        let lacks = self.config.is_open();
        let signatures = match recorded.signatures {
            None if !lacks => Some(true),
            Some(false) if lacks => None,
            None | Some(_) => return None,
        };
        let nodes = self.living().await?;
        let alike = self.ask(&nodes).await.into_values().filter(|it| it.has_credentials() != lacks);
        (alike.count() == nodes.len()).then_some(Agreed {
            generation: recorded.generation + 1,
            signatures,
            ..recorded
        })
    }

    /// Applies an operator's changes atomically. Each has the form `NAME=VALUE`.
    pub async fn change(&self, changes: &[String]) -> Result<(), ChangeError> {
        match self.try_change(changes).await {
            // Retry once, because the leader may just have recorded an automatic change of keys or
            // credentials.
            Err(ChangeError::Control(PutError::Conflict)) => self.try_change(changes).await,
            result => result,
        }
    }

    async fn try_change(&self, changes: &[String]) -> Result<(), ChangeError> {
        if self.registry.node().is_client() {
            return Err(ChangeError::Refused(
                "this is a router; send the change to a node".to_owned(),
            ));
        }
        self.registry.refresh().await.ok_or(PutError::Unavailable)?;
        let (version, recorded) = self.recorded();
        if recorded.generation < self.agreed.borrow().generation.max(1) {
            return Err(ChangeError::Unrecorded);
        }
        let mut next = Agreed { generation: recorded.generation + 1, ..recorded.clone() };
        changes.iter().try_for_each(|it| next.set(it)).map_err(ChangeError::Refused)?;
        let nodes = self.living().await.ok_or(PutError::Unavailable)?;
        let reports = self.ask(&nodes).await;
        // Every node must be able to start with the new values.
        let kv_timeout_ms =
            reports.values().map(|it| it.kv_timeout_ms).max().ok_or(PutError::Unavailable)?;
        let config = next.apply(&Config { kv_timeout_ms, ..self.config.clone() });
        config.and_then(|it| it.check()).map_err(ChangeError::Refused)?;
        if next.requires_signatures()
            && !recorded.requires_signatures()
            && let Some(node) =
                nodes.iter().find(|it| !reports.get(it).is_some_and(Report::has_credentials))
        {
            return Err(ChangeError::Refused(format!(
                "signatures: node {node} is down or has no credentials"
            )));
        }
        if next.requires_key()
            && !recorded.requires_key()
            && let Some(node) =
                nodes.iter().find(|it| reports.get(it).is_none_or(|it| it.master_keys.is_empty()))
        {
            return Err(ChangeError::Refused(format!(
                "encryption: node {node} is down or has no key"
            )));
        }
        self.record(version, next).await?;
        // Wait until the running nodes have stored the change, because the operator may restart one
        // of them next.
        let deadline = Instant::now() + 5 * PEER_TIMEOUT;
        while Instant::now() < deadline
            && self.ask(&nodes).await.values().any(|it| it.stored_generation <= recorded.generation)
        {
            sleep(INTERVAL).await;
        }
        Ok(())
    }

    /// Returns a JSON document with the settings and with how each node differs from them.
    pub async fn document(&self) -> SettingsReport {
        let (nodes, reports) = self.ask_all().await;
        let agreed = self.agreed.borrow();
        let describe = |node: &NodeId| {
            let report = reports.get(node);
            NodeSettings {
                id: node.0,
                credentials: report.map(Report::has_credentials),
                encrypted: report.map(|it| !it.master_keys.is_empty()),
                master_keys: report.map(|it| it.master_keys.clone()),
                generation: report.map(|it| it.stored_generation),
                needs_restart_for: report
                    .and_then(|it| it.running.as_ref())
                    .map(|it| agreed.needing_restart(it)),
            }
        };
        SettingsReport {
            generation: agreed.generation,
            signatures: agreed.requires_signatures(),
            encryption: agreed.requires_key(),
            master_key: agreed.master_key.clone(),
            settings: agreed.values.iter().map(|(name, it)| (name.clone(), json!(it))).collect(),
            nodes: nodes.iter().map(describe).collect(),
        }
    }
}
