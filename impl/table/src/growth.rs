//! Which commands add data, so that a node whose disk is full can refuse them and take the others.

use crate::{Command, changes, two_phase, v2, v3};
use ringleader_item::{BatchedWrite, TransactPart, TransactWrite};

fn transaction_adds_data(write: &TransactWrite) -> bool {
    write.parts.iter().any(|part| match part {
        TransactPart::Put(_) => true,
        TransactPart::Update(update) => !update.update.only_removes(),
        TransactPart::Check(_) | TransactPart::Delete(_) => false,
    })
}

impl v3::Operation {
    /// Whether this stores items or index entries. Deletions, changes of tables, and the steps that finish
    /// a prepared transaction do not count.
    #[must_use]
    pub fn adds_data(&self) -> bool {
        match self {
            Self::Base(v2::Operation::Base(Command::Put(_))) => true,
            Self::Base(v2::Operation::Base(Command::Update(update))) => {
                !update.update.only_removes()
            }
            Self::Base(v2::Operation::Base(Command::WriteBatch(batch))) => {
                batch.tables.values().flatten().any(|write| matches!(write, BatchedWrite::Put(_)))
            }
            Self::Base(v2::Operation::Base(Command::Transact { write, .. }))
            | Self::TwoPhase(two_phase::Operation::Prepare { write, .. }) => {
                transaction_adds_data(write)
            }
            Self::Changes(changes::Operation::Deliver(delivery)) => {
                delivery.updates.iter().any(|update| update.entry.is_some())
            }
            Self::Base(_) | Self::Partition(_) | Self::Changes(_) | Self::TwoPhase(_) => false,
        }
    }

    /// Whether deletions wait behind this, so that it may add data to a full disk's reserve. A table keeps a
    /// deleted item until its indexes have received all earlier changes.
    #[must_use]
    pub fn may_use_reserve(&self) -> bool {
        matches!(self, Self::Changes(changes::Operation::Deliver(_)))
    }
}
