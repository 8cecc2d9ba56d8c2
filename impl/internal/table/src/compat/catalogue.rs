//! The engine keys and the record of a table, as the first release exposed them.

pub use crate::state::layout::{item as item_key, table_key};
pub use crate::state::table::{decode, encode};

use crate::state::layout::CATALOG;

/// The first engine key of the catalog.
#[must_use]
pub fn catalogue_start() -> [u8; 1] {
    [CATALOG]
}

/// The first engine key after the catalog.
#[must_use]
pub fn catalogue_end() -> [u8; 1] {
    [CATALOG + 1]
}
