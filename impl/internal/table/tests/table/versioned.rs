//! Runs commands and reads in the types of one wire format, by the rules of that version.

use ringleader_core::ids::LogIndex;
use ringleader_storage::engine::Engine;
use ringleader_table::request::Found;
use ringleader_table::wire::{VersionedRead, v1, v2, v3};
use ringleader_table::{TableError, Tables};

type Result<T, E> = std::result::Result<T, TableError<<E as Engine>::Error>>;

pub(crate) trait Versioned<E: Engine> {
    fn apply_v1(&mut self, index: LogIndex, command: &v1::Command) -> Result<v1::AnswerV1, E>;
    fn apply_v2(&mut self, index: LogIndex, command: &v2::Command) -> Result<v2::AnswerV2, E>;
    fn apply_v3(&mut self, index: LogIndex, command: &v3::Command) -> Result<v3::AnswerV3, E>;
    fn read_v1(&self, read: &v1::Read) -> Result<v1::Found, E>;
    fn read_v2(&self, read: &v2::Read) -> Result<v2::Found, E>;
    fn read_v3(&self, read: &v3::Read) -> Result<v3::Found, E>;
}

impl<E: Engine> Versioned<E> for Tables<E> {
    fn apply_v1(&mut self, index: LogIndex, command: &v1::Command) -> Result<v1::AnswerV1, E> {
        Ok(self.execute(index, &command.clone().into())?.try_into().unwrap())
    }

    fn apply_v2(&mut self, index: LogIndex, command: &v2::Command) -> Result<v2::AnswerV2, E> {
        Ok(self.execute(index, &command.clone().into())?.try_into().unwrap())
    }

    fn apply_v3(&mut self, index: LogIndex, command: &v3::Command) -> Result<v3::AnswerV3, E> {
        Ok(self.execute(index, &command.clone().into())?.into())
    }

    fn read_v1(&self, read: &v1::Read) -> Result<v1::Found, E> {
        Ok(found(self, &read.clone().into())?.try_into().unwrap())
    }

    fn read_v2(&self, read: &v2::Read) -> Result<v2::Found, E> {
        Ok(found(self, &read.clone().into())?.try_into().unwrap())
    }

    fn read_v3(&self, read: &v3::Read) -> Result<v3::Found, E> {
        Ok(found(self, &read.clone().into())?.into())
    }
}

fn found<E: Engine>(tables: &Tables<E>, read: &VersionedRead) -> Result<Found, E> {
    Ok(read.finish(tables.collect(read, false)?))
}
