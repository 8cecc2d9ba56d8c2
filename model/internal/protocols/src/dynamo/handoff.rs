//! Hinted handoff. A hint is deleted only after its owner has acknowledged it as durable.
//!
//! After a ring change, a node turns the replicas that it no longer owns into hints for their new
//! owners, so it never drops the only copy of a write.

use super::message::Message;
use super::object::Object;
use super::peer::{BATCH_BYTES, BATCH_KEYS, Io, Peer};
use super::replica::stored_size;
use super::storage::{Area, Key, Pending, Place, Record};
use crate::host::NodeId;
use alloc::vec::Vec;
use core::ops::Bound;

/// The maximum number of Merkle leaves that one step of a sweep examines. The step also stops after
/// moving `SWEEP_BYTES`.
const SWEEP_LEAVES: usize = 2048;
const SWEEP_BYTES: usize = 1 << 20;

/// A batch of hints in flight to their owner.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Delivery {
    id: u64,
    owner: NodeId,
    /// Each key with the digest that was sent.
    sent: Vec<(Key, u64)>,
    age: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Handoff {
    /// The next leaf to check for keys that this node does not own.
    sweep: Option<(u64, u16)>,
    /// Where the next delivery starts. `None` is the first hint.
    cursor: Option<Place>,
    delivery: Option<Delivery>,
}

impl Handoff {
    pub(super) fn starting() -> Self {
        Self { sweep: Some((0, 0)), ..Self::default() }
    }

    pub(super) fn is_swept(&self) -> bool {
        self.sweep.is_none()
    }

    pub(super) fn awaits(&self, id: u64) -> bool {
        self.delivery.as_ref().is_some_and(|delivery| delivery.id == id)
    }

    pub(super) fn tick(&mut self, timeout: u32) {
        let Some(delivery) = &mut self.delivery else { return };
        delivery.age += 1;
        if delivery.age >= timeout {
            self.cursor = after_hints_of(delivery.owner);
            self.delivery = None;
        }
    }
}

pub(super) fn first_hint() -> Place {
    (Area::Hints(NodeId(0)), Key::default())
}

pub(super) fn after_hints_of(owner: NodeId) -> Option<Place> {
    Some((Area::Hints(NodeId(owner.0.checked_add(1)?)), Key::default()))
}

/// Reads one batch of records, beginning at `start`. The batch ends early at the first record that
/// is in another area or that `belongs` rejects.
pub(super) fn batch(
    start: Bound<&Place>,
    belongs: impl Fn(&Place) -> bool,
    io: &Io,
) -> Result<Vec<(Place, Record)>, Pending> {
    let (mut records, mut bytes) = (Vec::<(Place, Record)>::new(), 0);
    io.storage.scan(start, &mut |place, record| {
        if !belongs(&place) || records.first().is_some_and(|(first, _)| first.0 != place.0) {
            return false;
        }
        bytes += stored_size(&place.1, &record.object);
        records.push((place, record));
        records.len() < BATCH_KEYS && bytes < BATCH_BYTES
    })?;
    Ok(records)
}

impl Peer {
    /// Continues the sweep for keys that this node stores but does not own, and turns them into
    /// hints.
    pub(super) fn sweep(&mut self, io: &mut Io) -> Result<(), Pending> {
        let mut moved = 0;
        for _ in 0..SWEEP_LEAVES {
            let Some(start) = self.handoff.sweep else { break };
            self.handoff.sweep = self.trees.0.range(start..).next().map(|(leaf, _)| *leaf);
            let Some((table, slot)) = self.handoff.sweep else { break };
            let first = (Area::Replicas, Key { table, slot, ..Key::default() });
            let owners = self.owners(&first.1);
            if !owners.contains(&self.config.node) {
                let in_leaf =
                    |it: &Place| (it.0, it.1.table, it.1.slot) == (Area::Replicas, table, slot);
                let records = batch(Bound::Included(&first), in_leaf, io)?;
                for (place, record) in &records {
                    // Use only half of the hint space, and leave the rest for new writes.
                    let bytes = stored_size(&place.1, &record.object) * owners.len();
                    let room = (self.config.hint_bytes_max / 2).max(SWEEP_BYTES as u64);
                    let is_full = bytes > 0 && self.counters.hint_bytes > room;
                    if moved >= SWEEP_BYTES || is_full {
                        return Ok(());
                    }
                    self.readdress(place, record, io)?;
                    moved += bytes + 512;
                }
                if !records.is_empty() {
                    continue;
                }
            }
            self.handoff.sweep =
                Some(slot.checked_add(1).map_or((table + 1, 0), |slot| (table, slot)));
        }
        Ok(())
    }

    /// Moves a record to the current owners of its key.
    fn readdress(&mut self, place: &Place, record: &Record, io: &mut Io) -> Result<(), Pending> {
        for owner in self.owners(&place.1) {
            let area = if owner == self.config.node { Area::Replicas } else { Area::Hints(owner) };
            self.join((area, place.1.clone()), &record.object, io)?;
        }
        self.replace(place.clone(), Some(record), None, io);
        Ok(())
    }

    /// Sends the next batch of hints, to one owner.
    pub(super) fn deliver_hints(&mut self, io: &mut Io) -> Result<(), Pending> {
        if self.handoff.delivery.is_some() || self.counters.hint_bytes == 0 || self.budget <= 0 {
            return Ok(());
        }
        let start = self.handoff.cursor.clone().unwrap_or_else(first_hint);
        let records = batch(Bound::Included(&start), |_| true, io)?;
        let Some((last @ (Area::Hints(owner), _), _)) = records.last() else {
            self.handoff.cursor = None;
            return Ok(());
        };
        let mut objects: Vec<(Key, Object)> = Vec::new();
        for (place, record) in &records {
            if self.owners(&place.1).contains(owner) {
                objects.push((place.1.clone(), record.object.clone()));
            } else {
                self.readdress(place, record, io)?;
            }
        }
        self.handoff.cursor = Some(last.clone());
        if objects.is_empty() {
            return Ok(());
        }
        if self.suspects(*owner) {
            self.handoff.cursor = after_hints_of(*owner);
            return Ok(());
        }
        self.spend(objects.iter().map(|(key, object)| stored_size(key, object)).sum());
        let id = self.next_id();
        let sent = objects.iter().map(|(key, object)| (key.clone(), object.digest())).collect();
        self.handoff.delivery = Some(Delivery { id, owner: *owner, sent, age: 0 });
        io.send_when_durable(*owner, Message::Deliver { id, objects });
        Ok(())
    }

    pub(super) fn on_delivered(&mut self, id: u64, io: &mut Io) -> Result<(), Pending> {
        let Some(delivery) = self.handoff.delivery.clone().filter(|it| it.id == id) else {
            return Ok(());
        };
        for (key, digest) in delivery.sent {
            let place = (Area::Hints(delivery.owner), key);
            // Keep a hint that has changed since it was sent, because it holds a write that the
            // owner has not seen.
            let hint = io.storage.get(&place)?.filter(|hint| hint.object.digest() == digest);
            self.replace(place, hint.as_ref(), None, io);
        }
        self.handoff.delivery = None;
        if self.counters.hint_bytes == 0 {
            self.handoff.cursor = None;
        }
        self.deliver_hints(io)
    }
}
