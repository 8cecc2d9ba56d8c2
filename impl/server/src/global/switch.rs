//! Cutting a region off and evacuating it. Each is a value of the region's control plane, so it outlasts restarts.

use super::{Global, unavailable};
use crate::control::PutError;
use ringleader_api::ApiError;

const CUT: &str = "region/cut";
const EVACUATED: &str = "region/evacuated";

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Switch {
    /// Stop all replication to and from the region. It goes on serving clients.
    Cut,
    /// Answer clients with 503. Replication goes on.
    Evacuate,
    /// Undo both.
    Restore,
}

impl Global {
    pub(super) fn is_cut(&self) -> bool {
        self.service.registry.version(CUT) > 0
    }

    pub(crate) fn is_evacuated(&self) -> bool {
        self.service.registry.version(EVACUATED) > 0
    }

    pub(super) fn check_not_cut(&self) -> Result<(), ApiError> {
        if self.is_cut() {
            Err(unavailable(format!(
                "an operator has cut off the region {}",
                self.service.place.region
            )))
        } else {
            Ok(())
        }
    }

    /// When this returns, the nodes that answer have made the switch. Routers follow within two seconds.
    pub(crate) async fn switch(&self, switch: Switch) -> Result<(), PutError> {
        let registry = &self.service.registry;
        registry.refresh().await.then_some(()).ok_or(PutError::Unavailable)?;
        for (key, setter) in [(CUT, Switch::Cut), (EVACUATED, Switch::Evacuate)] {
            match registry.version(key) {
                0 if switch == setter => drop(registry.put(key, 0, Some(Vec::new())).await?),
                version @ 1.. if switch == Switch::Restore => {
                    registry.put(key, version, None).await?;
                }
                _ => {}
            }
        }
        self.ask_nodes(true).await;
        Ok(())
    }
}
