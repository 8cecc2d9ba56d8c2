//! Adapters that accept commands and reads in the types of a specific wire format. Each adapter
//! copies its request.

use crate::item::batch::check_batch_with;
use crate::state::{TableError, Tables};
use crate::wire::{v1, v2, v3};
use ringleader_core::ids::LogIndex;
use ringleader_core::machine::StateMachine;
use ringleader_item::{BatchWrite, Refusal, TableDescription, TableName, TableOptions};
use ringleader_storage::engine::Engine;

const SAME_VERSION: &str = "a result can be expressed in the version of its request";

#[doc(hidden)]
impl<E: Engine> Tables<E> {
    /// [`Tables::execute`] for version 1.
    pub fn apply(
        &mut self,
        index: LogIndex,
        command: &v1::Command,
    ) -> Result<v1::Answer, TableError<E::Error>> {
        Ok(self.execute(index, &command.clone().into())?.try_into().expect(SAME_VERSION))
    }

    /// [`Tables::execute`] for version 2.
    pub fn apply_v2(
        &mut self,
        index: LogIndex,
        command: &v2::Command,
    ) -> Result<v2::Answer, TableError<E::Error>> {
        Ok(self.execute(index, &command.clone().into())?.try_into().expect(SAME_VERSION))
    }

    /// [`Tables::execute`] for version 3.
    pub fn apply_v3(
        &mut self,
        index: LogIndex,
        command: &v3::Command,
    ) -> Result<v3::Answer, TableError<E::Error>> {
        Ok(self.execute(index, &command.clone().into())?.into())
    }

    /// [`Tables::lookup`] for version 1.
    pub fn read(&self, read: &v1::Read) -> Result<v1::Found, TableError<E::Error>> {
        Ok(self.lookup_versioned(&read.clone().into())?.try_into().expect(SAME_VERSION))
    }

    /// [`Tables::lookup`] for version 2.
    pub fn read_v2(&self, read: &v2::Read) -> Result<v2::Found, TableError<E::Error>> {
        Ok(self.lookup_versioned(&read.clone().into())?.try_into().expect(SAME_VERSION))
    }

    /// [`Tables::lookup`] for version 3.
    pub fn read_v3(&self, read: &v3::Read) -> Result<v3::Found, TableError<E::Error>> {
        Ok(self.lookup_versioned(&read.clone().into())?.into())
    }

    /// [`Tables::prefetch_operation`] for version 1.
    pub fn prefetch(&self, command: &v1::Command) {
        self.prefetch_operation(&command.clone().into());
    }
}

#[doc(hidden)]
impl<E: Engine> StateMachine for Tables<E> {
    type Command = v1::Command;
    type Answer = Result<v1::Answer, TableError<E::Error>>;

    fn apply(&mut self, index: LogIndex, command: &v1::Command) -> Self::Answer {
        Self::apply(self, index, command)
    }
}

/// [`check_batch_with`] for tables without options.
///
/// # Errors
/// With the first problem that is found.
pub fn check_batch(
    batch: &BatchWrite,
    find: impl Fn(&TableName) -> Result<TableDescription, Refusal>,
) -> Result<(), Refusal> {
    let options = TableOptions::default();
    check_batch_with(batch, |name| Ok((find(name)?, &options)))
}
