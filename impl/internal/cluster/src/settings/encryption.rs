//! The guarantee behind `SSESpecification`: every node encrypts its files, and no unencrypted node
//! may join.

use super::{ClusterSettings, INTERVAL, KEY, PEER_TIMEOUT};
use crate::control::Registry;
use ringleader_api::{ApiError, ErrorKind};
use ringleader_config::agreed::Agreed;
use ringleader_protocols::host::NodeId;
use tokio::time::{Instant, sleep};

/// Returns whether the cluster has recorded the guarantee that all nodes are encrypted.
pub fn requires_encryption(registry: &Registry) -> bool {
    registry.value(KEY).is_some_and(|(_, bytes)| {
        serde_json::from_slice(&bytes).is_ok_and(|it: Agreed| it.encryption)
    })
}

impl ClusterSettings {
    /// Records the guarantee that all nodes are encrypted, and fails if they are not. The first
    /// time, every node must answer.
    pub async fn require_encryption(&self) -> Result<(), ApiError> {
        let deadline = Instant::now() + 5 * PEER_TIMEOUT;
        while !self.agreed.borrow().encryption {
            self.registry.refresh().await;
            let (nodes, reports) = self.ask_all().await;
            if let Some((node, _)) = reports.iter().find(|(_, it)| it.master_keys.is_empty()) {
                let message = format!(
                    "SSESpecification needs encryption at rest, and node {node} has no key: set encryption_key_file (--encryption-key-file) on every node"
                );
                return Err(ApiError::new(ErrorKind::Validation, message));
            }
            let silent = nodes.into_iter().find(|it| !reports.contains_key(it));
            if let Err(cause) = self.record_encryption(silent).await {
                if Instant::now() >= deadline {
                    let message =
                        format!("It is not certain that every node is encrypted: {cause}");
                    return Err(ApiError::new(ErrorKind::ServiceUnavailable, message));
                }
                sleep(INTERVAL).await;
            }
        }
        Ok(())
    }

    async fn record_encryption(&self, silent: Option<NodeId>) -> Result<(), String> {
        let (version, recorded) = self.recorded();
        if let Some(node) = silent {
            return Err(format!(
                "node {node} does not answer; start it, or drain it if it is gone"
            ));
        }
        if recorded.generation < self.agreed.borrow().generation.max(1) {
            return Err(super::ChangeError::Unrecorded.to_string());
        }
        let next = Agreed { generation: recorded.generation + 1, encryption: true, ..recorded };
        self.record(version, next).await.map_err(|it| it.to_string())
    }
}
