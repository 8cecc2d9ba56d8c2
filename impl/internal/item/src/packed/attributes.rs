//! Working with the attributes of a packed item without unpacking their values.

use super::{Container, PackedItem, PackedSink, Scalar, VERSION, push_bytes, push_varint};
use std::collections::BTreeSet;

/// The top-level attributes of a packed item, located once so that many selections are cheap.
#[derive(Debug)]
pub struct PackedAttributes<'p> {
    /// The attributes, sorted by name.
    attributes: Vec<Attribute<'p>>,
}

#[derive(Debug)]
struct Attribute<'p> {
    name: &'p str,
    value: &'p [u8],
    /// What name and value add to the item's size.
    size: usize,
}

impl PackedItem {
    /// Estimates the work needed to unpack, copy or compare the item. Each value counts 1, and so
    /// does every 256 bytes. A list counts 1 more. A map or set counts 8 more, because it allocates
    /// a tree.
    #[must_use]
    pub fn weight(&self) -> usize {
        struct Values(usize);
        impl PackedSink for Values {
            fn name(&mut self, _: &[u8], _: bool) {
                self.0 += 1;
            }
            fn element(&mut self, _: bool) {
                self.0 += 1;
            }
            fn member(&mut self, _: Scalar<'_>, _: bool) {
                self.0 += 1;
            }
            fn scalar(&mut self, _: Scalar<'_>) {}
            fn begin(&mut self, container: Container) {
                self.0 += if container == Container::L { 1 } else { 8 };
            }
            fn end(&mut self, _: Container) {}
        }
        let mut values = Values(self.bytes.len() / 256);
        self.tell(&mut values);
        values.0
    }

    /// Locates the item's top-level attributes.
    ///
    /// # Panics
    /// Never: the bytes were checked when this was built.
    #[must_use]
    pub fn attributes(&self) -> PackedAttributes<'_> {
        let located = super::Reader::start(&self.bytes).and_then(|mut reader| {
            let count = reader.count()?;
            let locate = |_| {
                let name = reader.text()?;
                let start = reader.offset;
                let size = name.len() + reader.skip_value(0)?;
                Ok(Attribute { name, value: &self.bytes[start..reader.offset], size })
            };
            (0..count).map(locate).collect()
        });
        PackedAttributes {
            attributes: located.expect("the bytes were checked when this was built"),
        }
    }
}

impl<'p> PackedAttributes<'p> {
    /// Returns the names of the attributes.
    pub fn into_names(self) -> impl Iterator<Item = &'p str> {
        self.attributes.into_iter().map(|it| it.name)
    }

    /// Returns an item that contains only the attributes listed in `names`.
    #[must_use]
    pub fn select<'n>(&self, names: impl Iterator<Item = &'n str>) -> PackedItem {
        let find = |name| self.attributes.binary_search_by_key(&name, |it| it.name).ok();
        let selected: BTreeSet<usize> = names.filter_map(find).collect();
        joined(selected.into_iter().map(|at| &self.attributes[at]))
    }

    /// Returns the item with the attributes that `is_replaced` selects removed, and the attributes
    /// of `new` added. `is_replaced` must select every attribute of `new`.
    pub(crate) fn replace(
        &self,
        is_replaced: impl Fn(&str) -> bool,
        new: &PackedItem,
    ) -> PackedItem {
        let new = new.attributes();
        debug_assert!(
            new.attributes.iter().all(|it| is_replaced(it.name)),
            "a name would come twice"
        );
        let kept = self.attributes.iter().filter(|it| !is_replaced(it.name));
        let mut all: Vec<_> = kept.chain(&new.attributes).collect();
        all.sort_by_key(|attribute| attribute.name);
        joined(all.into_iter())
    }

    /// The names of the attributes, in order.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.attributes.iter().map(|attribute| attribute.name)
    }
}

/// Builds an item from attributes that are sorted by name.
fn joined<'a>(attributes: impl ExactSizeIterator<Item = &'a Attribute<'a>>) -> PackedItem {
    let (mut bytes, mut size) = (vec![VERSION], 0);
    push_varint(&mut bytes, attributes.len() as u128);
    for attribute in attributes {
        push_bytes(&mut bytes, attribute.name.as_bytes());
        bytes.extend_from_slice(attribute.value);
        size += attribute.size;
    }
    PackedItem { bytes, size }
}

#[cfg(test)]
mod tests {
    use crate::{AttributeValue, Item, PackedItem};

    #[test]
    fn a_selection_is_the_packing_of_the_selected_attributes() {
        let list = AttributeValue::L(vec![1_u64.into(), "é".into()]);
        let item = Item::from([("a", "x".into()), ("b", list.clone()), ("c", true.into())]);
        let packed = PackedItem::pack(&item);
        let selected = packed.attributes().select(["c", "none", "b", "c"].into_iter());
        assert_eq!(selected, PackedItem::pack(&Item::from([("b", list), ("c", true.into())])));
        assert_eq!(packed.weight(), 6);
    }
}
