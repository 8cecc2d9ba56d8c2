//! Transfers a repair snapshot, which is a copy of a leader's state, to a node whose store is
//! damaged or lost. Each transfer uses its own connection to the peer port. The snapshot arrives on
//! the connection that requested it, so it can never be the answer to an earlier request.

use crate::client::Hosted;
use crate::limits::{REPAIR_POLL_INTERVAL, REPAIR_SILENCE_MAX, REPAIRS_MAX};
use crate::outcome::Outcome;
use crate::peer::{
    Addresses, Asker, Cluster, Connection, HandshakeError, PeerTls, Peers, read_some,
};
use bytes::BytesMut;
use ringleader_core::group::{Message, SnapshotMark};
use ringleader_core::ids::ReplicaId;
use ringleader_core::quorum::ReplicaSet;
use ringleader_replica::repair::Offer;
use ringleader_replica::{ReplicatedState, Staging, StateError, StateSnapshot};
use ringleader_wire::cluster::{Identity, Purpose, Rejection};
use ringleader_wire::frame::{self, Frame, FrameError, GroupNumber, Hello, Layout, Repair};
use std::io;
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::error::Elapsed;
use tokio::time::{sleep, timeout};

/// The reason that the transfer of a repair snapshot failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RepairError {
    /// The connection failed.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The other node has stopped sending or reading.
    #[error("silent for {} s", REPAIR_SILENCE_MAX.as_secs())]
    Silent(#[from] Elapsed),
    /// The node that was asked is not the leader, or has no snapshot to offer.
    #[error("does not lead the group, or has no copy to give")]
    NotLeader,
    /// The two nodes are configured differently.
    #[error(
        "has groups = {} and members = {:?}, unlike this configuration",
        .0.groups, .0.first_members.iter().map(|it| it.0).collect::<Vec<_>>()
    )]
    Differs(Layout),
    /// The received bytes are not a valid frame.
    #[error("{0}")]
    Frame(#[from] FrameError),
    /// The received frame is not the next part of the snapshot.
    #[error("sent something else than part {0} of its state")]
    Part(u32),
    /// This node's own storage failed.
    #[error("{0}")]
    State(#[from] StateError),
    /// The peer does not accept this node, or this node does not accept the peer.
    #[error("{0}")]
    Rejected(Rejection),
}

fn not_connected(error: HandshakeError) -> RepairError {
    match error {
        HandshakeError::Io(error) => error.into(),
        HandshakeError::Frame(error) => error.into(),
        HandshakeError::Rejected(_, why) => RepairError::Rejected(why),
        HandshakeError::Unexpected
        | HandshakeError::NoHandshake
        | HandshakeError::Unencrypted
        | HandshakeError::OtherPort
        | HandshakeError::Outdated(_) => io::Error::other(error.to_string()).into(),
    }
}

/// Fetches a snapshot of a group's state from a peer, and stages all of it in `state`. If the id of
/// `cluster` is known, the peer must belong to that cluster. `progress` is called with the number
/// of bytes received. The replica that `hello` names must not run again until it starts from the
/// result of passing this snapshot to [`ringleader_replica::repair::restore`]. A log replica has no
/// state, and needs only the returned mark.
///
/// # Errors
/// Fails if the peer does not supply a complete snapshot. Another peer may succeed, except after
/// [`RepairError::State`], which is a local failure.
pub async fn fetch_in_cluster(
    cluster: &Cluster,
    peer: (&str, Option<&PeerTls>),
    (hello, group, layout): (Hello, GroupNumber, Layout),
    state: Option<&mut impl ReplicatedState>,
    progress: impl FnMut(usize),
) -> Result<SnapshotMark, RepairError> {
    let peers = only_peer(hello, peer, cluster);
    receive(&peers, (hello.to, group, layout), state, progress).await
}

/// Asks a peer which cluster it belongs to, without updating `cluster`.
///
/// # Errors
/// When the peer cannot be reached, or has another secret.
pub async fn identity_of(
    cluster: &Cluster,
    peer: (&str, Option<&PeerTls>),
    hello: Hello,
) -> Result<Identity, RepairError> {
    let peers = only_peer(hello, peer, cluster);
    Ok(peers.probe(cluster, hello.to.into()).await.map_err(not_connected)?.identity)
}

/// Returns the addresses of other nodes that a node has learned and saved in its store.
#[must_use]
pub fn stored_addresses(store: &ringleader_storage::store::Store) -> Vec<String> {
    let addresses = Addresses::default();
    addresses.keep_in(store);
    addresses.nodes().into_iter().filter_map(|it| addresses.get(it)).collect()
}

fn only_peer(
    Hello { from: id, to, incarnation }: Hello,
    (address, tls): (&str, Option<&PeerTls>),
    cluster: &Cluster,
) -> Peers {
    let addresses = Addresses::configured([(to, address.to_owned())].into());
    Peers {
        id: id.into(),
        incarnation,
        addresses,
        tls: tls.cloned(),
        cluster: Some(cluster.clone()),
    }
}

async fn receive(
    peers: &Peers,
    (from, group, layout): (ReplicaId, GroupNumber, Layout),
    mut state: Option<&mut impl ReplicatedState>,
    mut progress: impl FnMut(usize),
) -> Result<SnapshotMark, RepairError> {
    let mut stream = peers.dial(from.into(), Purpose::Repair).await.map_err(not_connected)?.stream;
    say(&mut stream, &Frame::Repair(Repair::Asks(group, layout))).await?;
    let (mut bytes, mut next, mut length) = (BytesMut::new(), 0, 0);
    loop {
        let Some(frame) = frame::take(&mut bytes)? else {
            timeout(REPAIR_SILENCE_MAX, read_some(&mut stream, &mut bytes)).await??;
            continue;
        };
        if let Frame::Repair(said) = frame {
            match said {
                Repair::Preparing => continue,
                Repair::NotLeader => return Err(RepairError::NotLeader),
                Repair::Differs(layout) => return Err(RepairError::Differs(layout)),
                Repair::Asks(..) => return Err(RepairError::Part(next)),
            }
        }
        let Frame::Message(Message::SnapshotPart { term, mark, part, last, content }) = frame
        else {
            return Err(RepairError::Part(next));
        };
        let [content] = &content[..] else { return Err(RepairError::Part(next)) };
        if part != next || !mark.is_well_formed(term) {
            return Err(RepairError::Part(next));
        }
        let Some(state) = &mut state else { return Ok(mark) };
        if state.stage(part, content)? == Staging::Refused {
            return Err(RepairError::Part(next));
        }
        (next, length) = (next.saturating_add(1), length + content.len());
        progress(length);
        if last {
            return Ok(mark);
        }
    }
}

/// Serves repair requests until the node stops.
pub(crate) async fn serve<S: ReplicatedState + 'static>(
    mut askers: mpsc::Receiver<Asker>,
    first_members: ReplicaSet,
    replicas: Vec<Hosted<S>>,
) {
    let layout =
        Layout { groups: u32::try_from(replicas.len()).unwrap_or(u32::MAX), first_members };
    let mut copies = JoinSet::new();
    while let Some(mut asker) = askers.recv().await {
        if copies.len() >= REPAIRS_MAX {
            copies.join_next().await;
        }
        let (peer, group) = (asker.from.0, asker.group.0);
        let hosted = replicas.get(group as usize).filter(|_| asker.layout == layout).cloned();
        copies.spawn_local(async move {
            let refusal = match hosted {
                None => Repair::Differs(layout),
                Some(hosted) => match send_snapshot(&hosted, &mut asker).await {
                    Ok(()) => return tracing::info!(peer, group, "sent a copy for a repair"),
                    Err(RepairError::NotLeader) => Repair::NotLeader,
                    // Logging is enough. If a checkpoint has failed, the driver runs into the same
                    // error next, and ends the node.
                    Err(error) => return tracing::error!(peer, group, %error, "a copy failed"),
                },
            };
            // Ignore a failure to send, because the requesting node may have disconnected.
            let _ = say(&mut asker.stream, &Frame::Repair(refusal)).await;
        });
    }
}

async fn send_snapshot<S: ReplicatedState + 'static>(
    hosted: &Hosted<S>,
    to: &mut Asker,
) -> Result<(), RepairError> {
    let (mark, mut snapshot) = prepare(hosted, to).await?;
    for part in 0..u32::MAX {
        let (content, last) = loop {
            match snapshot.next_part() {
                Err(error) if error.is_pending() => {
                    let progress = hosted.reader.local.store_progress();
                    let _ = timeout(REPAIR_POLL_INTERVAL, progress).await;
                }
                read => break read?,
            }
        };
        let (term, content) = (mark.end.term, vec![content]);
        let message = Message::SnapshotPart { term, mark, part, last, content };
        say(&mut to.stream, &Frame::Message(message)).await?;
        if last {
            break;
        }
        // Yield, so that requests and heartbeats are handled between two parts.
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// Waits for a checkpoint that includes an entry newer than the repair request.
async fn prepare<S: ReplicatedState + 'static>(
    hosted: &Hosted<S>,
    to: &mut Asker,
) -> Result<(SnapshotMark, S::Snapshot), RepairError> {
    let (local, group) = (&hosted.reader.local, hosted.reader.group);
    let transfer = local.with_replica(group, |replica| replica.repair_snapshot(to.from));
    let mut transfer = transfer.flatten().ok_or(RepairError::NotLeader)?;
    let mut no_op = S::no_op();
    loop {
        say(&mut to.stream, &Frame::Repair(Repair::Preparing)).await?;
        if let Some(command) = no_op.clone()
            && matches!(hosted.handle.write(command).await, Outcome::Done(_))
        {
            no_op = None;
        }
        let offer = local.change_host(|host| host.send_repair_snapshot(group, &mut transfer));
        local.wake_driver();
        match offer.ok_or(RepairError::NotLeader)?? {
            Offer::NotYet => sleep(REPAIR_POLL_INTERVAL).await,
            Offer::Ready(mark, snapshot) => return Ok((mark, snapshot)),
            Offer::Withdrawn => return Err(RepairError::NotLeader),
        }
    }
}

async fn say(stream: &mut Connection, frame: &Frame) -> Result<(), RepairError> {
    let mut bytes = Vec::new();
    frame::encode_into(frame, &mut bytes);
    let written = async {
        stream.write_all(&bytes).await?;
        stream.flush().await
    };
    Ok(timeout(REPAIR_SILENCE_MAX, written).await??)
}
