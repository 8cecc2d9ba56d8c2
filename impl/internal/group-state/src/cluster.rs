//! The log entry that fixes the cluster id and raises the feature level, and the record that it writes.

use crate::entry::{decoded, state_error, unsupported};
use ringleader_core::ids::LogIndex;
use ringleader_replica::StateError;
use ringleader_storage::engine::Engine;
use ringleader_table::Tables;
use ringleader_wire::cluster::{FeatureLevel, Identity};
use ringleader_wire::limits::COMMAND_LENGTH_MAX;
use ringleader_wire::{Command, codec};

/// The first byte of the entry.
pub(crate) const TAG: u8 = 0x81;

/// Returns the log entry that proposes `identity`. The first cluster id that is applied is kept,
/// and the level never falls, so any node may propose the entry any number of times.
#[must_use]
pub fn raise(identity: Identity) -> Command {
    [&[TAG][..], &encoded(identity)].concat().into()
}

fn encoded(identity: Identity) -> Vec<u8> {
    codec::encode(&identity, COMMAND_LENGTH_MAX).expect("an identity is a few bytes long")
}

/// Returns the identity that the applied entries have recorded.
pub(crate) fn recorded<E: Engine>(tables: &Tables<E>) -> Result<Identity, StateError> {
    match tables.cluster_record().map_err(state_error::<E>)? {
        None => Ok(Identity::new(None, FeatureLevel::new(1))),
        Some(record) => codec::decode(&record, COMMAND_LENGTH_MAX).map_err(StateError::new),
    }
}

/// Applies the entry at `index`. `content` is the entry without its tag byte.
pub(crate) fn apply<E: Engine>(
    tables: &mut Tables<E>,
    index: LogIndex,
    content: &[u8],
) -> Result<(), StateError> {
    let proposed: Identity = decoded(index, content)?;
    if proposed.level > FeatureLevel::SUPPORTED {
        return Err(unsupported(index, &format!("it raises the level to {}", proposed.level)));
    }
    let record = encoded(recorded(tables)?.merged(proposed));
    tables.apply_cluster_record(index, record).map_err(state_error::<E>)
}
