//! The key attributes of a table or an index, and the encoded keys under which it stores items.
//!
//! An index keeps its entries in the order of their keys, byte by byte, like a table:
//!
//! | bytes | content |
//! |---|---|
//! | 16 | token: MD5 of the form of the index's partition key |
//! | .. | partition key of the index: its form with `00` written as `00 FF`, ended by `00 00` |
//! | .. | each sort key attribute of the index, written and ended likewise |
//! | .. | the item's key in its table, which tells apart entries with equal index keys |
//!
//! A global index may have up to four partition and four sort attributes. The form of a partition key
//! of several attributes is their forms in order, each written and ended as above.

use crate::key::{KeyError, check_index_value, push_partition, push_terminated};
use crate::limits::{PARTITION_KEY_SIZE_MAX, SORT_KEY_SIZE_MAX};
use crate::{
    IndexName, IndexProjection, Item, Key, KeyAttribute, KeySchema, PackedItem, ReadError,
    SourceKind, TableDefinition, TableOptions,
};
use core::iter::once;

/// The key attributes and the projection of a table or of one of its indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyLayout<'d> {
    kind: SourceKind,
    partition: &'d KeyAttribute,
    more_partition: &'d [KeyAttribute],
    sort: Option<&'d KeyAttribute>,
    more_sort: &'d [KeyAttribute],
    projection: &'d IndexProjection,
    table_key: &'d KeySchema,
}

impl TableDefinition {
    /// Returns the layout of the named index, or of the table itself if `index` is `None`. Returns
    /// `None` if there is no such index.
    #[must_use]
    pub fn layout<'d>(
        &'d self,
        options: &'d TableOptions,
        index: Option<&IndexName>,
    ) -> Option<KeyLayout<'d>> {
        let table = KeyLayout::of_table(&self.key_schema);
        let Some(name) = index else { return Some(table) };
        if let Some(local) = self.local_indexes.iter().find(|index| index.name == *name) {
            let (sort, projection) = (Some(&local.sort), &local.projection);
            return Some(KeyLayout { kind: SourceKind::Local, sort, projection, ..table });
        }
        let global = self.global_indexes.iter().find(|index| index.name == *name)?;
        let more = options.indexes.get(name);
        Some(KeyLayout {
            kind: SourceKind::Global,
            partition: &global.key_schema.partition,
            more_partition: more.map_or(&[], |more| &more.more_partition),
            sort: global.key_schema.sort.as_ref(),
            more_sort: more.map_or(&[], |more| &more.more_sort),
            projection: &global.projection,
            ..table
        })
    }

    /// The layouts of all indexes, the local ones first.
    pub fn index_layouts<'d>(
        &'d self,
        options: &'d TableOptions,
    ) -> impl Iterator<Item = (&'d IndexName, KeyLayout<'d>)> {
        self.index_names().filter_map(|name| Some((name, self.layout(options, Some(name))?)))
    }

    /// The key attributes of the table and of its indexes, with repetitions.
    pub fn key_attributes<'d>(
        &'d self,
        options: &'d TableOptions,
    ) -> impl Iterator<Item = &'d KeyAttribute> {
        let indexes = self.index_layouts(options).map(|(_, layout)| layout);
        once(KeyLayout::of_table(&self.key_schema)).chain(indexes).flat_map(KeyLayout::attributes)
    }

    /// Checks those index key attributes of an item that `is_written` selects.
    ///
    /// # Errors
    /// When one of these attributes has the wrong type, is empty or is too long. The first is
    /// reported.
    pub fn check_written_index_keys(
        &self,
        options: &TableOptions,
        item: &PackedItem,
        is_written: &dyn Fn(&str) -> bool,
    ) -> Result<(), KeyError> {
        if self.index_names().next().is_none() {
            return Ok(());
        }
        let names: Vec<_> = self.key_attributes(options).map(|key| key.name.as_str()).collect();
        let keys = item.unpack_only(&|name| names.contains(&name));
        for (index, layout) in self.index_layouts(options) {
            let check = |attributes: &mut dyn Iterator<Item = &KeyAttribute>, max, too_long| {
                let (mut length, mut any_written) = (0, false);
                for attribute in attributes {
                    let Some(value) = keys.get(&attribute.name) else { continue };
                    let checked = check_index_value(value, attribute, index);
                    if is_written(&attribute.name) {
                        any_written = true;
                        length += checked?;
                    } else {
                        length += checked.unwrap_or(0);
                    }
                }
                if any_written && length > max { Err(too_long) } else { Ok(()) }
            };
            check(&mut layout.partition(), PARTITION_KEY_SIZE_MAX, KeyError::PartitionKeyTooLong)?;
            check(&mut layout.sort(), SORT_KEY_SIZE_MAX, KeyError::SortKeyTooLong)?;
        }
        Ok(())
    }
}

impl<'d> KeyLayout<'d> {
    pub(crate) fn of_table(schema: &'d KeySchema) -> Self {
        Self {
            kind: SourceKind::Table,
            partition: &schema.partition,
            more_partition: &[],
            sort: schema.sort.as_ref(),
            more_sort: &[],
            projection: &IndexProjection::All,
            table_key: schema,
        }
    }

    /// Returns whether this is the layout of a table, a local index or a global index.
    #[must_use]
    pub fn kind(self) -> SourceKind {
        self.kind
    }

    /// Returns which attributes the index holds besides its own key and the table's key.
    #[must_use]
    pub fn projection(self) -> &'d IndexProjection {
        self.projection
    }

    /// The partition key attributes, in order.
    pub fn partition(self) -> impl Iterator<Item = &'d KeyAttribute> {
        once(self.partition).chain(self.more_partition)
    }

    /// The sort key attributes, in order.
    pub fn sort(self) -> impl Iterator<Item = &'d KeyAttribute> {
        self.sort.into_iter().chain(self.more_sort)
    }

    /// The partition key attributes, then the sort key attributes.
    pub fn attributes(self) -> impl Iterator<Item = &'d KeyAttribute> {
        self.partition().chain(self.sort())
    }

    pub(crate) fn is_composite(self) -> bool {
        !self.more_partition.is_empty() || !self.more_sort.is_empty()
    }

    /// Returns the names of this layout's key attributes, followed by those of the table.
    fn key_names(self) -> impl Iterator<Item = &'d str> {
        let all = self.attributes().chain(Self::of_table(self.table_key).attributes());
        all.map(|attribute| attribute.name.as_str())
    }

    /// Returns the attributes that the layout lists by name: the key attributes and the included
    /// ones.
    pub fn named_attributes(self) -> impl Iterator<Item = &'d str> {
        let included: &[String] = match self.projection {
            IndexProjection::Include(names) => names,
            IndexProjection::All | IndexProjection::KeysOnly => &[],
        };
        self.key_names().chain(included.iter().map(String::as_str))
    }

    /// Returns whether the table or index holds this attribute.
    #[must_use]
    pub fn holds(self, attribute: &str) -> bool {
        *self.projection == IndexProjection::All
            || self.named_attributes().any(|name| name == attribute)
    }

    /// Returns the encoded key of an item in this table or index, given the item's key in the
    /// table. Returns `None` if an index key attribute is missing, empty or of the wrong type,
    /// because a sparse index leaves such items out.
    #[must_use]
    pub fn place(self, item: &Item, key: &Key) -> Option<Vec<u8>> {
        let mut place = Vec::new();
        if self.kind != SourceKind::Table {
            let form = |attribute: &KeyAttribute| attribute.form(item.get(&attribute.name)?);
            let partition = self.partition().map(form).collect::<Option<_>>()?;
            push_partition(&mut place, &partition_form(partition));
            for attribute in self.sort() {
                push_terminated(&mut place, &form(attribute)?);
            }
        }
        place.extend_from_slice(key.as_bytes());
        Some(place)
    }

    /// Whether the item's partition key and sort key are within their size limits.
    #[must_use]
    pub fn fits(self, item: &Item) -> bool {
        let length = |attribute: &KeyAttribute| {
            item.get(&attribute.name).and_then(|it| attribute.form(it)).map_or(0, |it| it.len())
        };
        self.partition().map(length).sum::<usize>() <= PARTITION_KEY_SIZE_MAX
            && self.sort().map(length).sum::<usize>() <= SORT_KEY_SIZE_MAX
    }

    /// Returns the attributes of `item` that serve as a pagination key: this layout's key
    /// attributes and the table's.
    #[must_use]
    pub fn position(self, item: &PackedItem) -> Item {
        item.unpack_only(&|name| self.key_names().any(|wanted| wanted == name))
    }

    /// Returns the encoded key that an exclusive start key refers to.
    pub(crate) fn start(self, start: &Item) -> Result<Vec<u8>, ReadError> {
        let mut names: Vec<_> = self.key_names().collect();
        names.sort_unstable();
        names.dedup();
        if !start.iter().map(|(name, _)| name).eq(names.iter().copied()) {
            return Err(match self.kind {
                SourceKind::Table => ReadError::StartSchema,
                SourceKind::Local | SourceKind::Global => ReadError::Start,
            });
        }
        let key = self.table_key.key_of_item(&PackedItem::pack(start));
        key.ok().and_then(|key| self.place(start, &key)).ok_or(ReadError::StartSchema)
    }
}

/// Combines the encoded values of a partition key's attributes into the encoded partition key.
pub(crate) fn partition_form(mut forms: Vec<Vec<u8>>) -> Vec<u8> {
    if forms.len() == 1 {
        return forms.swap_remove(0);
    }
    let mut joined = Vec::new();
    for form in &forms {
        push_terminated(&mut joined, form);
    }
    joined
}
