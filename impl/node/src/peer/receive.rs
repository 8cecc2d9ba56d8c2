//! The receiving side of one connection. It splits the stream into frames, and sends the driver one
//! input for each read from the socket.

use super::data_loss::{Greeted, SharedDetector};
use super::transport::read_some;
use crate::input::{Arrived, Input};
use crate::limits::FRAME_TIMEOUT;
use bytes::BytesMut;
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_wire::frame::{Frame, FrameError, GroupNumber, Incarnation, Layout, Repair};
use ringleader_wire::peer::{self, AnyFrame, PeerFrame};
use std::io;
use tokio::io::AsyncRead;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// Why a connection was closed.
#[derive(Debug, thiserror::Error)]
pub(super) enum Closed {
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("a frame has not ended within {} s; its length may be damaged", FRAME_TIMEOUT.as_secs())]
    Unfinished,
    #[error("the connection carries nothing, but a new one works")]
    Stuck,
    #[error("the peer has opened another one")]
    Replaced,
    #[error("the peer sent a frame that does not belong on this connection")]
    Unexpected,
    #[error("the peer asks for a repair")]
    Repair(GroupNumber, Layout),
    #[error("too many clients are connected")]
    TooManyClients,
    #[error("this node is stopping")]
    Stopping,
}

/// The role in which the other end was accepted, which determines the frames that it may send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sender {
    /// A verified peer, which may send any frame.
    Peer,
    /// Either end of a client's connection, which may not send frames that a replica would treat as
    /// coming from a peer.
    Client,
    /// A node under repair, which may send only its repair request.
    Repair,
}

/// The other end of a connection, and where its frames go.
pub(super) struct Receiver<'a> {
    pub(super) from: NodeId,
    pub(super) incarnation: Incarnation,
    pub(super) sender: Sender,
    pub(super) inputs: &'a mpsc::Sender<Input>,
    pub(super) data_loss: &'a SharedDetector,
    pub(super) paths: &'a super::paths::Paths,
}

impl Receiver<'_> {
    /// Passes incoming frames to the driver until the connection ends, starting with those already
    /// in `bytes`. Frames are passed on even if this node does not have their group.
    pub(super) async fn run(
        self,
        mut stream: impl AsyncRead + Unpin,
        mut bytes: BytesMut,
    ) -> Closed {
        let Self { from, incarnation, inputs, data_loss, paths, sender } = self;
        let mut greeted = Greeted::NotYet;
        let (mut group, mut unfinished_since) = (GroupId(0), None::<Instant>);
        loop {
            paths.hear(from);
            let length = bytes.len();
            let mut frames = match self.take_all(&mut bytes, &mut group) {
                Ok(frames) => frames,
                Err(closed) => return closed,
            };
            if bytes.len() < length || length == 0 {
                unfinished_since = None;
            } else if unfinished_since.get_or_insert_with(Instant::now).elapsed() > FRAME_TIMEOUT {
                return Closed::Unfinished;
            }
            if sender == Sender::Peer {
                frames.retain(|frame| data_loss.admits(from, &mut greeted, frame));
            }
            // Let an address through before this node is cleared, because a peer that has moved may
            // itself be waiting for this node's greeting.
            if !frames.iter().all(|it| matches!(it, Arrived::Peer(PeerFrame::Address(_)))) {
                data_loss.cleared().await;
            }
            if !frames.is_empty()
                && inputs.send(Input::Frames { from, incarnation, frames }).await.is_err()
            {
                return Closed::Stopping;
            }
            if let Err(error) = read_some(&mut stream, &mut bytes).await {
                return error.into();
            }
        }
    }

    fn take_all(&self, bytes: &mut BytesMut, group: &mut GroupId) -> Result<Vec<Arrived>, Closed> {
        let mut frames = Vec::new();
        while let Some(frame) = peer::take(bytes)? {
            match (self.sender, frame) {
                (Sender::Peer | Sender::Repair, AnyFrame::Plain(Frame::Repair(said))) => {
                    let Repair::Asks(group, layout) = said else { return Err(Closed::Unexpected) };
                    return Err(Closed::Repair(group, layout));
                }
                (_, AnyFrame::Plain(Frame::Hello(_))) => return Err(Closed::Unexpected),
                (Sender::Peer, AnyFrame::Plain(Frame::Group(named))) => {
                    *group = GroupId(named.0.into());
                }
                (Sender::Peer, AnyFrame::Plain(frame)) => {
                    frames.push(Arrived::Plain(*group, frame));
                }
                (Sender::Peer, AnyFrame::Packet(packet)) => frames.push(Arrived::Packet(packet)),
                (
                    Sender::Client,
                    AnyFrame::Peer(PeerFrame::Address(_) | PeerFrame::Removed(..)),
                ) => {
                    return Err(Closed::Unexpected);
                }
                (Sender::Peer | Sender::Client, AnyFrame::Peer(frame)) => {
                    frames.push(Arrived::Peer(frame));
                }
                _ => return Err(Closed::Unexpected),
            }
        }
        Ok(frames)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::paths::Paths;
    use ringleader_wire::frame;
    use tokio::io::AsyncWriteExt as _;

    #[tokio::test(start_paused = true)]
    async fn a_frame_with_a_damaged_length_closes_its_connection() {
        let (inputs, _received) = mpsc::channel(1);
        let (from, incarnation) = (NodeId(1), Incarnation(1));
        let (inputs, data_loss) = (&inputs, &SharedDetector::default());
        let (sender, paths) = (Sender::Peer, &Paths::default());
        let receiver = Receiver { from, incarnation, sender, inputs, data_loss, paths };
        let (mut whole, (mut sending, receiving)) = (Vec::new(), tokio::io::duplex(1_024));
        frame::encode_into(&Frame::Group(GroupNumber(0)), &mut whole);
        let mut damaged = whole.clone();
        damaged[6] ^= 1;
        let sender = async {
            for second in 0..3 * FRAME_TIMEOUT.as_secs() {
                let is_damaged = second == FRAME_TIMEOUT.as_secs() + 2;
                sending.write_all(if is_damaged { &damaged } else { &whole }).await.unwrap();
                tokio::time::sleep(std::time::Duration::from_secs(1)).await;
            }
        };
        let begun = Instant::now();
        tokio::select! {
            closed = receiver.run(receiving, BytesMut::new()) => assert!(matches!(closed, Closed::Unfinished), "{closed}"),
            () = sender => panic!("the connection is still open"),
        }
        assert!(begun.elapsed() > 2 * FRAME_TIMEOUT, "whole frames close nothing");
    }
}
