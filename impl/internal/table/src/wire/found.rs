//! Converts the results of reads from and to each version.

use super::{NEEDS_V2, NEEDS_V3, NeedsVersion, refusal_of, v1, v2, v3};
use crate::request::Found;

impl From<v1::Found> for Found {
    fn from(found: v1::Found) -> Self {
        match found {
            v1::Found::Item { item, consumed } => Self::Item { item, consumed },
            v1::Found::Items { found, unprocessed, consumed } => {
                Self::Items { found, unprocessed, consumed }
            }
            v1::Found::Moment { items, consumed } => Self::Moment { items, consumed },
            v1::Found::Page { page, consumed } => Self::Page { page, consumed },
            v1::Found::Table(report) => Self::Table(Box::new((*report).into())),
            v1::Found::Tables { names, last } => Self::Tables { names, last },
            v1::Found::Upkeep(command) => Self::Maintenance(command.map(Into::into)),
            v1::Found::Refused(refusal) => Self::Rejected(refusal.into()),
        }
    }
}

impl From<v2::Found> for Found {
    fn from(found: v2::Found) -> Self {
        match found {
            v2::Found::Base(found) => found.into(),
            v2::Found::Table(table) => Self::Table(table),
            v2::Found::Applied(index) => Self::Applied(index),
            v2::Found::Maintenance(operation) => Self::Maintenance(operation.map(Into::into)),
            v2::Found::Rejected(rejection) => Self::Rejected(rejection),
            v2::Found::Moved(redirect) => Self::Moved(redirect),
        }
    }
}

impl From<v3::Found> for Found {
    fn from(found: v3::Found) -> Self {
        match found {
            v3::Found::Base(it) => it.into(),
            v3::Found::Partition(it) => Self::Partition(it),
            v3::Found::Changes(it) => Self::Changes(it),
            v3::Found::Backup(it) => Self::Backup(it),
            v3::Found::Global(it) => Self::Global(it),
            v3::Found::Check(it) => Self::Check(it),
            v3::Found::TwoPhase(it) => Self::TwoPhase(it),
            v3::Found::Maintenance(it) => Self::Maintenance(Some((*it).into())),
        }
    }
}

impl From<Found> for v3::Found {
    fn from(found: Found) -> Self {
        let of_v1 = |found| Self::Base(v2::Found::Base(found));
        match found {
            Found::Item { item, consumed } => of_v1(v1::Found::Item { item, consumed }),
            Found::Items { found, unprocessed, consumed } => {
                of_v1(v1::Found::Items { found, unprocessed, consumed })
            }
            Found::Moment { items, consumed } => of_v1(v1::Found::Moment { items, consumed }),
            Found::Page { page, consumed } => of_v1(v1::Found::Page { page, consumed }),
            Found::Tables { names, last } => of_v1(v1::Found::Tables { names, last }),
            Found::Table(table) => Self::Base(v2::Found::Table(table)),
            Found::Applied(index) => Self::Base(v2::Found::Applied(index)),
            Found::Maintenance(operation) => match operation.map(Into::into) {
                None => Self::Base(v2::Found::Maintenance(None)),
                Some(v3::Operation::Base(it)) => Self::Base(v2::Found::Maintenance(Some(it))),
                Some(it) => Self::Maintenance(Box::new(it)),
            },
            Found::Rejected(rejection) => Self::Base(v2::Found::Rejected(rejection)),
            Found::Moved(redirect) => Self::Base(v2::Found::Moved(redirect)),
            Found::Partition(it) => Self::Partition(it),
            Found::Changes(it) => Self::Changes(it),
            Found::Backup(it) => Self::Backup(it),
            Found::Global(it) => Self::Global(it),
            Found::Check(it) => Self::Check(it),
            Found::TwoPhase(it) => Self::TwoPhase(it),
        }
    }
}

impl TryFrom<Found> for v2::Found {
    type Error = NeedsVersion;

    fn try_from(found: Found) -> Result<Self, NeedsVersion> {
        if let v3::Found::Base(it) = found.into() { Ok(it) } else { Err(NEEDS_V3) }
    }
}

impl TryFrom<Found> for v1::Found {
    type Error = NeedsVersion;

    fn try_from(found: Found) -> Result<Self, NeedsVersion> {
        Ok(match found.try_into()? {
            v2::Found::Base(found) => found,
            v2::Found::Table(table) => Self::Table(Box::new(table.report)),
            v2::Found::Maintenance(None) => Self::Upkeep(None),
            v2::Found::Maintenance(Some(v2::Operation::Base(command))) => {
                Self::Upkeep(Some(command))
            }
            v2::Found::Rejected(rejection) => Self::Refused(refusal_of(rejection)),
            v2::Found::Moved(redirect) => Self::Refused(redirect.into_refusal()),
            v2::Found::Applied(_) | v2::Found::Maintenance(Some(_)) => return Err(NEEDS_V2),
        })
    }
}

impl From<v1::Found> for v2::Found {
    fn from(found: v1::Found) -> Self {
        Found::from(found).try_into().expect("version 2 has every result of version 1")
    }
}
