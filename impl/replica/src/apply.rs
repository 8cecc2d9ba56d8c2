//! Applies committed entries and answers reads, without waiting for a disk.
//!
//! A state machine that has to wait for its disk returns [`StateError::pending`]. The replica then
//! sets that entry or read aside until [`Replica::resume`] is called, and continues to replicate.
//! After such a cache miss the replica prefetches the data for the following entries, so that their
//! disk reads overlap with each other and with replication.

use crate::action::Outcome;
use crate::limits::{
    APPLY_ENTRIES_MAX, PREFETCH_AHEAD, PREFETCH_ENTRIES, UNAPPLIED_BYTES_MAX,
    UNAPPLIED_ENTRY_OVERHEAD, UNAPPLIED_TIME_MAX,
};
use crate::replica::{Asked, Open, Replica};
use crate::state::{Fork, ReplicatedState, StateError, unless_pending};
use ringleader_core::group::{Entry, Payload, Told};
use ringleader_core::ids::{LogIndex, RequestId, Tick};
use ringleader_core::machine::Input;
use ringleader_wire::Command;

/// A replica's progress in applying entries to its state machine.
#[derive(Debug, Default)]
pub(crate) struct Applying {
    /// Whether the next entry is waiting for the disk.
    is_pending: bool,
    /// Whether the host has paused applying because its store is full.
    pub(crate) is_paused: bool,
    /// Reads that wait for the disk.
    pub(crate) waiting_reads: Vec<RequestId>,
    /// The last entry that was prefetched.
    prefetched: LogIndex,
    /// The last entry to prefetch. The limit moves forward whenever an entry has to wait for the
    /// disk.
    prefetch_upto: LogIndex,
    /// The memory that unapplied entries occupy, in bytes. Truncated entries stay in this count
    /// until the whole log has been applied, which resets it.
    pub(crate) unapplied_bytes: usize,
    /// A moving average of the size of an entry.
    pub(crate) entry_bytes: usize,
    /// When the next entry first had to wait, for the disk or for a computation.
    waits_since: Option<Tick>,
    /// A moving average of how long an entry waits, in microseconds.
    entry_wait: u64,
    /// The new groups that applied entries have forked off. The host takes them after each call.
    pub(crate) forks: Vec<Fork>,
}

impl Applying {
    pub(crate) fn appended(&mut self, entries: &[Entry<Command>]) {
        let bytes: usize = entries.iter().map(bytes_of).sum();
        self.unapplied_bytes += bytes;
        self.entry_bytes = (7 * self.entry_bytes + bytes / entries.len().max(1)) / 8;
    }
}

fn bytes_of(entry: &Entry<Command>) -> usize {
    let command = if let Payload::Command(command) = &entry.payload { command.len() } else { 0 };
    UNAPPLIED_ENTRY_OVERHEAD + command
}

impl<S: ReplicatedState> Replica<S> {
    /// Applies a bounded number of the committed entries that are not yet applied. Returns whether
    /// work is left.
    ///
    /// # Errors
    /// When the state machine's storage fails. The replica must not be used any more.
    pub fn apply(&mut self, now: Tick) -> Result<bool, StateError> {
        self.apply_while(now, || true)
    }

    /// Applies committed entries and answers ready reads, one at a time, until `more` returns
    /// false. Each call applies at least one entry and answers at least one read, if there are any,
    /// so that entries and reads cannot starve each other.
    ///
    /// Returns whether work is left that does not have to wait for the disk. Such work is an entry
    /// to apply, a ready read, or a part to skip while resuming a snapshot transfer.
    ///
    /// # Errors
    /// When the state machine's storage fails. The replica must not be used any more.
    pub fn apply_while(
        &mut self,
        now: Tick,
        mut more: impl FnMut() -> bool,
    ) -> Result<bool, StateError> {
        if self.is_halted() {
            return Ok(false);
        }
        if self.group.is_log_replica() {
            return self.release_committed(now).map(|()| false);
        }
        if self.can_apply() {
            let limit = LogIndex(self.apply_upto.0.min(self.applied.0 + APPLY_ENTRIES_MAX));
            self.apply_next(now, &mut more)?;
            while self.applied < limit && !self.applying.is_pending && more() {
                self.apply_next(now, &mut more)?;
            }
            let upto = self.applied;
            let peers = self.group.voters().iter().chain(self.group.learner());
            let peers = peers.chain(self.group.lasting_learners().iter());
            let matched = peers.filter_map(|peer| Some(self.group.progress(peer)?.matched));
            self.stored.held_by_all(matched.min().unwrap_or(upto));
            self.feed(now, Input::Told(Told::Applied(upto)))?;
        }
        if self.applied == self.group.log().last() {
            self.applying.unapplied_bytes = 0;
        }
        self.prefetch();
        self.poll_checkpoint(now)?;
        self.answer_reads(&mut more)?;
        Ok(self.can_apply() || !self.ready_reads.is_empty() || self.snapshots.can_seek())
    }

    /// Makes the next [`Replica::apply`] retry the calls that returned [`StateError::pending`]. A
    /// driver calls this when the state machine's storage has made progress.
    pub(crate) fn resume(&mut self) {
        self.applying.is_pending = false;
        for id in self.applying.waiting_reads.drain(..).rev() {
            self.ready_reads.push_front(id);
        }
    }

    /// Returns whether an entry, a read or snapshot work is waiting for the state machine's
    /// storage.
    #[must_use]
    pub(crate) fn is_pending(&self) -> bool {
        let Applying { is_pending, is_paused, waiting_reads, .. } = &self.applying;
        let is_held_up = (*is_pending || *is_paused) && self.applied < self.apply_upto;
        is_held_up || !waiting_reads.is_empty() || self.snapshots.is_pending()
    }

    /// Returns whether the unapplied entries take too much memory, or would take too long at the
    /// recent pace. A new write would then time out, with an unknown outcome.
    pub(crate) fn has_backlog(&self) -> bool {
        let last = self.group.log().last().0 + self.writes.len() as u64;
        let entries = last.saturating_sub(self.applied.0);
        self.applying.unapplied_bytes > UNAPPLIED_BYTES_MAX
            || entries.saturating_mul(self.applying.entry_wait) > UNAPPLIED_TIME_MAX.0
    }

    fn can_apply(&self) -> bool {
        self.applied < self.apply_upto && !self.applying.is_pending && !self.applying.is_paused
    }

    /// Drops a log replica's committed entries from memory, so that they remain only on disk.
    /// Otherwise they would pile up, because the log is not trimmed while a storage replica is
    /// down.
    fn release_committed(&mut self, now: Tick) -> Result<(), StateError> {
        self.applying.unapplied_bytes = 0;
        let upto = self.group.releasable();
        if upto <= self.group.log().released() {
            return Ok(());
        }
        self.feed(now, Input::Told(Told::Applied(upto)))
    }

    fn prefetch(&mut self) {
        let Applying { prefetched, prefetch_upto, .. } = &mut self.applying;
        let log = self.group.log();
        let upto = log.last().min(*prefetch_upto).0.min(self.applied.0 + PREFETCH_AHEAD);
        for index in (self.applied.max(*prefetched).0 + 1..=upto).map(LogIndex) {
            if let Some(Payload::Command(command)) = log.payload(index) {
                self.state.prefetch(command);
            }
            *prefetched = index;
        }
    }

    /// Passes to the state machine the configuration that is in effect after the last applied
    /// entry.
    pub(crate) fn tell_members(&mut self) {
        let logged = self.group.log().members_at(self.applied).map(|(_, members)| members);
        self.state.set_members(logged.unwrap_or_else(|| self.group.first_members()));
    }

    fn apply_next(&mut self, now: Tick, more: &mut impl FnMut() -> bool) -> Result<(), StateError> {
        let index = self.applied.next();
        let entry = self.group.log().entry(index).expect("entries are held until applied");
        match &entry.payload {
            Payload::NoOp => {}
            // Only the state machine needs this update. Raft has used the configuration since the
            // entry was appended.
            Payload::Members(members) => {
                self.state.set_members(*members);
                if let Some(id) = self.answers.remove(&index) {
                    self.reply(id, Outcome::Done(Command::default()));
                }
            }
            Payload::Command(command) => {
                let applied = match self.state.advance(index, command, more) {
                    Ok(true) => self.apply_command(index, command),
                    Ok(false) => return Ok(()),
                    Err(error) => Err(error),
                };
                if unless_pending(applied)?.is_none() {
                    self.applying.is_pending = true;
                    self.applying.waits_since.get_or_insert(now);
                    self.applying.prefetch_upto = LogIndex(index.0 + PREFETCH_ENTRIES);
                    return Ok(());
                }
                self.applying.forks.extend(self.state.take_fork());
                self.snapshots.applied(command.len());
            }
        }
        let unapplied = &mut self.applying.unapplied_bytes;
        *unapplied = unapplied.saturating_sub(bytes_of(&entry));
        let waited = self.applying.waits_since.take().map_or(0, |it| now.0.saturating_sub(it.0));
        self.applying.entry_wait = (7 * self.applying.entry_wait + waited) / 8;
        self.applied = index;
        self.stored.keep(index, entry);
        Ok(())
    }

    fn apply_command(&mut self, index: LogIndex, command: &Command) -> Result<(), StateError> {
        match self.answers.get(&index).copied() {
            Some(id) => {
                let answer = self.state.apply(index, command)?;
                self.answers.remove(&index);
                self.reply(id, Outcome::Done(answer));
                Ok(())
            }
            None => self.state.apply_unasked(index, command),
        }
    }

    /// Makes the reads behind a request of the Raft machine wait until `index` is applied, except
    /// for those that need only that index.
    pub(crate) fn on_read_index(&mut self, request: RequestId, index: LogIndex) {
        for id in self.read_batches.take(request) {
            if let Some(Open { asked: Asked::Read { query }, .. }) = self.open.get(&id)
                && let Some(answer) = S::answer_by_index(query, index)
            {
                self.reply(id, Outcome::Done(answer));
            } else {
                self.reads.entry(index).or_default().push(id);
            }
        }
    }

    /// Answers the reads whose read index has been applied. Answers at least one such read, and
    /// continues while `more` returns true.
    pub(crate) fn answer_reads(
        &mut self,
        more: &mut impl FnMut() -> bool,
    ) -> Result<(), StateError> {
        while let Some(first) = self.reads.first_entry().filter(|it| *it.key() <= self.applied) {
            self.ready_reads.extend(first.remove());
        }
        if self.snapshots.is_swapping() {
            self.applying.waiting_reads.extend(self.ready_reads.drain(..));
        }
        while let Some(id) = self.ready_reads.pop_front() {
            let Some(Open { asked: Asked::Read { query }, .. }) = self.open.get(&id) else {
                panic!("request {} is answered as a read and is none", id.0);
            };
            match unless_pending(self.state.read(query))? {
                Some(answer) => self.reply(id, Outcome::Done(answer)),
                None => self.applying.waiting_reads.push(id),
            }
            if self.ready_reads.is_empty() || !more() {
                break;
            }
        }
        Ok(())
    }
}
