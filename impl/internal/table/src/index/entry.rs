//! The index entry that is derived from an item, and how a write changes it.

use crate::state::{Table, WriteBatch};
use ringleader_item::{
    IndexChange, IndexProjection, Item, Key, KeyLayout, PackedAttributes, PackedItem,
};
use std::borrow::Cow;
use std::cell::OnceCell;

/// An item before or after a write, with its keys unpacked once so that deriving each index entry
/// costs little more than a copy.
pub(crate) struct Version<'p> {
    pub(crate) packed: &'p PackedItem,
    /// The attributes that are keys of the table or of an index, and the expiry attribute.
    pub(crate) keys: Item,
    attributes: OnceCell<PackedAttributes<'p>>,
}

/// An item's entry in an index: its key there, and the projected attributes.
#[derive(PartialEq, Eq)]
pub(crate) struct Entry<'p> {
    pub(crate) place: Vec<u8>,
    pub(crate) packed: Cow<'p, PackedItem>,
}

impl<'p> Version<'p> {
    pub(crate) fn new(table: &Table, packed: &'p PackedItem) -> Self {
        let keys = table.definition.key_attributes(&table.options).map(|key| key.name.as_str());
        let names: Vec<_> = keys.chain(table.expiry_attribute.as_deref()).collect();
        let keys = packed.unpack_only(&|name| names.contains(&name));
        Self { packed, keys, attributes: OnceCell::new() }
    }

    /// Returns this item's entry in an index, without checking the size limits of the key.
    pub(crate) fn entry(&self, layout: KeyLayout<'_>, key: &Key) -> Option<Entry<'p>> {
        let place = layout.place(&self.keys, key)?;
        let packed = if *layout.projection() == IndexProjection::All {
            Cow::Borrowed(self.packed)
        } else {
            let attributes = self.attributes.get_or_init(|| self.packed.attributes());
            Cow::Owned(attributes.select(layout.named_attributes()))
        };
        Some(Entry { place, packed })
    }

    /// Returns the entry to store for this item in an index. An item that predates the index may
    /// have a key that is too long, and then gets no entry. Version 1 commands did store such
    /// entries, so [`Version::entry`] still finds them.
    pub(crate) fn entry_to_store(
        &self,
        layout: KeyLayout<'_>,
        key: &Key,
        batch: &WriteBatch,
    ) -> Option<Entry<'p>> {
        self.entry(layout, key).filter(|_| batch.is_v1() || layout.fits(&self.keys))
    }
}

/// The entry of one item in one index, before and after a write.
pub(crate) struct EntryChange<'p> {
    pub(crate) before: Option<Entry<'p>>,
    pub(crate) after: Option<Entry<'p>>,
}

impl EntryChange<'_> {
    pub(crate) fn kind(&self) -> IndexChange {
        match (&self.before, &self.after) {
            (before, after) if before == after => IndexChange::None,
            (Some(before), Some(after)) if before.place != after.place => IndexChange::Moved,
            _ => IndexChange::InPlace,
        }
    }

    /// The sizes of the entry before and after.
    pub(crate) fn sizes(&self) -> (Option<usize>, Option<usize>) {
        let size = |entry: &Option<Entry<'_>>| entry.as_ref().map(|entry| entry.packed.size());
        (size(&self.before), size(&self.after))
    }
}
