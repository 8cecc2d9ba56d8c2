//! Any machine as a process: on the links, listener, log thread and clock of a node.
//! `docs/guide/state-machines.md` has an example.
//!
//! The host owns the [`Process`] and calls [`Process::turn`] in a loop. Between turns it may look at
//! the machine, make requests, and answer what the machine has asked.

use crate::clock::Clock;
use crate::error::NodeError;
use crate::input::{self, Arrived};
use crate::limits::{INPUTS_MAX, WAITING_EFFECTS_MAX};
use crate::peer::{Addresses, Inbound, Network, PeerTls, Peers};
use crate::tasks::Tasks;
use crate::wal::LogWriter;
use ringleader_core::host::GroupId;
use ringleader_core::ids::{ReplicaId, RequestId, Tick};
use ringleader_core::machine::{Input, Machine};
use ringleader_replica::interpreter::{FoldError, Interpreter, Output, Runnable};
use ringleader_storage::wal::{Recovered, Wal};
use ringleader_wire::Command;
use ringleader_wire::frame::{Frame, Incarnation};
use ringleader_wire::machine::decode_message;
use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::rc::Rc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::sleep;

/// A machine uses the log's stream and the frames of this group.
const GROUP: GroupId = GroupId(0);

/// A process's place among its peers.
#[derive(Debug)]
pub struct Endpoint {
    /// Who it is.
    pub id: ReplicaId,
    /// Where its peers reach it.
    pub listener: TcpListener,
    /// Where it reaches them. It talks to no other node; its own entry is ignored.
    pub peers: BTreeMap<ReplicaId, String>,
    /// Encrypts what they say. All have it, or none.
    pub tls: Option<PeerTls>,
}

/// What a machine has for its host.
pub enum Notice<M: Machine> {
    /// A request has ended.
    Answer {
        /// Which request.
        id: RequestId,
        /// How it ended.
        answer: M::Answer,
    },
    /// The machine asks; the host replies by [`Process::tell`], now or later.
    Ask(M::Ask),
}

/// Why a process did not start, or ended. The outcome of open requests is unknown.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProcessError {
    /// The log does not hold the state of this machine.
    #[error(transparent)]
    Recover(#[from] FoldError),
    /// The log or its thread failed.
    #[error(transparent)]
    Log(#[from] NodeError),
    /// The machine found this invariant broken.
    #[error("the machine halted: {0}")]
    Halted(&'static str),
}

/// A request was refused and has no effect: too much waits for the disk or the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too much waits for the disk or the host")]
pub struct Busy;

/// A running machine. Dropping it ends its connections and waits for the log thread.
pub struct Process<M: Machine> {
    id: ReplicaId,
    incarnation: Incarnation,
    interpreter: Interpreter<M>,
    clock: Clock,
    log: LogWriter,
    network: Rc<Network>,
    inputs: mpsc::Receiver<input::Input>,
    /// Leads to `inputs`, for what the machine sends to itself.
    loopback: mpsc::Sender<input::Input>,
    /// The rest of one read from a socket.
    arrived: VecDeque<(ReplicaId, Arrived)>,
    notices: VecDeque<Notice<M>>,
    /// Links and listener. Never read: dropping it ends them.
    _tasks: Tasks,
}

impl<M: Runnable> Process<M> {
    /// Starts a machine from what its log holds. Its clock counts microseconds from now.
    ///
    /// # Errors
    /// When the log is not that of this machine, or no thread can be started.
    ///
    /// # Panics
    /// Outside of a `LocalSet` of a tokio runtime with I/O and time.
    pub fn start(
        config: &M::Config,
        endpoint: Endpoint,
        wal: Wal,
        recovered: &Recovered,
    ) -> Result<Self, ProcessError> {
        let Endpoint { id, listener, peers, tls } = endpoint;
        let incarnation = Incarnation(RandomState::new().hash_one(id));
        let clock = Clock::start(None);
        let interpreter = Interpreter::recover(config, recovered, incarnation.0, clock.now())?;
        let log = LogWriter::start(wal).map_err(NodeError::Thread)?;
        let (loopback, inputs) = mpsc::channel(INPUTS_MAX);
        let (tasks, addresses) = (Tasks::default(), Addresses::configured(peers));
        let peers = Peers { id: id.into(), incarnation, addresses, tls, cluster: None };
        let network = Network::start(peers, loopback.clone(), tasks.spawner());
        tasks.spawner().spawn(Inbound::new(Rc::clone(&network), None).run(listener.into()));
        let mut process = Self {
            id,
            incarnation,
            interpreter,
            clock,
            log,
            network,
            inputs,
            loopback,
            arrived: VecDeque::new(),
            notices: VecDeque::new(),
            _tasks: tasks,
        };
        process.carry_out();
        Ok(process)
    }

    /// The machine, to look at. What it holds need not be durable yet.
    pub fn machine(&self) -> &M {
        self.interpreter.machine()
    }

    /// What the machine's clock shows.
    pub fn now(&self) -> Tick {
        self.clock.now()
    }

    /// Makes a request, under an id that no open one has. A later turn brings its answer.
    ///
    /// # Errors
    /// When too much waits already. Turns make room.
    pub fn request(&mut self, id: RequestId, request: M::Request) -> Result<(), Busy> {
        if self.is_busy() {
            return Err(Busy);
        }
        self.step(Input::Request { id, request });
        Ok(())
    }

    /// Replies to a [`Notice::Ask`].
    pub fn tell(&mut self, told: M::Told) {
        self.step(Input::Told(told));
    }

    /// Returns the next notice. If there is none, waits for the disk, a timer or a peer, and lets the
    /// machine know. Nothing is lost when it is cancelled, so it may be a branch of `select!`.
    ///
    /// # Errors
    /// When the machine has halted or the log has failed. The host must drop the process then.
    pub async fn turn(&mut self) -> Result<Option<Notice<M>>, ProcessError> {
        // Links share this thread, and a machine may always have something to do.
        tokio::task::coop::consume_budget().await;
        if let Some(notice) = self.notices.pop_front() {
            return Ok(Some(notice));
        }
        if let Some(invariant) = self.interpreter.halted() {
            return Err(ProcessError::Halted(invariant));
        }
        let has_room = !self.is_busy();
        if has_room && let Some((from, frame)) = self.arrived.pop_front() {
            self.on_frame(from, &frame);
            return Ok(None);
        }
        let wait = self.interpreter.next_timer().map(|at| at.0.saturating_sub(self.now().0));
        tokio::select! {
            () = self.log.completed() => self.on_completions()?,
            () = elapse(wait), if has_room => {
                if let Some(timer) = self.interpreter.take_due(self.clock.now()) {
                    self.step(Input::Timer(timer));
                }
            }
            input = self.inputs.recv(), if has_room => {
                // The only other input says that a link broke: to a machine, messages were lost.
                if let Some(input::Input::Frames { from, frames, .. }) = input
                    && let Some(from) = from.configured()
                {
                    self.arrived.extend(frames.into_iter().map(|frame| (from, frame)));
                }
            }
        }
        Ok(None)
    }

    fn is_busy(&self) -> bool {
        self.log.queue().is_long()
            || self.interpreter.held_count() + self.notices.len() >= WAITING_EFFECTS_MAX
    }

    fn on_frame(&mut self, from: ReplicaId, frame: &Arrived) {
        if let Arrived::Legacy(GROUP, Frame::Machine(message)) = frame
            && let Ok(message) = decode_message(message)
        {
            self.step(Input::Receive { from, message });
        } else {
            tracing::warn!(peer = from.0, "dropped a message that is not one of this machine");
        }
    }

    fn on_completions(&mut self) -> Result<(), NodeError> {
        for (_, written) in self.log.take_durable()? {
            self.step(Input::Persisted(written.io));
        }
        Ok(())
    }

    fn step(&mut self, input: Input<M>) {
        self.interpreter.step(self.clock.now(), input);
        self.carry_out();
    }

    fn carry_out(&mut self) {
        while let Some(output) = self.interpreter.take_output() {
            match output {
                Output::Write(record) => self.log.queue().push(GROUP.0, record),
                Output::Send { to, message } => self.send(to, message),
                Output::Answer { id, answer } => {
                    self.notices.push_back(Notice::Answer { id, answer });
                }
                Output::Ask(ask) => self.notices.push_back(Notice::Ask(ask)),
            }
        }
    }

    /// What finds no connection or no room is lost, as the contract allows.
    fn send(&self, to: ReplicaId, message: Command) {
        let frame = Frame::Machine(message);
        if to == self.id {
            let (incarnation, frames) = (self.incarnation, vec![Arrived::Legacy(GROUP, frame)]);
            let from = to.into();
            let _ = self.loopback.try_send(input::Input::Frames { from, incarnation, frames });
        } else if let Some(link) = self.network.link(to.into()) {
            link.push_legacy(GROUP, &frame);
        }
    }
}

/// Waits so many microseconds, or for ever.
async fn elapse(micros: Option<u64>) {
    match micros {
        // Even an empty sleep lasts until the next millisecond: a busy peer would always come first.
        Some(0) => {}
        Some(micros) => sleep(Duration::from_micros(micros)).await,
        None => std::future::pending().await,
    }
}
