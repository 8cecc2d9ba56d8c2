//! What one group owes the other regions. It is a part of the group's replicated state, so the next leader goes on
//! from it. Each change may be repeated or arrive late.

use super::{MemberId, Progress, Roll, Stamp, State, View};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// A scan of the group's state, in the order of the keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Pass {
    /// Every key that has a stamp, with its item or as a delete.
    Resend,
    /// Every item.
    Copy,
    /// No scan yet: a resend that begins when the other passes have ended. It needs feature level 7.
    Queued,
}

/// What a region has applied.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Receipt {
    /// The log below this position.
    Log(u64),
    /// A part of a pass.
    Pass {
        /// Its kind.
        pass: Pass,
        /// The link's epoch when the part was read.
        epoch: u64,
        /// The first key after the part, unless it was the last.
        next: Option<Vec<u8>>,
    },
}

/// What one region still needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Link {
    /// The position in the log of the first record that it may lack.
    pub cursor: u64,
    /// The unfinished passes, each with the key at which it goes on.
    pub passes: BTreeMap<Pass, Vec<u8>>,
    /// Rises whenever a pass begins again.
    pub epoch: u64,
}

impl Link {
    /// The pass that is to be read next, and the key at which it goes on.
    #[must_use]
    pub fn current_pass(&self) -> Option<(Pass, &[u8])> {
        self.passes.range(..Pass::Queued).next_back().map(|(pass, key)| (*pass, key.as_slice()))
    }

    fn begin(&mut self, pass: Pass) {
        self.passes.insert(pass, Vec::new());
        self.epoch += 1;
    }
}

/// The state of one group for one table. Positions in its log count bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Outbox {
    /// The replica that the group belongs to.
    pub own: MemberId,
    /// The replicas that it knows.
    pub roll: Roll,
    /// Whether it refuses clients' writes, because its replica is leaving.
    pub is_closed: bool,
    /// One for each peer.
    pub links: BTreeMap<MemberId, Link>,
    /// The position of the next record.
    pub next: u64,
    /// No new write gets an earlier time than this.
    pub sealed: u64,
    /// The records of all earlier times are below this position.
    pub sealed_at: u64,
    /// Every region has every write before this time, so its stamp may be deleted.
    pub floor: u64,
    /// The number of the latest [relay](Self::relay).
    pub relayed: u64,
}

impl Outbox {
    /// Adopts a view. The group may have missed earlier ones.
    pub fn follow(&mut self, view: &View) {
        if self.own != view.own {
            *self = Self { own: view.own, next: self.next, ..Self::default() };
        }
        let roll = view.roll();
        let has_lost_one =
            roll.iter().any(|(id, &is_removed)| is_removed && self.links.contains_key(id));
        let is_closed = view.state(view.own) >= State::Leaving;
        // A region that is gone may have reached only this one.
        let passes_on = has_lost_one || (is_closed && !self.is_closed);
        self.links.retain(|id, _| view.state(*id) != State::Removed);
        for (peer, _) in view.peers() {
            let is_new = !self.links.contains_key(&peer);
            let link = self
                .links
                .entry(peer)
                .or_insert_with(|| Link { cursor: self.next, ..Link::default() });
            if is_new || passes_on {
                link.begin(Pass::Resend);
            }
            // Before the first round, that includes the items without a stamp.
            if is_new || (passes_on && self.floor == 0) {
                link.begin(Pass::Copy);
            }
        }
        (self.roll, self.is_closed) = (roll, is_closed);
        self.seal(view.earliest);
        self.assert_invariants();
    }

    fn assert_invariants(&self) {
        let is_in_log = |position: u64| position <= self.next;
        debug_assert!(self.links.values().all(|it| is_in_log(it.cursor)), "a cursor skips records");
        debug_assert!(is_in_log(self.sealed_at), "the seal lies beyond the log");
    }

    /// The table is no longer global, so every record and stamp may be deleted.
    pub fn end(&mut self) {
        *self = Self { own: self.own, next: self.next, floor: u64::MAX, ..Self::default() };
    }

    /// The stamp of a local write. An expiry passes 0 as `now`, so that a concurrent renewal outranks it.
    #[must_use]
    pub fn stamp(&self, stored: Option<Stamp>, now: u64) -> Stamp {
        stored.unwrap_or_default().next(now.max(self.sealed), self.own)
    }

    /// Adds the record of a local write to the log, and returns its position.
    pub fn append(&mut self, bytes: u64) -> u64 {
        self.next += bytes;
        self.next - bytes
    }

    /// Whether the group takes records from a region. A closed one could be deleted before it passes them on.
    #[must_use]
    pub fn listens_to(&self, sender: MemberId) -> bool {
        !self.is_closed && self.links.contains_key(&sender)
    }

    /// Whether a record replaces what the group has for its key: perhaps a stamp, and perhaps an item.
    #[must_use]
    pub fn admits(&self, record: Stamp, stored: Option<Stamp>, has_item: bool) -> bool {
        !self.is_obsolete(record) && Some(record) > stored.or(has_item.then(Stamp::default))
    }

    /// Whether a stamp may be deleted.
    #[must_use]
    pub fn is_obsolete(&self, stamp: Stamp) -> bool {
        stamp.time < self.floor
    }

    /// The records below this position may be deleted.
    #[must_use]
    pub fn needed_from(&self) -> u64 {
        self.links.values().map(|it| it.cursor).min().unwrap_or(self.next)
    }

    /// Notes what a region has applied.
    pub fn acknowledge(&mut self, peer: MemberId, receipt: &Receipt) {
        let Some(link) = self.links.get_mut(&peer) else { return };
        match receipt {
            Receipt::Log(below) => link.cursor = link.cursor.max(self.next.min(*below)),
            Receipt::Pass { epoch, .. } if *epoch != link.epoch => {}
            Receipt::Pass { pass, next: None, .. } => drop(link.passes.remove(pass)),
            Receipt::Pass { pass, next: Some(next), .. } => {
                if let Some(key) = link.passes.get_mut(pass).filter(|it| **it < *next) {
                    key.clone_from(next);
                }
            }
        }
        if link.passes.keys().eq([&Pass::Queued]) {
            link.passes.clear();
            link.begin(Pass::Resend);
        }
        self.assert_invariants();
    }

    /// Gives up each backlog of more than so many bytes. The stamps say what such a region lacks, deletes included.
    pub fn shed(&mut self, bytes_max: u64) {
        for link in self.links.values_mut().filter(|it| self.next - it.cursor > bytes_max) {
            link.cursor = self.next;
            link.begin(Pass::Resend);
        }
    }

    /// Does what [`Self::shed`] does, but lets running passes end first. A backlog that overflows again and again would
    /// otherwise keep a pass from ever reaching its later keys.
    pub fn shed_in_turn(&mut self, bytes_max: u64) {
        for link in self.links.values_mut() {
            if !link.passes.is_empty() && self.next > link.cursor.saturating_add(bytes_max) {
                link.passes.insert(Pass::Queued, Vec::new());
                link.cursor = self.next;
            }
        }
        self.shed(bytes_max);
    }

    /// A region has fallen silent, and its last writes may have reached only this one. Numbers rise.
    pub fn relay(&mut self, number: u64, silent: MemberId) {
        if number > self.relayed {
            self.relayed = number;
            self.links
                .iter_mut()
                .filter(|it| *it.0 != silent)
                .for_each(|it| it.1.begin(Pass::Resend));
        }
    }

    /// The outbox of a group that takes over some of the keys, with their stamps. The log stays here, and if it is
    /// shed later, this group can no longer resend those keys.
    #[must_use]
    pub fn fork(&self) -> Self {
        let mut child = self.clone();
        child.shed(0);
        child
    }

    /// Promises to give no new write an earlier time.
    pub fn seal(&mut self, time: u64) {
        if time > self.sealed {
            (self.sealed, self.sealed_at) = (time, self.next);
        }
    }

    /// Adopts the result of a [round](super::Round).
    pub fn raise_floor(&mut self, time: u64) {
        self.floor = self.floor.max(time);
        self.seal(time);
    }

    /// How far the group is. A transaction that `has_locks` may still write to a closed group.
    #[must_use]
    pub fn progress(&self, has_locks: bool) -> Progress {
        let has = |link: &Link, position| link.passes.is_empty() && link.cursor >= position;
        let having =
            |position| self.links.iter().filter(move |it| has(it.1, position)).map(|it| *it.0);
        Progress {
            roll: Some(self.roll.clone()),
            delivered: if having(self.sealed_at).count() == self.links.len() {
                self.sealed
            } else {
                0
            },
            copied: having(0).collect(),
            drained: having(self.next).filter(|_| self.is_closed && !has_locks).collect(),
        }
    }
}
