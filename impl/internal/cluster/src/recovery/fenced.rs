//! Stops a node that a recovery has declared lost, and keeps it from starting again.

use super::Node;
use crate::peer_service::PeerService;
use crate::store;
use ringleader_system::exit::Failure;
use ringleader_system::task::spawn;
use ringleader_system::{Work, blocking, files};
use std::cell::Cell;
use std::path::{Path, PathBuf};

const FILE: &str = "fenced.txt";

const REASON: &str = "this node is fenced: `ringleader recover` has given it up, and the cluster went on without it; \
                      move its data directory away, and start an empty node with --join";

/// Registers a listener that writes a marker file and stops the node as soon as a peer reports that
/// the node is fenced.
pub(super) fn listen(node: &Node, data_dir: PathBuf) {
    let once = Cell::new(Some((node.clone(), data_dir)));
    node.listen(PeerService::Fenced.into(), move |from, _| {
        let Some((node, data_dir)) = once.take() else { return };
        tracing::error!(peer = from.0, "{REASON}");
        spawn(async move {
            let write = move || store::write_durably(&data_dir, FILE, &format!("{REASON}\n"));
            if let Err(error) = blocking(Work::Write, write).await {
                tracing::error!(%error, "cannot write {FILE}");
            }
            node.stop().await;
        });
    });
}

/// Fails if the node of this directory has learned that it is fenced.
pub fn refuse_if_fenced(data_dir: &Path) -> Result<(), Failure> {
    if files().exists(&data_dir.join(FILE)) {
        return Err(Failure::Storage(format!("storage {}: {REASON}", data_dir.display())));
    }
    Ok(())
}
