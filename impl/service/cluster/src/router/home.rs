//! A table's home group follows from its name, so every node knows where it is.

use ring::digest::{SHA256, digest};
use ringleader_item::TableName;

/// In which of so many groups a table is. Stored tables rest on it: it never changes.
pub(crate) fn place(table: &TableName, groups: usize) -> usize {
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
