//! The update with which the control plane begins a new [`Era`].

use super::{Counters, Record, State, Update, Value};
use crate::history::Era;
use alloc::vec::Vec;

/// The minimum number of node ids that a new era skips, because the lost history may have assigned
/// ids that this history does not know.
const UNKNOWN_NODES_MAX: u64 = 32;

impl Era {
    /// Returns the update that moves the control plane's state into this era. The update gives
    /// every value a new version, so that no value can be mistaken for one from the lost history.
    #[must_use]
    pub fn begin(self, state: &State) -> Update {
        let Counters { revision: expected, next_node, next_group } = state.counters;
        let revision = self.floor().max(expected) + 1;
        let counters = Counters {
            revision,
            next_node: (next_node + UNKNOWN_NODES_MAX).next_multiple_of(100),
            next_group: next_group.max(self.group_floor()),
        };
        let mut records = Vec::from([Record::Counters(counters)]);
        records.extend(state.values.iter().map(|(key, value)| {
            Record::Value(key.clone(), Value { version: revision, bytes: value.bytes.clone() })
        }));
        Update { expected, records }
    }
}
