//! A copy of a leader's state for a node whose store is damaged or lost, on a connection of its own to the
//! peer port. The answer comes on the connection that asked, so it is never that of an earlier question.

use crate::inbound::read_some;
use crate::limits::{REPAIR_POLL_INTERVAL, REPAIR_SILENCE_MAX};
use crate::start::Hosted;
use crate::transport::{self, Connection, PeerTls};
use bytes::BytesMut;
use ringleader_core::group::{Message, SnapshotMark};
use ringleader_core::ids::ReplicaId;
use ringleader_replica::repair::Offer;
use ringleader_replica::{ReplicatedState, Staging, StateError, StateSnapshot};
use ringleader_wire::frame::{self, Frame, FrameError, GroupNumber, Hello};
use std::io;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::error::Elapsed;
use tokio::time::{sleep, timeout};

/// Why no copy went from one node to another.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RepairError {
    /// The connection failed.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The other node neither speaks nor listens.
    #[error("silent for {} s", REPAIR_SILENCE_MAX.as_secs())]
    Silent(#[from] Elapsed),
    /// The node that was asked has no copy to give.
    #[error("does not lead the group")]
    NotLeader,
    /// What came are no frames.
    #[error("{0}")]
    Frame(#[from] FrameError),
    /// What came is not the next part of a state.
    #[error("sent something else than part {0} of its state")]
    Part(u32),
    /// This node's own storage failed.
    #[error("{0}")]
    State(#[from] StateError),
}

/// A peer that waits for a copy.
pub(crate) struct Asker {
    pub(crate) from: ReplicaId,
    pub(crate) group: GroupNumber,
    pub(crate) stream: Connection,
}

/// Asks the peer at `address` for a copy of a group's state, and stages all of it in `state`; `progress`
/// hears how many bytes have come. The replica that `hello` names must not run until it starts from what
/// [`ringleader_replica::repair::restore`] makes of this.
///
/// # Errors
/// When that peer gives no whole copy: another one may. After [`RepairError::State`] none will help.
pub async fn fetch(
    (address, tls): (&str, Option<&PeerTls>),
    (hello, group): (Hello, GroupNumber),
    state: &mut impl ReplicatedState,
    mut progress: impl FnMut(usize),
) -> Result<SnapshotMark, RepairError> {
    let connecting =
        async { transport::to_peer(TcpStream::connect(address).await?, address, tls).await };
    let mut stream = timeout(REPAIR_SILENCE_MAX, connecting).await??;
    say(&mut stream, &Frame::Hello(hello)).await?;
    say(&mut stream, &Frame::Repair(group)).await?;
    let (mut bytes, mut next, mut length) = (BytesMut::new(), 0, 0);
    loop {
        let Some(frame) = frame::take(&mut bytes)? else {
            match timeout(REPAIR_SILENCE_MAX, read_some(&mut stream, &mut bytes)).await? {
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof && next == 0 => {
                    return Err(RepairError::NotLeader);
                }
                read => read?,
            }
            continue;
        };
        if frame == Frame::Repair(group) {
            continue;
        }
        let Frame::Message(Message::SnapshotPart { term, mark, part, last, content }) = frame
        else {
            return Err(RepairError::Part(next));
        };
        let [content] = &content[..] else { return Err(RepairError::Part(next)) };
        let fits = part == next && mark.is_well_formed(term);
        if !fits || state.stage(part, content)? == Staging::Refused {
            return Err(RepairError::Part(next));
        }
        (next, length) = (next.saturating_add(1), length + content.len());
        progress(length);
        if last {
            return Ok(mark);
        }
    }
}

/// Serves those who ask, one at a time: a copy keeps a checkpoint's pages from being used again.
pub(crate) async fn serve<S: ReplicatedState>(
    mut askers: mpsc::Receiver<Asker>,
    replicas: Vec<Hosted<S>>,
) {
    while let Some(mut asker) = askers.recv().await {
        let (peer, group) = (asker.from.0, asker.group.0);
        let Some(hosted) = replicas.get(group as usize) else { continue };
        match donate(hosted, &mut asker).await {
            Ok(()) => tracing::info!(peer, group, "sent a copy of the state for a repair"),
            Err(RepairError::NotLeader) => {}
            Err(error) => tracing::warn!(peer, group, %error, "a copy for a repair failed"),
        }
    }
}

async fn donate<S: ReplicatedState>(hosted: &Hosted<S>, to: &mut Asker) -> Result<(), RepairError> {
    let (mark, mut snapshot) = prepare(hosted, to).await?;
    for part in 0..u32::MAX {
        let (content, last) = snapshot.next_part()?;
        let (term, content) = (mark.end.term, vec![content]);
        let message = Message::SnapshotPart { term, mark, part, last, content };
        say(&mut to.stream, &Frame::Message(message)).await?;
        if last {
            break;
        }
        // Requests and heartbeats come between two parts.
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// Waits for a checkpoint with an entry that is newer than the question.
async fn prepare<S: ReplicatedState>(
    hosted: &Hosted<S>,
    to: &mut Asker,
) -> Result<(SnapshotMark, S::Snapshot), RepairError> {
    let replica = || hosted.reader.replica.upgrade().ok_or(RepairError::NotLeader);
    let mut donation = replica()?.borrow().donation().ok_or(RepairError::NotLeader)?;
    let mut no_op = S::no_op();
    loop {
        say(&mut to.stream, &Frame::Repair(to.group)).await?;
        if let Some(command) = no_op.clone()
            && matches!(hosted.handle.write(command).await, crate::Outcome::Done(_))
        {
            no_op = None;
        }
        let offer = replica()?.borrow_mut().donate(&mut donation)?;
        match offer {
            Offer::NotYet => sleep(REPAIR_POLL_INTERVAL).await,
            Offer::Ready(mark, snapshot) => return Ok((mark, snapshot)),
            Offer::Deposed => return Err(RepairError::NotLeader),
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
