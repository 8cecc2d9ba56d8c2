//! Calls and one-way messages between nodes, for protocols other than those of the replication
//! groups. A *service* is identified by a number that both ends agree on, and its messages are
//! opaque bytes.

use crate::input::{Arrived, Input};
use crate::limits::{CALL_BYTES_MAX, CALL_TIMEOUT, CALLS_MAX};
use crate::outcome::CallError;
use crate::peer::Network;
use crate::system::{self, Call, Hint};
use crate::tasks::{LocalBoxFuture, Spawner};
use bytes::Bytes;
use ringleader_protocols::host::NodeId;
use ringleader_wire::peer::{Payload, PeerFrame, Ticket};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

type Server = Rc<dyn Fn(NodeId, Bytes) -> LocalBoxFuture<Bytes>>;
type Caller = oneshot::Sender<Option<Payload>>;
type Listener = Rc<dyn Fn(NodeId, Bytes)>;

/// The services of a node, and the calls that it waits for.
pub(crate) struct Services {
    network: Rc<Network>,
    pub(crate) inputs: mpsc::Sender<Input>,
    pub(crate) spawner: Spawner,
    servers: RefCell<BTreeMap<u8, Server>>,
    listeners: RefCell<BTreeMap<u8, Listener>>,
    /// The open calls, keyed by callee and call number. Dropping a sender ends its call with an
    /// unknown outcome.
    waiting: RefCell<BTreeMap<(NodeId, u64), Caller>>,
    last_number: Cell<u64>,
    /// For each service, the number of outgoing calls that are open. `running` counts the incoming
    /// calls that this node is serving.
    made: [Cell<usize>; 256],
    running: [Cell<usize>; 256],
}

/// A call that this node waits for.
struct Waiting<'a> {
    services: &'a Services,
    service: u8,
    key: (NodeId, u64),
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.services.waiting.borrow_mut().remove(&self.key);
        self.services.made[usize::from(self.service)].update(|count| count - 1);
    }
}

impl Services {
    pub(crate) fn new(network: Rc<Network>, inputs: mpsc::Sender<Input>, spawner: Spawner) -> Self {
        let (servers, listeners, waiting, last_number) = Default::default();
        let [made, running] = [const { [const { Cell::new(0) }; 256] }; 2];
        Self { network, inputs, spawner, servers, listeners, waiting, last_number, made, running }
    }

    pub(crate) fn serve(&self, service: u8, server: Server) {
        self.servers.borrow_mut().insert(service, server);
    }

    pub(crate) fn listen(&self, service: u8, listener: Listener) {
        self.listeners.borrow_mut().insert(service, listener);
    }

    pub(crate) async fn call(
        self: &Rc<Self>,
        to: NodeId,
        service: u8,
        request: Bytes,
    ) -> Result<Bytes, CallError> {
        let Some(failpoint) = system::failpoint(Call::Service) else {
            return self.call_once(to, service, request, CALL_TIMEOUT).await;
        };
        let errors = (CallError::NotSent, CallError::Unknown);
        Box::pin(failpoint.befall(self.call_once(to, service, request, CALL_TIMEOUT), errors)).await
    }

    /// Makes a call, which ends with an unknown outcome if no answer arrives within `time_limit`.
    pub(crate) async fn call_once(
        self: &Rc<Self>,
        to: NodeId,
        service: u8,
        request: Bytes,
        time_limit: Duration,
    ) -> Result<Bytes, CallError> {
        let made = &self.made[usize::from(service)];
        if request.len() > CALL_BYTES_MAX || made.get() >= CALLS_MAX {
            return Err(CallError::NotSent);
        }
        self.last_number.update(|last| last + 1);
        let request_id = Ticket::new(self.network.incarnation(), self.last_number.get());
        let (reply, answer) = oneshot::channel();
        made.update(|count| count + 1);
        let waiting = Waiting { services: self, service, key: (to, request_id.number) };
        self.waiting.borrow_mut().insert(waiting.key, reply);
        if to == self.network.id() {
            self.on_call(to, request_id, service, request);
        } else if !self.network.push(to, &PeerFrame::Call(request_id, service, Payload(request))) {
            return Err(CallError::NotSent);
        }
        match timeout(time_limit, answer).await {
            Ok(Ok(Some(Payload(answer)))) => Ok(answer),
            Ok(Ok(None)) => Err(CallError::NotSent),
            Ok(Err(_)) | Err(_) => Err(CallError::Unknown),
        }
    }

    pub(crate) fn send(&self, to: NodeId, service: u8, message: Bytes) -> bool {
        if message.len() > CALL_BYTES_MAX {
            return false;
        }
        if system::loses(Hint::Message) {
            return true;
        }
        let frame = PeerFrame::Message(service, Payload(message));
        if to != self.network.id() {
            return self.network.push(to, &frame);
        }
        // Deliver a message to this node through the driver, so that a listener is never called
        // from within its own `send`.
        let (incarnation, frames) = (self.network.incarnation(), vec![Arrived::Peer(frame)]);
        self.inputs.try_send(Input::Frames { from: to, incarnation, frames }).is_ok()
    }

    pub(crate) fn on_message(&self, from: NodeId, service: u8, message: Bytes) {
        let listener = self.listeners.borrow().get(&service).cloned();
        if let Some(listener) = listener {
            listener(from, message);
        }
    }

    pub(crate) fn on_call(
        self: &Rc<Self>,
        from: NodeId,
        request_id: Ticket,
        service: u8,
        request: Bytes,
    ) {
        let running = &self.running[usize::from(service)];
        let server = self.servers.borrow().get(&service).cloned();
        let Some(server) = server.filter(|_| running.get() < CALLS_MAX) else {
            return self.answer(from, request_id, None);
        };
        running.update(|count| count + 1);
        let services = Rc::clone(self);
        self.spawner.spawn(async move {
            let answer = server(from, request).await;
            services.running[usize::from(service)].update(|count| count - 1);
            if answer.len() <= CALL_BYTES_MAX {
                services.answer(from, request_id, Some(Payload(answer)));
            } else {
                let length = answer.len();
                tracing::error!(service, length, CALL_BYTES_MAX, "an answer is too long to send");
            }
        });
    }

    pub(crate) fn on_return(&self, from: NodeId, request_id: Ticket, answer: Option<Payload>) {
        if request_id.incarnation == self.network.incarnation()
            && let Some(reply) = self.waiting.borrow_mut().remove(&(from, request_id.number))
        {
            // The caller may be gone.
            let _ = reply.send(answer);
        }
    }

    /// Ends the open calls to a peer whose link has broken. Their outcome is unknown, because they
    /// may have arrived.
    pub(crate) fn link_broke(&self, peer: NodeId) {
        self.waiting.borrow_mut().retain(|&(to, _), _| to != peer);
    }

    /// Drops all handlers and open calls once the node has stopped. This is necessary because
    /// handlers may hold references to the node.
    pub(crate) fn close(&self) {
        drop((self.servers.take(), self.listeners.take(), self.waiting.take()));
    }

    /// Sends the answer to a call. If the answer is dropped, the caller treats the outcome as
    /// unknown.
    fn answer(&self, to: NodeId, request_id: Ticket, answer: Option<Payload>) {
        if to == self.network.id() {
            self.on_return(to, request_id, answer);
        } else {
            self.network.push_answer(to, &PeerFrame::Return(request_id, answer));
        }
    }
}
