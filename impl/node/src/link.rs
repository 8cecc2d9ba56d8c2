//! The connection to one peer, on which this node only speaks. It is opened again whenever it
//! breaks; messages may be lost, and a broken connection is reported, because requests that were
//! handed to it have an unknown fate.

use crate::cluster::outdated;
use crate::driver::Input;
use crate::handshake::{Established, Peers};
use crate::limits::{
    LINK_BUFFER_BYTES_MAX, LINK_RESERVE_BYTES, RECONNECT_DELAY_MAX, RECONNECT_DELAY_MIN,
};
use ringleader_core::group::Message;
use ringleader_core::ids::ReplicaId;
use ringleader_wire::cluster::Purpose;
use ringleader_wire::frame::{self, Frame, GroupNumber};
use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{Notify, mpsc};
use tokio::time::sleep;

/// The core's end of a link.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    /// In which group it speaks.
    group: GroupNumber,
    shared: Rc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    /// Encoded frames that the socket has not taken. Empty while the link is down.
    buffer: RefCell<Vec<u8>>,
    /// The group of the last frame since the connection was opened.
    last: Cell<GroupNumber>,
    up: Cell<bool>,
    /// There is something in the buffer.
    filled: Notify,
}

impl Link {
    /// A link, and what connects it and keeps at it.
    pub(crate) fn new(
        peers: Rc<Peers>,
        to: ReplicaId,
        inputs: Vec<mpsc::Sender<Input>>,
    ) -> (Self, impl Future<Output = ()> + 'static) {
        let link = Self { group: GroupNumber(0), shared: Rc::default() };
        let task = LinkTask { peers, to, inputs, shared: Rc::clone(&link.shared) };
        (link, task.run())
    }

    /// The same link, for another group.
    pub(crate) fn of(&self, group: GroupNumber) -> Self {
        Self { group, shared: Rc::clone(&self.shared) }
    }

    /// Whether a connection is open, as far as is known.
    pub(crate) fn is_up(&self) -> bool {
        self.shared.up.get()
    }

    /// Puts a frame into the buffer. False: it was dropped and will never arrive.
    pub(crate) fn push(&self, frame: &Frame) -> bool {
        let mut buffer = self.shared.buffer.borrow_mut();
        let reserve = if is_short_message(frame) { LINK_RESERVE_BYTES } else { 0 };
        if !self.is_up() || buffer.len() >= LINK_BUFFER_BYTES_MAX + reserve {
            return false;
        }
        if self.shared.last.replace(self.group) != self.group {
            frame::encode_into(&Frame::Group(self.group), &mut buffer);
        }
        frame::encode_into(frame, &mut buffer);
        true
    }

    /// Lets the socket have what is in the buffer: once per batch, so that a batch is one write.
    pub(crate) fn flush(&self) {
        if !self.shared.buffer.borrow().is_empty() {
            self.shared.filled.notify_one();
        }
    }
}

/// Whether this is a heartbeat, a vote, an acknowledgement or the like. Leadership depends on these, so
/// clients' requests and answers must not crowd them out of the buffer.
fn is_short_message(frame: &Frame) -> bool {
    let Frame::Message(message) = frame else { return false };
    if let Message::Append { entries, .. } = message {
        return entries.is_empty();
    }
    !matches!(message, Message::SnapshotPart { .. } | Message::Pulled { .. })
}

struct LinkTask {
    peers: Rc<Peers>,
    to: ReplicaId,
    /// Those of all groups.
    inputs: Vec<mpsc::Sender<Input>>,
    shared: Rc<Shared>,
}

impl LinkTask {
    async fn run(self) {
        let (peer, address) = (self.to, &self.peers.addresses[&self.to]);
        let mut delay = RECONNECT_DELAY_MIN;
        // Each is logged once, until the peer accepts a connection.
        let (mut reported, mut warned) = (false, false);
        loop {
            match self.peers.dial(peer, Purpose::Link).await {
                Ok(stream) => {
                    tracing::info!(peer = peer.0, %address, "connected to peer");
                    (delay, reported, warned) = (RECONNECT_DELAY_MIN, false, false);
                    self.shared.last.set(GroupNumber(0));
                    self.shared.up.set(true);
                    let error = self.speak(stream).await;
                    self.shared.up.set(false);
                    self.shared.buffer.borrow_mut().clear();
                    tracing::info!(peer = peer.0, %error, "lost the connection to peer");
                    for inputs in &self.inputs {
                        // A closed channel means that the node is stopping.
                        let _ = inputs.send(Input::LinkDown(peer)).await;
                    }
                }
                Err(error) if error.is_misconfiguration() && !warned => {
                    tracing::warn!(peer = peer.0, %address, reason = %error, "cannot use a peer");
                    (reported, warned) = (true, true);
                }
                Err(error) if !reported => {
                    tracing::info!(peer = peer.0, %address, %error, "peer is down");
                    reported = true;
                }
                Err(_) => {}
            }
            if self.is_stopping() {
                return;
            }
            sleep(delay).await;
            delay = (delay * 2).min(RECONNECT_DELAY_MAX);
        }
    }

    fn is_stopping(&self) -> bool {
        self.inputs.iter().all(mpsc::Sender::is_closed)
    }

    /// Writes what the buffer holds, until the connection breaks. The peer never speaks on it:
    /// whatever can be read is its end.
    async fn speak(&self, Established { mut stream, old }: Established) -> io::Error {
        let mut spoken = Vec::new();
        let mut unexpected = [0; 1];
        loop {
            tokio::select! {
                biased;
                () = outdated(old.as_ref()) => {
                    return io::Error::other("the peer runs a release below the feature level");
                }
                read = stream.read(&mut unexpected) => return match read {
                    Ok(0) => io::Error::from(io::ErrorKind::ConnectionReset),
                    Ok(_) => io::Error::other("the peer spoke where it should listen"),
                    Err(error) => error,
                },
                () = self.shared.filled.notified() => {}
            }
            std::mem::swap(&mut spoken, &mut *self.shared.buffer.borrow_mut());
            // An encrypted stream keeps a part to itself until it is flushed.
            let written = async {
                stream.write_all(&spoken).await?;
                stream.flush().await
            };
            if let Err(error) = written.await {
                return error;
            }
            spoken.clear();
            // One long burst must not keep its memory for ever.
            spoken.shrink_to(LINK_BUFFER_BYTES_MAX / 8);
            if self.is_stopping() {
                return io::Error::other("this node is stopping");
            }
        }
    }
}
