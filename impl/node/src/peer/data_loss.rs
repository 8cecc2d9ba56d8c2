//! Runs the data-loss detector ([`DataLossDetector`]) on the connections between nodes, and keeps its marks
//! in the store. A *mark* records how far a peer's log is known to have reached.
//!
//! The detector's greetings and log positions are sent as one-way messages.

use crate::input::Arrived;
use bytes::Bytes;
use ringleader_protocols::history::Runs;
use ringleader_protocols::host::NodeId;
use ringleader_protocols::host::data_loss::{DataLossDetector, Greeting};
use ringleader_storage::store::Store;
use ringleader_wire::codec;
use ringleader_wire::limits::COMMAND_LENGTH_MAX;
use ringleader_wire::peer::{Payload, PeerFrame};
use std::cell::{Cell, RefCell};
use tokio::sync::Notify;

const GREETING_SERVICE: u8 = 200;
const POSITION_SERVICE: u8 = 201;

/// The key of the store record that holds the marks.
const RECORD: &[u8] = b"nwitness";

/// A node's data-loss detector. It lets all frames pass until [`Self::start`] is called.
#[derive(Default)]
pub(crate) struct SharedDetector {
    data_loss: RefCell<Option<DataLossDetector>>,
    store: RefCell<Option<Store>>,
    /// The log position that this node reports to its peers: the start of the last record that this
    /// run has made durable, plus one.
    position: Cell<u64>,
    changed: Notify,
    /// Whether a mark has risen since the marks were last saved.
    is_unsaved: Cell<bool>,
    /// The nodes that a recovery has excluded. Their marks are ignored, because the recovery may
    /// have continued from an old copy of the data.
    pub(super) fenced: RefCell<std::collections::BTreeSet<NodeId>>,
}

/// The result of checking the greeting on a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Greeted {
    NotYet,
    Accepted { run: Option<u64> },
    Refused,
}

impl SharedDetector {
    pub(crate) fn start(&self, runs: Runs, end: u64, store: &Store, peers: &[NodeId]) {
        let marks = store.record(RECORD).and_then(|it| codec::decode(&it, COMMAND_LENGTH_MAX).ok());
        self.data_loss.replace(Some(DataLossDetector::new(
            runs,
            end,
            marks.unwrap_or_default(),
            peers,
        )));
        self.store.replace(Some(store.clone()));
    }

    fn with<T>(&self, work: impl FnOnce(&mut DataLossDetector) -> T) -> Option<T> {
        self.data_loss.borrow_mut().as_mut().map(work)
    }

    /// Waits until this node may take part in the cluster, which may never happen.
    pub(crate) async fn cleared(&self) {
        while self.with(|it| it.may_take_part()) == Some(false) {
            self.changed.notified().await;
        }
    }

    /// Waits until a peer shows that this node has lost data, and returns that peer.
    pub(crate) async fn contradicted(&self) -> NodeId {
        loop {
            if let Some(Some(peer)) = self.with(|it| it.contradicted_by()) {
                return peer;
            }
            self.changed.notified().await;
        }
    }

    pub(crate) fn next_epoch(&self, of: NodeId, unix_ms: u64) -> u64 {
        self.with(|it| it.next_epoch(of, unix_ms)).unwrap_or(unix_ms)
    }

    pub(crate) fn give_up_on(&self, peer: NodeId) {
        self.with(|it| it.give_up_on(peer));
        self.changed.notify_waiters();
    }

    /// Records that the log record at `lsn` is durable. Must be called before any message that
    /// depends on that record is sent.
    pub(crate) fn on_durable(&self, lsn: u64) {
        if self.with(|it| it.on_durable(lsn + 1)).is_some() {
            self.position.update(|it| it.max(lsn + 1));
        }
    }

    /// Puts the marks into the store, whose next flush makes them durable.
    pub(crate) fn save(&self) {
        let Some(store) = &*self.store.borrow() else { return };
        let marks = self.with(|it| codec::encode(it.marks(), COMMAND_LENGTH_MAX).ok()).flatten();
        if let Some(marks) = marks.filter(|it| store.record(RECORD).as_ref() != Some(it)) {
            store.set_record(RECORD, Some(&marks));
        }
    }

    /// Saves the marks if they have risen. Must be called before entries are applied, so that no
    /// flush contains an entry without the marks of the peers that committed it. Otherwise, those
    /// peers could all be restored from old disks together, and contradict the entry without being
    /// detected.
    pub(crate) fn save_risen(&self) {
        if self.is_unsaved.take() {
            self.save();
        }
    }

    /// Blocks until the saved marks are durable. This is called only while the node is stopping.
    pub(crate) fn flush(&self) {
        if let Some(Err(error)) = self.store.borrow().as_ref().map(Store::flush) {
            tracing::warn!(%error, "cannot store how far the peers' logs reach");
        }
    }

    /// Drops the reference to the store, so that its files can close.
    pub(super) fn close(&self) {
        self.store.take();
    }

    /// Returns the greeting, which is the first frame on a connection to a peer.
    pub(super) fn greeting(&self, to: NodeId) -> Option<PeerFrame> {
        let greeting = codec::encode(&self.with(|it| it.greeting(to))?, COMMAND_LENGTH_MAX).ok()?;
        Some(PeerFrame::Message(GREETING_SERVICE, Payload(greeting.into())))
    }

    /// Prepends this node's log position to a batch of frames, unless it equals `sent`, the
    /// position that was last sent.
    pub(super) fn prefix(&self, batch: &mut Vec<u8>, sent: &mut u64) {
        let (position, length) = (self.position.get(), batch.len());
        if std::mem::replace(sent, position) != position {
            let payload = Payload(Bytes::copy_from_slice(&position.to_le_bytes()));
            PeerFrame::Message(POSITION_SERVICE, payload).encode_into(batch);
            batch.rotate_left(length);
        }
    }

    /// Inspects the next frame on a peer's connection, and returns whether to pass it to the
    /// driver.
    pub(super) fn admits(&self, from: NodeId, greeted: &mut Greeted, frame: &Arrived) -> bool {
        match (frame, *greeted) {
            _ if self.data_loss.borrow().is_none() => return true,
            _ if self.fenced.borrow().contains(&from) => {
                self.give_up_on(from);
                return true;
            }
            (Arrived::Peer(PeerFrame::Message(GREETING_SERVICE, greeting)), _) => {
                let greeting = codec::decode(&greeting.0, COMMAND_LENGTH_MAX);
                *greeted = greeting.map_or(Greeted::Refused, |it| self.on_greeting(from, &it));
            }
            (Arrived::Peer(PeerFrame::Message(POSITION_SERVICE, position)), greeted) => {
                if let (Greeted::Accepted { run: Some(run) }, Ok(position)) =
                    (greeted, position.0[..].try_into())
                {
                    self.with(|it| it.on_position(from, run, u64::from_le_bytes(position)));
                    self.is_unsaved.set(true);
                }
            }
            // Admit only the address of a refused peer. This node needs the address to tell the
            // peer that it has lost data.
            (_, Greeted::Refused) => return matches!(frame, Arrived::Peer(PeerFrame::Address(_))),
            (_, Greeted::Accepted { .. }) => return true,
            (_, Greeted::NotYet) => {
                *greeted = Greeted::Accepted { run: None };
                self.give_up_on(from);
                return true;
            }
        }
        false
    }

    fn on_greeting(&self, from: NodeId, greeting: &Greeting) -> Greeted {
        let mark = || self.with(|it| it.marks().get(&from).copied());
        let before = mark();
        let is_accepted = self.with(|it| it.on_greeting(from, greeting)) == Some(true);
        self.changed.notify_waiters();
        if !is_accepted {
            tracing::warn!(peer = from.0, "ignoring a peer that has forgotten data");
            return Greeted::Refused;
        }
        if mark() != before {
            self.save();
            self.store.borrow().iter().for_each(Store::request_flush);
        }
        Greeted::Accepted { run: greeting.run() }
    }
}

impl std::fmt::Debug for SharedDetector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.data_loss.fmt(f)
    }
}
