//! The outbox: the writes that one group still has to send to the other regions. It is part of the
//! group's replicated state, so a new leader continues where the previous one stopped. Each change
//! to it may be repeated or arrive late.

use super::{MemberId, Progress, Roll, Stamp, State, View};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// A scan that sends the group's state to a region, in key order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Pass {
    /// Sends every key that has a stamp, either with its item or as a delete.
    Resend,
    /// Sends every item.
    Copy,
    /// A placeholder for a resend that begins when the other passes have ended. It requires feature
    /// level 7.
    Queued,
}

/// A region's acknowledgement of what it has applied.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Receipt {
    /// The region has applied the log below this position.
    Log(u64),
    /// The region has applied one part of a pass.
    Pass {
        /// The kind of the pass.
        pass: Pass,
        /// The link's epoch when the part was read.
        epoch: u64,
        /// The first key after the part, or `None` if this was the last part.
        next: Option<Vec<u8>>,
    },
}

/// The data that one other region still needs from this group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Link {
    /// The log position of the first record that the region may lack.
    pub cursor: u64,
    /// The unfinished passes, each with the key at which it continues.
    pub passes: BTreeMap<Pass, Vec<u8>>,
    /// A counter that increases whenever a pass starts or restarts, so that stale receipts can be
    /// ignored.
    pub epoch: u64,
}

impl Link {
    /// Returns the pass to read next, and the key at which it continues.
    #[must_use]
    pub fn current_pass(&self) -> Option<(Pass, &[u8])> {
        self.passes.range(..Pass::Queued).next_back().map(|(pass, key)| (*pass, key.as_slice()))
    }

    fn begin(&mut self, pass: Pass) {
        self.passes.insert(pass, Vec::new());
        self.epoch += 1;
    }
}

/// The replication state of one group for one global table. Positions in its log are byte offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Outbox {
    /// The replica that the group belongs to.
    pub own: MemberId,
    /// The replicas that the group knows about.
    pub roll: Roll,
    /// Whether the group refuses client writes because its replica is leaving.
    pub is_closed: bool,
    /// The link to each peer.
    pub links: BTreeMap<MemberId, Link>,
    /// The position of the next record.
    pub next: u64,
    /// The sealed time: no new write gets a stamp with an earlier time.
    pub sealed: u64,
    /// The log position below which all records from before the sealed time lie.
    pub sealed_at: u64,
    /// The floor: every region has every write from before this time, so older stamps may be
    /// deleted.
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
        // Resend everything when a region is removed or this replica closes, because some writes
        // may have reached only this region.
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
            // Before the first round has set a floor, the items without a stamp must be passed on
            // too.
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

    /// Resets the outbox when the table stops being global. Every record and stamp may then be
    /// deleted.
    pub fn end(&mut self) {
        *self = Self { own: self.own, next: self.next, floor: u64::MAX, ..Self::default() };
    }

    /// Returns the stamp for a client's write.
    #[must_use]
    pub fn stamp(&self, stored: Option<Stamp>, now: u64) -> Stamp {
        stored.unwrap_or_default().next(now.max(self.sealed), self.own)
    }

    /// Returns whether the group may remove expired items now.
    ///
    /// It may not while its floor is behind the sealed time. The removal would need a stamp from
    /// that time on, and would then outrank an earlier renewal that has not arrived yet.
    #[must_use]
    pub fn may_expire(&self) -> bool {
        self.links.is_empty() || self.floor >= self.sealed
    }

    /// Returns the stamp for the removal of an expired item, whose own stamp is `stored`. The group
    /// [must be allowed](Self::may_expire) to remove it.
    ///
    /// The stamp names the expired version: it outranks that version, and no later one
    /// (`GLOBAL-20`). For a version from before the floor, it is the lowest stamp of the floor's
    /// time, because no write from before that time is still on its way.
    #[must_use]
    pub fn expiry_stamp(&self, stored: Option<Stamp>) -> Stamp {
        stored.unwrap_or_default().successor().max(Stamp { time: self.sealed, origin: MemberId(0) })
    }

    /// Adds the record of a local write to the log, and returns its position.
    pub fn append(&mut self, bytes: u64) -> u64 {
        self.next += bytes;
        self.next - bytes
    }

    /// Returns whether the group accepts records from `sender`. A closed group accepts none,
    /// because it could be deleted before it has passed them on.
    #[must_use]
    pub fn listens_to(&self, sender: MemberId) -> bool {
        !self.is_closed && self.links.contains_key(&sender)
    }

    /// Returns whether a received record with the stamp `record` replaces the group's version of
    /// its key. `stored` is the local stamp, if any, and `has_item` says whether there is a local
    /// item.
    #[must_use]
    pub fn admits(&self, record: Stamp, stored: Option<Stamp>, has_item: bool) -> bool {
        !self.is_obsolete(record) && Some(record) > stored.or(has_item.then(Stamp::default))
    }

    /// Whether a stamp may be deleted.
    #[must_use]
    pub fn is_obsolete(&self, stamp: Stamp) -> bool {
        stamp.time < self.floor
    }

    /// Returns the first log position that some region still needs. Earlier records may be deleted.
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

    /// Drops each backlog that exceeds `bytes_max` bytes, and starts a resend instead. The stamps
    /// cover everything that the region lacks, including deletes.
    pub fn shed(&mut self, bytes_max: u64) {
        for link in self.links.values_mut().filter(|it| self.next - it.cursor > bytes_max) {
            link.cursor = self.next;
            link.begin(Pass::Resend);
        }
    }

    /// Drops long backlogs like [`Self::shed`], but queues the resend until the running passes have
    /// ended. Otherwise a backlog that overflows repeatedly would keep restarting a pass, which
    /// would never reach its later keys.
    pub fn shed_in_turn(&mut self, bytes_max: u64) {
        for link in self.links.values_mut() {
            if !link.passes.is_empty() && self.next > link.cursor.saturating_add(bytes_max) {
                link.passes.insert(Pass::Queued, Vec::new());
                link.cursor = self.next;
            }
        }
        self.shed(bytes_max);
    }

    /// Starts a resend to every region except `silent`, which has stopped answering and whose last
    /// writes may have reached only this region. The call is ignored unless `number` is higher than
    /// that of the previous relay.
    pub fn relay(&mut self, number: u64, silent: MemberId) {
        if number > self.relayed {
            self.relayed = number;
            self.links
                .iter_mut()
                .filter(|it| *it.0 != silent)
                .for_each(|it| it.1.begin(Pass::Resend));
        }
    }

    /// Returns the outbox for a child group that takes over some of the keys, with their stamps.
    /// The child resends its keys to every region that has a backlog. The log stays with this
    /// group, but if the backlog is dropped later, this group can no longer resend the child's
    /// keys.
    #[must_use]
    pub fn fork(&self) -> Self {
        let mut child = self.clone();
        child.shed(0);
        debug_assert!(
            child.needed_from() == child.next,
            "a child needs records that stay with its parent"
        );
        child
    }

    /// Seals `time`: from now on, no new write gets a stamp with an earlier time.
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

    /// Returns the group's progress. While the group `has_locks`, no peer counts as drained,
    /// because a prepared transaction may still write to a closed group.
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
