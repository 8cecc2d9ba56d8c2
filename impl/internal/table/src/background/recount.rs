//! Restores exact item counts after a split or after sampling.
//!
//! A split estimates each half's counts in proportion to the width of its range. Each half then
//! counts its items in a background task, into a second set of *partial* counts. The partial counts
//! are exact for the keys up to the task's cursor, because writes behind the cursor update them
//! too. When the task ends, they replace the estimates.

use crate::index::entry::Version;
use crate::request::partition::Source;
use crate::state::counts::{Change as CountChange, Counted};
use crate::state::{Stop, Table, Tables, WriteBatch, layout};
use ringleader_item::{Refusal, SourceKind};
use ringleader_storage::engine::Engine;

impl<E: Engine> Tables<E> {
    /// Counts up to `limit` items after `cursor`. Returns the next cursor if items remain.
    pub(crate) fn recount(
        &self,
        batch: &mut WriteBatch,
        table: &Table,
        source: &Source,
        (cursor, limit): (&[u8], usize),
    ) -> Result<Option<Vec<u8>>, Stop<E::Error>> {
        assert!(source.index.is_some() || !self.is_sampled(table.id), "COUNT-2");
        let met = self.meet(&layout::entries(source), cursor, limit)?;
        let own = Counted { index: source.index.clone(), ..Counted::table(table.id) }.partial();
        let has_local_indexes =
            source.index.is_none() && !table.definition.local_indexes.is_empty();
        for (_, item) in &met.items {
            batch.count(own.clone(), CountChange::of_item(None, Some(item.size())));
            if has_local_indexes {
                let key = table.definition.key_schema.key_of_item(item).map_err(Refusal::Key)?;
                let version = Version::new(table, item);
                let layouts = table.definition.index_layouts(&table.options);
                for (name, layout) in layouts.filter(|(_, it)| it.kind() == SourceKind::Local) {
                    let size = version.entry(layout, &key).map(|entry| entry.packed.size());
                    let counted = Counted::index(table.id, name).partial();
                    batch.count(counted, CountChange::of_item(None, size));
                }
            }
        }
        if met.next.is_none() {
            for counted in table.counted_in(source) {
                let partial = counted.clone().partial();
                let exact = batch.count_after(&partial, self.count(&partial));
                batch.count(counted, CountChange::Set(exact));
                batch.count(partial, CountChange::End);
            }
        }
        Ok(met.next)
    }
}
