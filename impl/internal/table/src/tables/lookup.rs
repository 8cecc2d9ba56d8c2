//! Dispatches a read to the code that evaluates it. Each read sees a single applied state.

use crate::item::read::Holders;
use crate::request::two_phase::{self, ItemState};
use crate::request::{Found, Read, Version};
use crate::state::{Stop, TableError, Tables};
use crate::wire::VersionedRead;
use ringleader_storage::engine::Engine;

/// What a read has copied from the tables. A page in it is not filtered yet.
#[derive(Debug)]
pub struct Collected(Found);

impl VersionedRead {
    /// Returns the read's result. This may take long, and needs no tables.
    #[must_use]
    pub fn finish(&self, Collected(mut found): Collected) -> Found {
        self.read.refine(&mut found);
        self.restrict(&mut found);
        found
    }
}

impl<E: Engine> Tables<E> {
    /// Evaluates a read on the applied state.
    ///
    /// # Errors
    /// Fails if the engine fails or holds damaged bytes, or if the read needs keys that have not
    /// been loaded into memory yet.
    pub fn lookup(&self, read: &Read) -> Result<Found, TableError<E::Error>> {
        self.lookup_within(read, usize::MAX)
    }

    /// Evaluates a read, unless that takes more than the [inline work](Tables::set_inline_work).
    ///
    /// # Errors
    /// As [`Tables::lookup`], or [`TableError::Long`].
    pub fn lookup_short(&self, read: &Read) -> Result<Found, TableError<E::Error>> {
        self.lookup_within(read, self.inline_work)
    }

    fn lookup_within(&self, read: &Read, work_max: usize) -> Result<Found, TableError<E::Error>> {
        let mut found = self.collect_as(Version::V3, read, work_max)?;
        read.refine(&mut found);
        Ok(found)
    }

    /// Collects what a decoded read needs from the applied state, by the rules of its version.
    /// [`VersionedRead::finish`] turns that into the read's result.
    ///
    /// # Errors
    /// As [`Tables::lookup_short`] if `is_short` is set, and otherwise as [`Tables::lookup`].
    pub fn collect(
        &self,
        read: &VersionedRead,
        is_short: bool,
    ) -> Result<Collected, TableError<E::Error>> {
        let work_max = if is_short { self.inline_work } else { usize::MAX };
        self.collect_as(read.version, &read.read, work_max).map(Collected)
    }

    fn collect_as(
        &self,
        version: Version,
        read: &Read,
        work_max: usize,
    ) -> Result<Found, TableError<E::Error>> {
        self.check_loaded()?;
        let valid = if version == Version::V1 { Ok(()) } else { self.validate(read) };
        let before = self.engine.effort();
        let found = valid
            .and_then(|()| self.gathering(|| self.evaluate_read(read, None, work_max)))
            .or_else(Stop::found);
        self.meter.count_read(before, self.engine.effort());
        // A pending read is repeated, so its accesses do not count yet.
        self.samplers.settle(found.is_ok());
        found
    }

    /// Dispatches a read. If `holders` is given, only the locks of those transactions block a read
    /// of items by key.
    fn evaluate_read(
        &self,
        read: &Read,
        holders: Holders<'_>,
        work_max: usize,
    ) -> Result<Found, Stop<E::Error>> {
        match read {
            Read::Item(get) => self.item(get, holders),
            Read::Items { batch, size_max } => self.items(batch, *size_max, holders),
            Read::Moment(gets) => {
                self.moment(gets, None).map(|(items, consumed)| Found::Moment { items, consumed })
            }
            Read::Query(query) => self.query(query, work_max),
            Read::Scan(scan) => self.scan(scan, work_max),
            Read::Table(name) => Ok(Found::Table(Box::new(self.details(self.find(name)?)))),
            Read::Tables(list) => Ok(self.list(list)),
            Read::Applied => Ok(Found::Applied(self.applied().0)),
            Read::Maintenance { now_unix_ms } => {
                self.maintenance(*now_unix_ms).map(Found::Maintenance)
            }
            Read::Partition(read) => self.read_partition(read, work_max).map(Found::Partition),
            Read::Changes(read) => self.read_changes(read).map(Found::Changes),
            Read::Backup(read) => self.read_backup(read).map(Found::Backup),
            Read::Global(read) => self.read_global(read).map(Found::Global),
            Read::Compare(read) => self.read_check(read).map(Found::Check),
            Read::Observe(gets) => self.observe(gets).map(Found::TwoPhase),
            Read::Confirm(gets, read_at) => self.states_of(gets, *read_at).map(|states| {
                let is_unchanged = states.iter().all(|it| *it == ItemState::Unchanged);
                Found::TwoPhase(two_phase::Found::Confirmed(is_unchanged))
            }),
            Read::Check(gets, read_at) => {
                self.states_of(gets, *read_at).map(two_phase::Found::Checked).map(Found::TwoPhase)
            }
            Read::Outcome(transaction, primary) => {
                self.outcome(*transaction, primary).map(Found::TwoPhase)
            }
            Read::Holders(read) => self.holders(read).map(Found::TwoPhase),
            Read::After(read, holders) => self.evaluate_read(read, Some(holders), work_max),
        }
    }
}
