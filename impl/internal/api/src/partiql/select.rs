//! Compiles a `SELECT` to one query for each partition key and sort key range that its `WHERE`
//! clause allows, or else to a scan.
//!
//! The key conditions only narrow what is read. The whole clause is then applied to the items that
//! come back, so it may test key attributes in ways that a query's filter cannot.

use super::Bound;
use super::columns::Rows;
use super::condition::{candidates, conjuncts, key_value, split_key};
use super::overlap::Keys;
use super::ranges::Partition;
use super::syntax::{Expression, Selection};
use crate::{ApiError, Request};
use ringleader_item::{
    AttributeValue, Get, IndexProjection, Item, KeyAttribute, KeyCondition, KeyLayout, KeyTest,
    Query, ReadError, Refusal, ReturnCapacity, Scan, Select, SourceKind, TableDetails,
};
use std::collections::BTreeSet;

/// The maximum number of partition keys that one statement may read.
const PARTITIONS_MAX: usize = 50;

/// The maximum number of reads for one statement. Each partition gets an equal share. If it has
/// more ranges than that, they are read as one.
const READS_MAX: usize = 5_000;

/// The reads that execute a `SELECT`.
pub(super) struct Plan {
    /// The key conditions of the queries, in order, or `None` for a scan.
    queries: Option<Vec<KeyCondition>>,
    forward: bool,
    /// Whether some partition has several reads.
    pub(super) is_divided: bool,
    /// Whether `ORDER BY` names the partition key alone.
    pub(super) is_ordered_by_partition: bool,
    /// The scan. For queries, it holds the parameters that they all share.
    scan: Scan,
}

impl Plan {
    /// How many reads there are.
    pub(super) fn len(&self) -> usize {
        self.queries.as_ref().map_or(1, Vec::len)
    }

    /// Builds the request for a page of the read with index `at`.
    pub(super) fn request(&self, at: usize, start: Option<Item>, limit: Option<u32>) -> Request {
        let scan = Scan { start, limit, ..self.scan.clone() };
        let Some(queries) = &self.queries else { return Request::Scan(scan) };
        let Scan { table, index, filter, select, limit, consistent_read, start, capacity, .. } =
            scan;
        let (condition, forward) = (queries[at].clone(), self.forward);
        Request::Query(Query {
            table,
            index,
            condition,
            filter,
            select,
            limit,
            forward,
            consistent_read,
            start,
            capacity,
        })
    }
}

pub(super) fn plan(
    bound: &Bound,
    selection: &Selection,
    table: &TableDetails,
    capacity: ReturnCapacity,
) -> Result<(Plan, Rows), ApiError> {
    let (index, clause) = (selection.index.as_ref(), bound.statement.condition.as_ref());
    let layout = table.description().definition.layout(&table.options, index);
    let layout = layout
        .ok_or_else(|| ApiError::validation("The table does not have the specified index"))?;
    if layout.kind() == SourceKind::Global && bound.consistent_read {
        return Err(ApiError::validation(
            "Strongly consistent read is not supported on Global Secondary Indexes",
        ));
    }
    if layout.partition().nth(1).is_some() || layout.sort().nth(1).is_some() {
        return Err(ApiError::validation(
            "PartiQL statements cannot be executed on tables with multi-attribute HASH keys or multi-attribute RANGE keys.",
        ));
    }
    let key = layout.partition().next().expect("a key has a partition attribute");
    let mut rows = Rows::new(clause.as_slice(), selection.columns.as_deref())?;
    let mut partitions = clause.map(|clause| partitions(clause, key)).transpose()?.flatten();
    let forward = order(selection, layout, clause.is_some(), partitions.as_mut())?;
    let keyed = clause.zip(partitions.as_deref());
    let queries = keyed.map(|(clause, all)| queries(clause, layout, all, forward)).transpose()?;
    if let Some((clause, _)) = keyed {
        Keys { partition: key, sort: layout.sort().next() }.check_overlap(clause)?;
        check_filter_is_projected(selection, layout, clause)?;
    }
    let is_divided = queries.as_ref().map(Vec::len) != partitions.map(|it| it.len());
    let select = select(selection, layout, &mut rows)?;
    let scan = Scan {
        table: bound.statement.table.clone(),
        index: index.cloned(),
        filter: None,
        select,
        limit: None,
        segment: None,
        consistent_read: bound.consistent_read,
        start: None,
        capacity,
    };
    let is_ordered_by_partition = !forward && selection.order.iter().all(|it| it.0 == key.name);
    Ok((Plan { queries, forward, is_divided, is_ordered_by_partition, scan }, rows))
}

/// Compiles a `SELECT` in a batch or a transaction, where it must read exactly one item by its
/// primary key.
pub(super) fn single_item(
    bound: &Bound,
    selection: &Selection,
    table: &TableDetails,
    operation: &str,
) -> Result<(Get, Rows), ApiError> {
    let layout =
        table.description().definition.layout(&table.options, None).expect("a table has a key");
    if selection.index.is_some() && operation == "ExecuteTransaction" {
        return Err(ApiError::validation(
            "Reads on indices are not supported within transactions.",
        ));
    }
    let keyed = split_key(bound.statement.condition.as_ref(), layout)?.filter(|(_, rest)| {
        selection.index.is_none() && !rest.iter().any(|it| it.tests_existence())
    });
    let (key, rest) = keyed.ok_or_else(|| {
        ApiError::validation(format!(
            "Select statements within {operation} must specify the primary key in the where clause."
        ))
    })?;
    let get = Get {
        consistent_read: bound.consistent_read,
        ..Get::new(bound.statement.table.clone(), key)
    };
    Ok((get, Rows::new(&rest, selection.columns.as_deref())?))
}

/// Returns the partition keys that a clause allows, or `None` if it does not restrict them.
fn partitions<'e>(
    clause: &'e Expression,
    key: &KeyAttribute,
) -> Result<Option<Vec<&'e AttributeValue>>, ApiError> {
    let Some(values) = candidates(clause, &key.name) else { return Ok(None) };
    let mut distinct = Vec::new();
    for value in values {
        if !distinct.contains(&key_value(key, value)?) {
            distinct.push(value);
        }
        if distinct.len() > PARTITIONS_MAX {
            return Err(ApiError::validation(
                "Too many decomposed read operations for a given query.",
            ));
        }
    }
    Ok(Some(distinct))
}

/// Returns the key conditions for reading `partitions`, in the order of the result.
fn queries(
    clause: &Expression,
    layout: KeyLayout<'_>,
    partitions: &[&AttributeValue],
    forward: bool,
) -> Result<Vec<KeyCondition>, ApiError> {
    let (key, sort) =
        (layout.partition().next().expect("a key has a partition attribute"), layout.sort().next());
    let mut all = Vec::new();
    for value in partitions {
        let reads_max = READS_MAX / partitions.len();
        let reads = sort.map(|sort| Partition { key: (key, value), sort, reads_max }.reads(clause));
        let mut reads = reads.transpose()?.unwrap_or(vec![None]);
        if !forward {
            reads.reverse();
        }
        for test in reads {
            let tests = [(key, KeyTest::Equal((*value).clone()))].into_iter().chain(sort.zip(test));
            all.push(KeyCondition {
                tests: tests.map(|(it, test)| (it.name.clone(), test)).collect(),
            });
        }
    }
    Ok(all)
}

/// Applies `ORDER BY` to the partitions, and returns whether sort keys ascend.
fn order(
    selection: &Selection,
    layout: KeyLayout<'_>,
    has_clause: bool,
    partitions: Option<&mut Vec<&AttributeValue>>,
) -> Result<bool, ApiError> {
    let order = selection.order.as_slice();
    let refused = |message: &str| Err(ApiError::validation(message));
    if order.is_empty() {
        return Ok(true);
    }
    if !has_clause {
        return refused("Must have WHERE clause in the statement when using ORDER BY clause.");
    }
    if let Some((name, _)) =
        order.iter().find(|(name, _)| layout.attributes().all(|it| it.name != *name))
    {
        return refused(&format!(
            "Variable reference {name} in ORDER BY clause must be part of the primary key"
        ));
    }
    let Some(partitions) = partitions else {
        return refused(
            "Must have at least one non-optional hash key condition in WHERE clause when using ORDER \
             BY clause.",
        );
    };
    let key = layout.partition().next().expect("a key has a partition attribute");
    let by_partition = order.first().filter(|(name, _)| *name == key.name);
    if let Some((_, ascends)) = by_partition {
        partitions.sort_by_cached_key(|it| key.form(it));
        if !ascends {
            partitions.reverse();
        }
    }
    match order.iter().filter(|(name, _)| *name != key.name).collect::<Vec<_>>()[..] {
        // If only the partition key is ordered, sort keys descend. AWS does the same, whichever way
        // the partitions are ordered.
        [] => Ok(false),
        _ if by_partition.is_none() && partitions.len() > 1 => refused(
            "Must have hash key in ORDER BY clause when more than one hash key condition specified in \
             WHERE clause.",
        ),
        [(_, ascends)] => Ok(*ascends),
        _ => refused("ORDER BY must name the sort key only once"),
    }
}

/// Returns those of `attributes` that the index does not hold, separated by commas.
fn lacking(layout: KeyLayout<'_>, attributes: BTreeSet<&str>) -> String {
    attributes.into_iter().filter(|it| !layout.holds(it)).collect::<Vec<_>>().join(", ")
}

/// Checks that top-level filters next to the test of an index's key use only attributes that the
/// index holds. A filter inside a branch may use any attribute.
fn check_filter_is_projected(
    selection: &Selection,
    layout: KeyLayout<'_>,
    clause: &Expression,
) -> Result<(), ApiError> {
    let Some(index) = &selection.index else { return Ok(()) };
    let mut filters = conjuncts(clause);
    filters.retain(|part| layout.partition().all(|key| candidates(part, &key.name).is_none()));
    let filtered = lacking(layout, Rows::new(&filters, None)?.filter_roots());
    if filtered.is_empty() {
        return Ok(());
    }
    Err(ApiError::invalid(format!(
        "Secondary index {index} does not project one or more filter attributes: [{filtered}]"
    )))
}

/// Chooses which attributes to read of each item. For a local index, columns that it does not hold
/// are fetched from the table.
fn select(
    selection: &Selection,
    layout: KeyLayout<'_>,
    rows: &mut Rows,
) -> Result<Select, ApiError> {
    let Some(index) =
        selection.index.as_ref().filter(|_| *layout.projection() != IndexProjection::All)
    else {
        return Ok(Select::AllAttributes);
    };
    let attributes = lacking(layout, rows.column_roots());
    if attributes.is_empty() {
        return Ok(Select::AllProjected);
    }
    if layout.kind() == SourceKind::Global {
        return Err(
            Refusal::Read(ReadError::NotProjected { index: index.clone(), attributes }).into()
        );
    }
    rows.filter_sees = Some(layout.named_attributes().map(str::to_owned).collect());
    Ok(Select::AllAttributes)
}
