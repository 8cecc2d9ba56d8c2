//! The replication groups that this node takes part in. Each holds some of the tables, whole; which one a
//! table is in follows from its name, so every node knows where it is.

use ring::digest::{SHA256, digest};
use ringleader_api::ApiError;
use ringleader_item::TableName;
use ringleader_node::{Handle, Hosted, Reader};
use ringleader_replica::Status;
use ringleader_state::NodeState;
use std::collections::BTreeMap;

/// This node's part of a group.
pub(crate) struct Part {
    pub(crate) node: Handle,
    /// What the node's replica can say without being asked through its task.
    pub(crate) reader: Reader<NodeState>,
}

/// All parts, by the numbers of their groups. There is at least one.
pub(crate) struct Groups(Vec<Part>);

impl Groups {
    /// # Panics
    /// Without a replica: a node has one of each group.
    pub(crate) fn new(replicas: Vec<Hosted<NodeState>>) -> Self {
        assert!(!replicas.is_empty(), "a node takes part in a group");
        let part = |Hosted { handle: node, reader }| Part { node, reader };
        Self(replicas.into_iter().map(part).collect())
    }

    pub(crate) fn all(&self) -> &[Part] {
        &self.0
    }

    /// Handles of all of them, by number.
    pub(crate) fn nodes(&self) -> Vec<Handle> {
        self.0.iter().map(|part| part.node.clone()).collect()
    }

    pub(crate) fn statuses(&self) -> Vec<Status> {
        self.0.iter().map(|part| part.node.status()).collect()
    }

    /// The group that holds a table, if there is such a table.
    pub(crate) fn of(&self, table: &TableName) -> &Part {
        &self.0[self.number_of(table)]
    }

    pub(crate) fn number_of(&self, table: &TableName) -> usize {
        place(table, self.0.len())
    }

    /// The group that holds all these tables.
    pub(crate) fn of_all<'a>(
        &self,
        tables: impl IntoIterator<Item = &'a TableName>,
    ) -> Result<&Part, ApiError> {
        let mut numbers = tables.into_iter().map(|table| self.number_of(table));
        let first = numbers.next().unwrap_or(0);
        if numbers.any(|number| number != first) {
            return Err(ApiError::not_supported("A transaction over tables of several groups"));
        }
        Ok(&self.0[first])
    }

    /// What is said of tables, apart for each group.
    pub(crate) fn split<T>(
        &self,
        tables: BTreeMap<TableName, T>,
    ) -> BTreeMap<usize, BTreeMap<TableName, T>> {
        let mut all: BTreeMap<usize, BTreeMap<TableName, T>> = BTreeMap::new();
        for (name, said) in tables {
            all.entry(self.number_of(&name)).or_default().insert(name, said);
        }
        all
    }
}

/// In which of so many groups a table is. Stored tables rest on it: it never changes.
fn place(table: &TableName, groups: usize) -> usize {
    if groups == 1 {
        return 0;
    }
    let digest = digest(&SHA256, table.as_str().as_bytes());
    let (first, _) = digest.as_ref().split_first_chunk().expect("a digest has 32 bytes");
    usize::from(u16::from_be_bytes(*first)) % groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_stays_in_its_group() {
        let places = |groups| {
            ["orders", "songs", "users", "events", "carts", "stock"]
                .map(|name| place(&TableName::new(name).unwrap(), groups))
        };
        assert_eq!(places(1), [0; 6]);
        assert_eq!(places(4), PLACES_OF_FOUR);
    }

    /// With other numbers, stored tables would not be found.
    const PLACES_OF_FOUR: [usize; 6] = [2, 0, 3, 0, 0, 0];
}
