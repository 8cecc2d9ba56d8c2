//! Applies the control plane's log entry, which [`control::entry`](crate::control::entry) encodes.

use crate::entry::{CommandAnswer, decoded, state_error};
use ringleader_core::ids::LogIndex;
use ringleader_protocols::control::{Counters, Record, State, Update};
use ringleader_replica::StateError;
use ringleader_storage::engine::Engine;
use ringleader_table::Tables;
use ringleader_wire::codec;
use ringleader_wire::limits::COMMAND_LENGTH_MAX;

/// The first byte of the entry.
pub(crate) const TAG: u8 = 0x84;

/// Decodes a stored record of the control plane.
pub(crate) fn record(bytes: &[u8]) -> Result<Record, StateError> {
    codec::decode(bytes, COMMAND_LENGTH_MAX).map_err(StateError::new)
}

/// Applies the entry at `index`. `content` is the entry without its tag byte.
pub(crate) fn apply<E: Engine>(
    tables: &mut Tables<E>,
    index: LogIndex,
    content: &[u8],
) -> Result<CommandAnswer, StateError> {
    let update: Update = decoded(index, content)?;
    let mut state = State::default();
    let counters = Record::Counters(Counters::default()).key();
    if let Some(stored) = tables.control_record(&counters).map_err(state_error::<E>)? {
        state.insert(record(&stored)?);
    }
    let took_effect = update.applies_to(state.counters.revision);
    let mut changes = Vec::new();
    for record in update.records.iter().filter(|_| took_effect) {
        let bytes = codec::encode(record, COMMAND_LENGTH_MAX).map_err(StateError::new)?;
        changes.push((record.key(), (!record.is_deletion()).then_some(bytes)));
    }
    tables.apply_control_records(index, changes).map_err(state_error::<E>)?;
    Ok(CommandAnswer::Control { took_effect })
}
