//! Validation of version 2 reads that needs the table's definition. Version 1 has no refusals for
//! these cases.

use super::page::finds_one_item;
use crate::request::Read;
use crate::state::{Stop, Table, Tables};
use ringleader_item::{Condition, Get, Path, Projection, Query, Scan, Select, TableName};
use ringleader_storage::engine::Engine;

impl<E: Engine> Tables<E> {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other reads have no path to check")]
    pub(crate) fn validate(&self, read: &Read) -> Result<(), Stop<E::Error>> {
        let get = |get: &Get| self.check_paths(&get.table, get.projection.as_ref(), None);
        match read {
            Read::Item(one) => get(one),
            Read::Moment(all) => all.gets.iter().try_for_each(get),
            Read::Items { batch, .. } => batch.tables.iter().try_for_each(|(table, wanted)| {
                self.check_paths(table, wanted.projection.as_ref(), None)
            }),
            Read::Scan(scan) => self.validate_scan(scan),
            Read::Query(query) => {
                let table = self.find(&query.table)?;
                if query.start.is_some() && finds_one_item(table, query) {
                    query.plan_page(&table.definition, &table.options)?;
                    return Err(Stop::invalid(
                        "The provided exclusive start key is invalid: ExclusiveStartKey: the query \
                         can return at most one row and cannot be restarted",
                    ));
                }
                check_filter_is_projected(table, query)?;
                // If the filter refers to the queried key, report that more specific error instead.
                self.check_paths(&query.table, projection(&query.select), query.filter.as_ref())
                    .map_err(|nested| match query.plan_page(&table.definition, &table.options) {
                        Ok(_) => nested,
                        Err(rejection) => rejection.into(),
                    })
            }
            Read::After(read, _) => self.validate(read),
            _ => Ok(()),
        }
    }

    pub(crate) fn validate_scan(&self, scan: &Scan) -> Result<(), Stop<E::Error>> {
        self.check_paths(&scan.table, projection(&scan.select), scan.filter.as_ref())
    }

    /// Checks that no path leads into a key attribute of the table or of an index.
    fn check_paths(
        &self,
        table: &TableName,
        projection: Option<&Projection>,
        filter: Option<&Condition>,
    ) -> Result<(), Stop<E::Error>> {
        let projected = projection.into_iter().flat_map(Projection::paths);
        let paths = projected.chain(filter.into_iter().flat_map(Condition::paths));
        let mut nested = paths.filter(|path| !path.elements.is_empty()).peekable();
        if nested.peek().is_none() {
            return Ok(());
        }
        let table = self.find(table)?;
        let keys: Vec<_> = table.definition.key_attributes(&table.options).collect();
        let of_table = 1 + usize::from(table.definition.key_schema.sort.is_some());
        for Path { root, .. } in nested {
            if let Some(at) = keys.iter().position(|key| key.name == *root) {
                let kind = if at < of_table { "Key" } else { "IndexKey" };
                return Err(Stop::invalid(format!(
                    "Key attributes must be scalars; list random access '[]' and map lookup '.' are \
                     not allowed: {kind}: {root}"
                )));
            }
        }
        Ok(())
    }
}

/// Checks that a query of a global index filters only on attributes that the index holds. A scan
/// has no such restriction.
fn check_filter_is_projected<E>(table: &Table, query: &Query) -> Result<(), Stop<E>> {
    let index = query.index.as_ref().filter(|index| table.has_global_index(index));
    let Some((index, filter)) = index.zip(query.filter.as_ref()) else { return Ok(()) };
    let layout = query.plan_page(&table.definition, &table.options)?.layout;
    let lacking: Vec<_> = filter.roots().filter(|root| !layout.holds(root)).collect();
    if lacking.is_empty() {
        return Ok(());
    }
    Err(Stop::invalid(format!(
        "One or more parameter values were invalid: Secondary index {index} does not project one or \
         more filter attributes: [{}]",
        lacking.join(", ")
    )))
}

fn projection(select: &Select) -> Option<&Projection> {
    if let Select::Parts(projection) = select { Some(projection) } else { None }
}
