//! Converts reads from each version, and to the current one.

use super::{two_phase, v1, v2, v3};
use crate::request::{Found, Operation, Read, Version};

/// A decoded read, together with the wire format that determines the form of its result. See
/// [`Tables::collect`](crate::Tables::collect).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionedRead {
    pub(crate) read: Read,
    pub(crate) version: Version,
    /// Whether the read was in version 1 form, possibly wrapped in a later version.
    has_v1_form: bool,
}

impl VersionedRead {
    /// The version in which its result is expected.
    #[must_use]
    pub fn version(&self) -> Version {
        self.version
    }

    /// The read itself.
    #[must_use]
    pub fn read(&self) -> &Read {
        &self.read
    }

    /// Removes from a result what a version 1 read cannot ask for: a table's options, and the
    /// choice of a task.
    pub(crate) fn restrict(&self, found: &mut Found) {
        if !self.has_v1_form {
            return;
        }
        if let Found::Table(table) = found {
            table.options = ringleader_item::TableOptions::default();
        } else if let Found::Maintenance(Some(Operation::Advance { task, .. })) = found {
            *task = None;
        }
    }
}

impl From<v1::Read> for VersionedRead {
    fn from(read: v1::Read) -> Self {
        Self { version: Version::V1, ..v3::Read::from(read).into() }
    }
}

impl From<v2::Read> for VersionedRead {
    fn from(read: v2::Read) -> Self {
        Self { version: Version::V2, ..v3::Read::from(read).into() }
    }
}

impl From<v3::Read> for VersionedRead {
    fn from(read: v3::Read) -> Self {
        let has_v1_form = matches!(
            read,
            v3::Read::Base(v2::Read::Base(_)) | v3::Read::TwoPhase(two_phase::Read::After(..))
        );
        Self { read: read.into(), version: Version::V3, has_v1_form }
    }
}

impl From<v1::Read> for Read {
    fn from(read: v1::Read) -> Self {
        match read {
            v1::Read::Item(get) => Self::Item(get),
            v1::Read::Items { batch, size_max } => Self::Items { batch, size_max },
            v1::Read::Moment(gets) => Self::Moment(gets),
            v1::Read::Query(query) => Self::Query(query),
            v1::Read::Scan(scan) => Self::Scan(scan),
            v1::Read::Table(name) => Self::Table(name),
            v1::Read::Tables(list) => Self::Tables(list),
            v1::Read::Upkeep { now_unix_s } => {
                Self::Maintenance { now_unix_ms: now_unix_s.saturating_mul(1_000) }
            }
        }
    }
}

impl From<v2::Read> for Read {
    fn from(read: v2::Read) -> Self {
        match read {
            v2::Read::Base(read) => read.into(),
            v2::Read::Table(name) => Self::Table(name),
            v2::Read::Applied => Self::Applied,
            v2::Read::Maintenance { now_unix_ms } => Self::Maintenance { now_unix_ms },
        }
    }
}

impl From<v3::Read> for Read {
    fn from(read: v3::Read) -> Self {
        use two_phase::Read::{After, Check, Confirm, Holders, Observe, Outcome};
        match read {
            v3::Read::Base(it) => it.into(),
            v3::Read::Partition(it) => Self::Partition(it),
            v3::Read::Changes(it) => Self::Changes(it),
            v3::Read::Backup(it) => Self::Backup(it),
            v3::Read::Global(it) => Self::Global(it),
            v3::Read::Check(it) => Self::Compare(it),
            v3::Read::TwoPhase(Observe(gets)) => Self::Observe(gets),
            v3::Read::TwoPhase(Confirm(gets, read_at)) => Self::Confirm(gets, read_at),
            v3::Read::TwoPhase(Check(gets, read_at)) => Self::Check(gets, read_at),
            v3::Read::TwoPhase(Outcome(id, primary)) => Self::Outcome(id, primary),
            v3::Read::TwoPhase(Holders(read)) => Self::Holders(Box::new((*read).into())),
            v3::Read::TwoPhase(After(read, all)) => Self::After(Box::new((*read).into()), all),
        }
    }
}

impl From<Read> for v3::Read {
    fn from(read: Read) -> Self {
        use two_phase::Read::{After, Check, Confirm, Holders, Observe, Outcome};
        match read {
            Read::Item(get) => v1::Read::Item(get).into(),
            Read::Items { batch, size_max } => v1::Read::Items { batch, size_max }.into(),
            Read::Moment(gets) => v1::Read::Moment(gets).into(),
            Read::Query(query) => v1::Read::Query(query).into(),
            Read::Scan(scan) => v1::Read::Scan(scan).into(),
            Read::Table(name) => v2::Read::Table(name).into(),
            Read::Tables(list) => v1::Read::Tables(list).into(),
            Read::Applied => v2::Read::Applied.into(),
            Read::Maintenance { now_unix_ms } => v2::Read::Maintenance { now_unix_ms }.into(),
            Read::Partition(it) => Self::Partition(it),
            Read::Changes(it) => Self::Changes(it),
            Read::Backup(it) => Self::Backup(it),
            Read::Global(it) => Self::Global(it),
            Read::Compare(it) => Self::Check(it),
            Read::Observe(gets) => Self::TwoPhase(Observe(gets)),
            Read::Confirm(gets, read_at) => Self::TwoPhase(Confirm(gets, read_at)),
            Read::Check(gets, read_at) => Self::TwoPhase(Check(gets, read_at)),
            Read::Outcome(id, primary) => Self::TwoPhase(Outcome(id, primary)),
            Read::Holders(read) => waiting(*read, Holders),
            Read::After(read, all) => waiting(*read, |read| After(read, all)),
        }
    }
}

/// Wraps a read that waits for locks. Only reads that exist in version 1 can encounter a lock, so
/// any other read is sent unwrapped.
fn waiting(read: Read, wrap: impl FnOnce(Box<v1::Read>) -> two_phase::Read) -> v3::Read {
    let read = read.into();
    let v3::Read::Base(v2::Read::Base(inner)) = read else { return read };
    v3::Read::TwoPhase(wrap(Box::new(inner)))
}
