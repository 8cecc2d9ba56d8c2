//! Keeps backups working while the nodes get a master key, change it or give it up, one after another.
//!
//! A node that lacks the key of a file has a peer read it. No key leaves a node.

use super::Error;
use super::coordinator::Coordinator;
use super::records::{Archived, Series};
use super::table::Gap;
use bytes::Bytes;
use ringleader_archive::{Archive, AskPeers, bucket};
use ringleader_node::Node;
use ringleader_platform::peer_service::PeerService;
use ringleader_platform::system::task::spawn_until_stopped;
use ringleader_state::NodeState;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::sleep;

/// Comes before the file's name in a request, and before its frame in the answer. No JSON begins with it.
pub(super) const READ: &[u8] = b"read:";

/// Why a file cannot be read for the moment.
const PEER_IS_SILENT: &str =
    "this node lacks the master key of a file, and a node that may have it does not answer";

/// The cause of the gap in a table's recovery period when the last node with a key has gone.
const KEY_IS_GONE: &str = "the cluster has stopped encrypting, and cannot read its earlier files";

/// A node that has only the old master key may still create a data key.
const REWRAP_INTERVAL: Duration = Duration::from_mins(1);

const CLUSTER_ID_INTERVAL: Duration = Duration::from_millis(100);

/// Connects an archive to the node's peers, and rewraps its data keys during a rotation.
pub(super) fn start(archive: Archive, node: &Node<NodeState>) -> Archive {
    if archive.is_rotating() {
        spawn_until_stopped(node, Box::pin(rewrap(archive.clone(), node.clone())));
    }
    let node = node.clone();
    let peers: AskPeers =
        Rc::new(move |name| Box::pin(ask(node.clone(), [READ, name.as_bytes()].concat().into())));
    archive.with_peers(Some(peers))
}

/// Wraps the data keys with the current master key, unless another cluster has prepared the archive last. A cluster
/// that only restores from an archive may hold its master key too, and must not open that archive to its own key.
async fn rewrap(archive: Archive, node: Node<NodeState>) {
    let own = loop {
        match node.cluster().identity().cluster {
            Some(id) => break id.to_string(),
            None => sleep(CLUSTER_ID_INTERVAL).await,
        }
    };
    loop {
        if archive.last_cluster().await.is_ok_and(|last| last.is_none_or(|it| it == own))
            && let Err(error) = archive.rewrap().await
        {
            tracing::warn!(%error, "cannot move the archive to the new master key");
        }
        sleep(REWRAP_INTERVAL).await;
    }
}

/// Returns `None` if no peer has the key either, and an error if one that may have it has not answered.
async fn ask(
    node: Node<NodeState>,
    request: Bytes,
) -> Result<Option<Bytes>, ringleader_archive::Error> {
    let mut result = Ok(None);
    for peer in node.peers().into_iter().filter(|&it| node.is_reachable(it)) {
        match node.call(peer, PeerService::Backup.into(), request.clone()).await {
            Ok(answer) if answer.starts_with(READ) => {
                tracing::debug!("a peer has decrypted a file of the archive");
                return Ok(Some(answer.slice(READ.len()..)));
            }
            Ok(_) => {}
            Err(_) => {
                result = Err(ringleader_archive::Error::Unavailable(PEER_IS_SILENT.to_owned()))
            }
        }
    }
    result
}

/// The answer is empty if this node cannot read the file either.
pub(super) async fn answer(archive: Option<&Archive>, name: &[u8]) -> Bytes {
    let name = str::from_utf8(name).ok().filter(|it| bucket::check_prefix(it).is_ok());
    let Some((archive, name)) = archive.zip(name) else { return Bytes::new() };
    archive.frame_for_peer(name).await.map(|it| [READ, &it].concat().into()).unwrap_or_default()
}

impl Coordinator {
    /// Marks a series while encryption is being switched off, and ends that series once the key is gone, so that a new
    /// copy protects the table. Returns whether it has changed the ledger.
    pub(super) async fn follow_end_of_encryption(
        &self,
        table: &Archived,
        series: &Series,
    ) -> Result<bool, Error> {
        let settings = &self.backups.settings;
        if series.is_losing_key && settings.is_keyless().await {
            self.break_off(table, &Gap::Lost(KEY_IS_GONE.to_owned(), None)).await?;
        } else if !series.is_losing_key && settings.is_dropping_key() {
            self.update_table(table.id, &|_, changes, table| {
                if let Some(series) = &mut changes.table(table).series {
                    series.is_losing_key = true;
                }
            })
            .await?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }
}
