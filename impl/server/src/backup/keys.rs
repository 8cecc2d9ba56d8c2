//! Keeps backups working while the nodes get a master key, or a new one, one after another.
//!
//! A node that lacks the key of a file has a peer read it. No key leaves a node.

use crate::archive::{Archive, AskPeers, bucket};
use crate::peer_service::PeerService;
use crate::system::task::spawn_until_stopped;
use bytes::Bytes;
use ringleader_node::Node;
use ringleader_state::NodeState;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::sleep;

/// Comes before the file's name in a request, and before its frame in the answer. No JSON begins with it.
pub(super) const READ: &[u8] = b"read:";

/// A node that has only the old master key may still create a data key.
const REWRAP_INTERVAL: Duration = Duration::from_mins(1);

/// Connects an archive to the node's peers, and rewraps its data keys during a rotation.
pub(super) fn start(archive: Archive, node: &Node<NodeState>) -> Archive {
    if archive.is_rotating() {
        spawn_until_stopped(node, Box::pin(rewrap(archive.clone())));
    }
    let node = node.clone();
    let peers: AskPeers =
        Rc::new(move |name| Box::pin(ask(node.clone(), [READ, name.as_bytes()].concat().into())));
    archive.with_peers(Some(peers))
}

async fn rewrap(archive: Archive) {
    loop {
        if archive.check().await.is_ok()
            && let Err(error) = archive.rewrap().await
        {
            tracing::warn!(%error, "cannot move the archive to the new master key");
        }
        sleep(REWRAP_INTERVAL).await;
    }
}

async fn ask(node: Node<NodeState>, request: Bytes) -> Option<Bytes> {
    for peer in node.peers().into_iter().filter(|&it| node.is_reachable(it)) {
        if let Ok(answer) = node.call(peer, PeerService::Backup.into(), request.clone()).await
            && answer.starts_with(READ)
        {
            tracing::debug!("a peer has decrypted a file of the archive");
            return Some(answer.slice(READ.len()..));
        }
    }
    None
}

/// The answer is empty if this node cannot read the file either.
pub(super) async fn answer(archive: Option<&Archive>, name: &[u8]) -> Bytes {
    let name = str::from_utf8(name).ok().filter(|it| bucket::check_prefix(it).is_ok());
    let Some((archive, name)) = archive.zip(name) else { return Bytes::new() };
    archive.frame_for_peer(name).await.map(|it| [READ, &it].concat().into()).unwrap_or_default()
}
