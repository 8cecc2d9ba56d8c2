//! Anti-entropy and range transfer. In both, a node pulls the objects that it lacks from another
//! node.
//!
//! The node descends both Merkle trees, over the slots that both nodes own. For each leaf that
//! differs, it sends the digests of its keys and receives the objects whose digests it does not
//! have. One request is in flight at a time, and none is sent while the bandwidth budget is
//! exhausted.

use super::blob::pick;
use super::layout::Layout;
use super::merkle::{FANOUT, Span};
use super::message::Message;
use super::object::Object;
use super::peer::{BATCH_BYTES, BATCH_KEYS, Io, Peer};
use super::replica::stored_size;
use super::storage::{Area, Key, Pending};
use crate::host::NodeId;
use alloc::collections::VecDeque;
use alloc::vec;
use alloc::vec::Vec;
use core::ops::Bound;

/// The maximum number of inner nodes, or of leaves, in one request.
const SPANS_MAX: usize = 64;

/// The maximum number of keys that are examined for one request or reply.
const EXAMINED_MAX: usize = 2048;

/// One pull of one table from one peer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Session {
    peer: NodeId,
    table: u64,
    /// The ranges of slots that both nodes own.
    ranges: Vec<(u16, u16)>,
    /// Inner nodes that differ and whose children are still to be compared.
    spans: Vec<Span>,
    /// Leaves that differ and are still to be pulled, in order.
    slots: Vec<u16>,
    /// Where the pull of those leaves continues.
    after: Option<Key>,
    /// The id of the request in flight, and its age in ticks.
    asked: Option<(u64, u32)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Repair {
    session: Option<Session>,
    /// The old owners and tables from which this node must still pull for the next ring.
    transfers: VecDeque<(NodeId, u64)>,
}

impl Repair {
    /// Plans the transfer for a new layout. A table created during a transfer needs none, because
    /// all of its writes went to both rings.
    pub(super) fn enter(&mut self, node: NodeId, before: &Layout, layout: &Layout) {
        self.session = None;
        if layout.next.as_ref().is_none_or(|next| next.member(node).is_none()) {
            self.transfers.clear();
        } else if layout.next_since != before.next_since {
            let sources = layout.ring.members().iter().map(|it| it.node).filter(|it| *it != node);
            self.transfers = sources
                .flat_map(|it| layout.tables.iter().map(move |table| (it, table.id)))
                .collect();
        }
        self.transfers.retain(|(source, table)| {
            !layout.lost.contains(source)
                && !layout.skips(*source)
                && layout.table(*table).is_some()
        });
    }

    pub(super) fn is_transferred(&self) -> bool {
        self.transfers.is_empty()
    }

    pub(super) fn awaits(&self, id: u64) -> bool {
        self.session.as_ref().and_then(|it| it.asked).is_some_and(|asked| asked.0 == id)
    }

    pub(super) fn tick(&mut self, timeout: u32) {
        if let Some(Session { asked: Some((_, age)), .. }) = &mut self.session {
            *age += 1;
            if *age >= timeout {
                self.session = None;
            }
        }
    }
}

/// Visits the replicas in the sorted `slots` whose keys follow `after`. If `visit` or the key limit
/// ended the scan early, returns the last key visited.
fn scan_slots(
    table: u64,
    slots: &[u16],
    after: Option<&Key>,
    io: &Io,
    mut visit: impl FnMut(&Key, Object) -> bool,
) -> Result<Option<Key>, Pending> {
    let (mut examined, mut last) = (0, None);
    for run in slots.chunk_by(|slot, next| slot.checked_add(1) == Some(*next)) {
        let first = Key { table, slot: run[0], ..Key::default() };
        let after = after.filter(|after| **after >= first);
        let place = (Area::Replicas, after.cloned().unwrap_or(first));
        let start = if after.is_some() { Bound::Excluded(&place) } else { Bound::Included(&place) };
        io.storage.scan(start, &mut |(area, key), record| {
            if area != Area::Replicas || (key.table, key.slot) > (table, run[run.len() - 1]) {
                return false;
            }
            examined += 1;
            if !visit(&key, record.object) || examined >= EXAMINED_MAX {
                last = Some(key);
            }
            last.is_none()
        })?;
        if last.is_some() {
            break;
        }
    }
    Ok(last)
}

/// A page of objects and, if more remain, the key after which to continue.
type Page = (Vec<(Key, Object)>, Option<Key>);

/// The objects that the sender of a pull lacks.
pub(super) fn missing(
    table: u64,
    slots: &[u16],
    after: Option<&Key>,
    have: &[u64],
    io: &Io,
) -> Result<Page, Pending> {
    let (mut objects, mut bytes) = (Vec::new(), 0);
    let last = scan_slots(table, slots, after, io, |key, object| {
        if !object.is_empty() && have.binary_search(&key.digest(&object)).is_err() {
            bytes += stored_size(key, &object);
            objects.push((key.clone(), object));
        }
        objects.len() < BATCH_KEYS && bytes < BATCH_BYTES
    })?;
    Ok((objects, last))
}

impl Peer {
    pub(super) fn start_repair(&mut self, random: u64, io: &mut Io) -> Result<(), Pending> {
        let is_peer = |node: &&NodeId| **node != self.config.node && !self.suspects(**node);
        let peers: Vec<NodeId> = self.nodes.iter().filter(is_peer).copied().collect();
        let tables = &self.layout.tables;
        if self.repair.session.is_some() || peers.is_empty() || tables.is_empty() {
            return Ok(());
        }
        let choice = pick(random, peers.len() * tables.len());
        self.open_session(peers[choice % peers.len()], tables[choice / peers.len()].id, io)
    }

    pub(super) fn start_transfer(&mut self, io: &mut Io) -> Result<(), Pending> {
        if self.repair.session.is_some() {
            return self.continue_repair(io);
        }
        let next = self.repair.transfers.iter().position(|(source, _)| !self.suspects(*source));
        let Some((source, table)) = next.and_then(|at| self.repair.transfers.remove(at)) else {
            return Ok(());
        };
        // Move this transfer to the back of the queue, so that a silent source does not hold up the
        // others.
        self.repair.transfers.push_back((source, table));
        self.open_session(source, table, io)
    }

    fn open_session(&mut self, peer: NodeId, table: u64, io: &mut Io) -> Result<(), Pending> {
        let n = self.layout.table(table).map_or(0, |table| table.n);
        let ranges = self.layout.shared(n, [self.config.node, peer]);
        let spans = if ranges.is_empty() { Vec::new() } else { vec![Span::ROOT] };
        let session =
            Session { peer, table, ranges, spans, slots: Vec::new(), after: None, asked: None };
        self.repair.session = Some(session);
        self.continue_repair(io)
    }

    /// Sends the session's next request, or ends the session.
    pub(super) fn continue_repair(&mut self, io: &mut Io) -> Result<(), Pending> {
        let Some(session) = self.repair.session.as_mut().filter(|it| it.asked.is_none()) else {
            return Ok(());
        };
        let (id, peer, table) = (self.last_id + 1, session.peer, session.table);
        if session.spans.is_empty() && session.slots.is_empty() {
            self.repair.transfers.retain(|transfer| *transfer != (peer, table));
            self.repair.session = None;
            return Ok(());
        }
        if self.budget <= 0 {
            return Ok(());
        }
        let (message, bytes) = if session.slots.is_empty() {
            let spans = session.spans[..session.spans.len().min(SPANS_MAX)].to_vec();
            let bytes = (4 + 8 * FANOUT as usize) * spans.len() + 6 * session.ranges.len();
            (Message::Compare { id, table, spans, ranges: session.ranges.clone() }, bytes)
        } else {
            let slots = session.slots[..session.slots.len().min(SPANS_MAX)].to_vec();
            let mut have = Vec::new();
            scan_slots(table, &slots, session.after.as_ref(), io, |key, object| {
                have.push(key.digest(&object));
                true
            })?;
            have.sort_unstable();
            let bytes = 3 * slots.len() + 9 * have.len();
            (Message::Pull { id, table, slots, after: session.after.clone(), have }, bytes)
        };
        session.asked = Some((id, 0));
        self.last_id = id;
        self.spend(bytes);
        io.send(peer, message);
        Ok(())
    }

    pub(super) fn on_hashes(
        &mut self,
        id: u64,
        hashes: &[u64],
        io: &mut Io,
    ) -> Result<(), Pending> {
        let is_awaited = self.repair.awaits(id);
        let Some(session) = self.repair.session.as_mut().filter(|_| is_awaited) else {
            return Ok(());
        };
        let spans: Vec<Span> = session.spans.drain(..session.spans.len().min(SPANS_MAX)).collect();
        let own = self.trees.children(session.table, &spans, &session.ranges);
        let children = spans.iter().flat_map(|span| span.children());
        for (child, (own, other)) in children.zip(own.iter().zip(hashes)) {
            if own == other || *other == 0 {
                continue;
            }
            if child.height == 0 {
                session.slots.push(child.first);
            } else {
                session.spans.push(child);
            }
        }
        debug_assert!(session.slots.is_sorted());
        session.asked = None;
        self.continue_repair(io)
    }

    pub(super) fn on_pulled(
        &mut self,
        id: u64,
        objects: &[(Key, Object)],
        after: Option<&Key>,
        io: &mut Io,
    ) -> Result<(), Pending> {
        if !self.repair.awaits(id) {
            return Ok(());
        }
        self.join_all(objects, io)?;
        self.spend(objects.iter().map(|(key, object)| stored_size(key, object)).sum());
        if let Some(session) = &mut self.repair.session {
            let asked = session.slots.len().min(SPANS_MAX);
            let done =
                after.map_or(asked, |key| session.slots.partition_point(|it| *it < key.slot));
            session.slots.drain(..done);
            (session.after, session.asked) = (after.cloned(), None);
        }
        self.continue_repair(io)
    }
}
