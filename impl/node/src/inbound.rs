//! Connections from peers, on which this node only listens.

use crate::driver::Input;
use crate::limits::{
    ACCEPT_RETRY_DELAY, HELLO_TIMEOUT, INBOUND_CONNECTIONS_MAX, READ_BUFFER_BYTES,
};
use crate::repair::Asker;
use crate::transport::{self, Connection, PeerTls};
use bytes::BytesMut;
use ringleader_core::ids::ReplicaId;
use ringleader_core::quorum::ReplicaSet;
use ringleader_wire::frame::{self, Frame, FrameError, GroupNumber, Hello, Incarnation, Repair};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Why a connection was closed.
#[derive(Debug, thiserror::Error)]
enum Closed {
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("no greeting within {} ms", HELLO_TIMEOUT.as_millis())]
    Silent,
    #[error("the first frame is no greeting")]
    NoHello,
    #[error("replica {from} greets replica {to}, and this is replica {id} of its group")]
    Misdirected { from: u8, to: u8, id: u8 },
    #[error("the peer has opened another one")]
    Replaced,
    #[error("a second greeting")]
    SecondHello,
    #[error("this node has no group {0}")]
    NoGroup(u32),
    #[error("the peer asks for a repair")]
    Repair,
    #[error("this node is stopping")]
    Stopping,
}

/// The newest connection of each peer; who is replaced is told.
type Speakers = RefCell<BTreeMap<ReplicaId, Rc<Notify>>>;

/// Accepts connections of peers.
#[derive(Debug)]
pub(crate) struct Inbound {
    id: ReplicaId,
    /// Whose greetings are taken: those whose addresses this node knows, members or not.
    known: ReplicaSet,
    tls: Option<PeerTls>,
    /// One for each group.
    inputs: Vec<mpsc::Sender<Input>>,
    speakers: Speakers,
    /// Takes over the connections of those who ask for a repair.
    askers: Option<mpsc::Sender<Asker>>,
}

impl Inbound {
    pub(crate) fn new(
        id: ReplicaId,
        known: ReplicaSet,
        tls: Option<PeerTls>,
        inputs: Vec<mpsc::Sender<Input>>,
    ) -> Self {
        Self { id, known, tls, inputs, speakers: Speakers::default(), askers: None }
    }

    pub(crate) fn with_repairs(self, askers: mpsc::Sender<Asker>) -> Self {
        Self { askers: Some(askers), ..self }
    }

    /// Accepts until the node stops.
    pub(crate) async fn run(self, listener: TcpListener) {
        let inbound = Rc::new(self);
        // Dropped with this task, and all connections with it.
        let mut connections = JoinSet::new();
        while !inbound.inputs.iter().all(mpsc::Sender::is_closed) {
            let (stream, address) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    // No descriptors left, most likely: closing connections frees some.
                    tracing::warn!(%error, "cannot accept a connection from a peer");
                    sleep(ACCEPT_RETRY_DELAY).await;
                    continue;
                }
            };
            while connections.try_join_next().is_some() {}
            if connections.len() >= INBOUND_CONNECTIONS_MAX {
                tracing::warn!(%address, "too many connections on the peer port");
                continue;
            }
            let inbound = Rc::clone(&inbound);
            connections.spawn_local(async move {
                let closed = inbound.listen(stream).await;
                tracing::info!(%address, reason = %closed, "closed a connection on the peer port");
            });
        }
    }

    fn of_group(&self, GroupNumber(group): GroupNumber) -> Option<&mpsc::Sender<Input>> {
        self.inputs.get(usize::try_from(group).ok()?)
    }

    /// Hands on what a peer says, until the connection ends.
    async fn listen(&self, stream: TcpStream) -> Closed {
        let mut bytes = BytesMut::with_capacity(READ_BUFFER_BYTES);
        let greeted = async {
            let mut stream = transport::from_peer(stream, self.tls.as_ref()).await?;
            let hello = greeting(&mut stream, &mut bytes).await?;
            Ok((stream, hello))
        };
        let (mut stream, hello) = match timeout(HELLO_TIMEOUT, greeted).await {
            Ok(Ok(greeted)) => greeted,
            Ok(Err(closed)) => return closed,
            Err(_) => return Closed::Silent,
        };
        let Hello { from, to, incarnation } = hello;
        if to != self.id || from == self.id || !self.known.contains(from) {
            let (from, to, id) = (from.0, to.0, self.id.0);
            return Closed::Misdirected { from, to, id };
        }
        let replaced = Rc::new(Notify::new());
        if let Some(earlier) = self.speakers.borrow_mut().insert(from, Rc::clone(&replaced)) {
            earlier.notify_one();
        }
        let mut inputs = self.of_group(GroupNumber(0));
        loop {
            let mut frames = Vec::new();
            while let Some(frame) = match frame::take(&mut bytes) {
                Ok(frame) => frame,
                Err(error) => return error.into(),
            } {
                match frame {
                    Frame::Hello(_) => return Closed::SecondHello,
                    Frame::Message(_)
                    | Frame::Forward(_)
                    | Frame::Answered(_)
                    | Frame::Machine(_) => {
                        frames.push(frame);
                    }
                    Frame::Repair(said) => {
                        if let (Repair::Asks(group, layout), Some(askers)) = (said, &self.askers) {
                            // Whoever is turned away asks again.
                            let _ = askers.try_send(Asker { from, group, layout, stream });
                        }
                        return Closed::Repair;
                    }
                    Frame::Group(group) => {
                        let frames = std::mem::take(&mut frames);
                        if !hand_on(inputs, from, incarnation, frames).await {
                            return Closed::Stopping;
                        }
                        inputs = self.of_group(group);
                        if inputs.is_none() {
                            return Closed::NoGroup(group.0);
                        }
                    }
                }
            }
            if !hand_on(inputs, from, incarnation, frames).await {
                return Closed::Stopping;
            }
            tokio::select! {
                biased;
                () = replaced.notified() => return Closed::Replaced,
                read = read_some(&mut stream, &mut bytes) => if let Err(error) = read {
                    return error.into();
                },
            }
        }
    }
}

/// Hands on what was said in one group. False if the node is stopping.
async fn hand_on(
    inputs: Option<&mpsc::Sender<Input>>,
    from: ReplicaId,
    incarnation: Incarnation,
    frames: Vec<Frame>,
) -> bool {
    let Some(inputs) = inputs.filter(|_| !frames.is_empty()) else { return true };
    inputs.send(Input::Frames { from, incarnation, frames }).await.is_ok()
}

async fn greeting(stream: &mut Connection, bytes: &mut BytesMut) -> Result<Hello, Closed> {
    loop {
        match frame::take(bytes)? {
            Some(Frame::Hello(hello)) => return Ok(hello),
            Some(
                Frame::Message(_)
                | Frame::Forward(_)
                | Frame::Answered(_)
                | Frame::Group(_)
                | Frame::Machine(_)
                | Frame::Repair(_),
            ) => {
                return Err(Closed::NoHello);
            }
            None => read_some(stream, bytes).await?,
        }
    }
}

/// Reads what is there; the end of the stream is an error.
pub(crate) async fn read_some(stream: &mut Connection, bytes: &mut BytesMut) -> io::Result<()> {
    bytes.reserve(READ_BUFFER_BYTES);
    if stream.read_buf(bytes).await? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(())
}
