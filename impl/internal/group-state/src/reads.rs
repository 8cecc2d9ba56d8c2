//! Answers the queries that reach a replica.
//!
//! A short query is answered at once. To a long one, the replica returns the query itself, which no
//! answer resembles. The node then runs it as a [`LongQuery`], mostly on other threads.

use crate::codec::{self, POSITIONED_TAG, VERSION_3_TAG};
use crate::entry::{ReadAnswer, encoded, state_error};
use crate::replicated::TableState;
use ringleader_item::TableName;
use ringleader_protocols::session_token::Position;
use ringleader_replica::{LongRead, StateError};
use ringleader_storage::engine::Engine;
use ringleader_table::request::Read;
use ringleader_table::wire::VersionedRead;
use ringleader_table::{Collected, TableError, Tables};
use ringleader_wire::Command;

/// A decoded read, and the tables for which it asks for the replica's positions.
type Decoded = (VersionedRead, Vec<TableName>);

/// What a read has taken from one applied state.
type Taken = (Collected, Vec<Option<Position>>);

/// Returns whether the bytes are a query of the current version. Older ones are never declined.
fn is_query(bytes: &Command) -> bool {
    matches!(bytes.as_bytes(), [VERSION_3_TAG | POSITIONED_TAG, ..])
}

fn take<E: Engine>(
    tables: &Tables<E>,
    (read, named): &Decoded,
    is_short: bool,
) -> Result<Taken, TableError<E::Error>> {
    Ok((tables.collect(read, is_short)?, named.iter().map(|it| tables.position(it)).collect()))
}

/// Encodes the answer to a read, or to a query that could not be decoded.
fn answer(taken: Option<(&Decoded, Taken)>) -> Command {
    let answer = taken.map_or(ReadAnswer::NotUnderstood, |((read, _), (collected, positions))| {
        let found = read.finish(collected);
        if positions.is_empty() {
            ReadAnswer::new(read.version(), found)
        } else {
            ReadAnswer::Positioned(Box::new(found.into()), positions)
        }
    });
    encoded(&answer, &ReadAnswer::TooLong)
}

/// Returns the answer to a query, or the query itself if it takes more than `inline_work`.
pub(crate) fn answer_if_short<E: Engine>(
    tables: &Tables<E>,
    query: &Command,
    inline_work: usize,
) -> Result<Command, StateError> {
    let work = if is_query(query) { inline_work } else { usize::MAX };
    let Some(decoded) = codec::if_short(query.as_bytes(), work, codec::decode_read) else {
        return Ok(query.clone());
    };
    let Ok(decoded) = decoded else { return Ok(answer(None)) };
    match take(tables, &decoded, is_query(query)) {
        Err(TableError::Long) => Ok(query.clone()),
        taken => Ok(answer(Some((&decoded, taken.map_err(state_error::<E>)?)))),
    }
}

/// A query that [`answer_if_short`] has declined.
pub(crate) struct LongQuery {
    query: Command,
    decoded: Option<Decoded>,
    taken: Option<Taken>,
}

impl LongQuery {
    /// Returns the query that a replica's answer declines, if it does.
    pub(crate) fn of(answer: &Command) -> Option<Self> {
        is_query(answer).then(|| Self { query: answer.clone(), decoded: None, taken: None })
    }
}

impl<E: Engine> LongRead<TableState<E>> for LongQuery {
    fn decode(&mut self) -> (String, bool) {
        self.decoded = codec::decode_read(self.query.as_bytes()).ok();
        let read = self.decoded.as_ref().map(|(read, _)| read.read());
        let table = read.and_then(Read::page).map_or_default(|(table, ..)| table.to_string());
        (table, matches!(read, Some(Read::Scan(_) | Read::Partition(_))))
    }

    fn collect(&mut self, state: &TableState<E>) -> Result<(), StateError> {
        let taken = self.decoded.as_ref().map(|it| take(state.tables(), it, false));
        self.taken = taken.transpose().map_err(state_error::<E>)?;
        Ok(())
    }

    fn finish(self: Box<Self>) -> Command {
        answer(self.decoded.as_ref().zip(self.taken))
    }
}
