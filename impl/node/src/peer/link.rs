//! The sending side of one connection: a bounded buffer of encoded frames, and the loop that writes it.
//!
//! If there is no connection or no room in the buffer, a frame is dropped, as a network would drop
//! it. Only answers are kept until there is a connection and room.

use super::data_loss::SharedDetector;
use crate::limits::{LINK_ANSWER_BYTES_MAX, LINK_BUFFER_BYTES_MAX, LINK_RESERVE_BYTES};
use ringleader_core::group::Message;
use ringleader_protocols::host::GroupId;
use ringleader_wire::Command;
use ringleader_wire::cluster::FeatureLevel;
use ringleader_wire::frame::{self, Frame, GroupNumber};
use ringleader_wire::packet::Packet;
use ringleader_wire::peer::{self, PeerFrame};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::Notify;

/// Queues frames for one peer. Clones share the buffer. The `push` methods return `false` if they
/// dropped the frame.
#[derive(Clone, Debug, Default)]
pub(crate) struct Link(Rc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    /// Encoded frames that have not been written to the socket yet. Empty while the link is down.
    buffer: RefCell<Vec<u8>>,
    /// Encoded answers that wait for the next connection.
    parked: RefCell<Vec<u8>>,
    /// Encoded answers that wait for room in the buffer, and their total length in bytes.
    overflow: RefCell<(VecDeque<Vec<u8>>, usize)>,
    /// The group that the last [`Frame::Group`] on this connection has named.
    last: Cell<GroupNumber>,
    /// The highest feature level that the peer supports. `None` while the link is down.
    supported: Cell<Option<FeatureLevel>>,
    /// Notified when the buffer becomes non-empty.
    filled: Notify,
    /// Notified when the connection appears to be stuck.
    suspected: Notify,
}

impl Link {
    /// Returns whether a connection is open, as far as this node knows.
    pub(crate) fn is_up(&self) -> bool {
        self.0.supported.get().is_some()
    }

    /// Returns the highest feature level that the peer supports, if a connection is open.
    pub(super) fn supported(&self) -> Option<FeatureLevel> {
        self.0.supported.get()
    }

    /// Signals that the current connection appears to be stuck.
    pub(super) fn suspect(&self) {
        self.0.suspected.notify_waiters();
    }

    /// Waits for the next call of [`Self::suspect`].
    pub(super) async fn suspected(&self) {
        self.0.suspected.notified().await;
    }

    /// Buffers a frame of a group. A peer accepts such frames only for home groups.
    pub(crate) fn push_plain(&self, group: GroupId, frame: &Frame) -> bool {
        let is_short = matches!(frame, Frame::Message(message) if is_short(message));
        let Ok(group) = u32::try_from(group.0) else { return false };
        self.append(is_short, |buffer| {
            if self.0.last.replace(GroupNumber(group)).0 != group {
                frame::encode_into(&Frame::Group(GroupNumber(group)), buffer);
            }
            frame::encode_into(frame, buffer);
        })
    }

    /// Buffers a packet, as a plain frame if the packet can be expressed as one.
    pub(crate) fn push_packet(&self, packet: Packet) -> bool {
        match packet.into_plain() {
            Ok((group, message)) => self.push_plain(group, &Frame::Message(message)),
            Err(packet) => {
                let is_short = packet.message().is_none_or(is_short);
                self.append(is_short, |buffer| peer::encode_packet(&packet, buffer))
            }
        }
    }

    pub(crate) fn push(&self, frame: &PeerFrame) -> bool {
        self.append(false, |buffer| frame.encode_into(buffer))
    }

    /// Buffers an answer or, if the link is down, keeps it for the next connection. This matters
    /// because a peer that has just started or joined can reach this node before this node has
    /// connected back. A late answer is harmless, because it identifies its request.
    pub(crate) fn push_answer(&self, frame: &PeerFrame) {
        let mut parked = self.0.parked.borrow_mut();
        if self.is_up() {
            let (answers, bytes) = &mut *self.0.overflow.borrow_mut();
            let is_buffered = answers.is_empty() && self.push(frame);
            if !is_buffered && *bytes < LINK_ANSWER_BYTES_MAX {
                let mut answer = Vec::new();
                frame.encode_into(&mut answer);
                *bytes += answer.len();
                answers.push_back(answer);
            }
        } else if parked.len() < LINK_BUFFER_BYTES_MAX {
            frame.encode_into(&mut parked);
        }
    }

    fn append(&self, may_use_reserve: bool, encode: impl FnOnce(&mut Vec<u8>)) -> bool {
        let mut buffer = self.0.buffer.borrow_mut();
        let reserve = if may_use_reserve { LINK_RESERVE_BYTES } else { 0 };
        let fits = self.is_up() && buffer.len() < LINK_BUFFER_BYTES_MAX + reserve;
        if fits {
            if buffer.is_empty() {
                // The writer runs only after the caller has yielded, so all frames pushed until
                // then go out in one write.
                self.0.filled.notify_one();
            }
            encode(&mut buffer);
        }
        fits
    }

    /// Marks the link as connected, and queues `first` as its first frame. The link accepts frames
    /// until the returned value is dropped.
    pub(super) fn open(&self, supported: FeatureLevel, first: Option<PeerFrame>) -> Open {
        assert!(!self.is_up(), "a link has one connection at a time");
        self.0.last.set(GroupNumber(0));
        self.0.supported.set(Some(supported));
        if let Some(first) = first {
            self.push(&first);
        }
        let parked = self.0.parked.take();
        self.append(false, |buffer| buffer.extend(parked));
        Open(Rc::clone(&self.0))
    }
}

/// A link that has a connection.
pub(super) struct Open(Rc<Shared>);

impl Open {
    /// Writes the buffered frames until the connection breaks. On a connection to a peer, only the
    /// first batch, which holds the greeting, is sent at once. Later batches wait until the
    /// data-loss detector (`data_loss`) has cleared this node.
    pub(super) async fn write_to(
        &self,
        mut stream: impl AsyncWrite + Unpin,
        data_loss: Option<&SharedDetector>,
    ) -> io::Error {
        let (mut batch, mut is_first, mut position) = (Vec::new(), true, 0);
        loop {
            self.0.filled.notified().await;
            let data_loss = data_loss.filter(|_| !std::mem::take(&mut is_first));
            if let Some(data_loss) = data_loss {
                data_loss.cleared().await;
            }
            std::mem::swap(&mut batch, &mut *self.0.buffer.borrow_mut());
            if let Some(data_loss) = data_loss {
                data_loss.prefix(&mut batch, &mut position);
            }
            // Flush, because a TLS stream buffers part of the data.
            let written = async {
                stream.write_all(&batch).await?;
                stream.flush().await
            };
            if let Err(error) = written.await {
                return error;
            }
            batch.clear();
            // Release the memory that a large burst has allocated.
            batch.shrink_to(LINK_BUFFER_BYTES_MAX / 8);
            self.take_overflow();
        }
    }

    /// Moves some of the waiting answers into the buffer. Only a few are moved at a time, so that
    /// heartbeats can get in between them.
    fn take_overflow(&self) {
        let (answers, bytes) = &mut *self.0.overflow.borrow_mut();
        let before = *bytes;
        while before - *bytes < LINK_BUFFER_BYTES_MAX / 8
            && let Some(answer) = answers.pop_front()
        {
            *bytes -= answer.len();
            self.0.buffer.borrow_mut().extend(answer);
            self.0.filled.notify_one();
        }
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.0.supported.set(None);
        self.0.buffer.take();
        self.0.overflow.take();
    }
}

/// Returns whether this is a small control message, such as a heartbeat, a vote or an
/// acknowledgment. Leadership depends on these messages, so clients' requests and answers must not
/// crowd them out of the buffer.
fn is_short(message: &Message<Command>) -> bool {
    if let Message::Append { entries, .. } = message {
        return entries.is_empty();
    }
    !matches!(message, Message::SnapshotPart { .. } | Message::Pulled { .. })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringleader_wire::frame::Incarnation;
    use ringleader_wire::peer::{Response, Ticket};
    use tokio::io::AsyncReadExt;

    #[tokio::test(start_paused = true)]
    async fn answers_beyond_the_buffer_wait_for_a_slow_peer() {
        let (link, mut expected) = (Link::default(), Vec::new());
        let open = link.open(FeatureLevel::SUPPORTED, None);
        for number in 0..3 * (LINK_BUFFER_BYTES_MAX as u64 >> 20) {
            let answer = Response::Done(vec![7; 1 << 20].into());
            let frame = PeerFrame::Response(Ticket::new(Incarnation(1), number), answer);
            link.push_answer(&frame);
            frame.encode_into(&mut expected);
        }
        let ((sending, mut receiving), mut found) =
            (tokio::io::duplex(1 << 20), vec![0; expected.len()]);
        let reading = receiving.read_exact(&mut found);
        tokio::select! {
            error = open.write_to(sending, None) => panic!("{error}"),
            read = tokio::time::timeout(std::time::Duration::from_secs(1), reading) => assert!(read.is_ok()),
        }
        assert!(found == expected);
    }
}
