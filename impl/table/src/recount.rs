//! Exact counts after a split.
//!
//! A split divides the counts by the width of the two ranges. Each half then counts its items in a
//! background task, into a second set of *partial* counts. These are exact for the keys up to the task's
//! cursor, because writes behind the cursor change them too. At the end they replace the estimates.

use crate::catalogue::Table;
use crate::counts::{Change as CountChange, Counted};
use crate::draft::Draft;
use crate::index_entry::Version;
use crate::partition::Source;
use crate::stop::Stop;
use crate::task::{Task, TaskKind};
use crate::{Tables, layout};
use ringleader_item::{Refusal, SourceKind};
use ringleader_storage::engine::Engine;

fn task(source: &Source) -> Task {
    Task { table: source.table, kind: TaskKind::Recount(source.index.clone()) }
}

impl Draft {
    /// Begins to count a source, or begins again.
    pub(crate) fn begin_recount(&mut self, table: &Table, source: &Source) {
        for counted in table.counted_in(source) {
            self.count(counted.partial(), CountChange::Begin);
        }
        self.set_task(task(source), Some(Vec::new()));
    }
}

impl<E: Engine> Tables<E> {
    /// The last engine key that is counted, while a source is being counted.
    pub(crate) fn recount_cursor(&self, source: &Source) -> Option<&[u8]> {
        self.tasks.get(&task(source)).map(Vec::as_slice)
    }

    /// Counts a write to the key or place `key` of a source.
    pub(crate) fn count_write(
        &self,
        draft: &mut Draft,
        source: &Source,
        key: &[u8],
        counted: Counted,
        change: CountChange,
    ) {
        if let Some(cursor) = self.recount_cursor(source)
            && cursor.strip_prefix(&layout::entries(source)[..]).is_some_and(|last| key <= last)
        {
            draft.count(counted.clone().partial(), change);
        }
        draft.count(counted, change);
    }

    /// Counts the items after a cursor. Returns the next cursor if that was not all.
    pub(crate) fn recount(
        &self,
        draft: &mut Draft,
        table: &Table,
        source: &Source,
        (cursor, limit): (&[u8], usize),
    ) -> Result<Option<Vec<u8>>, Stop<E::Error>> {
        let met = self.meet(&layout::entries(source), cursor, limit)?;
        let own = Counted { index: source.index.clone(), ..Counted::table(table.id) }.partial();
        let has_local_indexes =
            source.index.is_none() && !table.definition.local_indexes.is_empty();
        for (_, item) in &met.items {
            draft.count(own.clone(), CountChange::of_item(None, Some(item.size())));
            if has_local_indexes {
                let key = table.definition.key_schema.key_of_item(item).map_err(Refusal::Key)?;
                let version = Version::new(table, item);
                let layouts = table.definition.index_layouts(&table.options);
                for (name, layout) in layouts.filter(|(_, it)| it.kind() == SourceKind::Local) {
                    let size = version.entry(layout, &key).map(|entry| entry.packed.size());
                    let counted = Counted::index(table.id, name).partial();
                    draft.count(counted, CountChange::of_item(None, size));
                }
            }
        }
        if met.next.is_none() {
            for counted in table.counted_in(source) {
                let partial = counted.clone().partial();
                let exact = draft.count_after(&partial, self.count(&partial));
                draft.count(counted, CountChange::Set(exact));
                draft.count(partial, CountChange::End);
            }
        }
        Ok(met.next)
    }
}
