//! The sending side of one connection: a bounded buffer of encoded frames, and the loop that writes it.
//!
//! A frame that finds no connection or no room is dropped, as on a network. Only answers wait for either.

use super::witness::SharedWitness;
use crate::limits::{LINK_ANSWER_BYTES_MAX, LINK_BUFFER_BYTES_MAX, LINK_RESERVE_BYTES};
use ringleader_core::group::Message;
use ringleader_core::host::GroupId;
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

/// Takes frames for one peer. Clones share the buffer. Each `push` returns false if it dropped the frame.
#[derive(Clone, Debug, Default)]
pub(crate) struct Link(Rc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    /// Encoded frames that the socket has not taken. Empty while the link is down.
    buffer: RefCell<Vec<u8>>,
    /// Encoded answers that wait for the next connection.
    parked: RefCell<Vec<u8>>,
    /// Encoded answers that wait for room in the buffer, and their length.
    overflow: RefCell<(VecDeque<Vec<u8>>, usize)>,
    /// The group that the last [`Frame::Group`] on this connection has named.
    last: Cell<GroupNumber>,
    /// The highest feature level that the peer supports. `None` while the link is down.
    supported: Cell<Option<FeatureLevel>>,
    /// There is something in the buffer.
    filled: Notify,
    /// The connection seems stuck.
    suspected: Notify,
}

impl Link {
    /// Whether a connection is open, as far as is known.
    pub(crate) fn is_up(&self) -> bool {
        self.0.supported.get().is_some()
    }

    /// The highest feature level that the peer supports, if a connection is open.
    pub(super) fn supported(&self) -> Option<FeatureLevel> {
        self.0.supported.get()
    }

    /// Whether a connection is open to a peer that knows the frames of feature level 3.
    pub(crate) fn has_third_level(&self) -> bool {
        self.0.supported.get() >= Some(FeatureLevel::THIRD)
    }

    /// Says that the present connection seems stuck.
    pub(super) fn suspect(&self) {
        self.0.suspected.notify_waiters();
    }

    /// Waits for the next call of [`Self::suspect`].
    pub(super) async fn suspected(&self) {
        self.0.suspected.notified().await;
    }

    /// Buffers a frame that every release knows. A peer takes them only for home groups.
    pub(crate) fn push_legacy(&self, group: GroupId, frame: &Frame) -> bool {
        let is_short = matches!(frame, Frame::Message(message) if is_short(message));
        let Ok(group) = u32::try_from(group.0) else { return false };
        self.append(is_short, |buffer| {
            if self.0.last.replace(GroupNumber(group)).0 != group {
                frame::encode_into(&Frame::Group(GroupNumber(group)), buffer);
            }
            frame::encode_into(frame, buffer);
        })
    }

    /// Buffers a packet, in a frame that every release knows if there is one.
    pub(crate) fn push_packet(&self, packet: Packet) -> bool {
        match packet.into_legacy() {
            Ok((group, message)) => self.push_legacy(group, &Frame::Message(message)),
            Err(packet) => {
                let is_short = packet.message().is_none_or(is_short);
                self.has_third_level()
                    && self.append(is_short, |buffer| peer::encode_packet(&packet, buffer))
            }
        }
    }

    pub(crate) fn push(&self, frame: &PeerFrame) -> bool {
        self.has_third_level() && self.append(false, |buffer| frame.encode_into(buffer))
    }

    /// Buffers an answer, or keeps it for the next connection. A peer that has just started or joined
    /// reaches this node before this node reaches it. A late answer is harmless: it names its request.
    pub(crate) fn push_answer(&self, frame: &PeerFrame) {
        let mut parked = self.0.parked.borrow_mut();
        if self.is_up() {
            let (answers, bytes) = &mut *self.0.overflow.borrow_mut();
            let is_buffered = answers.is_empty() && self.push(frame);
            if !is_buffered && self.has_third_level() && *bytes < LINK_ANSWER_BYTES_MAX {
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
                // The writer runs only after the caller has yielded, so a batch is one write.
                self.0.filled.notify_one();
            }
            encode(&mut buffer);
        }
        fits
    }

    /// A connection is open, and begins with `first`. The link takes frames until the result is dropped.
    pub(super) fn open(&self, supported: FeatureLevel, first: Option<PeerFrame>) -> Open {
        assert!(!self.is_up(), "a link has one connection at a time");
        self.0.last.set(GroupNumber(0));
        self.0.supported.set(Some(supported));
        if let Some(first) = first {
            self.push(&first);
        }
        let parked = self.0.parked.take();
        if self.has_third_level() {
            self.append(false, |buffer| buffer.extend(parked));
        }
        Open(Rc::clone(&self.0))
    }
}

/// A link that has a connection.
pub(super) struct Open(Rc<Shared>);

impl Open {
    /// Writes what the buffer holds, until the connection breaks. The first batch holds the greeting; all others wait
    /// for the witness of a peer's connection.
    pub(super) async fn write_to(
        &self,
        mut stream: impl AsyncWrite + Unpin,
        witness: Option<&SharedWitness>,
    ) -> io::Error {
        let (mut batch, mut is_first, mut position) = (Vec::new(), true, 0);
        loop {
            self.0.filled.notified().await;
            let witness = witness.filter(|_| !std::mem::take(&mut is_first));
            if let Some(witness) = witness {
                witness.cleared().await;
            }
            std::mem::swap(&mut batch, &mut *self.0.buffer.borrow_mut());
            if let Some(witness) = witness
                && self.0.supported.get() >= Some(FeatureLevel::THIRD)
            {
                witness.prefix(&mut batch, &mut position);
            }
            // An encrypted stream keeps a part to itself until it is flushed.
            let written = async {
                stream.write_all(&batch).await?;
                stream.flush().await
            };
            if let Err(error) = written.await {
                return error;
            }
            batch.clear();
            // One long burst must not keep its memory for ever.
            batch.shrink_to(LINK_BUFFER_BYTES_MAX / 8);
            self.take_overflow();
        }
    }

    /// Moves some waiting answers into the buffer. They are few at a time, so that heartbeats pass between them.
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

/// Whether this is a heartbeat, a vote, an acknowledgement or the like. Leadership depends on these, so
/// clients' requests and answers must not crowd them out of the buffer.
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
        let open = link.open(FeatureLevel::THIRD, None);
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
