//! The home groups. A table's home group follows from its name, so every node knows where it is.

use ring::digest::{SHA256, digest};
use ringleader_item::TableName;
use ringleader_node::{Handle, Hosted};
use ringleader_replica::Status;
use ringleader_state::NodeState;

/// This node's part of a group.
pub(crate) struct Part {
    pub(crate) node: Handle,
}

/// All parts, by the numbers of their groups. There is at least one.
pub(crate) struct Groups(Vec<Part>);

impl Groups {
    /// # Panics
    /// Without a replica: a node has one of each group.
    pub(crate) fn new(replicas: Vec<Hosted<NodeState>>) -> Self {
        assert!(!replicas.is_empty(), "a node takes part in a group");
        let part = |Hosted { handle: node, .. }| Part { node };
        Self(replicas.into_iter().map(part).collect())
    }

    pub(crate) fn all(&self) -> &[Part] {
        &self.0
    }

    pub(crate) fn statuses(&self) -> Vec<Status> {
        self.0.iter().map(|part| part.node.status()).collect()
    }
}

/// In which of so many groups a table is. Stored tables rest on it: it never changes.
pub(super) fn place(table: &TableName, groups: usize) -> usize {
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
